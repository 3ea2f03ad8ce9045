// Has the browser save a file, or several as a ZIP archive.

import { address, checkReadable, contentAddress, credentials, post } from "./api.js";
import { html } from "./html.js";
import { isFolder } from "./names.js";
import { elementOf, report } from "./parts.js";

/** @typedef {import("./api.js").Entry} Entry */

/** The gateway takes a form of 4 MiB. */
const MAX_FORM = 4_000_000;

let frames = 0;

/** @param {Entry} file */
export async function downloadFile(file) {
  const source = await contentAddress(file);
  // The browser would only say that the download has failed.
  if (file.size > 0) await checkReadable(source);
  elementOf(html`<a href="${source}&download" download></a>`).click();
}

/**
 * @param {string} folder
 * @param {string[]} names relative to the folder; without any, all of it
 * @param {string} [at]
 */
export async function downloadArchive(folder, names, at) {
  if (new URLSearchParams(names.map((name) => ["name", name])).toString().length > MAX_FORM) {
    throw new Error("These are too many names for one download. Download the whole folder, or select fewer.");
  }
  let action = address("api/archive", { folder });
  if (!credentials.link) {
    const { path } = await post("archive-links", { folder });
    action = `.${path}${at ? `&at=${encodeURIComponent(at)}` : ""}`;
  }
  // The browser itself streams the answer to a form to the disk. Only a refusal is loaded into the frame.
  frames += 1;
  const name = `download-${frames}`;
  const frame = /** @type {HTMLIFrameElement} */ (elementOf(html`<iframe name=${name} hidden></iframe>`));
  const inputs = names.map((value) => html`<input type="hidden" name="name" value=${value} />`);
  const form = /** @type {HTMLFormElement} */ (
    elementOf(html`<form action=${action} method="post" target=${name} hidden>${inputs}</form>`)
  );
  document.body.append(frame, form);
  frame.onload = () => {
    if (frame.contentDocument?.URL === "about:blank") return;
    report(frame.contentDocument?.body.textContent || "The download did not start. Check your connection.");
    frame.remove();
  };
  form.submit();
  form.remove();
}

/**
 * Saves one file as it is, and anything else as an archive.
 * @param {Entry[]} entries
 * @param {import("./place.js").Place} place where they are listed
 * @param {boolean} [isAll] they are all entries of the place
 */
export function download(entries, { folder, at, search }, isAll = false) {
  const [only, ...others] = entries;
  if (only && !others.length && only.target === undefined) {
    return isFolder(only.id) ? downloadArchive(only.id, [], at) : downloadFile(only);
  }
  const names = isAll && !search ? [] : entries.map(({ id }) => id.slice(folder.length));
  return downloadArchive(folder, names, at);
}
