// Ids of files and folders, and what to do if a new one is taken.

import { escaped } from "./format.js";

/** @typedef {import("./api.js").Entry} Entry */
/** @typedef {"keep both" | "replace" | "skip"} Choice */

/** @param {string} id */
export const isFolder = (id) => id === "" || id.endsWith("/");

/** Returns the id of the folder that an entry is in. @param {string} id */
export const parentOf = (id) => id.slice(0, id.slice(0, -1).lastIndexOf("/") + 1);

/** Returns the last name in an id, without the slash of a folder. @param {string} id */
export const nameOf = (id) => id.slice(parentOf(id).length).replace(/\/$/, "");

/** Returns the entry of `folder` that is, or contains, an id. @param {string} folder @param {string} id */
export const childOf = (folder, id) => id.slice(0, id.indexOf("/", folder.length) + 1 || id.length);

/** Returns a name for use within a sentence. @param {string} id */
export const quoted = (id) => `“${escaped(nameOf(id)) || "All files"}”`;

/** @param {Entry[]} entries */
export const filesIn = (entries) => entries.filter(({ id }) => !isFolder(id));

/** Returns the innermost folder that is, or contains, all these ids. For one file, it returns its id. @param {Iterable<string>} ids */
export function commonFolder(ids) {
  let [prefix = ""] = ids;
  for (const id of ids) while (!id.startsWith(prefix)) prefix = parentOf(prefix);
  return prefix;
}

/** Writes the characters that no id can contain as `coordinator file put` does (src/client/src/content/names.rs). @param {string} path */
export function idOfPath(path) {
  const quote = (/** @type {number} */ byte) => `‛${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  return path.replace(/\p{Cc}|‛(?=[0-9A-F]{2})/gu, (letter) =>
    Array.from(new TextEncoder().encode(letter), quote).join(""),
  );
}

/** Checks a name that the user has typed. @param {string} text */
export function checkedName(text) {
  const name = text.trim();
  if (name.includes("/")) throw new Error("A name cannot contain a slash. To put something into a folder, move it.");
  if (/\p{Cc}/u.test(name)) throw new Error("A name cannot contain tabs or other invisible control characters.");
  if (["", ".", ".."].includes(name)) throw new Error("A name cannot be empty, “.” or “..”.");
  return name;
}

/** Yields the folders on the way to an id, and then the id. @param {string} id */
export function* stepsTo(id) {
  for (let step = ""; step !== id; ) {
    step = childOf(step, id);
    yield step;
  }
}

/** Returns the id that a folder with the name of this file would have, or the other way round. @param {string} id */
const twinOf = (id) => (isFolder(id) ? id.slice(0, -1) : `${id}/`);

/** @param {string} id @param {number} number */
function numbered(id, number) {
  if (isFolder(id)) return `${id.slice(0, -1)} (${number})/`;
  const dot = id.lastIndexOf(".");
  const end = dot > parentOf(id).length ? dot : id.length;
  return `${id.slice(0, end)} (${number})${id.slice(end)}`;
}

/** The ids that are in use where new entries are to go. */
export class Taken {
  /**
   * @param {Entry[]} entries
   * @param {string} folder all new entries are below it
   * @param {Set<string>} [kept] files that must not be replaced, whatever the user chooses
   */
  constructor(entries, folder, kept = new Set()) {
    this.folder = folder;
    this.kept = kept;
    this.ids = new Set(entries.flatMap(({ id }) => [...stepsTo(id)]));
    const others = [...this.ids].filter((id) => !kept.has(id));
    this.byAppearance = new Map(others.map((id) => [parentOf(id) + id.slice(parentOf(id).length).normalize(), id]));
  }

  /** Returns an id with the stored names that look like its own. macOS encodes accents differently. @param {string} id */
  spelled(id) {
    let stored = "";
    for (const name of id.split(/(?<=\/)/)) {
      const typed = stored + name;
      stored = this.ids.has(typed) ? typed : (this.byAppearance.get(stored + name.normalize()) ?? typed);
    }
    return stored;
  }

  /** Returns the steps to an id that lie below the folder. @param {string} id */
  stepsBelow(id) {
    return [...stepsTo(id)].filter((step) => step.length > this.folder.length);
  }

  /** Returns the files and folders on the way to these ids that cannot simply be created. @param {string[]} ids */
  clashes(ids) {
    const steps = new Set(ids.flatMap((id) => this.stepsBelow(this.spelled(id))));
    return [...steps].filter((step) => this.ids.has(twinOf(step)) || (!isFolder(step) && this.ids.has(step)));
  }

  /** Only a file can replace a file. @param {string} id */
  isReplaceable(id) {
    return !isFolder(id) && this.ids.has(id) && !this.kept.has(id);
  }

  /**
   * Decides where each new entry goes. Skipped ones are left out.
   * @param {string[]} ids
   * @param {Choice} choice
   * @returns {Map<string, {to: string, replace: boolean}>}
   */
  plan(ids, choice) {
    const clashes = new Set(this.clashes(ids));
    const used = new Set([...this.ids, ...ids.flatMap((id) => this.stepsBelow(id))]);
    /** @type {Map<string, string>} */
    const newNames = new Map();
    const plan = new Map();
    for (const wanted of ids) {
      const id = this.spelled(wanted);
      const clash = this.stepsBelow(id).find((step) => clashes.has(step));
      if (clash === undefined || (choice === "replace" && this.isReplaceable(clash))) {
        plan.set(wanted, { to: id, replace: clash !== undefined });
      } else if (choice !== "skip") {
        const newName = newNames.get(clash) ?? freeName(clash, used);
        newNames.set(clash, newName);
        plan.set(wanted, { to: newName + id.slice(clash.length), replace: false });
      }
    }
    return plan;
  }
}

/** Finds a numbered name, and marks it as used. @param {string} id @param {Set<string>} used */
function freeName(id, used) {
  for (let number = 2; ; number += 1) {
    const candidate = numbered(id, number);
    if (!used.has(candidate) && !used.has(twinOf(candidate))) {
      used.add(candidate);
      return candidate;
    }
  }
}
