// Shows the problems that the server reports, the most urgent first. The rules are in src/core/src/health.

import { counted, escaped, names } from "./format.js";
import { PROBLEM_HEALTH } from "./health.js";
import { state } from "./state.js";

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
  all_nodes_sleep: "#nodes",
  nodes_asleep: "#nodes",
  nodes_out_of_traffic: "#nodes",
  nodes_in_reserve: "#nodes",
  nodes_keep_returning: "#nodes",
  nodes_unreachable: "#nodes",
  nodes_too_old: "#nodes",
  nodes_without_tickets: "#nodes",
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
  nodes_local: "#nodes",
  nodes_on_loopback: "#nodes",
  links_broken: "#nodes",
  poorly_spread: "#/files/healthy",
  repair_lacks_room: "#nodes",
  conversions_await_traffic: "#nodes",
  conversions_await_sleepers: "#nodes",
  drains_blocked: "#drains",
  repair_stopped: "#repair",
  repair_paused: "#repair",
  replicas_differ: "#replicas",
  time_ahead: "#replicas",
  replica_disk_full: "#replicas",
  no_leader: "#replicas",
  leader_stalled: "#replicas",
  replicas_silent: "#replicas",
  settings_differ: "#replicas",
};

/** @returns {Problem[]} */
export function problems() {
  const reported = [...(state.repair?.problems ?? []), ...(state.cluster?.replica_problems ?? [])];
  const found = [...reported.map(shown), ...nearlyFullNodes()];
  const levels = ["critical", "warning", "notice"];
  return found.sort((a, b) => levels.indexOf(a.level) - levels.indexOf(b.level));
}

/**
 * @param {import("./types.d.ts").Problem} problem
 * @returns {Problem}
 */
function shown({ kind, severity, count, summary, advice }) {
  const health = PROBLEM_HEALTH[kind];
  if (kind === "mass_change" && summary.includes(": ")) {
    // Its details have commands, which only the advice shows as code.
    const end = summary.indexOf(": ");
    return { level: "notice", title: summary.slice(0, end), advice: escaped(`${summary.slice(end + 2)}. ${advice}`) };
  }
  return {
    level: severity === "critical" || severity === "notice" ? severity : "warning",
    state: kind === "nodes_dead" ? "inactive" : health,
    title: health ? `${counted(count, "chunk is", "chunks are")} ${health}` : escaped(summary),
    advice: escaped(advice),
    link: health ? `#/files/${health}` : SECTIONS[kind],
  };
}

/**
 * One entry for all listed nodes that the server marks as nearly full.
 * @returns {Problem[]}
 */
function nearlyFullNodes() {
  const full = (state.nodes ?? []).filter((node) => node.nearly_full);
  if (full.length === 0) return [];
  return [
    {
      level: "warning",
      title: `${counted(full.length, "storage node is", "storage nodes are")} nearly full`,
      advice: `${names(full.map((node) => node.node_id))}. Add nodes, or delete and purge files.`,
      link: "#nodes",
    },
  ];
}
