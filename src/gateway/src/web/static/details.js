// Dialogs about one file or folder, and about earlier versions.

import { download, remove, rename, share } from "./actions.js";
import { call, entries, link, read } from "./api.js";
import { button, buttons, bytes, changed, dialog, element, report, time } from "./parts.js";

const PAGE = 200;

/** Images and videos run no scripts, even if they are SVG. @param {import("./api.js").StoredFile} file */
async function preview({ file_id: id, content_type: type }) {
  const isImage = type.startsWith("image/") || /\.(avif|bmp|gif|jpe?g|png|svg|webp)$/i.test(id);
  if (!isImage && !type.startsWith("video/") && !/\.(m4v|mov|mp4|ogv|webm)$/i.test(id)) return "";
  const common = { src: (await link(id)).url, className: "preview" };
  const shown = isImage
    ? element("img", { ...common, alt: id })
    : element("video", { ...common, controls: true, preload: "metadata" });
  shown.onerror = () => shown.replaceWith(element("p", { className: "empty" }, "This file cannot be previewed."));
  return shown;
}

/** Lists the earlier versions of a file, or of all files in a folder. @param {string} id @param {boolean} isFolder */
function versions(id, isFolder) {
  const [list, all] = [element("div", { className: "stack" }), entries("deleted-files", id)];
  /** @param {import("./api.js").Entry} entry */
  const row = ({ file, version, expires_at, is_moved }) => {
    const restore = async () => {
      await call("POST", "api/restore", { id: file.file_id, version });
      changed();
      if (isFolder) actions.replaceChildren("Restored");
      else list.closest("dialog")?.close();
    };
    const actions = buttons(
      button("Download", () => download(file.file_id, version)),
      button("Restore", restore),
    );
    const facts = `${bytes(file.file_size)}, ${isFolder ? `written ${time(file.written_at)}, ` : ""}${is_moved ? "moved away, " : ""}kept until ${time(expires_at)}`;
    return element(
      "div",
      { className: "row" },
      element(
        "div",
        {},
        element("p", {}, isFolder ? file.file_id.slice(id.length) : time(file.written_at)),
        element("small", {}, facts),
      ),
      actions,
    );
  };
  const load = async () => {
    more.remove();
    for (let count = 0; count < PAGE; count++) {
      const { value } = await all.next();
      if (!value || (!isFolder && value.file.file_id !== id))
        return list.append(list.hasChildNodes() ? "" : element("p", { className: "empty" }, "None are kept."));
      if (value.file.attributes?.kind !== "folder") list.append(row(value));
    }
    return list.append(more);
  };
  const more = button("Show more", load);
  load().catch(report);
  return list;
}

/** @param {string} folder */
export const showDeleted = (folder) => dialog("Deleted and replaced files", versions(folder, true));

/** @param {string} id @param {import("./api.js").StoredFile} [file] */
export async function showDetails(id, file) {
  const actions = buttons();
  const shown = dialog(id, actions);
  actions.append(
    button("Rename", async () => (await rename(id)) && shown.close()),
    button("Delete", async () => (await remove(id)) && shown.close()),
  );
  if (!file) return;
  if (file.attributes?.kind === "link") {
    actions.before(`Symbolic link to ${file.attributes.link_target}`);
    return;
  }
  const health = element("p", {}, "Checking its health…");
  actions.prepend(
    button("Download", () => download(id), "primary"),
    button("Share", () => share(id)),
  );
  actions.after(
    element("small", {}, `${bytes(file.file_size)}, written ${time(file.written_at)}`),
    health,
    element("h3", {}, "Earlier versions"),
    versions(id, false),
  );
  health.textContent = (await read("why", { id })).summary;
  actions.after(await preview(file));
}
