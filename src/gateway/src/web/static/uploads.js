// Uploads files and folders, with progress. An existing file is replaced only after a question.

import { address, credentials, Refusal, read } from "./api.js";
import { ask, button, buttons, bytes, changed, element, explain } from "./parts.js";

/** @typedef {{id: string, content: Blob}} Upload */

/** Browsers open six connections, and browsing needs some too. */
const PARALLEL = 4;

/** A larger file is looked up first, so that it is not sent in vain. */
const LARGE = 1 << 20;

export const panel = element("section", { className: "card stack", ariaLabel: "Uploads" });

addEventListener("beforeunload", (event) => {
  if (panel.querySelector("progress")) event.preventDefault();
});

/**
 * @param {Upload} upload @param {boolean} replaces @param {AbortSignal} signal @param {(sent: number) => void} advance
 */
async function send({ id, content }, replaces, signal, advance) {
  if (!replaces && content.size > LARGE && (await read("folder", { prefix: id, exact: "true" })).items.length)
    throw new Refusal(412, null);
  signal.throwIfAborted();
  // Unlike fetch, this reports the progress.
  const request = new XMLHttpRequest();
  request.open("PUT", address(id));
  request.responseType = "json";
  for (const [name, value] of Object.entries(credentials())) request.setRequestHeader(name, value);
  if (!replaces && !id.endsWith("/")) request.setRequestHeader("If-None-Match", "*");
  request.upload.onprogress = (event) => advance(event.loaded);
  const abort = () => request.abort();
  signal.addEventListener("abort", abort);
  await new Promise((resolve) => {
    request.onloadend = resolve;
    request.send(content);
  });
  signal.removeEventListener("abort", abort);
  if (request.status !== 201 && request.status !== 204) throw new Refusal(request.status, request.response);
}

/** @param {Upload[]} uploads @returns {Promise<void>} */
export async function upload(uploads, replaces = false) {
  if (!uploads.length) return;
  const [total, cancel] = [uploads.reduce((sum, { content }) => sum + content.size, 0), new AbortController()];
  const [bar, text] = [
    element("progress", { max: total || 1, value: 0, ariaLabel: "Progress" }),
    element("span", { role: "status" }, "Uploading…"),
  ];
  const actions = buttons(button("Cancel", () => cancel.abort()));
  const batch = element("div", {}, element("div", { className: "row" }, text, actions), bar);
  panel.append(batch);
  const [queue, left, existing] = [uploads.values(), new Set(uploads), /** @type {Upload[]} */ ([])];
  const work = async () => {
    for (const next of queue) {
      let sent = 0;
      try {
        await send(next, replaces, cancel.signal, (now) => {
          bar.value += now - sent;
          sent = now;
        });
        left.delete(next);
      } catch (error) {
        if (error instanceof Refusal && error.status === 412) existing.push(next);
        else if (!cancel.signal.aborted && batch.children.length < 12)
          batch.append(element("p", { className: "error" }, `${next.id}: ${explain(error)}`));
      }
      text.textContent = `Stored ${uploads.length - left.size} of ${uploads.length} (${bytes(total)})`;
    }
  };
  await Promise.all(Array.from({ length: PARALLEL }, work));
  bar.remove();
  if (cancel.signal.aborted) text.prepend("Cancelled. ");
  changed();
  const retry = () => {
    batch.remove();
    return upload([...left], replaces);
  };
  actions.replaceChildren(
    left.size ? button("Retry the rest", retry) : "",
    button("Dismiss", () => batch.remove()),
  );
  if (!existing.length || cancel.signal.aborted) return;
  const names = existing.slice(0, 10).map(({ id }) => element("p", {}, id));
  if (
    !(await ask(
      existing.length > 1 ? `Replace ${existing.length} files?` : "Replace this file?",
      names,
      "Replace",
      () => {},
    ))
  )
    return;
  for (const each of existing) left.delete(each);
  if (!left.size) batch.remove();
  await upload(existing, true);
}

/** @param {FileSystemEntry} entry @param {string} folder @returns {Promise<Upload[]>} */
async function walk(entry, folder) {
  const id = folder + entry.name;
  if (entry.isFile)
    return [
      {
        id,
        content: await new Promise((resolve, reject) =>
          /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject),
        ),
      },
    ];
  const [reader, found] = [
    /** @type {FileSystemDirectoryEntry} */ (entry).createReader(),
    /** @type {Upload[][]} */ ([]),
  ];
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const children = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (!children.length) return found.length ? found.flat() : [{ id: `${id}/`, content: new Blob() }];
    for (const child of children) found.push(await walk(child, `${id}/`));
  }
}

/** @param {DataTransfer} dropped @param {string} folder */
export async function uploadDropped(dropped, folder) {
  const found = [...dropped.items].map((item) => {
    const [entry, content] = [item.webkitGetAsEntry(), item.getAsFile()];
    return entry ? walk(entry, folder) : content ? [{ id: folder + content.name, content }] : [];
  });
  await upload((await Promise.all(found)).flat());
}
