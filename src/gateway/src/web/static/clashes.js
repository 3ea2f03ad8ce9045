// Finds out which new names are taken, and asks the user what to do, before anything is stored or moved.

import { allEntries, withContents } from "./api.js";
import { count, counted, escaped } from "./format.js";
import { childOf, isFolder, quoted } from "./names.js";
import { choose, element, paragraph } from "./parts.js";

const MAX_LISTED = 5;

/**
 * Returns all entries that could be in the way of new ids below a folder.
 * @param {string} folder
 * @param {string[]} ids
 */
export async function entriesAround(folder, ids) {
  const children = new Set(ids.map((id) => childOf(folder, id)));
  const present = await allEntries({ folder });
  const merged = present.filter(({ id }) => isFolder(id) && id !== folder && children.has(id));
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
  const items = clashes.slice(0, MAX_LISTED).map((id) => element("li", {}, escaped(id.slice(taken.folder.length))));
  if (clashes.length > MAX_LISTED) items.push(element("li", {}, `and ${count(clashes.length - MAX_LISTED)} more`));
  const notes = ["“Keep both” adds a number to the new name."];
  if (replaceable.length) notes.push("A replaced file can be restored for a while.");
  if (replaceable.length < clashes.length) notes.push("A file and a folder never replace each other.");
  /** @type {Record<string, import("./names.js").Choice>} */
  const choices = { Skip: "skip", ...(replaceable.length && { Replace: "replace" }), "Keep both": "keep both" };
  const title = `${counted(clashes.length, "name is", "names are")} already taken in ${quoted(taken.folder)}`;
  const label = await choose(
    title,
    [element("ul", {}, ...items), paragraph(notes.join(" "), "note")],
    Object.keys(choices),
  );
  return choices[label];
}
