// Small parts of the file manager, and its notices.

import { copyField } from "./controls.js";
import { count, escaped } from "./format.js";
import { html, nothing, render } from "./html.js";

const MAX_LISTED = 5;

/** Outlines on a grid of 24 units. */
const ICONS = {
  folder: "M3 7a2 2 0 0 1 2-2h4l2 2h8a2 2 0 0 1 2 2v8a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2z",
  file: "M6 3h8l4 4v14H6zM14 3v4h4",
  text: "M6 3h8l4 4v14H6zM14 3v4h4M9 12h6M9 16h6",
  image: "M4 5h16v14H4zM4 16l5-5 4 4 2-2 5 5M15.5 9h.01",
  video: "M4 5h16v14H4zM10 9l5 3-5 3z",
  audio: "M9 17V6l10-2v11M9 17a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0M19 15a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0",
  more: "M5 11.5v1M12 11.5v1M19 11.5v1",
  close: "M6 6l12 12M18 6L6 18",
  previous: "M15 5l-7 7 7 7",
  next: "M9 5l7 7-7 7",
  list: "M4 6h16M4 12h16M4 18h16",
  grid: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  upload: "M12 16V4M7 9l5-5 5 5M4 16v4h16v-4",
};

/** @typedef {keyof typeof ICONS} Icon */

/** Returns a part of the document. @param {string} id */
export const area = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** Returns the element of a template, for the few that must stay the same when the page is drawn again. @param {unknown} template */
export function elementOf(template) {
  const fragment = document.createDocumentFragment();
  render(template, fragment);
  return /** @type {HTMLElement} */ (fragment.firstElementChild);
}

/** Draws into an element. The focus stays on the control with the same label, or else near it. @param {unknown} content @param {HTMLElement} parent */
export function redraw(content, parent) {
  /** @param {Element} control */
  const labelOf = (control) => control.ariaLabel ?? control.textContent;
  const focused = parent.contains(document.activeElement) ? document.activeElement : null;
  const label = focused && labelOf(focused);
  const region = focused?.closest('[tabindex="-1"]');
  render(content, parent);
  if (!region || region === focused) return;
  const same = [...region.querySelectorAll("a, button, input, select")].filter((one) => labelOf(one) === label);
  if (focused && same.includes(focused)) return;
  /** @type {HTMLElement} */ (same[0] ?? region).focus({ preventScroll: true });
}

/** Lists the first names, and the number of the others. @param {string[]} names */
export function nameList(names) {
  const items = names.slice(0, MAX_LISTED).map(escaped);
  if (names.length > MAX_LISTED) items.push(`and ${count(names.length - MAX_LISTED)} more`);
  return html`<ul>${items.map((item) => html`<li>${item}</li>`)}</ul>`;
}

/** @param {Icon} name */
export const icon = (name) =>
  html`<svg class="icon icon-${name}" viewBox="0 0 24 24" aria-hidden="true"><path d=${ICONS[name]} /></svg>`;

/** Stands in for the content of a page. If that takes long, its style reveals the second sentence. */
export const loading = () => html`<p class="empty nothing" role="status">Loading…
  <span class="late">The storage network is slow to answer, and may be down.</span></p>`;

/** @param {number} milliseconds */
export const time = (milliseconds) =>
  new Date(milliseconds).toLocaleString([], { dateStyle: "medium", timeStyle: "short" });

/** @param {number} milliseconds */
export const exactTime = (milliseconds) =>
  new Date(milliseconds).toLocaleString([], { dateStyle: "medium", timeStyle: "medium" });

/** @param {unknown} error */
export const explain = (error) => (error instanceof Error ? error.message : String(error));

/** An old "Undo" must not seem to belong to a later action. */
export const clearNotice = () => render(nothing, area("notice"));

/**
 * Reports a result until the next one, or until it is closed.
 * @param {string} text
 * @param {{undo?: () => unknown, isError?: boolean}} [options]
 */
export function notify(text, { undo, isError } = {}) {
  const takeBack = () => {
    clearNotice();
    return undo?.();
  };
  const notice = html`<div class="card notice-bar">
    <p class=${isError ? "error" : ""}>${text}</p>
    ${undo ? button("Undo", takeBack) : nothing} ${iconButton("close", "Dismiss", clearNotice)}
  </div>`;
  render(notice, area("notice"));
}

/** Shows an error in the top dialog, or else on the page. @param {unknown} error */
export function report(error) {
  const line = [...document.querySelectorAll("dialog[open] [role=alert]")].at(-1);
  if (line) line.textContent = explain(error);
  else notify(explain(error), { isError: true });
}

/** Returns a listener that ignores further events while its action runs, and reports its failure. @param {(event: Event) => unknown} action */
export const guarded = (action) => async (/** @type {Event} */ event) => {
  const control = /** @type {HTMLElement} */ (event.currentTarget);
  event.preventDefault();
  if (control.ariaBusy) return;
  control.ariaBusy = "true";
  try {
    await action(event);
  } catch (error) {
    report(error);
  }
  control.ariaBusy = null;
};

/**
 * @param {unknown} content
 * @param {() => unknown} action
 * @param {string} [className]
 * @param {{label?: string, isDisabled?: boolean}} [options] the label is for screen readers
 */
export function button(content, action, className = "", { label, isDisabled } = {}) {
  // The second click of a double click would hit whatever has taken this place, such as the button of the next row.
  const click = (/** @type {MouseEvent} */ event) => event.detail < 2 && guarded(action)(event);
  return html`<button type="button" class=${className} aria-label=${label ?? nothing} ?disabled=${isDisabled}
    @click=${click}>${content}</button>`;
}

/**
 * A button for a harmless step, which people may repeat quickly.
 * @param {Icon} name
 * @param {string} label
 * @param {() => unknown} action
 * @param {boolean} [isUseless] it stays enabled, or it would lose the focus
 */
export const iconButton = (name, label, action, isUseless = false) =>
  html`<button type="button" class="plain" aria-label=${label} title=${label} aria-disabled=${isUseless}
    @click=${guarded(() => isUseless || action())}>${icon(name)}</button>`;

/** @param {string} label @param {unknown} input */
export const field = (label, input) => html`<label class="field">${label}${input}</label>`;

/** @param {string} label @param {string} value @param {unknown} [more] further buttons */
export function copyable(label, value, more = nothing) {
  const select = (/** @type {Event} */ event) => /** @type {HTMLInputElement} */ (event.target).select();
  return html`<div class="copyable">
    <input readonly aria-label=${label} .value=${value} @focus=${select} />
    <button type="button" @click=${guarded(copyField)}>Copy</button>${more}
  </div>`;
}

/** Asks the page to list its folder again. */
export const changed = () => dispatchEvent(new Event("fileschange"));
