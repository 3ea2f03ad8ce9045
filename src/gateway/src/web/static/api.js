// Calls to the gateway, with the user's token or with the secret of a link.

import { itemsOf, pagesOf } from "./paging.js";

/**
 * @typedef {object} Entry a file, or a folder, whose id ends with a slash
 * @property {string} id
 * @property {number} size
 * @property {number} modified in Unix milliseconds; 0 if it is not known
 * @property {string} [type]
 * @property {string} [version] missing for the current file
 * @property {string} [at] the moment, if it was listed in the past
 * @property {number} [copies] missing unless the file is known to be healthy
 * @property {string} [tag] equal for versions with the same content and attributes; only in deep lists
 * @property {string} [target] of a symbolic link
 */

/** @typedef {{entries: Entry[], next_page_token: string | null, unknown: string[], history_start: string | null}} Page */
/** @typedef {{folder: string, at?: string, search?: string, deep?: boolean}} Selector */
/** @typedef {Record<string, string | number | boolean | undefined>} Query */

const TIMEOUT_MS = 120_000;

/** The credentials of this page. They do not change while it is open, so no upload can continue as somebody else. */
export const credentials = { token: "", link: "" };

/** A request that has failed. Its message is a sentence for people. */
export class Refusal extends Error {
  /**
   * @param {number} status 0 if there was no answer
   * @param {{error?: string, for_people?: string} | null} body
   */
  constructor(status, body) {
    const fromProxy = status === 413 ? "A server on the way refuses files of this size." : "";
    super(body?.for_people ?? (fromProxy || "The site cannot be reached. Check your connection."));
    this.status = status;
    this.code = body?.error ?? "";
  }

  /** The same request may succeed later. */
  get isTemporary() {
    const isBroken = ["IncompleteBody", "RequestTimeout", "BadDigest"].includes(this.code);
    return isBroken || [0, 408, 429, 502, 503, 504].includes(this.status);
  }
}

/** @param {unknown} error @param {number} status */
export const hasStatus = (error, status) => error instanceof Refusal && error.status === status;

/** @returns {Record<string, string>} */
export const authorization = () => (credentials.token ? { Authorization: `Bearer ${credentials.token}` } : {});

/**
 * Returns a relative address, because a proxy may serve the gateway below a path.
 * @param {string} path
 * @param {Query} [query]
 */
export function address(path, query = {}) {
  const parameters = new URLSearchParams();
  /** @type {Query} */
  const all = { ...query, link: credentials.link };
  for (const [name, value] of Object.entries(all)) {
    if (value !== undefined && value !== "" && value !== false) parameters.set(name, String(value));
  }
  const text = parameters.toString();
  return text ? `${path}?${text}` : path;
}

/** @param {string} id @param {Query} [query] */
export const fileAddress = (id, query) => address(`files/${encodeURIComponent(id)}`, query);

/** Returns the full address for a path from the gateway. @param {string} path */
export const absolute = (path) => new URL(`.${path}`, location.href).href;

/**
 * @param {string} url
 * @param {RequestInit} options
 */
export async function send(url, options) {
  try {
    const response = await fetch(url, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS), ...options });
    const body = await response.blob();
    if (response.ok) return body;
    const isJson = body.type.startsWith("application/json");
    throw new Refusal(response.status, isJson ? JSON.parse(await body.text()) : null);
  } catch (error) {
    throw error instanceof Refusal ? error : new Refusal(0, null);
  }
}

/**
 * @param {string} method
 * @param {string} url
 * @param {object} [body]
 * @param {RequestInit} [options]
 * @returns {Promise<any>}
 */
export async function call(method, url, body, options = {}) {
  const headers = { ...authorization(), ...(body && { "Content-Type": "application/json" }) };
  const answer = await send(url, { method, headers, body: body && JSON.stringify(body), ...options });
  return answer.size ? JSON.parse(await answer.text()) : null;
}

/** @param {string} name @param {Query} [query] */
export const read = (name, query) => call("GET", address(`api/${name}`, query));

/** @param {string} name @param {object} body @param {Query} [query] */
export const post = (name, body, query) => call("POST", address(`api/${name}`, query), body);

/**
 * Yields the pages of a list.
 * @param {string} name
 * @param {Query} query
 * @returns {AsyncGenerator<any>}
 */
export const pages = (name, query) => pagesOf((page_token) => read(name, { ...query, page_token }));

/**
 * Resolves to the first item of a list, or to undefined.
 * @param {string} name
 * @param {Query} query
 */
export async function firstItem(name, query) {
  const [first] = await itemsOf((page_token) => read(name, { ...query, limit: 1, page_token }), 1);
  return first;
}

/**
 * Returns the version of a file at its moment. One that was still current when it was listed may have been replaced since.
 * @param {Entry} file
 * @returns {Promise<string | undefined>}
 */
export async function versionOf({ id, version, at }) {
  if (version || !at) return version;
  const listed = await firstItem("folder", { prefix: id, exact: true, at });
  if (!listed) throw new Error("This version is not kept any more.");
  return listed.version || undefined;
}

/**
 * @param {Selector} selector
 * @returns {Promise<Entry[]>}
 */
export async function allEntries(selector) {
  const found = [];
  for await (const page of pages("entries", selector)) found.push(...page.entries);
  return found;
}

/**
 * Returns these files, and all that is in these folders.
 * @param {Entry[]} entries
 * @param {string} [at]
 */
export async function withContents(entries, at) {
  /** @type {Map<string, Entry>} */
  const found = new Map();
  for (const entry of entries) {
    const contents = entry.id.endsWith("/")
      ? await allEntries({ folder: entry.id, deep: true, at })
      : [{ ...entry, version: await versionOf(entry) }];
    for (const each of contents) found.set(each.id, each);
  }
  return [...found.values()];
}

/**
 * Returns an address from which the browser can load a file by itself.
 * @param {Entry} entry
 * @returns {Promise<string>}
 */
export async function contentAddress(entry) {
  const { id } = entry;
  const version = await versionOf(entry);
  if (credentials.link) return fileAddress(id, { version });
  const link = await post("links", { id, version, expires_in: "12h", unlisted: true, own_use: true });
  // The link is bound to one content, but the file may have been replaced just before that.
  const replaced = version ? undefined : await versionOf(entry);
  return replaced ? contentAddress({ ...entry, version: replaced }) : absolute(link.path);
}

/** Throws the cause if a file, which must not be empty, cannot be read now. @param {string} source */
export const checkReadable = (source) => send(source, { headers: { Range: "bytes=0-0" } });

/**
 * Returns a function that runs tasks, but only a few at a time.
 * @param {number} count
 */
export function limited(count) {
  let free = count;
  /** @type {(() => void)[]} */
  const waiting = [];
  /** @template T @param {() => Promise<T>} task */
  return async (task) => {
    if (free > 0) free -= 1;
    else await new Promise((resolve) => waiting.push(() => resolve(undefined)));
    try {
      return await task();
    } finally {
      const next = waiting.shift();
      if (next) next();
      else free += 1;
    }
  };
}

/**
 * Works through items with a few workers. After a failure, no further item is begun, and those that were begun are awaited.
 * @template T
 * @param {T[]} items
 * @param {number} workers
 * @param {(item: T) => Promise<unknown>} work
 */
export async function forEachInParallel(items, workers, work) {
  const queue = items.values();
  /** @type {unknown[]} */
  const failures = [];
  const worker = async () => {
    for (const item of queue) {
      if (failures.length) return;
      await work(item).catch((error) => failures.push(error));
    }
  };
  await Promise.all(Array.from({ length: workers }, worker));
  if (failures.length) throw failures[0];
}
