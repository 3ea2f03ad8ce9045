// Finds out which new names are taken, and asks the user what to do, before anything is stored or moved.

import { restorableUntil } from "./account.js";
import { allEntries, withContents } from "./api.js";
import { choose } from "./dialogs.js";
import { counted } from "./format.js";
import { html } from "./html.js";
import { childOf, isFolder, quoted } from "./names.js";
import { nameList } from "./parts.js";

/**
 * Returns all entries that could be in the way of new ids below a folder.
 * @param {string} folder
 * @param {string[]} ids
 */
export async function entriesAround(folder, ids) {
  const children = new Set(ids.map((id) => childOf(folder, id).normalize()));
  const present = await allEntries({ folder });
  const merged = present.filter(({ id }) => isFolder(id) && id !== folder && children.has(id.normalize()));
  return [...present, ...(await withContents(merged))];
}

/**
 * Resolves to undefined if the user cancels.
 * @param {import("./names.js").Taken} taken
 * @param {string[]} ids
 * @returns {Promise<import("./names.js").Choice | undefined>}
 */
export async function askAboutClashes(taken, ids) {
  const clashes = taken.clashes(ids);
  if (!clashes.length) return "skip";
  const replaceable = clashes.filter((id) => taken.isReplaceable(id));
  const notes = ["“Keep both” adds a number to the new name."];
  if (replaceable.length) notes.push(`“Replace” removes the old content. ${restorableUntil(replaceable)}`);
  if (replaceable.length < clashes.length) notes.push("A file and a folder never replace each other.");
  /** @type {Record<string, import("./names.js").Choice>} */
  const choices = { Skip: "skip", ...(replaceable.length && { Replace: "replace" }), "Keep both": "keep both" };
  const title = `${counted(clashes.length, "name is", "names are")} already taken in ${quoted(taken.folder)}`;
  const names = nameList(clashes.map((id) => id.slice(taken.folder.length)));
  return choices[await choose(title, html`${names}<p class="note">${notes.join(" ")}</p>`, Object.keys(choices))];
}
