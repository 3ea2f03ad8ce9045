// A dialog with several fields. Sending it leads to a question or to a result.

import { ApiError } from "../api.js";
import { copyField } from "../controls.js";
import { escaped } from "../format.js";
import { html, nothing, render } from "../html.js";
import { readOnlyReason, update } from "../state.js";

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {string} [value]
 * @property {string} [hint]
 * @property {boolean} [isRequired]
 * @property {Record<string, string>} [options] labels by value
 */

/**
 * @typedef {object} Step
 * @property {string} title
 * @property {unknown} [content]
 * @property {Field[]} [fields]
 * @property {string} [button] a step without one is the result
 * @property {(value: (name: string) => string) => Promise<Step | undefined>} [send] the dialog closes if no step follows
 */

/** A value that the operator must correct. */
export class InvalidInput extends Error {}

const dialog = /** @type {HTMLDialogElement} */ (document.getElementById("form"));

// A result may contain a secret.
dialog.addEventListener("close", () => !dialog.open && render(html``, dialog));

/** @param {Step} step */
export function showStep(step) {
  // Fields must not keep the values of the previous step.
  render(html``, dialog);
  draw(step, "", false);
  if (!dialog.open) dialog.showModal();
  /** @type {HTMLElement | null} */ (dialog.querySelector("input, textarea, button.primary"))?.focus();
}

/** @param {Step} step @param {SubmitEvent} event */
async function submit(step, event) {
  event.preventDefault();
  const values = new FormData(/** @type {HTMLFormElement} */ (event.target));
  draw(step, "", true);
  try {
    const next = await step.send?.((name) => String(values.get(name) ?? "").trim());
    if (next) showStep(next);
    else dialog.close();
  } catch (error) {
    if (!(error instanceof ApiError || error instanceof InvalidInput)) throw error;
    const isUnknown = error instanceof ApiError && error.outcome === "unknown";
    const advice = isUnknown ? ". It may have taken effect; check the list before you repeat it." : "";
    draw(step, error.message + advice, false);
    if (error instanceof ApiError && error.status === 401) update({ denied: error.message });
  }
  window.dispatchEvent(new Event("changed"));
}

/** @param {Field} field */
function control({ name, label, value = "", hint, isRequired, options }) {
  const choices = Object.entries(options ?? {}).map(
    ([key, text]) => html`<option value=${key} ?selected=${key === value}>${text}</option>`,
  );
  const input = options
    ? html`<select name=${name}>${choices}</select>`
    : html`<input name=${name} value=${value} ?required=${isRequired} autocomplete="off" autocapitalize="off" spellcheck="false" />`;
  return html`<label>${label}${input}${hint ? html`<small>${hint}</small>` : nothing}</label>`;
}

/** @param {Step} step @param {string} error @param {boolean} isRunning */
function draw(step, error, isRunning) {
  const close = html`<button type="button" @click=${() => dialog.close()}>${step.button ? "Cancel" : "Close"}</button>`;
  const send = html`<button type="submit" class="primary" ?disabled=${isRunning}>${step.button}</button>`;
  const form = html`<form class="form" @submit=${(/** @type {SubmitEvent} */ event) => submit(step, event)}>
    <h2 id="form-title">${escaped(step.title)}</h2>
    ${step.content ?? nothing}
    ${(step.fields ?? []).map(control)}
    <div role="alert">${error ? html`<p class="error">${error}</p>` : nothing}</div>
    <div class="buttons">${close}${step.button ? send : nothing}</div>
  </form>`;
  render(form, dialog);
}

/**
 * A button that opens the dialog.
 * @param {string} text
 * @param {() => Step} first
 * @param {string} [subject] what it is about, for screen readers
 */
export function formButton(text, first, subject = "") {
  return html`<button type="button" ?disabled=${Boolean(readOnlyReason())} @click=${() => showStep(first())}
    >${text}…${subject && html`<span class="hidden"> ${escaped(subject)}</span>`}</button>`;
}

/**
 * A text that is shown only once, with a button that copies it.
 * @param {string} label
 * @param {string} text
 */
export function secret(label, text) {
  return html`<label>${label}<textarea class="id" rows="4" readonly .value=${text}></textarea></label>
    <div><button type="button" class="primary" @click=${copyField}>Copy</button></div>`;
}

/** Returns the bytes of a size such as `10 GiB`; 0 for an empty text. @param {string} text */
export function parseSize(text) {
  if (!text) return 0;
  const [, number, letter = "", binary] = /^(\d+(?:\.\d+)?)\s*([kmgtp]?)(i?)b$/i.exec(text) ?? [];
  const bytes = Math.round(Number(number) * (binary ? 1024 : 1000) ** ["", ..."kmgtp"].indexOf(letter.toLowerCase()));
  if (!Number.isSafeInteger(bytes) || bytes < 1)
    throw new InvalidInput("Write the size with a unit, such as 10 GiB or 500 MB.");
  return bytes;
}

/** Returns the prefix for a folder that the operator has typed. @param {string} text */
export function parseFolder(text) {
  const path = text.replace(/^\/+|\/+$/g, "");
  if (path.split("/").some((name) => ["", ".", ".."].includes(name))) {
    throw new InvalidInput("Write the folder as a name or a path, such as ana or family/photos.");
  }
  return `${path}/`;
}
