// What the details panel shows: the part of the address after `#`, such as `#/node/ID`.

import { ApiError, read, readNewest } from "./api.js";
import { itemsOf, pagesOf } from "./paging.js";
import { update } from "./state.js";

/** Interval at which the panel is updated, in milliseconds. */
const INTERVAL = 3_000;

/** Number of matches of each kind in a search. */
const MAX_MATCHES = 20;

/** A step through the files ends after this number of requests, or once it has found this number of files. */
const STEP = { requests: 10, files: 100 };
const FILES_PER_REQUEST = 1_000;

/**
 * @typedef {{found: import("./types.d.ts").FileHealth[], checked: number, next?: string}} FileList
 * @typedef {{kind: string, id: string}} Subject
 * @typedef {{kind: string, id: string, note: string}} Match
 */

export const details = {
  /** @type {Subject | undefined} */
  subject: undefined,
  /** @type {import("./types.d.ts").WhyAnswer | undefined} */
  why: undefined,
  /** @type {import("./types.d.ts").NodeRecord | undefined} */
  node: undefined,
  /** @type {import("./types.d.ts").DrainRecord | undefined} */
  drain: undefined,
  /** @type {import("./types.d.ts").FileRecord | undefined} */
  file: undefined,
  /** @type {Match[] | undefined} */
  matches: undefined,
  /** @type {FileList | undefined} */
  files: undefined,
  /** @type {{users: import("./types.d.ts").UserRecord[], tokens: import("./types.d.ts").TokenRecord[], policies: import("./types.d.ts").FilePolicy[]} | undefined} */
  settings: undefined,
  isChecking: false,
  error: "",
};

let timer = 0;

/** Shows what the address names. */
export function open() {
  const [, kind, encoded] = /^#\/(\w+)\/(.+)$/s.exec(location.hash) ?? [];
  let id;
  try {
    id = encoded && decodeURIComponent(encoded);
  } catch {
    id = undefined;
  }
  const subject = kind && id ? { kind, id } : undefined;
  const empty = { why: undefined, node: undefined, drain: undefined, file: undefined, matches: undefined, error: "" };
  Object.assign(details, { subject, ...empty, files: undefined, settings: undefined, isChecking: false });
  update();
  reload();
}

/** Goes back to the page without details. */
export function close() {
  if (!location.hash.startsWith("#/")) return;
  history.pushState(null, "", location.pathname + location.search);
  open();
}

/** Reads the details again. The list of files is expensive, so it is only read on demand. */
export function reload() {
  if (!details.files) readMore();
}

/** Reads the details, or the next step of the list of files. */
export async function readMore() {
  clearTimeout(timer);
  const { subject } = details;
  if (!subject || details.isChecking) return;
  details.isChecking = subject.kind === "files";
  update();
  const result = await load(subject).catch((error) => {
    if (!(error instanceof ApiError)) throw error;
    if (error.status === 401) update({ denied: error.message });
    return { error: error.message };
  });
  // The panel may show something else by now.
  if (details.subject !== subject) return;
  Object.assign(details, { error: "", isChecking: false }, result);
  update();
  // Each list of the tokens is a line in the audit log.
  if (!["search", "files", "settings"].includes(subject.kind)) {
    clearTimeout(timer);
    timer = window.setTimeout(() => !document.hidden && reload(), INTERVAL);
  }
}

/** @param {Subject} subject @returns {Promise<Partial<typeof details>>} */
async function load({ kind, id }) {
  if (kind === "search") return { matches: await search(id) };
  if (kind === "settings") return { settings: await settings(id) };
  if (kind === "files") return { files: await checkFiles(id) };
  if (kind === "file") return { file: await file(id), why: await read(["why", kind, id]).catch(() => undefined) };
  if (kind !== "node") return { why: await read(["why", kind, id]) };
  const [why, node] = await Promise.all([read(["why", "node", id]), read(["nodes"], { id })]);
  // The reasons are only searched for while somebody looks at them.
  const drain = why.node?.drain ? await read(["nodes", id, "drain"], { chunks: 10 }) : undefined;
  return { why, node: node.items[0], drain };
}

/**
 * Returns the list of files with one more step.
 * @param {string} health or `all`
 * @returns {Promise<FileList>}
 */
async function checkFiles(health) {
  const { subject, files } = details;
  let { found = [], checked = 0, next } = files ?? {};
  const enough = found.length + STEP.files;
  const limit = health === "all" ? STEP.files : FILES_PER_REQUEST;
  /** @type {AsyncGenerator<{items: FileList["found"], next_page_token: string | null}>} */
  const pages = pagesOf((page_token) => read(["fsck"], { limit, page_token }), next);
  let requests = 0;
  for await (const page of pages) {
    found = [...found, ...page.items.filter((one) => health === "all" || one.health === health)];
    checked += page.items.length;
    next = page.next_page_token || undefined;
    requests += 1;
    if (requests >= STEP.requests || found.length >= enough || details.subject !== subject) break;
  }
  return { found, checked, next };
}

/** @param {string} topic `people` or `policies` */
async function settings(topic) {
  /** @param {string} name */
  const list = async (name) => (topic === "people" ? itemsOf((page_token) => readNewest([name], { page_token })) : []);
  return { users: await list("users"), tokens: await list("tokens"), policies: (await readNewest(["policies"])).items };
}

/** @param {string} id */
async function file(id) {
  const [found] = (await read(["files"], { id })).items;
  if (!found) throw new ApiError("There is no file with this id. It may have been deleted.", 404, "rejected");
  return found;
}

/**
 * Finds files whose ids start with the text, and nodes, chunks and tasks with this id.
 * @param {string} text
 * @returns {Promise<Match[]>}
 */
async function search(text) {
  const [nodes, files, chunk, task] = await Promise.all([
    read(["nodes"], { id: text }),
    itemsOf((page_token) => read(["files"], { prefix: text, page_token }), MAX_MATCHES),
    explained("chunk", text),
    /^[0-9a-f]{32}$/.test(text) ? explained("task", text) : [],
  ]);
  /** @type {Match[]} */
  const matches = [
    ...nodes.items.map((/** @type {any} */ node) => ({ kind: "node", id: node.node_id, note: node.status })),
    ...files.map((/** @type {any} */ found) => ({ kind: "file", id: found.file_id, note: found.file_name })),
    ...chunk,
    ...task,
  ];
  const [only] = matches;
  if (only && matches.length === 1) {
    history.replaceState(null, "", `#/${only.kind}/${encodeURIComponent(only.id)}`);
    queueMicrotask(open);
  }
  return matches;
}

/** @param {string} kind @param {string} id @returns {Promise<Match[]>} */
async function explained(kind, id) {
  try {
    const why = await read(["why", kind, id]);
    return [{ kind, id, note: why.summary }];
  } catch (error) {
    // It does not exist, or the text cannot be an id.
    if (error instanceof ApiError && error.outcome === "rejected" && error.status !== 401) return [];
    throw error;
  }
}
