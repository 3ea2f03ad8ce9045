// Changes many entries, a thousand with each request, and tells the user how far it got.

import { address, call, Refusal } from "./api.js";
import { Dialog } from "./dialogs.js";
import { count, counted } from "./format.js";
import { html, nothing } from "./html.js";
import { childOf, isFolder, quoted } from "./names.js";
import { button, changed, explain, notify } from "./parts.js";

/** The limits of one request. The gateway allows 1 MiB, and a character takes at most three bytes. */
const MAX_CHANGES = 1000;
const MAX_CHARACTERS = 340_000;

/** Content that the gateway may have to encrypt again in one request. With more, the progress would stand still for long. */
const MAX_BYTES = 256 << 20;

/** @typedef {{action: string, renames_folder?: string} & Record<string, unknown>} Change */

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
  let done = 0;
  let total = 0;
  /** @type {Dialog | undefined} */
  let shown;
  const content =
    () => html`<progress aria-label=${title} max=${total || nothing} value=${total ? done : nothing}></progress>
    <div class="row">
      <p class="note">${total ? `${count(done)} of ${count(total)}` : ""}</p>${button("Stop", () => shown?.close())}
    </div>`;
  const timer = setTimeout(() => {
    shown = new Dialog(title, content());
    shown.closed.then(() => stop.abort());
  }, PATIENCE_MS);
  /** @param {BeforeUnloadEvent} event */
  const warn = (event) => event.preventDefault();
  addEventListener("beforeunload", warn);
  try {
    return await work(stop.signal, (...progress) => {
      [done, total] = progress;
      shown?.draw(content());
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
 * Returns true if a file goes to another top-level folder, which has another key. A renamed top-level folder keeps its key.
 * @param {Change} change
 */
function needsOtherKey({ id, to, renames_folder }) {
  if (typeof id !== "string" || typeof to !== "string") return false;
  const [source, target] = [childOf("", id), childOf("", to)];
  const isRenamed = renames_folder === source && to === target + id.slice(source.length);
  return source !== target && !isRenamed;
}

/**
 * Yields the entries of each request, each with its change.
 * @template {{id: string, size?: number}} T
 * @param {T[]} entries
 * @param {(entry: T) => Change} changeOf
 */
function* batchesOf(entries, changeOf) {
  /** @type {{entry: T, change: Change}[]} */
  let batch = [];
  let characters = 0;
  let bytes = 0;
  for (const entry of entries) {
    const change = changeOf(entry);
    const length = JSON.stringify(change).length + 1;
    const size = needsOtherKey(change) ? (entry.size ?? 0) : 0;
    const isFull = batch.length === MAX_CHANGES || characters + length > MAX_CHARACTERS || bytes + size > MAX_BYTES;
    if (batch.length && isFull) {
      yield batch;
      batch = [];
      characters = 0;
      bytes = 0;
    }
    batch.push({ entry, change });
    characters += length;
    bytes += size;
  }
  if (batch.length) yield batch;
}

/**
 * Resolves to the refusal of each change, or to undefined for one that was made.
 * @param {Change[]} changes
 * @returns {Promise<(Refusal | undefined)[]>}
 */
async function sendChanges(changes) {
  // Encrypting a large file again takes longer than the usual timeout. So does the check of a large folder before its rename.
  const isSlow = changes.some((change) => needsOtherKey(change) || change.renames_folder);
  const options = isSlow ? { signal: null } : {};
  /** @type {{results: {status: number, error?: string, for_people?: string}[]}} */
  const { results } = await call("POST", address("api/changes"), { changes }, options);
  return results.map((result, position) => {
    const isGone = result.status === 404 && changes[position]?.action === "delete";
    return result.status < 300 || isGone ? undefined : new Refusal(result.status, result);
  });
}

/**
 * Changes all entries that it can, and reports the result.
 * @template {{id: string}} T
 * @param {[string, string]} words such as "Moving" and "Moved"
 * @param {T[]} entries
 * @param {(entry: T) => Change} changeOf
 * @param {(done: T[]) => unknown} [undo]
 */
export async function changeAll([doing, did], entries, changeOf, undo) {
  /** @type {T[]} */
  const done = [];
  /** Only the first move of a folder records its rename. @type {Set<string | undefined>} */
  const renamed = new Set();
  /** @param {Change} change */
  const withoutRepeatedRename = (change) =>
    renamed.has(change.renames_folder) ? { ...change, renames_folder: undefined } : change;
  let problem = "";
  await withProgress(`${doing} ${amount(entries)}…`, async (signal, advance) => {
    for (const batch of batchesOf(entries, changeOf)) {
      const changes = batch.map(({ change }) => withoutRepeatedRename(change));
      const errors = await sendChanges(changes).catch((error) => changes.map(() => error));
      for (const [position, { entry, change }] of batch.entries()) {
        if (errors[position]) {
          problem ||= `${quoted(entry.id)}: ${explain(errors[position])}`;
        } else {
          done.push(entry);
          renamed.add(change.renames_folder);
        }
      }
      advance(done.length, entries.length);
      const isHopeless = errors.some(
        (error) => error instanceof Refusal && (error.isTemporary || error.status === 401),
      );
      if (signal.aborted || isHopeless) return;
    }
  });
  changed();
  const isComplete = done.length === entries.length;
  const part = count(done.filter(({ id }) => !isFolder(id)).length);
  const text = isComplete ? `${did} ${amount(done)}.` : `${did} only ${part} of ${amount(entries)}. ${problem}`;
  notify(text, { isError: !isComplete, undo: undo && done.length ? () => undo(done) : undefined });
}
