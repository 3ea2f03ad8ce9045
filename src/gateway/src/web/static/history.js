// The past: deleted files, earlier versions of a file, and a folder as it was.

import { canWrite, now } from "./account.js";
import { allEntries, pages, read, withContents } from "./api.js";
import { amount, changeAll, whileLooking } from "./batches.js";
import { downloadFile } from "./downloads.js";
import { count, escaped, size } from "./format.js";
import { healthInWords } from "./health.js";
import { childOf, filesIn, isFolder, nameOf, parentOf, quoted } from "./names.js";
import {
  ask,
  box,
  button,
  buttons,
  choose,
  dialog,
  element,
  exactTime,
  field,
  icon,
  nameList,
  notify,
  paragraph,
  time,
} from "./parts.js";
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
        expiresAt: ending.expires_at * 1000,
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
  let prefix = deleted[0]?.id ?? "";
  for (const id of ids) while (!id.startsWith(prefix)) prefix = parentOf(prefix);
  const found = await whileLooking(() => lastVersions(prefix));
  if (!found) return;
  const versions = found.filter(({ id }) => ids.has(id));
  if (versions.length < ids.size) {
    const text = `Only ${amount(versions)} of the ${amount(deleted)} can still be restored.`;
    if (!versions.length) throw new Error("It is too late: the deleted files are not kept any more.");
    if (!(await choose("Restore the rest?", [paragraph(text)], ["Restore"]))) return;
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
  /** @param {string} subfolder */
  const openButton = (subfolder) => {
    const control = button("Open", () => {
      shown.close();
      return showDeleted(subfolder);
    });
    control.ariaLabel = `Open ${escaped(nameOf(subfolder))}`;
    return control;
  };
  /** @param {string} label @param {Version[]} versions */
  const restoreButton = (label, versions) =>
    button(label, () => {
      shown.close();
      return restore(versions, false);
    });
  const rows = [...groups].slice(0, MAX_ROWS).map(([id, versions]) => {
    const content = isFolder(id) ? amount(versions) : size(versions[0]?.size);
    const until = versions.reduce((least, { expiresAt }) => Math.min(least, expiresAt), Infinity);
    const facts = `${content} · deleted ${time(versions[0]?.endedAt ?? 0)} · kept until ${time(until)}`;
    const action = restoreButton("Restore", versions);
    action.ariaLabel = `Restore ${escaped(nameOf(id))}`;
    const text = box("", paragraph(escaped(nameOf(id))), element("small", {}, facts));
    const actions = buttons(isFolder(id) ? openButton(id) : "", canWrite(id) ? action : "");
    return element("li", {}, icon(isFolder(id) ? "folder" : "file"), text, actions);
  });
  const shown = dialog(
    `Deleted from ${quoted(folder)}`,
    rows.length
      ? element("ul", { className: "items" }, ...rows)
      : paragraph("No deleted files are kept here.", "empty"),
    groups.size > MAX_ROWS ? paragraph(`${count(groups.size - MAX_ROWS)} older ones are not listed.`, "note") : "",
    groups.size > 1 && canWrite(folder)
      ? box("buttons answers", restoreButton(`Restore all ${amount(deleted)}`, deleted))
      : "",
  );
}

/** Shows the health of a file, and its earlier versions. @param {Entry} file */
export async function showVersions(file) {
  const versions = [];
  for await (const version of versionsBelow(file.id)) {
    // Longer ids come after all versions of this one.
    if (version.id !== file.id) break;
    versions.unshift(version);
  }
  const rows = versions.slice(0, MAX_ROWS).map((version) => {
    const name = version.earlierId ? ` · as “${escaped(version.earlierId)}”` : "";
    const facts = `${size(version.size)}${name} · kept until ${time(version.expiresAt)}`;
    const bringBack = () => {
      for (const open of document.querySelectorAll("dialog")) open.close();
      return restore([version], true);
    };
    const actions = buttons(
      button("Download", () => downloadFile(version)),
      canWrite(file.id) ? button("Restore", bringBack) : "",
    );
    return element(
      "li",
      {},
      box("", paragraph(`Until ${exactTime(version.endedAt)}`), element("small", {}, facts)),
      actions,
    );
  });
  const health = paragraph("Checking…");
  dialog(
    escaped(nameOf(file.id)),
    element("h3", {}, "Earlier versions"),
    rows.length ? element("ul", { className: "items" }, ...rows) : paragraph("None are kept.", "empty"),
    element("h3", {}, "Health"),
    health,
  );
  const [meaning, why] = await Promise.all([healthInWords(file.id), read("why", { id: file.id })]);
  const details = element(
    "details",
    {},
    element("summary", {}, "For the operator"),
    paragraph(escaped(why.summary), "note"),
  );
  health.textContent = meaning;
  health.after(details);
}

/** Returns a time as a field for dates needs it. @param {number} milliseconds */
function localText(milliseconds) {
  const offset = new Date(milliseconds).getTimezoneOffset() * 60_000;
  return new Date(milliseconds - offset).toISOString().slice(0, 19);
}

/** Asks for a moment, and goes there. @param {import("./place.js").Place} place */
export async function chooseMoment({ folder, at }) {
  const input = element("input", { type: "datetime-local", step: "1", required: true });
  input.value = localText(Date.parse(at ?? "") || now() - 60_000);
  const shortcuts = AGES_IN_MINUTES.map(([label, minutes]) =>
    button(label, () => {
      input.value = localText(now() - minutes * 60_000);
      input.form?.requestSubmit();
    }),
  );
  const moment = await ask(
    "Show this folder as it was",
    [field("Date and time", input), buttons(...shortcuts)],
    "Show",
    () => {
      const chosen = new Date(input.value);
      if (chosen.getTime() > now() + 1_000) throw new Error("This moment is in the future.");
      return chosen.toISOString();
    },
  );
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
  const content = [
    nameList((files.length ? files : different).map(({ id }) => id.slice(folder.length))),
    paragraph(sentences.join(" "), "note"),
  ];
  if (!(await choose(`Restore ${amount(different)}?`, content, ["Restore"]))) return;
  await restore(different, true);
  goTo({ folder });
}
