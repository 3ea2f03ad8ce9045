// The page that a link opens: a file, a folder, or a place for dropping files. The secret is in the fragment of its address.

import { credentials, read } from "./api.js";
import { download, downloadArchive, downloadFile } from "./downloads.js";
import { watchDragging } from "./dragging.js";
import { count, escaped, size } from "./format.js";
import { Listing, viewSwitch } from "./listing.js";
import { nameOf, quoted } from "./names.js";
import { box, button, element, explain, icon, logo, paragraph, redraw, report, time, tray } from "./parts.js";
import { breadcrumbs, fragmentOf, placeInAddress } from "./place.js";
import { kindOf, preview } from "./previews.js";
import { picker, remindOfUnfinished, uploadButton } from "./uploads.js";
import { showViewer } from "./viewer.js";

/** @typedef {import("./api.js").Entry} Entry */
/** @typedef {{id: string, method: string, expires_at: number, free_size: number, file: Entry | null}} Shared */

const main = element("main", { className: "stack" });
const validity = element("small", { className: "user" });

/** Chat programs often take the punctuation after a link for a part of it. */
const secretInAddress = () => /^#([\w-]*)/.exec(location.hash)?.[1] ?? "";

/** @param {Entry} file */
async function showFile(file) {
  const stage = box("stage", paragraph("Loading…", "empty"));
  const name = element("h2", {}, escaped(nameOf(file.id)));
  const title = box("", name, element("small", {}, `${size(file.size)} · ${time(file.modified)}`));
  const save = button("Download", () => downloadFile(file), "primary");
  main.replaceChildren(box("card stack shared", box("title", title, save), stage));
  stage.replaceChildren(await preview(file).catch((error) => paragraph(explain(error), "error")));
}

/** @param {string} top */
async function showFolder(top) {
  const path = element("nav", { ariaLabel: "Folder" });
  const tools = element("div", { className: "tools", tabIndex: -1 });
  /** @param {string} folder */
  const linkTo = (folder) => `#${credentials.link}&${fragmentOf({ folder }).slice(1)}`;
  const drawTools = () => {
    const { selection, folder } = listing;
    const save = selection.length
      ? button(`Download ${count(selection.length)} selected`, () => download(selection, { folder }), "primary")
      : button("Download all", () => downloadArchive(folder, []), "primary");
    redraw(tools, save, box("spacer"), viewSwitch(listing));
  };
  const listing = new Listing({
    linkTo,
    open: (first, files) =>
      showViewer(first, files, (file) => [button("Download", () => downloadFile(file), "primary")]),
    onSelect: drawTools,
  });
  const open = async () => {
    const { folder } = placeInAddress(top);
    path.replaceChildren(...breadcrumbs(top, folder, linkTo));
    listing.reset(folder, "This folder is empty.");
    if (!(await listing.load({ folder }))) return;
    const photos = listing.entries.filter((entry) => kindOf(entry) === "image");
    listing.isGrid = photos.length > listing.entries.length / 4;
    listing.draw();
  };
  main.replaceChildren(path, tools, listing.element);
  addEventListener("hashchange", () => open().catch(showFailure));
  await open();
}

/** @param {Shared} shared */
function showDropZone({ id, free_size }) {
  const input = picker(() => "", false);
  const room = paragraph("", "note");
  /** @param {number} bytes */
  const showRoom = (bytes) => room.replaceChildren(`There is room for ${size(bytes)}.`);
  showRoom(free_size);
  const explanation = paragraph(
    "Drop files here, or choose them. You cannot see what others have sent, and they cannot see yours through this link.",
  );
  const title = element("h2", {}, `Send files to ${quoted(id)}`);
  main.replaceChildren(
    box("card stack drop-zone", icon("upload"), title, explanation, uploadButton(input), room, input),
  );
  watchDragging({ shownFolder: () => "", accepts: () => true });
  addEventListener("fileschange", () => read("link").then((shared) => showRoom(shared.free_size), report));
  remindOfUnfinished();
}

/** @param {unknown} error */
function showFailure(error) {
  validity.replaceChildren();
  main.replaceChildren(
    box("card stack sign-in", element("h2", {}, "This link cannot be opened"), paragraph(explain(error))),
  );
}

document.body.append(element("header", {}, logo(), element("h1", {}, "ZephyrFS"), validity), main, tray);
credentials.link = secretInAddress();
addEventListener("hashchange", () => secretInAddress() !== credentials.link && location.reload());
try {
  /** @type {Shared} */
  const shared = await read("link");
  document.title = `${escaped(nameOf(shared.id))} · ZephyrFS`;
  validity.textContent = `Valid until ${time(shared.expires_at * 1000)}`;
  if (shared.method === "DROP") showDropZone(shared);
  else if (shared.file) await showFile(shared.file);
  else await showFolder(shared.id);
} catch (error) {
  showFailure(error);
}
