// Dragging: files from the computer are uploaded, and entries of the list are moved.

import { report } from "./parts.js";
import { uploadDropped } from "./uploads.js";

/**
 * @typedef {object} Rules
 * @property {() => string} shownFolder
 * @property {(folder: string) => boolean} accepts
 * @property {(id: string) => ((folder: string) => Promise<unknown>) | undefined} [pickUp] returns the move, if it is permitted
 */

/** @param {Rules} rules */
export function watchDragging({ shownFolder, accepts, pickUp }) {
  /** @type {((folder: string) => Promise<unknown>) | undefined} */
  let move;

  /** @param {Element} [target] */
  const highlight = (target) => {
    for (const old of document.querySelectorAll(".drop-target"))
      if (old !== target) old.classList.remove("drop-target");
    target?.classList.add("drop-target");
  };

  /** Returns the folder under the pointer and its element, if a drop would do anything. @param {DragEvent} event */
  const targetOf = (event) => {
    const under = event.target instanceof Element ? event.target.closest("[data-folder]") : null;
    const marked = under instanceof HTMLElement ? under : undefined;
    const isUpload = !move && event.dataTransfer?.types.includes("Files");
    const folder = marked?.dataset.folder ?? (isUpload ? shownFolder() : undefined);
    if (folder === undefined || !(move || isUpload) || !accepts(folder) || document.querySelector("dialog[open]"))
      return undefined;
    return { folder, shown: marked ?? document.body };
  };

  addEventListener("dragstart", (event) => {
    const id = event.target instanceof HTMLElement ? event.target.dataset.id : undefined;
    if (id === undefined) return;
    move = pickUp?.(id);
    if (move) event.dataTransfer?.setData("application/x-zephyrfs", "");
    else event.preventDefault();
  });
  addEventListener("dragend", () => {
    move = undefined;
    highlight();
  });
  addEventListener("dragover", (event) => {
    // Otherwise the browser would leave the page to open a dropped file.
    event.preventDefault();
    const target = targetOf(event);
    if (!target && event.dataTransfer) event.dataTransfer.dropEffect = "none";
    highlight(target?.shown);
  });
  addEventListener("dragleave", () => highlight());
  addEventListener("drop", (event) => {
    event.preventDefault();
    const target = targetOf(event);
    if (target && move) move(target.folder).catch(report);
    else if (target && event.dataTransfer) uploadDropped(event.dataTransfer, target.folder).catch(report);
    move = undefined;
    highlight();
  });
}
