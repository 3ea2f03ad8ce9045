// Changes many entries, one request for each, and tells the user how far it got.

import { forEachInParallel, Refusal } from "./api.js";
import { count, counted } from "./format.js";
import { isFolder, quoted } from "./names.js";
import { box, button, changed, dialog, element, explain, notify, paragraph } from "./parts.js";

const WORKERS = 5;

/** Quick work shows no dialog. */
const PATIENCE_MS = 300;

/** Returns words such as "3 files" or "1 folder". @param {{id: string}[]} entries */
export function amount(entries) {
  const files = entries.filter(({ id }) => !isFolder(id)).length;
  return files || !entries.length ? counted(files, "file") : counted(entries.length, "folder");
}

/**
 * Runs some work, and shows a dialog while it takes long. Closing the dialog sets the signal.
 * @template T
 * @param {string} title
 * @param {(signal: AbortSignal, advance: (done: number, total: number) => void) => Promise<T>} work
 */
async function withProgress(title, work) {
  const stop = new AbortController();
  const bar = element("progress", { ariaLabel: title });
  const text = paragraph("", "note");
  /** @type {HTMLDialogElement | undefined} */
  let shown;
  const timer = setTimeout(() => {
    shown = dialog(
      title,
      bar,
      box(
        "row",
        text,
        button("Stop", () => shown?.close()),
      ),
    );
    shown.addEventListener("close", () => stop.abort());
  }, PATIENCE_MS);
  /** @param {BeforeUnloadEvent} event */
  const warn = (event) => event.preventDefault();
  addEventListener("beforeunload", warn);
  try {
    return await work(stop.signal, (done, total) => {
      Object.assign(bar, { max: total, value: done });
      text.textContent = `${count(done)} of ${count(total)}`;
    });
  } finally {
    removeEventListener("beforeunload", warn);
    clearTimeout(timer);
    shown?.close();
  }
}

/**
 * Waits for lists that may be long. Resolves to undefined if the user has stopped waiting.
 * @template T
 * @param {() => Promise<T>} look
 */
export function whileLooking(look) {
  return withProgress("Looking at the files…", async (signal) => {
    const result = await look();
    return signal.aborted ? undefined : result;
  });
}

/**
 * Changes all entries that it can, and reports the result.
 * @template {{id: string}} T
 * @param {[string, string]} words such as "Moving" and "Moved"
 * @param {T[]} entries
 * @param {(entry: T) => Promise<unknown>} change
 * @param {(done: T[]) => unknown} [undo]
 */
export async function changeAll([doing, did], entries, change, undo) {
  /** @type {T[]} */
  const done = [];
  let problem = "";
  await withProgress(`${doing} ${amount(entries)}…`, (signal, advance) => {
    let isHopeless = false;
    return forEachInParallel(entries, WORKERS, async (entry) => {
      if (signal.aborted || isHopeless) return;
      try {
        await change(entry);
        done.push(entry);
      } catch (error) {
        problem ||= `${quoted(entry.id)}: ${explain(error)}`;
        isHopeless ||= error instanceof Refusal && (error.isTemporary || error.status === 401);
      }
      advance(done.length, entries.length);
    });
  });
  changed();
  const isComplete = done.length === entries.length;
  const part = count(done.filter(({ id }) => !isFolder(id)).length);
  const text = isComplete ? `${did} ${amount(done)}.` : `${did} only ${part} of ${amount(entries)}. ${problem}`;
  notify(text, { isError: !isComplete, undo: undo && done.length ? () => undo(done) : undefined });
}
