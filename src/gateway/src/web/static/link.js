// The page that a link opens: a file, a folder, or a place for dropping files. The secret is in the fragment of its address.

import { credentials, read } from "./api.js";
import { download, downloadArchive, downloadFile } from "./downloads.js";
import { watchDragging } from "./dragging.js";
import { count, escaped, size } from "./format.js";
import { html } from "./html.js";
import { Listing, viewSwitch } from "./listing.js";
import { nameOf, quoted } from "./names.js";
import { area, button, explain, icon, loading, redraw, report, time } from "./parts.js";
import { breadcrumbs, fragmentOf, placeInAddress } from "./place.js";
import { kindOf, showPreview } from "./previews.js";
import { picker, remindOfUnfinished, uploadButton } from "./uploads.js";
import { showViewer } from "./viewer.js";

/** @typedef {import("./api.js").Entry} Entry */
/** @typedef {{id: string, method: string, expires_at: number, free_size: number, file: Entry | null}} Shared */

/** @param {unknown} content */
const show = (content) => redraw(content, area("content"));

/** Chat programs often take the punctuation after a link for a part of it. */
const secretInAddress = () => /^#([\w-]*)/.exec(location.hash)?.[1] ?? "";

/** @param {Entry} file */
function showFile(file) {
  showPreview(file, (content) =>
    show(html`<div class="card stack shared">
      <div class="title">
        <div><h2>${escaped(nameOf(file.id))}</h2><small>${size(file.size)} · ${time(file.modified)}</small></div>
        ${downloadButton(file)}
      </div>
      <div class="stage">${content}</div>
    </div>`),
  );
}

/** @param {Entry} file */
const downloadButton = (file) => button("Download", () => downloadFile(file), "primary");

/** @param {string} top */
async function showFolder(top) {
  let problem = "";
  /** @param {string} folder */
  const linkTo = (folder) => `#${credentials.link}&${fragmentOf({ folder }).slice(1)}`;
  const draw = () => {
    const { selection, folder } = listing;
    const save = selection.length
      ? button(`Download ${count(selection.length)} selected`, () => download(selection, { folder }), "primary")
      : button("Download all", () => downloadArchive(folder, []), "primary");
    const tools = html`<div class="tools" tabindex="-1">${save}<div class="spacer"></div>${viewSwitch(listing)}</div>`;
    const content = problem ? html`<p class="error" role="alert">${problem}</p>` : [tools, listing.view()];
    show(html`${breadcrumbs(top, folder, linkTo)}${content}`);
  };
  const listing = new Listing({ linkTo, draw, open: (first, files) => showViewer(first, files, downloadButton) });
  const open = async () => {
    const { folder } = placeInAddress(top);
    problem = "";
    listing.reset(folder, "This folder is empty.");
    try {
      if (!(await listing.load({ folder }))) return;
      const photos = listing.entries.filter((entry) => kindOf(entry) === "image");
      listing.isGrid = photos.length > listing.entries.length / 4;
    } catch (error) {
      problem = explain(error);
    }
    draw();
  };
  addEventListener("hashchange", open);
  await open();
}

/** @param {Shared} shared */
function showDropZone(shared) {
  const input = picker(() => "", false);
  /** @param {Shared} current */
  const draw = ({ id, free_size }) =>
    show(html`<div class="card stack drop-zone">
      ${icon("upload")}
      <h2>Send files to ${quoted(id)}</h2>
      <p>Drop files here, or choose them. You cannot see what others have sent, and they cannot see yours through this link.</p>
      ${uploadButton(input)}
      <p class="note">There is room for ${size(free_size)}.</p>
      ${input}
    </div>`);
  draw(shared);
  watchDragging({ shownFolder: () => "", accepts: () => true });
  addEventListener("fileschange", () => read("link").then(draw, report));
  remindOfUnfinished();
}

show(loading());
credentials.link = secretInAddress();
addEventListener("hashchange", () => secretInAddress() !== credentials.link && location.reload());
try {
  /** @type {Shared} */
  const shared = await read("link");
  document.title = `${escaped(nameOf(shared.id))} · ZephyrFS`;
  area("validity").textContent = `Valid until ${time(shared.expires_at * 1000)}`;
  if (shared.method === "DROP") showDropZone(shared);
  else if (shared.file) showFile(shared.file);
  else await showFolder(shared.id);
} catch (error) {
  show(html`<div class="card stack sign-in"><h2>This link cannot be opened</h2><p>${explain(error)}</p></div>`);
}
