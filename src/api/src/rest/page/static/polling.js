// Reads the state of the cluster again and again, as rarely as possible: only while the page is visible, and more rarely
// if responses take long.

import { ApiError, read, readNewest, readVersion, readWithTime } from "./api.js";
import { pagesOf } from "./paging.js";
import { state, update } from "./state.js";

/** Maximum number of nodes that are listed. */
const MAX_NODES = 5_000;
const PAGE_SIZE = 1_000;

/** Maximum number of drains whose progress is read. */
const MAX_DRAINS = 8;

/** Number of reads without progress after which the reasons are requested, and requested again. */
const READS_PER_REASON = 6;

/** A part takes at most this share of the time of a replica, unless that needs longer pauses than the maximum. */
const MAX_SHARE = 1 / 20;
const MAX_PAUSE = 20_000;

/** @type {Record<string, {interval: number, load: () => Promise<void>}>} */
const PARTS = {
  cluster: { interval: 2_000, load: loadCluster },
  caller: { interval: 300_000, load: async () => update({ caller: await readNewest(["caller"]) }) },
  nodes: { interval: 15_000, load: loadNodes },
  stats: { interval: 5_000, load: loadStats },
  repair: { interval: 5_000, load: loadRepair },
  drains: { interval: 5_000, load: loadDrains },
  deletions: { interval: 15_000, load: async () => update({ deletions: await read(["deletions"]) }) },
};

/** When each part is read next. @type {Map<string, {timer: number, due: number}>} */
const planned = new Map();
/** @type {Set<string>} */
const running = new Set();
/** Parts that have to be read again, because they may have changed while they were read. @type {Set<string>} */
const outdated = new Set();
/** Reads of each drain without progress. @type {Map<string, number>} */
const unchanged = new Map();

/**
 * Reads all parts now, and then regularly. Returns false if the API asks for a token: each request without one would be a
 * line in the audit log.
 */
export async function start() {
  state.refused.clear();
  await load("cluster");
  if (state.denied) return false;
  for (const name of Object.keys(PARTS)) {
    // The first read of the nodes includes the statistics.
    if (name !== "cluster" && (name !== "stats" || state.stats)) refresh(name, 0);
  }
  if (!state.version) {
    // The page works without it.
    readVersion().then(
      ({ version }) => update({ version }),
      () => undefined,
    );
  }
  return true;
}

/** Reads nothing until the next start. */
export function stop() {
  for (const { timer } of planned.values()) clearTimeout(timer);
  planned.clear();
}

/**
 * Reads a part after a delay in milliseconds, unless it is read earlier anyway.
 * @param {string} name
 * @param {number} delay
 */
export function refresh(name, delay) {
  const due = performance.now() + delay;
  const earlier = planned.get(name);
  if (document.hidden || (state.denied && delay > 0) || (earlier && earlier.due <= due)) return;
  clearTimeout(earlier?.timer);
  planned.set(name, { due, timer: window.setTimeout(() => load(name), delay) });
}

/** @param {string} name */
async function load(name) {
  const part = PARTS[name];
  clearTimeout(planned.get(name)?.timer);
  planned.delete(name);
  // Each refused request would be a line in the audit log.
  if (!part || state.refused.has(name)) return;
  if (running.has(name)) {
    outdated.add(name);
    return;
  }
  running.add(name);
  const began = performance.now();
  try {
    await part.load();
    state.failures.delete(name);
    update({ heardAt: Date.now(), denied: "" });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (error.status === 401) {
      update({ denied: error.message });
    } else if (error.status === 403 && name !== "cluster" && name !== "nodes") {
      state.refused.add(name);
      update();
    } else {
      state.failures.set(name, error.message);
      update();
    }
  } finally {
    running.delete(name);
    const pause = Math.max(part.interval, Math.min((performance.now() - began) / MAX_SHARE, MAX_PAUSE));
    refresh(name, outdated.delete(name) ? 0 : pause);
  }
}

async function loadCluster() {
  const previous = state.cluster;
  const cluster = await read(["cluster"]);
  update({ cluster });
  if (previous && previous.leader !== cluster.leader) {
    // The statistics are those of the previous leader.
    if (state.repair) state.repair.report = null;
    state.repairAt = 0;
    refresh("repair", 0);
  }
}

async function loadRepair() {
  const repair = await read(["repair"]);
  // Behind a load balancer, the next response may come from another replica than the leader.
  repair.report ??= state.repair?.report ?? null;
  update({ repair, repairAt: Date.now() });
}

async function loadStats() {
  const stats = await read(["network", "stats"]);
  update({ stats, clockOffset: stats.timestamp * 1000 - Date.now() });
}

async function loadNodes() {
  if (!state.stats) await load("stats");
  const isPartial = (state.stats?.total_nodes ?? 0) > MAX_NODES;
  const statuses = isPartial ? ["inactive", "draining", "maintenance"] : [undefined];
  /** @type {import("./types.d.ts").NodeRecord[]} */
  const nodes = [];
  let arrived = 0;
  for (const status of statuses) {
    const pages = pagesOf(async (page_token) => {
      const response = await readWithTime(["nodes"], { status, limit: PAGE_SIZE, page_token });
      arrived = response.arrived;
      return response.body;
    });
    for await (const page of pages) {
      nodes.push(...page.items);
      if (nodes.length >= MAX_NODES) break;
    }
  }
  const wasEmpty = !state.nodes;
  update({ nodes, isPartial }, arrived);
  if (wasEmpty) refresh("drains", 0);
}

async function loadDrains() {
  const draining = (state.nodes ?? []).filter((node) => node.status === "draining" || node.drained !== undefined);
  const drains = new Map();
  for (const { node_id, removed } of draining.slice(0, MAX_DRAINS)) {
    if (removed) continue;
    const reads = unchanged.get(node_id) ?? 0;
    // The search for reasons is expensive.
    const wantsReasons = reads % READS_PER_REASON === 1;
    const previous = state.drains.get(node_id);
    try {
      const drain = await read(["nodes", node_id, "drain"], { chunks: wantsReasons ? 3 : undefined });
      const isSame = previous?.copies_left === drain.copies_left;
      unchanged.set(node_id, isSame && !drain.drained ? reads + 1 : 1);
      if (!wantsReasons && isSame && previous) drain.chunks = previous.chunks;
      drains.set(node_id, drain);
    } catch (error) {
      // The drain has ended, or the node was unregistered.
      if (!(error instanceof ApiError && (error.status === 404 || error.status === 409))) throw error;
      unchanged.delete(node_id);
    }
  }
  update({ drains });
}
