// Finds what needs the attention of an operator, the most urgent first.

import { counted, duration, escaped, percent } from "./format.js";
import { PROBLEM_HEALTH } from "./health.js";
import { isStalled, state } from "./state.js";

/**
 * @typedef {object} Problem
 * @property {"critical" | "warning" | "notice"} level
 * @property {string} [state] gives the symbol and colour instead of the level
 * @property {string} title
 * @property {string} advice
 * @property {string} [link] anchor on the page
 */

/** Section with the details of a kind of problem. @type {Record<string, string>} */
const SECTIONS = {
  nodes_dead: "#nodes",
  nodes_in_doubt: "#nodes",
  nodes_unreachable: "#nodes",
  shared_address: "#nodes",
  shared_id: "#nodes",
  disk_fault: "#nodes",
  disk_lost: "#nodes",
  foreign_nodes: "#deletions",
  state_restored: "#deletions",
  unknown_chunks: "#deletions",
  nodes_full: "#nodes",
  space_low: "#nodes",
  uploads_fail: "#nodes",
  too_few_nodes: "#nodes",
  links_broken: "#nodes",
  poorly_spread: "#/files/healthy",
  drains_blocked: "#drains",
  repair_stopped: "#repair",
  repair_paused: "#repair",
  replicas_differ: "#replicas",
};

/** Share of a node's storage above which it counts as nearly full. */
export const NEARLY_FULL = 90;

/** @returns {Problem[]} */
export function problems() {
  const found = [...ofServer(), ...ofReplicas(), ...ofNodes()];
  const levels = ["critical", "warning", "notice"];
  return found.sort((a, b) => levels.indexOf(a.level) - levels.indexOf(b.level));
}

/** @returns {Problem[]} */
function ofReplicas() {
  const { cluster } = state;
  if (!cluster) return [];
  /** @type {Problem[]} */
  const found = [];
  if (cluster.engine === "postgres" && !cluster.leader) {
    found.push({
      level: cluster.not_ready ? "critical" : "warning",
      title: cluster.not_ready ? "Changes are impossible" : "No leader: repair waits",
      advice: escaped(cluster.not_ready ?? "A replica takes over within seconds."),
    });
  } else if (!cluster.leader) {
    found.push({
      level: "critical",
      title: "No leader: changes are impossible",
      advice: "This page shows the state that this replica knows, which may be old. Start the missing replicas.",
      link: "#replicas",
    });
  } else if (isStalled()) {
    found.push({
      level: "critical",
      title: `The leader has been unable to commit for ${duration(cluster.stalled_ms / 1000)}`,
      advice: "Changes are impossible meanwhile. Check the disk and the network of the leader.",
      link: "#replicas",
    });
  }
  const missing = cluster.members.filter((member) => !member.healthy && cluster.leader);
  if (missing.length > 0) {
    found.push({
      level: cluster.failure_tolerance > 0 ? "warning" : "critical",
      title: `${counted(missing.length, "replica does", "replicas do")} not respond: ${names(missing.map((member) => member.name))}`,
      advice: tolerance(cluster.failure_tolerance),
      link: "#replicas",
    });
  }
  if (cluster.not_ready && cluster.leader) {
    found.push({ level: "warning", title: "This replica is not ready", advice: escaped(cluster.not_ready) });
  }
  if (cluster.foreign_replicas.length > 0) {
    found.push({
      level: "critical",
      title: `Replicas of another cluster answer at the addresses of this one: ${names(cluster.foreign_replicas.map(({ name }) => name))}`,
      advice:
        "Clients may reach either cluster. Stop the replicas that are not needed, and delete their data so that they join.",
    });
  }
  if (cluster.open_addresses.length > 0) {
    found.push({
      level: "notice",
      title: "Open access",
      advice: `Everybody who reaches ${names(cluster.open_addresses)} can change data. Turn on TLS and permissions.`,
    });
  }
  if (cluster.legacy_node_access) {
    found.push({
      level: "notice",
      title: "Legacy access to storage nodes",
      advice:
        "A node can use the tickets of older clients at other nodes. Upgrade all, then turn off auth.legacy_node_access.",
    });
  }
  if (cluster.upgrade) {
    const title = `Data version ${cluster.data_version} is not the newest`;
    found.push({ level: "notice", title, advice: escaped(cluster.upgrade) });
  }
  const different = cluster.members.filter((member) => member.settings && member.settings !== cluster.settings);
  if (cluster.settings && different.length > 0) {
    found.push({
      level: "notice",
      title: `Different data settings: ${names(different.map((member) => member.name))}`,
      advice: "Changed settings take effect once all replicas have them.",
      link: "#replicas",
    });
  }
  return found;
}

/** @param {number} replicas */
export function tolerance(replicas) {
  if (replicas === 0) return "The next failure of a replica makes changes impossible.";
  return `${counted(replicas, "more replica")} can fail without an outage.`;
}

/** @returns {Problem[]} */
function ofNodes() {
  const nodes = state.nodes ?? [];
  const full = nodes.filter(isNearlyFull);
  /** @type {Problem[]} */
  const found = [];
  if (full.length > 0) {
    found.push({
      level: "warning",
      title: `${counted(full.length, "storage node is", "storage nodes are")} nearly full`,
      advice: `${names(full.map((node) => node.node_id))}. Add nodes or delete files.`,
      link: "#nodes",
    });
  }
  return found;
}

/** @param {import("./types.d.ts").NodeRecord} node */
export function isNearlyFull({ stats, removed, storage_capacity }) {
  return !removed && percent(stats?.storage_used ?? 0, storage_capacity) >= NEARLY_FULL;
}

/**
 * The problems that `coordinator status` shows too.
 * @returns {Problem[]}
 */
function ofServer() {
  return (state.repair?.problems ?? []).map(({ kind, severity, count, summary, advice }) => {
    const health = PROBLEM_HEALTH[kind];
    return {
      level: severity === "critical" || severity === "notice" ? severity : "warning",
      state: kind === "nodes_dead" ? "inactive" : health,
      title: health ? `${counted(count, "chunk is", "chunks are")} ${health}` : escaped(summary),
      advice: escaped(advice),
      link: health ? `#/files/${health}` : SECTIONS[kind],
    };
  });
}

/**
 * The first names, and the number of the others.
 * @param {string[]} all
 */
export function names(all) {
  const shown = all.slice(0, 3).map((name) => escaped(name.length > 40 ? `${name.slice(0, 40)}…` : name));
  return shown.join(", ") + (all.length > 3 ? ` and ${all.length - 3} more` : "");
}
