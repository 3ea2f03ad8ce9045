// Follows the changes of the cluster. Uses fetch and not EventSource, which cannot send a token.

import { ApiError, address, credentials, failure, read } from "./api.js";
import { refresh } from "./polling.js";
import { state, update } from "./state.js";

/** Changes of chunks and tasks are too many to read. */
const KINDS = "node,file,cluster";

/** Number of changes that stay on the page. Files have their own limit, so that they do not displace the others. */
const MAX_EVENTS = 200;

/** Number of indexes before the current one from which changes are shown when the page opens. */
const RECENT = 5_000;

const RETRY_DELAY = 2_000;

/** Changes arrive at any rate, but the page is not drawn more often than this. */
const BATCH_DELAY = 200;

/** @type {AbortController | undefined} */
let connection;
/** Position from which to resume: the id of the last event. */
let position = "";
/** Number of events so far, to identify them. */
let received = 0;
/** @type {{change: import("./types.d.ts").WatchEvent, id: number}[]} oldest first */
let batch = [];

/** Follows the changes until `stop`, and continues where it was interrupted. */
export async function start() {
  stop();
  const own = new AbortController();
  connection = own;
  while (!own.signal.aborted) {
    try {
      await follow(own.signal);
      update({ eventsState: "interrupted" });
    } catch (error) {
      if (own.signal.aborted) return;
      if (error instanceof ApiError && error.status === 401) {
        update({ eventsState: "interrupted", denied: error.message });
        return;
      }
      update({ eventsState: error instanceof ApiError ? error.message : "interrupted" });
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY));
  }
}

/** Ends the connection. The position is kept. */
export function stop() {
  connection?.abort();
}

/** @param {AbortSignal} signal */
async function follow(signal) {
  if (!position) {
    const { applied_index: current } = await read(["cluster"]);
    position = String(Math.max(0, current - RECENT));
  }
  const headers = { ...credentials(), "Last-Event-ID": position };
  const response = await fetch(address(["watch"], { kinds: KINDS }), { headers, signal, cache: "no-store" });
  if (!response.ok || !response.body) throw failure(response.status, await response.json());
  update({ eventsState: "live" });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const messages = (text + value).split("\n\n");
    text = messages.pop() ?? "";
    for (const message of messages) {
      if (!receive(parse(message))) {
        await reader.cancel();
        return;
      }
    }
  }
}

/**
 * Parses a server-sent event.
 * @param {string} message
 */
function parse(message) {
  const event = { id: "", name: "", data: "" };
  for (const line of message.split("\n")) {
    const [, field, value] = /^(\w+): ?(.*)$/.exec(line) ?? [];
    if (field === "id") event.id = value ?? "";
    if (field === "event") event.name = value ?? "";
    if (field === "data") event.data += value;
  }
  return event;
}

/**
 * Returns false if the connection has to begin again at another position.
 * @param {{id: string, name: string, data: string}} event
 */
function receive({ id, name, data }) {
  const content = data ? JSON.parse(data) : undefined;
  if (name === "reset" && received === 0 && content.oldest_index) {
    position = String(content.oldest_index);
    return false;
  }
  if (id) position = id;
  if (name === "error") return true;
  if (name === "reset") {
    // Changes may be missing: read the state again.
    for (const part of ["cluster", "nodes", "drains"]) refresh(part, 0);
  } else if (content) {
    add(content);
  }
  return true;
}

/** @param {import("./types.d.ts").WatchEvent} change */
function add(change) {
  received += 1;
  batch.push({ change, id: received });
  if (batch.length > 1) return;
  setTimeout(() => {
    const kept = { files: 0, others: 0 };
    const events = [...batch.reverse(), ...state.events].filter(
      (event) => ++kept[event.change.kind === "file" ? "files" : "others"] <= MAX_EVENTS,
    );
    if (batch.some((event) => event.change.kind === "node")) {
      refresh("nodes", 2_000);
      refresh("repair", 2_000);
    }
    if (batch.some((event) => event.change.kind === "cluster")) refresh("cluster", 0);
    batch = [];
    update({ events });
  }, BATCH_DELAY);
}
