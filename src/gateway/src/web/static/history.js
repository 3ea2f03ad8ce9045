// The past: deleted files, earlier versions of a file, and a folder as it was.

import { canWrite, now } from "./account.js";
import { allEntries, pages, read, withContents } from "./api.js";
import { amount, changeAll, whileLooking } from "./batches.js";
import { ask, choose, closeDialogs, Dialog } from "./dialogs.js";
import { downloadFile } from "./downloads.js";
import { count, escaped, size } from "./format.js";
import { healthInWords } from "./health.js";
import { html, nothing, render } from "./html.js";
import { childOf, commonFolder, filesIn, isFolder, nameOf, quoted } from "./names.js";
import { area, button, elementOf, exactTime, field, icon, nameList, notify, report, time } from "./parts.js";
import { goTo } from "./place.js";

/** @typedef {import("./api.js").Entry} Entry */

/**
 * @typedef {object} Ending
 * @property {string} version
 * @property {number} endedAt
 * @property {number} expiresAt
 * @property {number} namedSince since when its id had named a file
 * @property {boolean} isDeleted as far as later versions show, it was neither replaced nor moved away
 * @property {string} deletedWith the folder that was deleted as a whole, or an empty text
 * @property {string} earlierId its id before a rename, or an empty text
 */

/** @typedef {Entry & Ending} Version */

const MAX_ROWS = 200;

/** S3 clients and mirrors delete a folder without saying so. Their deletions belong together until a pause of this length. */
const MAX_PAUSE_MS = 10_000;

/** @type {[string, number][]} */
const AGES_IN_MINUTES = [
  ["10 minutes ago", 10],
  ["1 hour ago", 60],
  ["Yesterday", 24 * 60],
  ["A week ago", 7 * 24 * 60],
];

/**
 * Yields the versions that are kept of the files whose ids start with a text.
 * @param {string} prefix
 * @returns {AsyncGenerator<Version>}
 */
async function* versionsBelow(prefix) {
  for await (const page of pages("deleted-files", { prefix, limit: 1000 })) {
    for (const { file, ...ending } of page.items) {
      yield {
        id: file.file_id,
        size: file.file_size,
        modified: file.written_at * 1000,
        version: ending.version,
        endedAt: ending.deleted_at_millis,
        expiresAt: ending.expires_at * 1000 || Infinity,
        namedSince: ending.named_since_millis,
        isDeleted: !ending.is_moved && !ending.is_superseded,
        deletedWith: ending.deleted_with,
        earlierId: ending.earlier_id,
      };
    }
  }
}

/** Returns the last file that was deleted under each id. Another one may have had that id in the meantime. @param {string} prefix */
async function lastVersions(prefix) {
  /** @type {Map<string, Version>} */
  const last = new Map();
  for await (const version of versionsBelow(prefix)) {
    if (version.isDeleted) last.set(version.id, version);
  }
  return [...last.values()];
}

/**
 * Returns what a folder held when it was deleted. For one that was not, these are all its deleted files.
 * @param {string} folder
 * @param {Version[]} versions the latest first
 * @param {boolean} exists
 */
function lastContent(folder, versions, exists) {
  /** @param {Version} version */
  const isWithFolder = ({ deletedWith }) => deletedWith !== "" && folder.startsWith(deletedWith);
  const [latest] = versions;
  const isAnnounced = latest !== undefined && isWithFolder(latest);
  if (!latest || (exists && !isAnnounced)) return versions;
  const held = [];
  let limit = latest.endedAt;
  for (const version of isAnnounced ? versions.filter(isWithFolder) : versions) {
    if (version.endedAt < limit) break;
    held.push(version);
    // An interrupted deletion may be completed at any time, but an earlier folder with this name ended before its files began.
    limit = isAnnounced ? Math.min(limit, version.namedSince) : version.endedAt - MAX_PAUSE_MS;
  }
  return held;
}

/** @param {Entry[]} versions @param {boolean} replace */
function restore(versions, replace) {
  /** @param {Entry} entry */
  const restoration = ({ id, version }) => ({ action: "copy", id, version, to: id, replace: replace || isFolder(id) });
  return changeAll(["Restoring", "Restored"], versions, restoration);
}

/** @param {Entry[]} deleted */
export async function undoDeletion(deleted) {
  const ids = new Set(deleted.map(({ id }) => id));
  const found = await whileLooking(() => lastVersions(commonFolder(ids)));
  if (!found) return;
  const versions = found.filter(({ id }) => ids.has(id));
  if (versions.length < ids.size) {
    const text = `Only ${amount(versions)} of the ${amount(deleted)} can still be restored.`;
    if (!versions.length) throw new Error("It is too late: the deleted files are not kept any more.");
    if (!(await choose("Restore the rest?", html`<p>${text}</p>`, ["Restore"]))) return;
  }
  await restore(versions, false);
}

/**
 * Lists what was deleted from a folder. A subfolder is one row, which can be opened.
 * @param {string} folder
 * @returns {Promise<void>}
 */
export async function showDeleted(folder) {
  const found = await whileLooking(async () => {
    const versions = await lastVersions(folder);
    const present = versions.length ? await allEntries({ folder, deep: true }) : [];
    return { versions, ids: new Set(present.map(({ id }) => id)) };
  });
  if (!found) return;
  const missing = found.versions.filter(({ id }) => !found.ids.has(id));
  missing.sort((one, other) => other.endedAt - one.endedAt);
  /** @type {Map<string, Version[]>} */
  const groups = new Map();
  for (const version of missing.filter(({ id }) => id !== folder)) {
    const child = childOf(folder, version.id);
    const group = groups.get(child) ?? [];
    group.push(version);
    groups.set(child, group);
  }
  const existing = new Set([...found.ids].map((id) => childOf(folder, id)));
  for (const [child, versions] of groups) groups.set(child, lastContent(child, versions, existing.has(child)));
  const deleted = [...missing.filter(({ id }) => id === folder), ...[...groups.values()].flat()];
  const rows = [...groups].slice(0, MAX_ROWS).map(([id, versions]) => deletedRow(id, versions));
  const restoreAll = button(
    `Restore all ${amount(deleted)}`,
    closing(() => restore(deleted, false)),
  );
  const content = html`
    ${rows.length ? html`<ul class="items">${rows}</ul>` : html`<p class="empty">No deleted files are kept here.</p>`}
    ${groups.size > MAX_ROWS ? html`<p class="note">${count(groups.size - MAX_ROWS)} older ones are not listed.</p>` : nothing}
    ${groups.size > 1 && canWrite(folder) ? html`<div class="buttons answers">${restoreAll}</div>` : nothing}`;
  new Dialog(`Deleted from ${quoted(folder)}`, content);
}

/** Returns an action that first closes the dialogs. @param {() => unknown} action */
const closing = (action) => () => {
  closeDialogs();
  return action();
};

/** @param {number} end */
const keptUntil = (end) => (end === Infinity ? "kept without a time limit" : `kept until ${time(end)}`);

/** @param {string} id of a file or a folder @param {Version[]} versions the latest first */
function deletedRow(id, versions) {
  const name = escaped(nameOf(id));
  const content = isFolder(id) ? amount(versions) : size(versions[0]?.size);
  const until = versions.reduce((least, { expiresAt }) => Math.min(least, expiresAt), Infinity);
  const open = closing(() => showDeleted(id));
  const bringBack = closing(() => restore(versions, false));
  return html`<li>
    ${icon(isFolder(id) ? "folder" : "file")}
    <div><p>${name}</p><small>${content} · deleted ${time(versions[0]?.endedAt ?? 0)} · ${keptUntil(until)}</small></div>
    <div class="buttons">
      ${isFolder(id) ? button("Open", open, "", { label: `Open ${name}` }) : nothing}
      ${canWrite(id) ? button("Restore", bringBack, "", { label: `Restore ${name}` }) : nothing}
    </div>
  </li>`;
}

/** @param {Version} version */
function versionRow(version) {
  const name = version.earlierId ? ` · as “${escaped(version.earlierId)}”` : "";
  const bringBack = closing(() => restore([version], true));
  return html`<li>
    <div>
      <p>Until ${exactTime(version.endedAt)}</p>
      <small>${size(version.size)}${name} · ${keptUntil(version.expiresAt)}</small>
    </div>
    <div class="buttons">
      ${button("Download", () => downloadFile(version))} ${canWrite(version.id) ? button("Restore", bringBack) : nothing}
    </div>
  </li>`;
}

/** Shows the health of a file, and its earlier versions. @param {Entry} file */
export async function showVersions(file) {
  const versions = [];
  for await (const version of versionsBelow(file.id)) {
    // Longer ids come after all versions of this one.
    if (version.id !== file.id) break;
    versions.unshift(version);
  }
  const rows = versions.slice(0, MAX_ROWS).map(versionRow);
  /** @param {unknown} health */
  const content = (health) => html`<h3>Earlier versions</h3>
    ${rows.length ? html`<ul class="items">${rows}</ul>` : html`<p class="empty">None are kept.</p>`}
    <h3>Health</h3>
    ${health}`;
  const shown = new Dialog(escaped(nameOf(file.id)), content(html`<p>Checking…</p>`));
  const [meaning, why] = await Promise.all([healthInWords(file.id), read("why", { id: file.id })]);
  const health = html`<p>${meaning}</p>
    <details><summary>For the operator</summary><p class="note">${escaped(why.summary)}</p></details>`;
  shown.draw(content(health));
}

/** Returns a time as a field for dates needs it. @param {number} milliseconds */
function localText(milliseconds) {
  const offset = new Date(milliseconds).getTimezoneOffset() * 60_000;
  return new Date(milliseconds - offset).toISOString().slice(0, 19);
}

/** Offers the moments before a large part of a folder was deleted or replaced. @param {string} folder */
async function massChanges(folder) {
  /** @type {{items: {folder: string, moment: string, changed_files: number, files: number}[]}} */
  const { items } = await read("mass-changes", { folder });
  const choices = items.slice(0, MAX_ROWS).map((change) => {
    const amount = `${count(change.changed_files)} of ${count(change.files)} files`;
    const when = exactTime(Date.parse(change.moment));
    const show = closing(() => goTo({ folder: change.folder, at: change.moment }));
    return button(`Before ${amount} in ${quoted(change.folder)} were deleted or replaced (${when})`, show);
  });
  return choices.length ? html`<div class="moments">${choices}</div>` : nothing;
}

/** Asks for a moment, and goes there. @param {import("./place.js").Place} place */
export async function chooseMoment({ folder, at }) {
  const shortcuts = AGES_IN_MINUTES.map(([label, minutes]) =>
    button(label, () => {
      const input = /** @type {HTMLInputElement} */ (area("moment"));
      input.value = localText(now() - minutes * 60_000);
      input.form?.requestSubmit();
    }),
  );
  // The search reads all versions, so the form does not wait for it.
  const suggestions = elementOf(html`<div></div>`);
  massChanges(folder).then((choices) => render(choices, suggestions), report);
  const start = localText(Date.parse(at ?? "") || now() - 60_000);
  const content = html`
    ${field("Date and time", html`<input id="moment" type="datetime-local" step="1" required .value=${start} />`)}
    <div class="buttons">${shortcuts}</div>
    ${suggestions}`;
  const moment = await ask("Show this folder as it was", content, "Show", (text) => {
    const chosen = new Date(text);
    if (chosen.getTime() > now() + 1_000) throw new Error("This moment is in the future.");
    return chosen.toISOString();
  });
  if (moment) goTo({ folder, at: moment });
}

/** Returns the entries of a moment that are different now, or gone. @param {Entry[]} selection @param {string} at */
async function changedSince(selection, at) {
  const ended = (await withContents(selection, at)).filter(({ version }) => version);
  // A file that was moved and put back has a new version with the old content.
  const present = await withContents(selection.filter(({ id }) => isFolder(id)));
  const tags = new Map(present.map(({ id, tag }) => [id, tag]));
  return ended.filter(({ id, tag }) => !tag || tag !== tags.get(id));
}

/** Makes files and folders what they were at a moment, and shows the result. @param {Entry[]} selection @param {import("./place.js").Place} place */
export async function restoreMoment(selection, { folder, at = "" }) {
  const different = await whileLooking(() => changedSince(selection, at));
  if (!different) return;
  if (!different.length) {
    notify("Nothing needs to be restored: these files have not changed since then.");
    return;
  }
  const sentences = [
    "A file that has changed since then becomes an earlier version.",
    "Newer files stay, and so do files that were renamed or moved: you will have those twice.",
  ];
  const files = filesIn(different);
  const names = nameList((files.length ? files : different).map(({ id }) => id.slice(folder.length)));
  const content = html`${names}<p class="note">${sentences.join(" ")}</p>`;
  if (!(await choose(`Restore ${amount(different)}?`, content, ["Restore"]))) return;
  await restore(different, true);
  goTo({ folder });
}
