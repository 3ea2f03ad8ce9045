// Creates folders, and deletes, moves and renames files and folders.

import { canWrite, home, keptFor, ownSubfolders, restorableUntil } from "./account.js";
import { allEntries, call, fileAddress, firstItem, read, withContents } from "./api.js";
import { changeAll, whileLooking } from "./batches.js";
import { askAboutClashes, entriesAround } from "./clashes.js";
import { ask, choose, Dialog } from "./dialogs.js";
import { counted, escaped, size } from "./format.js";
import { undoDeletion } from "./history.js";
import { html, nothing } from "./html.js";
import { checkedName, filesIn, isFolder, nameOf, parentOf, quoted, Taken } from "./names.js";
import { area, button, changed, field, icon, report } from "./parts.js";
import { checkNoUploadsInto } from "./uploads.js";

/** @typedef {import("./api.js").Entry} Entry */

/** Policies for single files are rare, so the further files of a selection follow the last compared one in their folder. */
const COMPARED_FILES = 20;

/** @param {Entry[]} entries */
const subject = (entries) =>
  entries.length === 1 && entries[0] ? quoted(entries[0].id) : counted(entries.length, "item");

/** @param {string} id */
async function exists(id) {
  return Boolean(await firstItem("folder", { prefix: id, exact: !isFolder(id) }));
}

/** Resolves to the id of the new folder, or to undefined. @param {string} parent */
export function createFolder(parent) {
  return ask("New folder", field("Name", html`<input required />`), "Create", async (name) => {
    const path = parent + checkedName(name);
    if (await exists(path)) throw new Error("A file has this name. Choose another one.");
    if (await exists(`${path}/`)) throw new Error("There is a folder with this name already.");
    await call("PUT", fileAddress(`${path}/`));
    changed();
    return `${path}/`;
  });
}

/** Other clients make folders without an entry, which would vanish with their last file. @param {Entry[]} gone */
async function keepFoldersOf(gone) {
  const folders = gone.map(({ id }) => id).filter(isFolder);
  for (const parent of new Set(gone.map(({ id }) => parentOf(id)))) {
    const isGoneToo = folders.some((folder) => parent.startsWith(folder));
    if (isGoneToo || parent === home() || !canWrite(parent) || (await exists(parent))) continue;
    await call("PUT", fileAddress(parent));
    changed();
  }
}

/** Returns a sentence if the user has shared any of these entries. @param {Entry[]} entries */
async function noteOnLinks(entries) {
  const ids = new Set(entries.map(({ id }) => id));
  /** @type {{items: {id: string}[]}} */
  const { items } = await read("links");
  const ending = items.filter(({ id }) => ids.has(id)).length;
  return ending ? `${counted(ending, "link")} that you have shared will stop working, even if you undo this.` : "";
}

/** Resolves to true unless the user cancels. @param {Entry[]} selection */
export async function remove(selection) {
  const folders = selection.map(({ id }) => id).filter(isFolder);
  const noteOnUploads = await checkNoUploadsInto(folders);
  const entries = await whileLooking(() => withContents(selection));
  if (!entries) return false;
  const files = filesIn(entries);
  const bytes = files.reduce((sum, file) => sum + file.size, 0);
  const sentences = [
    files.length ? `This deletes ${counted(files.length, "file")} (${size(bytes)}).` : "There are no files in it.",
    restorableUntil((files.length ? files : entries).map(({ id }) => id)),
    await noteOnLinks(entries),
    noteOnUploads,
  ];
  if (!(await choose(`Delete ${subject(selection)}?`, html`<p>${sentences.join(" ")}</p>`, ["Delete"]))) return false;
  /** @param {Entry} entry */
  const deletion = ({ id }) => ({ action: "delete", id, with_folder: folders.find((folder) => id.startsWith(folder)) });
  const isKept = entries.some(({ id }) => keptFor(id) > 0);
  await changeAll(["Deleting", "Deleted"], entries, deletion, isKept ? undoDeletion : undefined);
  await keepFoldersOf(selection);
  return true;
}

/**
 * Returns the change that moves one entry.
 * @param {{id: string, to: string, allow_weaker_policy: boolean}} move
 * @param {string[]} folders those that move as a whole
 */
function moveOf(move, folders) {
  return { action: "move", ...move, renames_folder: folders.find((prefix) => move.id.startsWith(prefix)) };
}

/**
 * Says what else a move would change: policies, links, and folders that become one.
 * @param {Map<string, string>} newIds of the selection
 * @param {Entry[]} entries
 * @param {Taken} taken
 */
async function consequences(newIds, entries, taken) {
  const sentences = new Set([
    await checkNoUploadsInto([...newIds.keys()].filter(isFolder)),
    await noteOnLinks(entries),
  ]);
  /** The ids of the selection about whose policies the user is warned. @type {string[]} */
  const warned = [];
  /** @type {Map<string, boolean>} */
  const isWarnedIn = new Map();
  let files = 0;
  for (const [id, to] of newIds) {
    if (isFolder(to) && taken.ids.has(to))
      sentences.add(`There is a folder ${quoted(to)} already. The two will be merged.`);
    files += isFolder(id) ? 0 : 1;
    if (!isFolder(id) && files > COMPARED_FILES && isWarnedIn.has(parentOf(id))) {
      if (isWarnedIn.get(parentOf(id))) warned.push(id);
      continue;
    }
    const { changes } = await read("policy-changes", { id, to });
    if (!isFolder(id)) isWarnedIn.set(parentOf(id), changes.length > 0);
    if (changes.length) warned.push(id);
    for (const change of changes) sentences.add(`Other rules apply there: ${escaped(change)}.`);
  }
  return { sentences: [...sentences].filter(Boolean), warned };
}

/**
 * Gives entries new ids in one folder. All questions come before the first change. Resolves to true unless the user cancels.
 * @param {Entry[]} selection
 * @param {string} folder
 * @param {(id: string) => string} newIdOf
 * @param {boolean} [isRenaming]
 */
async function relocate(selection, folder, newIdOf, isRenaming = false) {
  // The results of a search can contain a folder together with its files.
  const folders = selection.filter(({ id }) => isFolder(id));
  const outermost = selection.filter(({ id }) => !folders.some((outer) => outer.id !== id && id.startsWith(outer.id)));
  const moving = outermost.filter(({ id }) => newIdOf(id) !== id);
  if (!moving.length) return false;
  if (folders.some(({ id }) => folder.startsWith(id))) throw new Error("A folder cannot be moved into itself.");

  const survey = await whileLooking(async () => {
    /** @type {(Entry & {wanted: string})[]} */
    const entries = [];
    for (const top of moving) {
      for (const entry of await withContents([top])) {
        entries.push({ ...entry, wanted: newIdOf(top.id) + entry.id.slice(top.id.length) });
      }
    }
    const wanted = entries.map((entry) => entry.wanted);
    if (new Set(wanted).size < wanted.length) {
      throw new Error("Some of these have the same name. Move them one after the other, or rename them first.");
    }
    const taken = new Taken(await entriesAround(folder, wanted), folder, new Set(entries.map(({ id }) => id)));
    const newIds = new Map(moving.map(({ id }) => [id, newIdOf(id)]));
    return { entries, wanted, taken, ...(await consequences(newIds, entries, taken)) };
  });
  if (!survey) return false;
  const { entries, wanted, taken, sentences, warned } = survey;
  const warnings = sentences.map((sentence) => html`<p>${sentence}</p>`);
  const question = `${isRenaming ? "Rename" : "Move"} ${subject(moving)}?`;
  if (warnings.length && !(await choose(question, warnings, ["Continue"]))) return false;
  const choice = await askAboutClashes(taken, wanted);
  if (!choice) return false;

  const plan = taken.plan(wanted, choice);
  const moves = entries.flatMap(({ id, size, wanted }) => {
    const step = plan.get(wanted);
    // The coordinator refuses a loss of protection that the user has not accepted.
    const allow_weaker_policy = warned.some((top) => (isFolder(top) ? id.startsWith(top) : id === top));
    return step ? [{ id, size, ...step, allow_weaker_policy }] : [];
  });
  const renamed = moving.map(({ id }) => id).filter(isFolder);
  /** @param {typeof moves} done */
  const moveBack = (done) => {
    const newFolders = renamed.map(newIdOf);
    return changeAll(["Putting back", "Put back"], done, ({ id, to }) =>
      moveOf({ id: to, to: id, allow_weaker_policy: true }, newFolders),
    );
  };
  // Moving back would not bring back a replaced file, or the entry of a merged folder.
  const isReversible = moves.every(({ to }) => !taken.ids.has(to));
  await changeAll(
    isRenaming ? ["Renaming", "Renamed"] : ["Moving", "Moved"],
    moves,
    ({ size: _, ...move }) => moveOf(move, renamed),
    isReversible ? moveBack : undefined,
  );
  await keepFoldersOf(moving);
  return true;
}

/** @param {Entry[]} selection @param {string} folder */
export const moveInto = (selection, folder) =>
  relocate(selection, folder, (id) => folder + id.slice(parentOf(id).length));

/** @param {Entry} entry */
export async function rename(entry) {
  const old = nameOf(entry.id);
  const input = field("New name", html`<input id="new-name" required .value=${old} />`);
  const asking = ask(`Rename ${quoted(entry.id)}`, input, "Rename", checkedName);
  const dot = isFolder(entry.id) ? -1 : old.lastIndexOf(".");
  /** @type {HTMLInputElement} */ (area("new-name")).setSelectionRange(0, dot > 0 ? dot : old.length);
  const name = await asking;
  if (!name) return false;
  const folder = parentOf(entry.id);
  return relocate([entry], folder, () => folder + name + (isFolder(entry.id) ? "/" : ""), true);
}

/** Lets the user choose a folder, and moves the entries there. @param {Entry[]} selection @param {string} start */
export async function move(selection, start) {
  const moved = new Set(selection.map(({ id }) => id));
  const shown = new Dialog(`Move ${subject(selection)}`, nothing);
  let target = start;

  /** @param {string} folder @param {string} label */
  const choice = (folder, label) =>
    button([icon(folder.length < target.length ? "previous" : "folder"), label], () => open(folder), "with-icon");
  /** @param {unknown} list */
  const draw = (list) => {
    const create = async () => open((await createFolder(target)) ?? target);
    const isDisabled = !canWrite(target) || selection.every(({ id }) => parentOf(id) === target);
    shown.draw(html`<h3>To ${quoted(target)}</h3>
      <div class="menu folders" tabindex="-1">${list}</div>
      <div class="buttons answers">
        ${canWrite(target) ? button("New folder", create) : nothing}
        ${button("Move here", () => shown.close("move"), "primary", { isDisabled })}
      </div>`);
  };
  /** @param {string} folder */
  const open = async (folder) => {
    target = folder;
    draw(html`<p class="empty">Loading…</p>`);
    const found = [...ownSubfolders(folder), ...(await allEntries({ folder }))].map(({ id }) => id);
    if (target !== folder) return;
    const subfolders = [...new Set(found)].filter((id) => isFolder(id) && id !== folder && !moved.has(id));
    subfolders.sort(new Intl.Collator(undefined, { numeric: true }).compare);
    const up = folder === home() ? nothing : choice(parentOf(folder), `Up to ${quoted(parentOf(folder))}`);
    const choices = subfolders.map((id) => choice(id, escaped(nameOf(id))));
    draw([up, choices.length ? choices : html`<p class="empty">There are no folders in it.</p>`]);
  };
  open(start).catch(report);
  return (await shown.closed) === "move" && moveInto(selection, target);
}
