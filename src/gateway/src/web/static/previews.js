// Shows the content of a file. No preview runs scripts: pictures and players cannot, and markup is shown as text.

import { checkReadable, contentAddress, send } from "./api.js";
import { escaped, size } from "./format.js";
import { html, nothing } from "./html.js";
import { isFolder, nameOf } from "./names.js";
import { explain, icon } from "./parts.js";

/** @typedef {import("./api.js").Entry} Entry */

const MAX_TEXT = 256 * 1024;

/** Patterns for the type and for the extension. S3 clients often store files without a useful type. */
const KINDS = /** @type {const} */ ([
  ["image", /^image\//, /\.(avif|bmp|gif|jpe?g|png|webp)$/i],
  ["audio", /^audio\//, /\.(flac|m4a|mp3|ogg|opus|wav)$/i],
  ["video", /^video\//, /\.(m4v|mkv|mov|mp4|ogv|webm)$/i],
  ["text", /^text\/|^application\/(json|xml|javascript|x-sh|toml|(x-)?yaml)\b/, /\.(csv|ini|json|log|md|txt|ya?ml)$/i],
]);

/** @param {Entry} entry */
export function kindOf({ id, type = "", target }) {
  if (isFolder(id)) return "folder";
  if (target !== undefined) return "file";
  if (/^application\/pdf($|;)/.test(type)) return "pdf";
  const found = KINDS.find(([, ofType]) => ofType.test(type)) ?? KINDS.find(([, , ofName]) => ofName.test(id));
  return found?.[0] ?? "file";
}

/** @param {string} text */
const placeholder = (text) => html`<div class="no-preview">${icon("file")}<p class="empty">${text}</p></div>`;

/**
 * Decodes by the byte-order mark, by the stated character set, as UTF-8, or else as old Western text.
 * @param {Uint8Array} bytes
 * @param {string} type
 * @param {boolean} isCut it may end within a character
 */
function decode(bytes, type, isCut) {
  /** @type {Record<string, string>} */
  const marks = { "255,254": "utf-16le", "254,255": "utf-16be", "239,187": "utf-8" };
  const stated = /charset="?([\w-]+)/i.exec(type)?.[1];
  for (const label of [marks[bytes.subarray(0, 2).join()], stated, "utf-8"].filter(Boolean)) {
    try {
      return new TextDecoder(label, { fatal: true }).decode(bytes, { stream: isCut });
    } catch {
      // The label is unknown, or the text is not valid in it. The next one may fit.
    }
  }
  return new TextDecoder("windows-1252").decode(bytes);
}

/** @param {Entry} entry */
async function textOf(entry) {
  const start = await send(await contentAddress(entry), { headers: { Range: `bytes=0-${MAX_TEXT - 1}` } });
  const isCut = entry.size > MAX_TEXT;
  const text = decode(new Uint8Array(await start.arrayBuffer()), entry.type ?? "", isCut);
  if (text.includes("\0")) return placeholder("This file is not text. Download it to open it.");
  const note = isCut ? html`<p class="note">Only the first ${size(MAX_TEXT)} are shown.</p>` : nothing;
  return html`<div class="text"><pre tabindex="0">${text}</pre>${note}</div>`;
}

/** @param {Entry} entry @param {(src: string) => unknown} onError is called if a picture or a player fails */
async function contentOf(entry, onError) {
  const kind = kindOf(entry);
  const name = escaped(nameOf(entry.id));
  if (entry.target !== undefined) return placeholder(`This is a symbolic link to ${escaped(entry.target)}.`);
  if (entry.size === 0) return placeholder("This file is empty.");
  // Files such as README have no extension.
  if (kind === "text" || (kind === "file" && !name.includes(".", 1) && entry.size < MAX_TEXT)) return textOf(entry);
  if (kind === "file" || kind === "folder" || (kind === "pdf" && !navigator.pdfViewerEnabled)) {
    return placeholder("There is no preview for this file. Download it to open it.");
  }
  const src = await contentAddress(entry);
  const fail = () => onError(src);
  if (kind === "image") return html`<img src=${src} alt=${name} @error=${fail} />`;
  if (kind === "audio") return html`<audio src=${src} controls preload="metadata" @error=${fail}></audio>`;
  if (kind === "video") return html`<video src=${src} controls preload="metadata" @error=${fail}></video>`;
  return html`<iframe src=${src} title=${name}></iframe>`;
}

/** Passes each state of a preview to `draw`. @param {Entry} entry @param {(content: unknown) => void} draw */
export function showPreview(entry, draw) {
  /** @param {unknown} error */
  const showCause = (error) => draw(html`<p class="error">${explain(error)}</p>`);
  const blameBrowser = () => draw(placeholder("Your browser cannot show this file. Try to download it."));
  draw(html`<p class="empty">Loading…</p>`);
  // An element does not say why it has failed.
  contentOf(entry, (src) => checkReadable(src).then(blameBrowser, showCause)).then(draw, showCause);
}
