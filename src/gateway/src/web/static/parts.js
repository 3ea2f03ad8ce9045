// Elements and dialogs. Texts only ever become text nodes.

import { count, escaped } from "./format.js";

/** @typedef {Node | string} Child */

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

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Partial<HTMLElementTagNameMap[Tag]>} properties
 * @param {Child[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, properties, ...children) {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children);
  return created;
}

/** @param {string} className @param {Child[]} children */
export const box = (className, ...children) => element("div", { className }, ...children);

/** @param {string} text */
export const paragraph = (text, className = "") => element("p", { className }, text);

/** Lists the first names, and the number of the others. @param {string[]} names */
export function nameList(names) {
  const items = names.slice(0, MAX_LISTED).map((name) => element("li", {}, escaped(name)));
  if (names.length > MAX_LISTED) items.push(element("li", {}, `and ${count(names.length - MAX_LISTED)} more`));
  return element("ul", {}, ...items);
}

/** @param {Icon} name */
export function icon(name) {
  const picture = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  const outline = document.createElementNS("http://www.w3.org/2000/svg", "path");
  outline.setAttribute("d", ICONS[name]);
  picture.setAttribute("viewBox", "0 0 24 24");
  picture.setAttribute("class", `icon icon-${name}`);
  picture.ariaHidden = "true";
  picture.append(outline);
  return picture;
}

export const logo = () => element("img", { src: "page/icon.svg", alt: "", width: 26, height: 26 });

/** @param {number} milliseconds */
export const time = (milliseconds) =>
  new Date(milliseconds).toLocaleString([], { dateStyle: "medium", timeStyle: "short" });

/** @param {number} milliseconds */
export const exactTime = (milliseconds) =>
  new Date(milliseconds).toLocaleString([], { dateStyle: "medium", timeStyle: "medium" });

/** @param {unknown} error */
export const explain = (error) => (error instanceof Error ? error.message : String(error));

export const errorLine = () => element("p", { className: "error", role: "alert" });

/** The corner of the page for uploads and notices. */
export const tray = box("tray");
const notices = element("div", { role: "status" });
tray.append(notices);

/** An old "Undo" must not seem to belong to a later action. */
export const clearNotice = () => notices.replaceChildren();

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
  const message = paragraph(text, isError ? "error" : "");
  notices.replaceChildren(
    box("card notice-bar", message, undo ? button("Undo", takeBack) : "", iconButton("close", "Dismiss", clearNotice)),
  );
}

/** Shows an error in the top dialog, or else on the page. @param {unknown} error */
export function report(error) {
  const line = [...document.querySelectorAll("dialog[open] [role=alert]")].at(-1);
  if (line) line.textContent = explain(error);
  else notify(explain(error), { isError: true });
}

/**
 * A button that ignores further clicks while its action runs, and reports its failure.
 * @param {Child} label
 * @param {() => unknown} action
 */
export function button(label, action, className = "") {
  const created = element("button", { type: "button", className }, label);
  created.onclick = async () => {
    if (created.ariaBusy) return;
    created.ariaBusy = "true";
    try {
      await action();
    } catch (error) {
      report(error);
    }
    created.ariaBusy = null;
  };
  return created;
}

/** @param {Icon} name @param {string} label @param {() => unknown} action */
export function iconButton(name, label, action) {
  return Object.assign(button(icon(name), action, "plain"), { ariaLabel: label, title: label });
}

/** @param {Child[]} children */
export const buttons = (...children) => box("buttons", ...children);

/** @param {string} label @param {HTMLElement} input */
export const field = (label, input) => element("label", { className: "field" }, label, input);

/** @param {string} label @param {string} value */
export function copyable(label, value) {
  const input = element("input", { value, readOnly: true, ariaLabel: label });
  input.onfocus = () => input.select();
  const copy = button("Copy", async () => {
    input.focus();
    // Only pages with HTTPS have the newer interface.
    if (navigator.clipboard) await navigator.clipboard.writeText(value);
    else document.execCommand("copy");
    copy.textContent = "Copied";
  });
  return box("copyable", input, copy);
}

/** @param {string} title @param {Child[]} children */
export function dialog(title, ...children) {
  const shown = element("dialog", { ariaLabel: title });
  const close = iconButton("close", "Close", () => shown.close());
  shown.append(box("stack", box("title", element("h2", {}, title), close), errorLine(), ...children));
  shown.addEventListener("close", () => shown.remove());
  document.body.append(shown);
  shown.showModal();
  return shown;
}

/** Resolves to the value with which a dialog is closed. @param {HTMLDialogElement} shown @returns {Promise<string>} */
export const closed = (shown) =>
  new Promise((resolve) => shown.addEventListener("close", () => resolve(shown.returnValue)));

/**
 * Asks a question. Resolves to the label of the answer, or to an empty text. The last answer is the default.
 * @param {string} title
 * @param {Child[]} content
 * @param {string[]} labels
 */
export function choose(title, content, labels) {
  const answers = labels.map((label) => button(label, () => shown.close(label)));
  const cancel = button("Cancel", () => shown.close());
  const shown = dialog(title, ...content, box("buttons answers", cancel, ...answers));
  const usual = answers.at(-1);
  usual?.classList.add(labels.at(-1) === "Delete" ? "danger" : "primary");
  usual?.focus();
  return closed(shown);
}

/**
 * Shows a form until `check` has returned. Resolves to its result, or to undefined if the form was closed before.
 * @template T
 * @param {string} title
 * @param {Child[]} content
 * @param {string} verb
 * @param {() => T | Promise<T>} check
 * @returns {Promise<T | undefined>}
 */
export async function ask(title, content, verb, check) {
  const submit = element("button", { className: "primary" }, verb);
  const cancel = button("Cancel", () => shown.close());
  const form = element("form", { className: "stack" }, ...content, box("buttons answers", cancel, submit));
  const shown = dialog(title, form);
  form.querySelector("input")?.focus();
  /** @type {T | undefined} */
  let result;
  form.onsubmit = async (event) => {
    event.preventDefault();
    submit.disabled = true;
    try {
      result = await check();
      shown.close();
    } catch (error) {
      report(error);
    }
    submit.disabled = false;
  };
  await closed(shown);
  return result;
}

/**
 * Shows actions as a list, which closes before the chosen one runs.
 * @param {string} title
 * @param {[string, () => unknown][]} actions
 */
export function menu(title, actions) {
  const items = actions.map(([label, action]) =>
    button(label, () => {
      shown.close();
      return action();
    }),
  );
  const shown = dialog(title, box("menu", ...items));
  shown.className = "small";
  shown.onclick = (event) => {
    if (event.target === shown) shown.close();
  };
  items[0]?.focus();
}

/** Replaces the content of an element. A control with the same label keeps the focus. @param {HTMLElement} parent @param {Child[]} children */
export function redraw(parent, ...children) {
  /** @param {Element} control */
  const labelOf = (control) => control.ariaLabel ?? control.textContent;
  const focused = document.activeElement;
  const label = focused && parent.contains(focused) ? labelOf(focused) : undefined;
  parent.replaceChildren(...children);
  if (label === undefined) return;
  const same = [...parent.querySelectorAll("a, button, input, select")].find((control) => labelOf(control) === label);
  (same instanceof HTMLElement ? same : parent).focus({ preventScroll: true });
}

/** Asks the page to list its folder again. */
export const changed = () => dispatchEvent(new Event("fileschange"));
