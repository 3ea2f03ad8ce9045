// The actions that the user may take on entries and on the shown folder. All menus and bars offer these.

import { canRead, canWrite } from "./account.js";
import { createFolder, move, remove, rename } from "./changes.js";
import { download, downloadArchive } from "./downloads.js";
import { chooseMoment, restoreMoment, showDeleted, showVersions } from "./history.js";
import { isFolder, parentOf } from "./names.js";
import { share } from "./sharing.js";

/** @typedef {import("./api.js").Entry} Entry */
/** @typedef {import("./place.js").Place} Place */
/** @typedef {[string, () => unknown]} Action */

/** @param {[unknown, ...Action][]} candidates each with its condition @returns {Action[]} */
const permitted = (candidates) => candidates.filter(([isPermitted]) => isPermitted).map(([, ...action]) => action);

/** The folder that a user was given cannot get another name. @param {Entry[]} entries */
export const canMove = (entries) => entries.every(({ id }) => canWrite(parentOf(id)));

/**
 * An action that takes the entries away from their place resolves to true.
 * @param {Entry[]} entries
 * @param {Place} place
 * @param {boolean} [isAll] they are all entries of the place
 */
export function actionsFor(entries, place, isAll) {
  const [first] = entries;
  if (!first) return [];
  const { at } = place;
  const isOne = entries.length === 1 && canRead(first.id);
  const isWritable = entries.every(({ id }) => canWrite(id));
  const hasContent = first.target === undefined;
  return permitted([
    [true, "Download", () => download(entries, place, isAll)],
    [at && isWritable, "Restore", () => restoreMoment(entries, place)],
    [!at && isOne && hasContent, "Share", () => share(first.id)],
    [!at && isOne && canMove(entries), "Rename", () => rename(first)],
    [!at && canMove(entries), "Move", () => move(entries, place.folder)],
    [!at && isOne && hasContent && !isFolder(first.id), "Versions and health", () => showVersions(first)],
    [!at && isWritable, "Delete", () => remove(entries)],
  ]);
}

/** @param {Place} place @param {() => void} chooseFolder opens the dialog of the system */
export function folderActions(place, chooseFolder) {
  const { folder, at } = place;
  const isWritable = canWrite(folder);
  return permitted([
    [!at && isWritable, "New folder", () => createFolder(folder)],
    [!at && isWritable, "Upload a folder", chooseFolder],
    [at && isWritable, "Restore this folder", () => restoreMoment([{ id: folder, size: 0, modified: 0 }], place)],
    [!at && folder && canRead(folder), "Share this folder", () => share(folder)],
    [true, "Download this folder", () => downloadArchive(folder, [], at)],
    [!at, "Deleted files", () => showDeleted(folder)],
    [true, at ? "Choose another moment" : "Show this folder as it was", () => chooseMoment(place)],
  ]);
}
