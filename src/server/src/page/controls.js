// Small parts that look and behave the same on all pages.

import { escaped } from "./format.js";
import { html, nothing } from "./html.js";

/** Symbol and colour of each state. No information depends on colour alone. @type {Record<string, [string, string]>} */
const STATES = {
  healthy: ["●", "good"],
  degraded: ["▲", "warning"],
  unconfirmed: ["◆", "notice"],
  unavailable: ["■", "critical"],
  lost: ["✕", "critical"],
  active: ["●", "good"],
  inactive: ["✕", "warning"],
  draining: ["↗", "notice"],
  maintenance: ["‖", "notice"],
  unregistered: ["○", "muted"],
  critical: ["✕", "critical"],
  warning: ["▲", "warning"],
  notice: ["◆", "notice"],
  good: ["●", "good"],
};

/**
 * A state with its symbol.
 * @param {string} state
 * @param {string} [text]
 * @param {string} [meaning] shown under the pointer
 */
export function badge(state, text = state, meaning = "") {
  const [symbol, tone] = STATES[state] ?? ["○", "muted"];
  return html`<span class="badge ${tone}" title=${meaning || nothing}
    ><span aria-hidden="true">${symbol}</span>&nbsp;${escaped(text)}</span>`;
}

/** Copies the text of the field next to the button that was clicked. @param {Event} event */
export async function copyField({ currentTarget }) {
  const button = /** @type {HTMLButtonElement} */ (currentTarget);
  const field = /** @type {HTMLInputElement} */ (button.closest(":has(input, textarea)")?.querySelector("[readonly]"));
  field.select();
  // Only pages with HTTPS have the newer interface.
  if (navigator.clipboard) await navigator.clipboard.writeText(field.value);
  else document.execCommand("copy");
  button.textContent = "Copied";
}
