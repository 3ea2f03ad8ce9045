// Sends one file, however often the connection breaks. Larger files go in parts, which outlast the page.

import {
  address,
  authorization,
  credentials,
  fileAddress,
  forEachInParallel,
  hasStatus,
  limited,
  post,
  Refusal,
  read,
} from "./api.js";
import { discard, forget, remember, uploadOf } from "./unfinished.js";

/**
 * @typedef {object} Transfer
 * @property {string} id
 * @property {File} file
 * @property {boolean} replace
 * @property {boolean} wasBegun an unfinished upload to its id is known
 * @property {AbortSignal} signal
 * @property {(stored: number, sent: number) => void} advance gets the bytes that count as stored, and those that were just sent
 * @property {(reason: string) => void} wait gets why the transfer waits, or an empty text when it goes on
 */

/** @typedef {{upload: string, part_size: number, parts?: (number | null)[]}} Opened */

/** Largest file that is first tried with one request. */
const SMALL = 8 << 20;

/** Times without progress after which a connection counts as broken: while sending, and while the gateway stores the bytes. */
const STALL_MS = 45_000;
const ANSWER_MS = 300_000;
const MAX_PAUSE_MS = 10_000;

/** Browsers open six connections, and browsing needs some too. */
const withConnection = limited(4);

const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit += 1) value = value & 1 ? 0xedb88320 ^ (value >>> 1) : value >>> 1;
  return value;
});

/** Browsers offer hashes only to pages with HTTPS. @param {Uint8Array} bytes */
function crc32(bytes) {
  let value = -1;
  for (let at = 0; at < bytes.length; at += 1)
    value = (CRC_TABLE[(value ^ (bytes[at] ?? 0)) & 255] ?? 0) ^ (value >>> 8);
  return ~value >>> 0;
}

/** @param {Blob} content */
async function bytesOf(content) {
  try {
    return new Uint8Array(await content.arrayBuffer());
  } catch {
    throw new Error("The file cannot be read. It may have been changed or moved; choose it again.");
  }
}

/**
 * Unlike fetch, this reports the progress.
 * @param {string} url
 * @param {Record<string, string>} headers
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @param {AbortSignal} signal
 * @param {(sent: number) => void} onProgress
 */
async function put(url, headers, bytes, signal, onProgress) {
  signal.throwIfAborted();
  const request = new XMLHttpRequest();
  request.open("PUT", url);
  request.responseType = "json";
  for (const [name, value] of Object.entries({ ...authorization(), ...headers })) request.setRequestHeader(name, value);
  const abort = () => request.abort();
  let timer = setTimeout(abort, STALL_MS);
  request.upload.onprogress = ({ loaded }) => {
    clearTimeout(timer);
    timer = setTimeout(abort, loaded < bytes.length ? STALL_MS : ANSWER_MS);
    onProgress(loaded);
  };
  signal.addEventListener("abort", abort);
  await new Promise((resolve) => {
    request.onloadend = resolve;
    request.send(new Blob([bytes]));
  });
  clearTimeout(timer);
  signal.removeEventListener("abort", abort);
  if (request.status !== 201 && request.status !== 204) throw new Refusal(request.status, request.response);
}

/** @param {Transfer} transfer */
async function sendWhole({ id, file, replace, signal, advance }) {
  const headers = { ...(file.type && { "Content-Type": file.type }), ...(!replace && { "If-None-Match": "*" }) };
  let before = 0;
  await withConnection(async () =>
    put(fileAddress(id, { modified: file.lastModified }), headers, await bytesOf(file), signal, (sent) => {
      advance(sent, sent - before);
      before = sent;
    }),
  );
}

/**
 * Returns the unfinished upload of a file with the checksums of its parts, or begins one.
 * @param {Transfer} transfer
 * @param {string} upload its name, if that is known
 * @returns {Promise<Opened>}
 */
async function open({ id, file }, upload) {
  if (upload) return { upload, ...(await read("uploads", { upload })) };
  const facts = { id, size: file.size, modified: file.lastModified };
  const begun = await post("uploads", { ...facts, type: file.type });
  remember({ ...facts, upload: begun.upload });
  return begun;
}

/** Sends the parts that the gateway lacks. @param {Transfer} transfer @param {Opened} opened */
async function sendParts(transfer, { upload, part_size: partSize, parts = [] }) {
  const { file, signal, advance } = transfer;
  transfer.wait("");
  const indexes = Array.from({ length: Math.max(1, Math.ceil(file.size / partSize)) }, (_, index) => index);
  let stored = 0;
  const sendPart = async (/** @type {number} */ index) => {
    signal.throwIfAborted();
    const bytes = await bytesOf(file.slice(index * partSize, (index + 1) * partSize));
    const checksum = crc32(bytes);
    let before = 0;
    // Name, size and time alone do not prove that the chosen file is the same as before.
    if (checksum !== parts[index]) {
      await put(address("api/uploads", { upload, part: index + 1, crc32: checksum }), {}, bytes, signal, (sent) => {
        stored += sent - before;
        advance(stored, sent - before);
        before = sent;
      });
    }
    stored += bytes.length - before;
    advance(stored, 0);
  };
  // One part travels while the gateway stores the other.
  await forEachInParallel(indexes, 2, (index) => withConnection(() => sendPart(index)));
}

/** Returns true if a write whose answer was lost has stored the file. @param {Transfer} transfer */
async function hasArrived({ id, file }) {
  const { items } = await read("folder", { prefix: id, exact: true });
  const stored = items[0]?.file;
  const modified = stored?.attributes?.modified_at * 1000 + stored?.attributes?.modified_nanos / 1e6;
  return stored?.file_size === file.size && modified === file.lastModified;
}

/** Waits before the next attempt. @param {number} attempt @param {AbortSignal} signal */
async function pause(attempt, signal) {
  const end = AbortSignal.any([signal, AbortSignal.timeout(Math.min(MAX_PAUSE_MS, 500 * 2 ** attempt))]);
  if (!end.aborted) await new Promise((resolve) => end.addEventListener("abort", resolve));
  signal.throwIfAborted();
}

/** Repeats a request until it succeeds or is refused for good. @param {Transfer} transfer @param {(attempt: number) => Promise<unknown>} send */
export async function persist({ signal, wait }, send) {
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await send(attempt);
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof Refusal && (error.isTemporary || error.code === "NoSuchUpload"))) throw error;
      wait(error.code === "NoSuchUpload" ? "" : error.message);
      await pause(attempt, signal);
    }
  }
}

/** @param {Transfer} transfer */
export async function sendFile(transfer) {
  const { id, file, replace, signal } = transfer;
  let upload = "";
  /** The upload has all parts. Only its completion is repeated then, which is safe even if it has succeeded. */
  let isComplete = false;
  /** @param {number} attempt */
  const send = async (attempt) => {
    // A refusal that comes before the body is sent can look like a broken connection. The beginning of an upload gets it clearly.
    if (attempt === 0 && file.size <= SMALL && !credentials.link && !transfer.wasBegun) return sendWhole(transfer);
    try {
      if (!isComplete) {
        upload ||= await uploadOf(id, file);
        const opened = await open(transfer, upload);
        upload = opened.upload;
        await sendParts(transfer, opened);
        isComplete = true;
      }
      signal.throwIfAborted();
      await post("uploads/finish", { replace }, { upload });
      return forget(upload);
    } catch (error) {
      if (error instanceof Refusal && error.code === "NoSuchUpload") {
        forget(upload);
        upload = "";
        isComplete = false;
      }
      throw error;
    }
  };
  try {
    await persist(transfer, send);
  } catch (error) {
    const isStored = hasStatus(error, 412) && (await hasArrived(transfer));
    // After other failures, such as a full quota, the parts are still of use.
    if (upload && (signal.aborted || isStored)) await discard(upload);
    if (!isStored) throw error;
  }
}
