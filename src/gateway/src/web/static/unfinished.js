// Uploads in parts that have not ended. The gateway lists those of a user. The holder of a link must not learn what others send,
// so only the browser remembers those.

import { account } from "./account.js";
import { address, call, credentials, hasStatus, read } from "./api.js";
import { itemsOf } from "./paging.js";

/**
 * @typedef {object} Unfinished
 * @property {string} upload its name in requests
 * @property {string} id of its file
 * @property {number} size
 * @property {number} modified
 * @property {boolean} [is_dropped] it arrives through a link
 */

const MAX_LISTED = 200;

const keyStart = () => `dropped ${credentials.link.slice(-16)} `;

/** Returns the uploads to the ids that start with a text. @param {string} prefix @returns {Promise<Unfinished[]>} */
export async function unfinishedBelow(prefix) {
  if (!credentials.link) return itemsOf((page_token) => read("unfinished-uploads", { prefix, page_token }), MAX_LISTED);
  const own = Object.entries(localStorage).filter(([key]) => key.startsWith(keyStart()));
  return own.map(([, text]) => JSON.parse(text)).filter(({ id }) => id.startsWith(prefix));
}

/** Returns the uploads that the user may discard. */
export async function allUnfinished() {
  const lists = await Promise.all((credentials.link ? [""] : account.writable).map(unfinishedBelow));
  return [...new Map(lists.flat().map((one) => [one.upload, one])).values()];
}

/** Returns the name of an upload that a file can continue. Its sender could still change a dropped one. @param {string} id @param {File} file */
export async function uploadOf(id, file) {
  const fits = (/** @type {Unfinished} */ one) =>
    one.id === id && one.size === file.size && one.modified === file.lastModified && !one.is_dropped;
  return (await unfinishedBelow(id)).find(fits)?.upload ?? "";
}

/** @param {Unfinished} begun */
export function remember(begun) {
  if (credentials.link) localStorage.setItem(keyStart() + begun.upload, JSON.stringify(begun));
}

/** @param {string} upload */
export const forget = (upload) => localStorage.removeItem(keyStart() + upload);

/** Ends an upload, and frees its space. @param {string} upload */
export async function discard(upload) {
  try {
    await call("DELETE", address("api/uploads", { upload }));
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
  }
  forget(upload);
}
