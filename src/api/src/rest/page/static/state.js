// Everything that the page shows, and when it is drawn.

/**
 * @typedef {import("./types.d.ts").ClusterStatus} Cluster
 * @typedef {import("./types.d.ts").NodeRecord} NodeRecord
 */

/** Number of storage nodes that are listed at first. */
export const MIN_ROWS = 20;

/** Age in milliseconds above which a response is old. */
export const OLD = 45_000;

export const state = {
  version: "",
  /** @type {import("./types.d.ts").CallerRecord | undefined} */
  caller: undefined,
  /** @type {Cluster | undefined} */
  cluster: undefined,
  /** @type {import("./types.d.ts").NetworkStatsResponse | undefined} */
  stats: undefined,
  /** @type {NodeRecord[] | undefined} */
  nodes: undefined,
  /** There are more nodes than the page loads: only those that are not active are listed. */
  isPartial: false,
  /** @type {import("./types.d.ts").RepairRecord | undefined} */
  repair: undefined,
  /** Arrival of `repair`, on the clock of this browser; 0 if the leader has changed since. */
  repairAt: 0,
  /** @type {import("./types.d.ts").DeletionRecord | undefined} */
  deletions: undefined,
  /** @type {Map<string, import("./types.d.ts").DrainRecord>} */
  drains: new Map(),
  /** Parts that could not be read, with the reason. @type {Map<string, string>} */
  failures: new Map(),
  /** Parts that the credentials do not allow, because they are limited to prefixes. @type {Set<string>} */
  refused: new Set(),
  /** Time of the last successful response, on the clock of this browser. */
  heardAt: 0,
  /** Difference between the clock of the server and that of this browser, in milliseconds. */
  clockOffset: 0,
  /** Why the API asks for a token. */
  denied: "",
  /** Why the API refuses changes to this client. */
  forbidden: "",

  /** @type {{change: import("./types.d.ts").WatchEvent, id: number}[]} newest first */
  events: [],
  eventsState: "connecting",
  isPaused: false,

  filter: "",
  status: "",
  rows: MIN_ROWS,
};

/** Current time on the clock of the server. */
export const serverNow = () => Date.now() + state.clockOffset;

/** The leader is sometimes unable to commit for a moment, for example while its disk is busy. */
const SHORT_STALL = 3_000;

export const isStalled = () => (state.cluster?.stalled_ms ?? 0) > SHORT_STALL;

/** Returns why no change is possible now; empty if changes are possible. */
export function readOnlyReason() {
  const { cluster, heardAt, failures, forbidden } = state;
  if (!heardAt || failures.has("cluster")) return "this replica does not respond";
  if (cluster?.engine === "postgres" && cluster.not_ready) return cluster.not_ready;
  if (cluster?.engine === "raft" && !cluster.leader) {
    return "there is no leader, so no majority of the replicas is connected";
  }
  if (isStalled()) return "the leader is unable to commit";
  return forbidden;
}

/** @type {() => void} */
let draw = () => {};
let isScheduled = false;
/** Arrival of the oldest data that is not drawn yet. */
let arrivedAt = 0;

/** @param {() => void} callback draws the page */
export function onDraw(callback) {
  draw = callback;
}

/**
 * Changes the state, and draws the page with the next frame.
 * @param {Partial<typeof state>} [changes]
 * @param {number} [arrived] time at which the data arrived, to measure how long the update takes
 */
export function update(changes = {}, arrived = 0) {
  Object.assign(state, changes);
  arrivedAt ||= arrived;
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(() => {
    isScheduled = false;
    draw();
    if (arrivedAt) measure(arrivedAt);
    arrivedAt = 0;
  });
}

/**
 * Records the time from the arrival of the data to the painted page, where the developer tools of the browser show it.
 * @param {number} start
 */
function measure(start) {
  // A task that is queued during a frame runs after it was painted.
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    performance.clearMeasures("update");
    performance.measure("update", { start });
  };
  port2.postMessage(undefined);
}
