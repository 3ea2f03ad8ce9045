// The health of files, as short labels in the list.

import { firstItem, limited } from "./api.js";
import { badge } from "./controls.js";
import { counted } from "./format.js";
import { html, nothing } from "./html.js";
import { isFolder } from "./names.js";

/** The meaning of each state. @type {Record<string, string>} */
const MEANINGS = {
  healthy: "It has all its copies.",
  degraded: "It can be read, but has fewer copies than it should. The network replaces them if it has room.",
  unconfirmed: "Its copies are not confirmed yet.",
  unavailable: "It cannot be read until a storage node returns.",
  lost: "No copy of some part of it is left.",
};

const check = limited(2);

/** The states of the files that the list does not show to be healthy. @type {Map<string, string>} */
const doubts = new Map();

/** @param {string} id @returns {Promise<string>} */
async function stateOf(id) {
  const checked = await firstItem("fsck", { prefix: id });
  return checked?.file_id === id ? checked.health : "unknown";
}

/** @param {string} id */
export async function healthInWords(id) {
  const state = await stateOf(id);
  return MEANINGS[state] ? `This file is ${state}. ${MEANINGS[state]}` : "The health of this file is not known.";
}

/** @param {string} id */
function update(id) {
  check(async () => {
    if (!document.querySelector(`[data-doubt="${CSS.escape(id)}"]`)) {
      doubts.delete(id);
      return;
    }
    doubts.set(id, await stateOf(id).catch(() => "unknown"));
    dispatchEvent(new Event("healthchange"));
  });
}

/**
 * @param {import("./api.js").Entry} entry
 * @param {boolean} isFresh the list is read again at least once a minute. An older one must not say "healthy".
 */
export function healthLabel({ id, copies, size, target }, isFresh) {
  if (isFolder(id) || target !== undefined || (copies && !isFresh) || size === 0) return nothing;
  if (copies) return badge("healthy", "healthy", `It has ${counted(copies, "copy", "copies")}.`);
  if (!doubts.has(id)) {
    doubts.set(id, "checking");
    queueMicrotask(() => update(id));
  }
  const state = doubts.get(id) ?? "";
  // A large folder is not checked again, so only the list itself may say "healthy".
  return html`<span data-doubt=${id}>${state === "healthy" ? nothing : badge(state, state, MEANINGS[state])}</span>`;
}

/** Checks the doubtful files on the page again. */
export function recheckDoubts() {
  for (const id of doubts.keys()) update(id);
}
