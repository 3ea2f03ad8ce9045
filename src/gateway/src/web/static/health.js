// The health of files, as short labels in the list.

import { limited, read } from "./api.js";
import { counted } from "./format.js";
import { isFolder } from "./names.js";
import { element } from "./parts.js";

/** The tone and the meaning of each state. @type {Record<string, [string, string]>} */
const STATES = {
  healthy: ["good", "It has all its copies."],
  degraded: ["warning", "It can be read, but has fewer copies than it should."],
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

/** @param {string} id @param {HTMLElement} label */
function update(id, label) {
  check(async () => {
    if (!label.isConnected) {
      doubts.delete(id);
      return;
    }
    const page = await read("fsck", { prefix: id, limit: 1 }).catch(() => undefined);
    const checked = page?.items[0];
    fill(label, checked?.file_id === id ? checked.health : "unknown");
  });
}

/**
 * @param {import("./api.js").Entry} entry
 * @param {boolean} isFresh the list is read again every few seconds. An older one must not say "healthy".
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
