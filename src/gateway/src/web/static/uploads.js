// Takes the files that the user chooses or drops, and shows how their upload goes.

import { call, credentials, fileAddress, forEachInParallel } from "./api.js";
import { whileLooking } from "./batches.js";
import { askAboutClashes, entriesAround } from "./clashes.js";
import { count, counted, escaped, size } from "./format.js";
import { isFolder, nameOf, quoted, Taken } from "./names.js";
import {
  box,
  button,
  changed,
  clearNotice,
  element,
  explain,
  icon,
  iconButton,
  paragraph,
  report,
  tray,
} from "./parts.js";
import { discard, persist, sendFile, unfinished } from "./transfer.js";

/** @typedef {{path: string, file: File}} Chosen a file, or a folder, whose path ends with a slash */
/** @typedef {{id: string, file: File, replace: boolean}} Upload */

const PARALLEL_FILES = 4;
const MAX_LISTED_FAILURES = 5;

/** The rate is that of this last stretch of time. */
const RATE_WINDOW_MS = 10_000;

const reminders = box("");
tray.prepend(reminders);

let running = 0;
addEventListener("beforeunload", (event) => {
  if (running) event.preventDefault();
});

/** @param {number} seconds */
function remaining(seconds) {
  if (seconds < 90) return `${Math.max(1, Math.round(seconds))} s left`;
  const minutes = Math.round(seconds / 60);
  return minutes < 90 ? `${minutes} min left` : `${Math.floor(minutes / 60)} h ${minutes % 60} min left`;
}

/** The card that shows one batch of uploads. */
class Progress {
  stop = new AbortController();
  /** The files in transit, with their stored bytes and the reason why they wait. @type {Map<Upload, {stored: number, reason: string}>} */
  active = new Map();
  doneFiles = 0;
  doneBytes = 0;
  sentBytes = 0;
  /** Times and values of `sentBytes`. @type {[number, number][]} */
  #samples = [];
  #name = paragraph("", "subject");
  #facts = element("small", {});
  #bar = element("progress", { ariaLabel: "Upload" });

  /** @param {Upload[]} files */
  constructor(files) {
    this.totalFiles = files.length;
    this.totalBytes = files.reduce((sum, { file }) => sum + file.size, 0);
    const cancel = button("Cancel", () => this.stop.abort());
    this.card = element("section", { className: "card stack upload", ariaLabel: "Uploads" });
    this.card.append(box("title", this.#name, cancel), this.#bar, this.#facts);
  }

  draw() {
    const states = [...this.active.values()];
    const stored = states.reduce((sum, state) => sum + state.stored, this.doneBytes);
    const [current] = this.active.keys();
    if (current) this.#name.textContent = `Uploading ${escaped(nameOf(current.id))}`;
    Object.assign(this.#bar, { max: this.totalBytes || 1, value: stored });

    const time = performance.now();
    this.#samples = [...this.#samples.filter(([at]) => time - at < RATE_WINDOW_MS), [time, this.sentBytes]];
    const [since = time, sentThen = 0] = this.#samples[0] ?? [];
    const rate = ((this.sentBytes - sentThen) * 1000) / (time - since);
    const facts = [`${size(stored)} of ${size(this.totalBytes)}`];
    if (this.totalFiles > 1) facts.unshift(`${count(this.doneFiles)} of ${count(this.totalFiles)} files`);
    if (rate > 0) facts.push(`${size(Math.round(rate))}/s`, remaining((this.totalBytes - stored) / rate));
    const reason = states.find((state) => state.reason)?.reason;
    this.#facts.textContent = reason ? `${reason} The upload continues by itself.` : facts.join(" · ");
  }
}

/** @param {Upload} upload @param {Progress} progress */
async function sendOne(upload, progress) {
  const state = { stored: 0, reason: "" };
  progress.active.set(upload, state);
  /** @type {import("./transfer.js").Transfer} */
  const transfer = {
    ...upload,
    signal: progress.stop.signal,
    advance: (stored, sent) => {
      state.stored = stored;
      progress.sentBytes += sent;
    },
    wait: (reason) => {
      state.reason = reason;
    },
  };
  try {
    if (isFolder(upload.id)) return await persist(transfer, () => call("PUT", fileAddress(upload.id)));
    await sendFile(transfer);
    progress.doneFiles += 1;
    progress.doneBytes += upload.file.size;
    return undefined;
  } finally {
    progress.active.delete(upload);
  }
}

/** @param {Upload[]} uploads @param {number} unchanged files that need no upload @returns {Promise<void>} */
async function sendAll(uploads, unchanged = 0) {
  const progress = new Progress(uploads.filter(({ id }) => !isFolder(id)));
  const { card, stop } = progress;
  tray.prepend(card);
  reminders.replaceChildren();
  clearNotice();
  const timer = setInterval(() => progress.draw(), 250);
  const left = new Set(uploads);
  /** @type {string[]} */
  const failures = [];
  running += 1;
  await forEachInParallel(uploads, PARALLEL_FILES, async (upload) => {
    if (stop.signal.aborted) return;
    try {
      await sendOne(upload, progress);
      left.delete(upload);
    } catch (error) {
      if (!stop.signal.aborted) failures.push(`${quoted(upload.id)}: ${explain(error)}`);
    }
  });
  running -= 1;
  clearInterval(timer);
  changed();

  const { doneFiles, totalFiles, doneBytes } = progress;
  const share = doneFiles < totalFiles ? `${count(doneFiles)} of ` : "";
  const sentences = [
    stop.signal.aborted ? "Cancelled." : "",
    totalFiles || !unchanged ? `Uploaded ${share}${counted(totalFiles, "file")} (${size(doneBytes)}).` : "",
    unchanged ? `${counted(unchanged, "file was", "files were")} already there.` : "",
  ];
  const result = element("p", { role: "status" }, sentences.join(" ").trim());
  const retry = button("Retry the rest", () => {
    card.remove();
    return sendAll([...left]);
  });
  // Only the last success is worth keeping.
  dismissSuccesses();
  card.classList.toggle("succeeded", left.size === 0);
  card.replaceChildren(
    box(
      "title",
      result,
      iconButton("close", "Dismiss", () => card.remove()),
    ),
    ...failures.slice(0, MAX_LISTED_FAILURES).map((failure) => paragraph(failure, "error")),
    left.size ? box("buttons", retry) : "",
  );
  if (!running) remindOfUnfinished();
}

/** Uploads into a folder, after the user has decided about names that are taken. @param {Chosen[]} chosen @param {string} folder */
export async function upload(chosen, folder) {
  if (!chosen.length) return;
  if (credentials.link) {
    // Such a link cannot create folders, so their names become part of the names of the files.
    const files = chosen.filter(({ path }) => !isFolder(path));
    await sendAll(files.map(({ path, file }) => ({ id: path.replaceAll("/", " - "), file, replace: false })));
    return;
  }
  const all = chosen.map(({ path, file }) => ({ id: folder + path, file }));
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
  for (const card of tray.querySelectorAll(".succeeded")) card.remove();
}

/** Names the uploads that an earlier visit has left. */
export function remindOfUnfinished() {
  const left = unfinished();
  const [first] = left;
  if (!first) return reminders.replaceChildren();
  const others = left.length > 1 ? ` and ${counted(left.length - 1, "other file")}` : "";
  const text = `The upload of ${quoted(first[1].id)}${others} is unfinished. To continue it, upload the same ${left.length > 1 ? "files" : "file"} to the same place.`;
  const giveUp = button("Discard", async () => {
    for (const [key] of left) await discard(key);
    remindOfUnfinished();
    changed();
  });
  return reminders.replaceChildren(box("card notice-bar", paragraph(text), giveUp));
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
  const input = element("input", { type: "file", multiple: true, hidden: true, webkitdirectory });
  input.onchange = () => {
    const chosen = [...(input.files ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));
    input.value = "";
    upload(chosen, target()).catch(report);
  };
  return input;
}

/** @param {HTMLInputElement} input */
export function uploadButton(input) {
  const control = button(icon("upload"), () => input.click(), "primary with-icon");
  control.append("Upload files");
  return control;
}
