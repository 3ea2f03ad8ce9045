// Requests to the REST API. All addresses are relative to the page, because a proxy may serve it below a path.

import { escaped } from "./format.js";

const ROOT = new URL(".", document.baseURI);
const TOKEN = "zephyrfs-token";
const READ_TIMEOUT = 10_000;
const WRITE_TIMEOUT = 20_000;

/** @typedef {"rejected" | "unavailable" | "unknown"} Outcome */

/** An error response, or no response. */
export class ApiError extends Error {
  /**
   * @param {string} message
   * @param {number} status of the response; 0 if there was none
   * @param {Outcome} outcome of a write
   */
  constructor(message, status, outcome) {
    super(message);
    this.status = status;
    this.outcome = outcome;
  }
}

/** Only this tab has the token, and only until it is closed. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  /** @param {string} value */
  set: (value) => sessionStorage.setItem(TOKEN, value),
  remove: () => sessionStorage.removeItem(TOKEN),
};

/** @returns {Record<string, string>} */
export function credentials() {
  const value = token.get();
  return value ? { Authorization: `Bearer ${value}` } : {};
}

/**
 * Returns the address of a resource.
 * @param {string[]} segments not encoded
 * @param {Record<string, string | number | boolean | undefined>} [query]
 */
export function address(segments, query = {}) {
  for (const segment of segments) {
    if (segment === "." || segment === "..") {
      throw new ApiError("`.` and `..` are not valid ids: they have a special meaning in URLs", 0, "rejected");
    }
  }
  const url = new URL(`api/v1/${segments.map(encodeURIComponent).join("/")}`, ROOT);
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) url.searchParams.set(name, String(value));
  }
  return url;
}

/**
 * Reads a resource from the state of this replica, which also works without a leader.
 * @param {string[]} segments
 * @param {Record<string, string | number | undefined>} [query]
 * @returns {Promise<any>}
 */
export async function read(segments, query) {
  return (await readWithTime(segments, query)).body;
}

/**
 * Like `read`, also with the time at which the response had arrived.
 * @param {string[]} segments
 * @param {Record<string, string | number | undefined>} [query]
 */
export function readWithTime(segments, query) {
  const url = address(segments, { consistency: "local", ...query });
  return send(url, { headers: credentials() }, READ_TIMEOUT);
}

/**
 * Like `read`, from a state that includes all acknowledged changes.
 * @param {string[]} segments
 * @param {Record<string, string | number | undefined>} [query]
 * @returns {Promise<any>}
 */
export async function readNewest(segments, query) {
  return (await send(address(segments, query), { headers: credentials() }, READ_TIMEOUT)).body;
}

/**
 * Reads the name and version of the program. Needs no permission.
 * @returns {Promise<{version: string}>}
 */
export async function readVersion() {
  return (await send(ROOT, { headers: { Accept: "application/json" } }, READ_TIMEOUT)).body;
}

/**
 * @typedef {object} Write
 * @property {"POST" | "DELETE"} method
 * @property {string[]} path
 * @property {Record<string, string | number | boolean>} [query]
 * @property {object} [body]
 * @property {string} [key] idempotency key
 */

/**
 * Sends a write and returns its response.
 * @param {Write} write
 * @returns {Promise<any>}
 */
export async function change({ method, path, query, body, key }) {
  const headers = credentials();
  if (key) headers["Idempotency-Key"] = key;
  if (body) headers["Content-Type"] = "application/json";
  const init = { method, headers, ...(body && { body: JSON.stringify(body) }) };
  const { body: result } = await send(address(path, query), init, WRITE_TIMEOUT);
  // Some rejections have status 200.
  if (result?.success === false) throw new ApiError(escaped(result.message), 200, "rejected");
  return result;
}

/**
 * @param {URL} url
 * @param {RequestInit} init
 * @param {number} timeout in milliseconds
 */
async function send(url, init, timeout) {
  let response;
  let text;
  try {
    const signal = AbortSignal.timeout(timeout);
    response = await fetch(url, { ...init, signal, cache: "no-store", credentials: "same-origin" });
    text = await response.text();
  } catch (error) {
    const isLate = error instanceof DOMException && error.name === "TimeoutError";
    const reason = isLate ? `no response within ${timeout / 1000} s` : "the replica cannot be reached";
    throw new ApiError(reason, 0, "unknown");
  }
  const arrived = performance.now();
  let body;
  try {
    body = JSON.parse(text);
  } catch {
    throw new ApiError(`the response of ${url.host} is not JSON (HTTP ${response.status})`, response.status, "unknown");
  }
  if (!response.ok) throw failure(response.status, body);
  return { body, arrived };
}

/**
 * @param {number} status
 * @param {any} body
 */
export function failure(status, body) {
  const details = [body?.error, body?.details].filter(Boolean).join(": ");
  const reason = escaped(body?.message || details || `HTTP ${status}`);
  if (status === 502 || status === 504) return new ApiError(reason, status, "unknown");
  if (status === 503) return new ApiError(reason, status, "unavailable");
  return new ApiError(reason, status, "rejected");
}
