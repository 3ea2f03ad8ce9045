// Takes the files that the user chooses or drops, and shows how their upload goes.

import { call, credentials, fileAddress, forEachInParallel, Refusal } from "./api.js";
import { whileLooking } from "./batches.js";
import { askAboutClashes, entriesAround } from "./clashes.js";
import { count, counted, escaped, names, size } from "./format.js";
import { html, nothing, render } from "./html.js";
import { commonFolder, idOfPath, isFolder, nameOf, quoted, stepsTo, Taken } from "./names.js";
import { area, button, changed, clearNotice, elementOf, explain, icon, iconButton, report } from "./parts.js";
import { persist, sendFile } from "./transfer.js";
import { allUnfinished, discard, unfinishedBelow } from "./unfinished.js";

/** @typedef {{path: string, file: File}} Chosen a file, or a folder, whose path ends with a slash */
/** @typedef {{id: string, file: File, replace: boolean}} Upload */

const PARALLEL_FILES = 4;
const MAX_LISTED_FAILURES = 5;

/** The rate is that of this last stretch of time. */
const RATE_WINDOW_MS = 10_000;

/** The batches that run, or whose result is shown. The newest is first. @type {Batch[]} */
let batches = [];
/** @type {import("./unfinished.js").Unfinished[]} */
let unfinished = [];
let isReminding = false;

const isRunning = () => batches.some((batch) => !batch.isOver);
const draw = () => render([batches.map((batch) => batch.view()), isReminding ? reminder() : nothing], area("uploads"));

addEventListener("beforeunload", (event) => {
  if (isRunning()) event.preventDefault();
});

/** @param {(batch: Batch) => boolean} isDismissed */
function dismiss(isDismissed) {
  batches = batches.filter((batch) => !isDismissed(batch));
  draw();
}

/** @param {number} seconds */
function remaining(seconds) {
  if (seconds < 90) return `${Math.max(1, Math.round(seconds))} s left`;
  const minutes = Math.round(seconds / 60);
  return minutes < 90 ? `${minutes} min left` : `${Math.floor(minutes / 60)} h ${minutes % 60} min left`;
}

/** Uploads that were begun together. They share a card. */
class Batch {
  stop = new AbortController();
  isOver = false;
  /** The files in transit, with their stored bytes and the reason why they wait. @type {Map<Upload, {stored: number, reason: string}>} */
  active = new Map();
  /** @type {string[]} */
  failures = [];
  doneFiles = 0;
  doneBytes = 0;
  sentBytes = 0;
  /** Times and values of `sentBytes`. @type {[number, number][]} */
  #samples = [];

  /** @param {Upload[]} uploads @param {number} unchanged files that need no upload */
  constructor(uploads, unchanged) {
    const files = uploads.filter(({ id }) => !isFolder(id));
    this.left = new Set(uploads);
    this.unchanged = unchanged;
    this.totalFiles = files.length;
    this.totalBytes = files.reduce((sum, { file }) => sum + file.size, 0);
  }

  view() {
    return html`<section class="card stack upload" aria-label="Uploads">${this.isOver ? this.#result() : this.#progress()}</section>`;
  }

  /** Returns the bytes per second. */
  #rate() {
    const time = performance.now();
    this.#samples = [...this.#samples.filter(([at]) => time - at < RATE_WINDOW_MS), [time, this.sentBytes]];
    const [since = time, sentThen = 0] = this.#samples[0] ?? [];
    return ((this.sentBytes - sentThen) * 1000) / (time - since);
  }

  #progress() {
    const states = [...this.active.values()];
    const stored = states.reduce((sum, state) => sum + state.stored, this.doneBytes);
    const [current] = this.active.keys();
    const rate = this.#rate();
    const facts = [`${size(stored)} of ${size(this.totalBytes)}`];
    if (this.totalFiles > 1) facts.unshift(`${count(this.doneFiles)} of ${count(this.totalFiles)} files`);
    if (rate > 0) facts.push(`${size(Math.round(rate))}/s`, remaining((this.totalBytes - stored) / rate));
    const reason = states.find((state) => state.reason)?.reason;
    return html`<div class="title">
        <p class="subject">Uploading ${escaped(nameOf(current?.id ?? ""))}</p>${button("Cancel", () => this.stop.abort())}
      </div>
      <progress aria-label="Upload" max=${this.totalBytes || 1} value=${stored}></progress>
      <small>${reason ? `${reason} The upload continues by itself.` : facts.join(" · ")}</small>`;
  }

  #result() {
    const { doneFiles, totalFiles, doneBytes, unchanged } = this;
    const share = doneFiles < totalFiles ? `${count(doneFiles)} of ` : "";
    const sentences = [
      this.stop.signal.aborted ? "Cancelled." : "",
      totalFiles || !unchanged ? `Uploaded ${share}${counted(totalFiles, "file")} (${size(doneBytes)}).` : "",
      unchanged ? `${counted(unchanged, "file was", "files were")} already there.` : "",
    ];
    const close = () => dismiss((batch) => batch === this);
    const retry = () => {
      close();
      return sendAll([...this.left]);
    };
    return html`<div class="title">
        <p role="status">${sentences.join(" ").trim()}</p>${iconButton("close", "Dismiss", close)}
      </div>
      ${this.failures.slice(0, MAX_LISTED_FAILURES).map((failure) => html`<p class="error">${failure}</p>`)}
      ${this.left.size ? html`<div class="buttons">${button("Retry the rest", retry)}</div>` : nothing}`;
  }
}

/** @param {Upload} upload @param {Batch} batch */
async function sendOne(upload, batch) {
  const state = { stored: 0, reason: "" };
  batch.active.set(upload, state);
  /** @type {import("./transfer.js").Transfer} */
  const transfer = {
    ...upload,
    wasBegun: unfinished.some(({ id }) => id === upload.id),
    signal: batch.stop.signal,
    advance: (stored, sent) => {
      state.stored = stored;
      batch.sentBytes += sent;
    },
    wait: (reason) => {
      state.reason = reason;
    },
  };
  try {
    if (isFolder(upload.id)) return await persist(transfer, () => call("PUT", fileAddress(upload.id)));
    await sendFile(transfer);
    batch.doneFiles += 1;
    batch.doneBytes += upload.file.size;
    return undefined;
  } finally {
    batch.active.delete(upload);
  }
}

/** @param {Upload[]} uploads @param {number} unchanged files that need no upload @returns {Promise<void>} */
async function sendAll(uploads, unchanged = 0) {
  const batch = new Batch(uploads, unchanged);
  const { signal } = batch.stop;
  batches.unshift(batch);
  isReminding = false;
  clearNotice();
  draw();
  const timer = setInterval(draw, 250);
  await forEachInParallel(uploads, PARALLEL_FILES, async (upload) => {
    if (signal.aborted) return;
    try {
      await sendOne(upload, batch);
      batch.left.delete(upload);
    } catch (error) {
      if (!signal.aborted) batch.failures.push(`${quoted(upload.id)}: ${explain(error)}`);
    }
  });
  clearInterval(timer);
  // Only the last success is worth keeping.
  dismissSuccesses();
  batch.isOver = true;
  draw();
  changed();
  remindOfUnfinished();
}

/** Uploads into a folder, after the user has decided about names that are taken. @param {Chosen[]} chosen @param {string} folder */
export async function upload(chosen, folder) {
  if (!chosen.length) return;
  if (credentials.link) {
    // Such a link cannot create folders, so their names become part of the names of the files.
    const files = chosen.filter(({ path }) => !isFolder(path));
    await sendAll(files.map(({ path, file }) => ({ id: idOfPath(path).replaceAll("/", " - "), file, replace: false })));
    return;
  }
  const all = chosen.map(({ path, file }) => ({ id: folder + idOfPath(path), file }));
  const present = await whileLooking(() =>
    entriesAround(
      folder,
      all.map(({ id }) => id),
    ),
  );
  if (!present) return;
  // This lets the user simply choose a folder again after an interruption.
  const stored = new Map(present.map((entry) => [entry.id, entry]));
  const taken = new Taken(present, folder);
  const wanted = all.filter(({ id, file }) => {
    const entry = isFolder(id) ? undefined : stored.get(taken.spelled(id));
    return entry?.size !== file.size || entry.modified !== file.lastModified;
  });
  const ids = wanted.map(({ id }) => id);
  const choice = await askAboutClashes(taken, ids);
  if (!choice) return;
  const plan = taken.plan(ids, choice);
  const uploads = wanted.flatMap(({ id, file }) => {
    const step = plan.get(id);
    const isNeeded = step && !(isFolder(id) && taken.ids.has(step.to));
    return isNeeded ? [{ id: step.to, file, replace: step.replace }] : [];
  });
  await sendAll(uploads, all.length - wanted.length);
}

/** Removes the cards of uploads that need no more attention. */
export function dismissSuccesses() {
  dismiss((batch) => batch.isOver && batch.left.size === 0);
}

/** Names the uploads that were left unfinished, in any browser. */
export async function remindOfUnfinished() {
  if (isRunning()) return;
  try {
    unfinished = await allUnfinished();
  } catch (error) {
    // The list of files reports an outage, and the end of a sign-in.
    if (!(error instanceof Refusal && (error.isTemporary || error.status === 401))) report(error);
    return;
  }
  isReminding = !isRunning();
  draw();
}

function reminder() {
  const listed = unfinished;
  if (!listed.length) return nothing;
  const subject = names(listed.map(({ id }) => quoted(id)));
  const advice = listed.every((one) => one.is_dropped)
    ? "It was sent through a link, and takes that link's room."
    : `To continue it, upload the same ${listed.length > 1 ? "files" : "file"} to the same place.`;
  const giveUp = async () => {
    for (const { upload } of listed) await discard(upload);
    await remindOfUnfinished();
    changed();
  };
  const hide = () => {
    isReminding = false;
    draw();
  };
  return html`<div class="card notice-bar reminder">
    <p>The upload of ${subject} is unfinished. ${advice}
      <small>It holds space until you discard it, and may still be running elsewhere.</small></p>
    ${button("Discard", giveUp)} ${iconButton("close", "Dismiss", hide)}
  </div>`;
}

/**
 * Throws if this page is uploading into one of these folders, which would then exist again under its old name. Returns a warning
 * if another page may be doing so.
 * @param {string[]} folders
 */
export async function checkNoUploadsInto(folders) {
  if (!folders.length) return "";
  const coming = batches.filter((batch) => !batch.isOver).flatMap((batch) => [...batch.left]);
  const busy = folders.find((folder) => coming.some(({ id }) => id.startsWith(folder)));
  if (busy) throw new Error(`Files are still being uploaded into ${quoted(busy)}. Wait for the upload, or cancel it.`);
  const begun = await unfinishedBelow(commonFolder(folders));
  const other = folders.find((folder) => begun.some(({ id }) => id.startsWith(folder)));
  return other ? `An upload into ${quoted(other)} is unfinished. If it continues, that folder will appear again.` : "";
}

/** @param {FileSystemEntry} entry @param {string} parent @param {Chosen[]} found */
async function walk(entry, parent, found) {
  const path = parent + entry.name;
  if (entry.isFile) {
    const fileEntry = /** @type {FileSystemFileEntry} */ (entry);
    const file = await new Promise((resolve, reject) => {
      fileEntry.file(resolve, () => reject(new Error(`${quoted(path)} cannot be read, so nothing was uploaded.`)));
    });
    found.push({ path, file });
    return;
  }
  found.push({ path: `${path}/`, file: new File([], entry.name) });
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const children = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (!children.length) return;
    for (const child of children) await walk(child, `${path}/`, found);
  }
}

/** @param {DataTransfer} dropped @param {string} folder */
export async function uploadDropped(dropped, folder) {
  // The items can be read only until the first wait.
  const items = [...dropped.items].map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  /** @type {Chosen[]} */
  const found = [];
  for (const { entry, file } of items) {
    if (entry) await walk(entry, "", found);
    else if (file) found.push({ path: file.name, file });
  }
  await upload(found, folder);
}

/**
 * Returns a hidden field for choosing files or a folder. Its `click` opens the dialog of the system.
 * @param {() => string} target
 * @param {boolean} webkitdirectory
 */
export function picker(target, webkitdirectory) {
  /** @param {Event} event */
  const send = (event) => {
    const input = /** @type {HTMLInputElement} */ (event.target);
    const chosen = [...(input.files ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));
    input.value = "";
    // Without an entry of its own, a folder would vanish with its last file.
    const folders = new Set(chosen.flatMap(({ path }) => [...stepsTo(path)].filter(isFolder)));
    const entries = [...folders].map((path) => ({ path, file: new File([], "") }));
    upload([...entries, ...chosen], target()).catch(report);
  };
  return elementOf(html`<input type="file" multiple hidden ?webkitdirectory=${webkitdirectory} @change=${send} />`);
}

/** @param {HTMLElement} input */
export const uploadButton = (input) =>
  button([icon("upload"), "Upload files"], () => input.click(), "primary with-icon");
