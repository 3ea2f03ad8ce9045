// The dialog that says what an action will do, sends it, and shows the result.

import { commandLine } from "../actions.js";
import { ApiError, change } from "../api.js";
import { escaped } from "../format.js";
import { html, nothing, render } from "../html.js";
import { refresh } from "../polling.js";
import { readOnlyReason, update } from "../state.js";

/** @typedef {import("../actions.js").Action} Action */

const dialog = /** @type {HTMLDialogElement} */ (document.getElementById("confirmation"));

/** The action that the dialog shows. */
const shown = {
  /** @type {Action | undefined} */
  action: undefined,
  value: "",
  typed: "",
  force: false,
  /** The API has refused the action, but would accept it if it is forced. */
  offersForce: false,
  isRunning: false,
  result: "",
  error: "",
  /** All attempts have the same key, so only one takes effect. */
  key: "",
};

/** @param {Action} action */
export function ask(action) {
  const key = newKey();
  Object.assign(shown, { action, key, value: action.field?.value ?? "", typed: "", force: false, offersForce: false });
  Object.assign(shown, { isRunning: false, result: "", error: "" });
  draw();
  dialog.showModal();
}

function newKey() {
  // crypto.randomUUID only exists with HTTPS.
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** @param {Event} event */
async function submit(event) {
  event.preventDefault();
  const { action, value, force, key, isRunning } = shown;
  if (!action || isRunning || problem()) return;
  Object.assign(shown, { isRunning: true, error: "" });
  draw();
  try {
    const response = await change({ ...action.write(value, force), ...(action.hasKey && { key }) });
    shown.result = escaped(response.message || action.done(value));
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    shown.error = explain(error, action);
    if (error.status === 403) update({ forbidden: error.message });
    if (error.status === 401) update({ denied: error.message });
    if (error.outcome === "rejected") {
      shown.offersForce = Boolean(action.canForce) && error.status === 409;
      // The next attempt is another request.
      shown.key = newKey();
    }
  } finally {
    shown.isRunning = false;
    draw();
  }
  for (const part of ["cluster", "nodes", "repair", "deletions"]) refresh(part, 0);
  refresh("drains", 1_000);
  window.dispatchEvent(new Event("changed"));
}

/** @param {ApiError} error @param {Action} action */
function explain(error, action) {
  if (error.outcome === "unavailable") return `Nothing was changed: ${error.message}. Retry it.`;
  if (error.outcome === "rejected") return error.message;
  const advice = action.isIdempotent ? "Repeating it is safe." : "Check the replicas before you repeat it.";
  return `The outcome is unknown: ${error.message}. ${advice}`;
}

/** Returns why the action cannot be sent yet. */
function problem() {
  const { action, value, typed } = shown;
  if (action?.typed !== undefined && ![action.typed, escaped(action.typed)].includes(typed)) {
    return "Type the text first";
  }
  return action?.field?.check(value) ?? "";
}

/** @param {"value" | "typed"} name */
const set = (name) => (/** @type {Event} */ event) => {
  shown[name] = /** @type {HTMLInputElement} */ (event.target).value;
  // Another value makes another request.
  if (name === "value") shown.key = newKey();
  draw();
};

function draw() {
  const { action } = shown;
  if (action) render(shown.result ? outcome(action) : question(action), dialog);
}

/** @param {Action} action */
function outcome(action) {
  return html`<div class="form">
    <h2 id="confirmation-title">${action.button}</h2>
    <p role="status" class="result">${shown.result}</p>
    <div class="buttons"><button type="button" class="primary" @click=${() => dialog.close()}>Close</button></div>
  </div>`;
}

/** @param {Action} action */
function question(action) {
  const { value, force, error, isRunning, offersForce } = shown;
  const reason = readOnlyReason();
  const target = action.command.startsWith("coordinator node") ? action.write("1s", false).path[1] : "";
  return html`<form class="form" @submit=${submit}>
    <h2 id="confirmation-title">${escaped(action.title)}</h2>
    ${target ? html`<p class="id target">${escaped(target)}</p>` : nothing}
    <ul>${action.effects.map((effect) => html`<li>${escaped(effect)}</li>`)}</ul>
    ${action.field ? valueField(action.field) : nothing}
    ${action.typed === undefined ? nothing : typedField(action.typed)}
    <div role="alert">${error ? html`<p class="error">${error}</p>` : nothing}</div>
    ${offersForce ? forceField() : nothing}
    ${reason ? html`<p class="error">Not possible now: ${reason}.</p>` : nothing}
    <p class="command">The same on the command line: <code>${escaped(commandLine(action, value, force))}</code></p>
    <div class="buttons">
      <button type="button" @click=${() => dialog.close()}>Cancel</button>
      <button type="submit" class="primary ${action.typed === undefined ? "" : "danger"}"
        ?disabled=${isRunning || Boolean(problem() || reason)}>${isRunning ? "Waiting…" : action.button}</button>
    </div>
  </form>`;
}

/** @param {NonNullable<Action["field"]>} field */
function valueField({ label, hint, check }) {
  const found = check(shown.value);
  return html`<label>${label}
    <input .value=${shown.value} @input=${set("value")} aria-describedby="value-hint" autocomplete="off" required />
    <small id="value-hint">${found || hint}</small>
  </label>`;
}

/** @param {string} text */
function typedField(text) {
  return html`<label>Type <code>${escaped(text)}</code> to confirm
    <input name="typed" .value=${shown.typed} @input=${set("typed")} autocomplete="off" spellcheck="false" required />
  </label>`;
}

function forceField() {
  const toggle = () => {
    shown.force = !shown.force;
    draw();
  };
  return html`<label class="check">
    <input type="checkbox" name="force" .checked=${shown.force} @change=${toggle} />
    Start anyway, although other nodes or space are lacking. Chunks that fit on no other node stay.
  </label>`;
}
