// The health of the files, in the words of `coordinator fsck`.

import { isStalled, OLD, state } from "./state.js";

/** Meaning of each health, the worst first. @type {Record<string, string>} */
export const HEALTH = {
  lost: "A chunk has no copy, and none is expected back.",
  unavailable: "A chunk cannot be read until its node or disk returns.",
  unconfirmed: "A chunk has no confirmed copy.",
  degraded: "A chunk has too few copies, but can be read.",
  healthy: "Each chunk has the desired number of confirmed copies.",
};

/** Health of the chunks that a kind of problem counts. @type {Record<string, string>} */
export const PROBLEM_HEALTH = {
  files_lost: "lost",
  files_unavailable: "unavailable",
  files_unconfirmed: "unconfirmed",
  files_degraded: "degraded",
  under_replicated: "degraded",
};

/**
 * Returns the count of a kind of problem; 0 if it is not listed.
 * @param {string} kind
 */
export const problemCount = (kind) => state.repair?.problems?.find((one) => one.kind === kind)?.count ?? 0;

/** Returns why the leader's counts cannot be trusted; empty if they are current. */
export function unknownReason() {
  const { cluster, repair, repairAt, failures, refused } = state;
  if (failures.has("cluster")) return "This replica does not respond.";
  if (!cluster?.leader) return "There is no leader.";
  if (isStalled()) return "The leader is unable to commit.";
  if (refused.has("repair")) return "Your credentials do not cover all files.";
  if (failures.has("repair")) return `The counts cannot be read: ${failures.get("repair")}.`;
  if (!repair || Date.now() - repairAt > OLD) return "Waiting for current counts.";
  if (!repair.problems) return "This replica's version does not report it.";
  if (problemCount("health_unknown")) return "The leader has no current counts.";
  if (problemCount("replicas_differ")) return "The replicas have different data.";
  return "";
}

/**
 * Returns a lower bound for the number of files of each health except `healthy`, the worst first. The bound is 0 if
 * only chunks are counted. A health without chunks is omitted.
 * @returns {Map<string, number>}
 */
export function affectedFiles() {
  const { problems, summary } = state.repair ?? {};
  const listed = (problems ?? []).map(({ kind }) => PROBLEM_HEALTH[kind]);
  const found = Object.keys(HEALTH).filter((health) => listed.includes(health));
  return new Map(found.map((health) => [health, summary?.files_by_health[health] ?? 0]));
}
