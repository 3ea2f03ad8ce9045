// Small parts that several views use.

import { badge } from "../controls.js";
import { escaped } from "../format.js";
import { html, nothing, svg } from "../html.js";
import { readOnlyReason } from "../state.js";
import { ask } from "./confirmation.js";

/**
 * Shows the parts between backticks as code.
 * @param {string} text
 */
export function withCode(text) {
  return text.split("`").map((part, index) => (index % 2 ? html`<code>${part}</code>` : part));
}

/**
 * A horizontal bar. A style attribute would violate the Content-Security-Policy.
 * @param {number} percent
 * @param {string} [tone]
 */
export function bar(percent, tone = "") {
  return html`<svg class="bar ${tone}" aria-hidden="true">
    ${svg`<rect width="100%" height="100%" class="track" />`}
    ${svg`<rect width="${percent.toFixed(1)}%" height="100%" class="value" />`}
  </svg>`;
}

/**
 * A link to the details of a node, file, chunk or task.
 * @param {string} kind
 * @param {string} id
 * @param {string} [text]
 */
export function detailsLink(kind, id, text = id) {
  return html`<a class="id" href="#/${kind}/${encodeURIComponent(id)}" title=${escaped(id)}>${escaped(text)}</a>`;
}

/**
 * A button that asks before it changes anything.
 * @param {string} text
 * @param {import("../actions.js").Action} action
 * @param {string} [subject] what the action is about, for screen readers
 */
export function actionButton(text, action, subject = "") {
  const reason = readOnlyReason();
  return html`<button type="button" ?disabled=${Boolean(reason)} title=${reason ? `Not possible: ${reason}` : nothing}
    @click=${() => ask(action)}>${text}…${subject && html`<span class="hidden"> ${escaped(subject)}</span>`}</button>`;
}

/** Says why the buttons of actions are disabled. */
export function readOnlyNote() {
  const reason = readOnlyReason();
  return reason ? html`<p class="note">Changes are not possible: ${reason}.</p>` : nothing;
}

/**
 * Names and values.
 * @param {[string, unknown][]} entries entries without a value are left out
 */
export function facts(entries) {
  const shown = entries.filter(
    ([, value]) => value !== "" && value !== null && value !== undefined && value !== nothing,
  );
  return html`<dl class="facts">${shown.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}

/**
 * Says that a part of the page could not be read.
 * @param {string | undefined} reason
 */
export function failure(reason) {
  return reason ? html`<p class="failure">${badge("warning", "Not updated")}: ${reason}</p>` : nothing;
}
