// The health of files, as short labels in the list.

import { firstItem, limited } from "./api.js";
import { counted } from "./format.js";
import { isFolder } from "./names.js";
import { element } from "./parts.js";

/** The tone and the meaning of each state. @type {Record<string, [string, string]>} */
const STATES = {
  healthy: ["good", "It has all its copies."],
  degraded: [
    "warning",
    "It can be read, but has fewer copies than it should. The network replaces them if it has room.",
  ],
  unconfirmed: ["notice", "Its copies are not confirmed yet."],
  unavailable: ["critical", "It cannot be read until a storage node returns."],
  lost: ["critical", "No copy of some part of it is left."],
};

const check = limited(2);

/** The labels of the files that the list does not show to be healthy. @type {Map<string, HTMLElement>} */
let doubts = new Map();

/** @param {HTMLElement} label @param {string} state */
function fill(label, state) {
  const [tone, meaning] = STATES[state] ?? ["muted", ""];
  return Object.assign(label, { textContent: state, className: `badge ${tone}`, title: meaning });
}

/** @param {string} id @returns {Promise<string>} */
async function stateOf(id) {
  const checked = await firstItem("fsck", { prefix: id });
  return checked?.file_id === id ? checked.health : "unknown";
}

/** @param {string} id */
export async function healthInWords(id) {
  const state = await stateOf(id);
  return STATES[state] ? `This file is ${state}. ${STATES[state][1]}` : "The health of this file is not known.";
}

/** @param {string} id @param {HTMLElement} label */
function update(id, label) {
  check(async () => {
    if (!label.isConnected) {
      doubts.delete(id);
      return;
    }
    const state = await stateOf(id).catch(() => "unknown");
    // A large folder is not checked again, so only the list itself may say "healthy".
    fill(label, state === "healthy" ? "" : state);
  });
}

/**
 * @param {import("./api.js").Entry} entry
 * @param {boolean} isFresh the list is read again at least once a minute. An older one must not say "healthy".
 */
export function healthLabel({ id, copies, size, target }, isFresh) {
  if (isFolder(id) || target !== undefined || (copies && !isFresh) || size === 0) return "";
  if (copies)
    return Object.assign(fill(element("span", {}), "healthy"), {
      title: `It has ${counted(copies, "copy", "copies")}.`,
    });
  const known = doubts.get(id);
  if (known) return known;
  const label = fill(element("span", {}), "checking");
  doubts.set(id, label);
  queueMicrotask(() => update(id, label));
  return label;
}

/** Checks the doubtful files on the page again. */
export function recheckDoubts() {
  doubts = new Map([...doubts].filter(([, label]) => label.isConnected));
  for (const [id, label] of doubts) update(id, label);
}
