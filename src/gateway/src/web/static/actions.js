// What people do with files and folders.

import { address, call, entries, link, read } from "./api.js";
import { ask, button, buttons, changed, copyable, dialog, element, field } from "./parts.js";

/** @param {string} id */
export async function download(id, version = "") {
  element("a", { href: `${(await link(id, version)).url}&download`, download: "" }).click();
}

/** @param {string} id */
export function share(id) {
  const lifetime = element(
    "select",
    {},
    new Option("1 hour", "1h"),
    new Option("1 day", "1d", true, true),
    new Option("7 days", "7d"),
  );
  const result = element("div", { className: "stack" });
  const create = async () => {
    const made = await link(id, "", lifetime.value);
    const note = `Anyone with the link can read the file under this name. It also ends with your token${made.ends_with_process ? ", and when the gateway restarts" : ""}.`;
    result.replaceChildren(copyable("Link", made.url), element("small", {}, note));
    result.querySelector("input")?.focus();
  };
  dialog(`Share ${id}`, field("Valid for", lifetime), buttons(button("Create link", create, "primary")), result);
}

/** @param {string} text */
function checkedPath(text) {
  const path = text.replace(/^\/|\/$/g, "");
  if (path.split("/").some((name) => ["", ".", ".."].includes(name.trim())))
    throw new Error('A name must not be empty, "." or "..".');
  return path;
}

/**
 * Changes a file, or each one in a folder. It stops when the dialog with `progress` is closed.
 * @param {string} id @param {HTMLElement} progress @param {(id: string) => Promise<unknown>} change
 */
async function changeAll(id, progress, change) {
  try {
    // The list comes first, because moved files could appear in it again.
    const ids = id.endsWith("/") ? [] : [id];
    if (id.endsWith("/")) for await (const { file } of entries("folder", id)) ids.push(file.file_id);
    for (let done = 0; done < ids.length; done += 6) {
      if (!progress.isConnected) throw new Error(`Stopped after ${done} of ${ids.length} entries of ${id}`);
      progress.textContent = done ? `${done} of ${ids.length} done` : "";
      await Promise.all(ids.slice(done, done + 6).map(change));
    }
  } finally {
    changed();
  }
}

/** @param {string} id */
export function rename(id) {
  const [input, progress] = [element("input", { value: id.replace(/\/$/, ""), required: true }), element("small", {})];
  let acceptedTarget = "";
  return ask(`Rename ${id}`, [field("New name, with its folders", input), progress], "Rename", async () => {
    const isFolder = id.endsWith("/");
    const path = checkedPath(!isFolder && input.value.endsWith("/") ? input.value + id.split("/").at(-1) : input.value);
    const target = isFolder ? `${path}/` : path;
    if (target === id) return;
    if (isFolder && target.startsWith(id)) throw new Error("A folder cannot move into itself.");
    const clashes = await read(
      "folder",
      isFolder ? { prefix: path, exact: "true" } : { prefix: `${path}/`, limit: "1" },
    );
    if (clashes.items.length) throw new Error(`${path} is a ${isFolder ? "file" : "folder"}; choose another name.`);
    const { changes } = await read("policy-changes", { id, to: target });
    if (changes.length && acceptedTarget !== target) {
      acceptedTarget = target;
      throw new Error(`${changes.join(". ")}. To rename it anyway, press Rename again.`);
    }
    await changeAll(id, progress, (old) => call("POST", "api/move", { id: old, to: target + old.slice(id.length) }));
  });
}

/** @param {string} id */
export function remove(id) {
  const progress = element("small", {});
  const text = `${id.endsWith("/") ? "This deletes everything in the folder. " : ""}"Deleted files" shows what can be restored, and until when.`;
  return ask(`Delete ${id}?`, [element("p", {}, text), progress], "Delete", () =>
    changeAll(id, progress, (each) => call("DELETE", address(each))),
  );
}

/** @param {string} folder */
export function createFolder(folder) {
  const input = element("input", { required: true });
  return ask("New folder", [field("Name", input)], "Create", () =>
    call("PUT", address(`${folder}${checkedPath(input.value)}/`)).then(changed),
  );
}

export async function showAccessKey() {
  const key = await call("POST", "api/access-key", {});
  dialog(
    "S3 key",
    copyable("Access key id", key.access_key_id),
    copyable("Secret", key.secret_access_key),
    element("small", {}, "It has the rights of your token, and ends with it."),
  );
}
