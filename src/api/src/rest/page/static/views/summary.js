// The answer to "is my data safe?": files by health, and key figures.

import { badge } from "../controls.js";
import { ago, count, counted, duration, escaped, size } from "../format.js";
import { affectedFiles, HEALTH, problemCount, unknownReason } from "../health.js";
import { html, nothing } from "../html.js";
import { serverNow, state } from "../state.js";
import { withCode } from "./parts.js";

/** @typedef {[value: unknown, note?: string]} Figure */
/** @typedef {import("../types.d.ts").DataSummary} Summary */

/** @type {Figure} */
const UNKNOWN = [badge("unknown")];
const MASS_CHANGE = "Many files were deleted or replaced";

export function summary() {
  const [affected, doubt] = [affectedFiles(), unknownReason()];
  const total = state.repair?.summary?.files ?? state.stats?.total_files;
  const [health, title, note] = answer(affected, doubt, total);
  // The list shows the health of current files, which says nothing about a mass change.
  const link = html`<a href="#/files/${affected.has(health) ? health : "all"}">List the files</a>`;
  return html`<section id="summary" class="card" aria-label="Health of the files">
    <div>
      <h2 role="status">${badge(health, title)}</h2>
      <p class="advice">${withCode(note)} ${title === MASS_CHANGE ? nothing : link}</p>
    </div>
    <ul class="health">${Object.keys(HEALTH)
      .reverse()
      .map((one) => tile(one, affected, doubt ? undefined : total))}</ul>
    ${figures(doubt ? undefined : (state.repair?.summary ?? undefined))}
  </section>`;
}

/**
 * Old counts still show bad news, but never good news.
 * @param {Map<string, number>} affected
 * @param {string} doubt
 * @param {number | undefined} total
 * @returns {[health: string, title: string, note: string]}
 */
function answer(affected, doubt, total) {
  // Every upload has unconfirmed chunks, so they must not hide degraded files.
  const [worst, files] = [...affected].find(([health]) => health !== "unconfirmed" || !affected.get("degraded")) ?? [];
  if (worst && (!doubt || worst === "lost" || worst === "unavailable")) {
    const subject = files ? `At least ${counted(files, "file is", "files are")}` : "Some chunks are";
    const meaning = `${HEALTH[worst]}${files ? "" : " It may belong to an upload or a deleted file, which are not listed."}`;
    return [worst, `${subject} ${worst}`, doubt ? `These counts may be old. ${doubt}` : meaning];
  }
  if (problemCount("versions_lost") || problemCount("versions_unavailable")) {
    return ["warning", "Some earlier versions cannot be read", doubt || "`coordinator fsck --unhealthy` lists them."];
  }
  if (!doubt && problemCount("mass_change")) {
    return ["warning", MASS_CHANGE, "If that was not intended, undo it as the notice below says."];
  }
  if (doubt || total === undefined) return ["unknown", "The health of the files is unknown", doubt];
  if (total === 0) return ["unknown", "No files yet", "Store one with `coordinator file put`."];
  if (problemCount("poorly_spread")) {
    return ["warning", "Some files are poorly spread", "They have all copies, but in too few failure domains."];
  }
  return ["healthy", "All files are healthy", HEALTH.healthy ?? ""];
}

/**
 * @param {string} health
 * @param {Map<string, number>} affected
 * @param {number | undefined} total undefined without current counts
 */
function tile(health, affected, total) {
  let [bound, files] = ["at least", affected.get(health)];
  if (health === "healthy" && total !== undefined) {
    const rest = [...affected.values()].reduce((left, some) => left - some, total);
    [bound, files] = [affected.size > 0 ? "at most" : "", rest > 0 ? rest : undefined];
  }
  // The bound also counts folders and empty files. Without any node, it would give false hope.
  if (health === "healthy" && affected.size > 0 && state.stats?.active_nodes === 0) files = undefined;
  const number = files ? html`<small>${bound}</small> ${count(files)}` : html`some <small>chunks</small>`;
  const none = total === undefined ? "?" : "0";
  return html`<li><a href="#/files/${health}" class=${files === undefined ? "none" : ""} title=${HEALTH[health]}>
    ${badge(health)} <strong>${files === undefined ? none : number}</strong></a></li>`;
}

/** @param {Summary | undefined} current */
function figures(current) {
  const { cluster, stats } = state;
  const used = stats && `disks: ${size(stats.total_storage_used)} of ${size(stats.total_storage_capacity)} used`;
  /** @param {string} name @param {Figure} content */
  const figure = (name, [value, note]) => html`<div><dt>${name}</dt><dd>${value}<small>${note}</small></dd></div>`;
  return html`<dl class="figures">
    ${figure("Can read", graded(current?.can_read))}
    ${figure("Can store", graded(current?.can_store))}
    ${figure("May fail", graded(current?.may_fail))}
    ${figure("Repair", repair(current))}
    ${figure("Usable capacity", [current ? `about ${size(current.usable_bytes)} free` : badge("unknown"), used])}
    ${current?.history_bytes ? figure("History", [size(current.history_bytes), "in earlier versions"]) : nothing}
    ${figure("Failed disks", failedDisks())}
    ${figure("Last backup", current ? backup(current) : UNKNOWN)}
    ${cluster?.engine === "raft" ? figure("Replicas verified", verification(cluster)) : nothing}
  </dl>`;
}

/** @param {import("../types.d.ts").HealthAnswer | null | undefined} answer @returns {Figure} */
function graded(answer) {
  if (!answer) return UNKNOWN;
  const [, short = "", details] = /^(.*?)(?:[:,] (.*))?$/s.exec(escaped(answer.text)) ?? [];
  const level = { limited: "warning", bad: "critical", unknown: "unknown" }[answer.grade];
  return [level ? badge(level, short) : short, details ?? ""];
}

/** @param {Summary | undefined} current @returns {Figure} */
function repair(current) {
  if (state.repair?.brake) return [badge("critical", "stopped"), "many nodes failed together"];
  if (state.repair?.paused) return [badge("warning", "paused"), "by an operator"];
  if (!current) return UNKNOWN;
  const [start, end] = [current.repair_starts_in_seconds, current.repair_ends_in_seconds];
  const starts = typeof start === "number" && `starts in ${duration(start)}`;
  if (typeof end === "number") {
    return [`ends in about ${duration(end)}`, starts ? `estimate; more ${starts}` : "estimate from recent progress"];
  }
  if (starts) return [starts, "unless the nodes return"];
  const affected = affectedFiles();
  if (affected.has("degraded")) return ["pending", "no estimate of the end yet"];
  return affected.has("lost") || affected.has("unavailable") ? ["blocked", "no copy to read from"] : ["not needed"];
}

/** @returns {Figure} */
function failedDisks() {
  // Both count nodes, and a node can have both.
  const counts = [problemCount("disk_fault"), problemCount("disk_lost")];
  const nodes = Math.max(...counts);
  if (nodes === 0) return unknownReason() ? UNKNOWN : ["none reported"];
  return [badge("warning", `on ${counts.includes(0) ? "" : "at least "}${counted(nodes, "node")}`)];
}

/** @param {Summary} current @returns {Figure} */
function backup({ last_backup_at: last, backup_interval_seconds: interval, surviving_backup_at: surviving }) {
  if (surviving && surviving !== last) {
    const age = ago(surviving, serverNow());
    return [problemCount("backups_failing") ? badge("warning", age) : age, "on storage nodes"];
  }
  if (interval === 0) return ["not scheduled", "manual backups are not tracked"];
  const age = last ? ago(last, serverNow()) : "none known";
  if (problemCount("backups_failing")) return [badge("warning", age), "the last attempt failed"];
  return [age, `scheduled every ${duration(interval)}`];
}

/** @param {import("../types.d.ts").ClusterStatus} cluster @returns {Figure} */
function verification({ verification: text }) {
  if (state.failures.has("cluster") || text === undefined) return UNKNOWN;
  if (!text) return ["not yet"];
  const [, seconds, result] = /^(\d+) s ago: (.*)$/s.exec(text) ?? [];
  if (!seconds) return ["", escaped(text)];
  const age = `${duration(Number(seconds))} ago`;
  return [problemCount("replicas_differ") ? badge("critical", age) : age, escaped(result)];
}
