// The panel with the details of a node, file, chunk or task, or the results of a search.

import { activate, cancelDrain, decommission, drain, maintenance } from "../actions.js";
import { badge } from "../controls.js";
import { close, details, readMore } from "../details.js";
import { count, counted, duration, escaped, moment, size } from "../format.js";
import { HEALTH } from "../health.js";
import { html, nothing } from "../html.js";
import { state } from "../state.js";
import { eventRow } from "./events.js";
import { nodeState } from "./nodes.js";
import { actionButton, detailsLink, facts, readOnlyNote, withCode } from "./parts.js";
import { people } from "./people.js";
import { policies } from "./policies.js";
import { drainProgress } from "./repair.js";

/** Maximum number of chunks of a file that are listed. */
const MAX_CHUNKS = 200;

/** @type {Record<string, string>} */
const TITLES = {
  node: "Storage node",
  file: "File",
  chunk: "Chunk",
  files: "Files by health",
  task: "Task",
  search: "Search",
  settings: "Settings",
};

export function panel() {
  const { subject, why, file, files, matches, settings, error } = details;
  if (!subject) return html``;
  const isLoading = !why && !file && !files && !matches && !settings && !error;
  const isSettings = subject.kind === "settings";
  const isPeople = subject.id === "people";
  return html`<article>
    <header>
      <p>${TITLES[subject.kind] ?? subject.kind}</p>
      <h2 id="details-title" class=${isSettings ? "" : "id"} tabindex="-1">${isSettings ? (isPeople ? "People" : "Policies") : escaped(subject.id)}</h2>
      <button type="button" class="close" aria-label="Close" @click=${close}>✕</button>
    </header>
    <div role="status">${isLoading ? html`<p class="empty">Loading…</p>` : nothing}</div>
    ${error ? html`<p class="error" role="alert">${error}</p>` : nothing}
    ${settings ? (isPeople ? people(settings) : policies(settings.policies)) : nothing}
    ${matches ? results(matches) : nothing}
    ${files ? fileList(subject.id, files) : nothing}
    ${why ? html`<p class="summary">${withCode(escaped(why.summary))}</p>` : nothing}
    ${file ? fileDetails(file) : why ? explanation(why) : nothing}
  </article>`;
}

/** @param {import("../details.js").Match[]} matches */
function results(matches) {
  if (matches.length === 0) {
    return html`<p>No node, chunk or task has this id, and no file id starts with it.</p>`;
  }
  return html`<ul class="matches">${matches.map(
    ({ kind, id, note }) => html`<li><span class="tag">${kind}</span>
    ${detailsLink(kind, id)} <small>${escaped(note)}</small></li>`,
  )}</ul>`;
}

/** @param {string} health @param {import("../details.js").FileList} list */
function fileList(health, { found, checked, next }) {
  return html`
    ${health in HEALTH ? html`<p class="summary">${badge(health)}: ${HEALTH[health]}</p>` : nothing}
    ${state.cluster?.leader ? nothing : html`<p class="error">There is no leader, so this list may be old.</p>`}
    <p role="status">Found ${count(found.length)} in ${counted(checked, "file")}${next ? " so far; more are not checked yet" : ""}.</p>
    ${
      found.length > 0
        ? html`<table class="files">
      <thead><tr><th>File</th><th>Health</th><th class="number">Affected chunks</th></tr></thead>
      <tbody>${found.map(
        (
          file,
        ) => html`<tr><th scope="row">${detailsLink("file", file.file_id)}</th><td>${badge(file.health)}${file.shared_domain ? html` <small>copies share a ${file.shared_domain}</small>` : nothing}</td>
        <td class="number">${count(file.affected_chunks)} of ${count(file.chunks)}</td></tr>`,
      )}</tbody>
    </table>`
        : nothing
    }
    ${next ? html`<button type="button" ?disabled=${details.isChecking} @click=${readMore}>Check more files</button>` : nothing}
    <p class="note">This list is not updated. <code>coordinator fsck</code> checks all files.</p>`;
}

/** @param {import("../types.d.ts").FileRecord} file */
function fileDetails(file) {
  const chunks = file.chunks.slice(0, MAX_CHUNKS);
  return html`
    ${facts([
      ["Name", escaped(file.file_name)],
      ["Size", size(file.file_size)],
      ["Registered", moment(file.created_at)],
      ["Registered by", file.owner_node_id ? detailsLink("node", file.owner_node_id) : ""],
      ["Hash", html`<span class="id">${escaped(file.file_hash)}</span>`],
    ])}
    <h3>${counted(file.chunks.length, "chunk")}</h3>
    <table>
      <thead><tr><th>Chunk</th><th class="number">Size</th><th class="number">Nodes</th></tr></thead>
      <tbody>${chunks.map(
        (chunk) => html`<tr><th scope="row">${detailsLink("chunk", chunk.chunk_id)}</th>
        <td class="number">${size(chunk.size)}</td><td class="number">${chunk.replication_count}</td></tr>`,
      )}</tbody>
    </table>
    ${file.chunks.length > MAX_CHUNKS ? html`<p class="note">Only the first ${MAX_CHUNKS} are listed.</p>` : nothing}`;
}

/** @param {import("../types.d.ts").WhyAnswer} why */
function explanation(why) {
  return html`
    ${why.obstacles.length > 1 ? html`<ul>${why.obstacles.map((obstacle) => html`<li>${escaped(obstacle)}</li>`)}</ul>` : nothing}
    ${why.node && why.kind === "node" ? nodeDetails(why.id, why.node) : nothing}
    ${why.chunk ? chunkDetails(why.chunk) : nothing}
    ${why.tasks.length > 0 ? tasks(why.tasks) : nothing}
    <h3>Recent changes</h3>
    ${why.events.length === 0 ? html`<p class="empty">None after index ${count(why.events_after)}.</p>` : nothing}
    <ol class="events" reversed>${[...why.events].reverse().map(eventRow)}</ol>`;
}

/** @param {string} id @param {NonNullable<import("../types.d.ts").WhyAnswer["node"]>} state */
function nodeDetails(id, state) {
  const { node } = details;
  const { region, zone, rack, host } = node?.capabilities ?? {};
  /** @type {[string, string][]} */
  const capabilities = Object.entries(node?.capabilities ?? {}).map(([name, value]) => [escaped(name), escaped(value)]);
  // The load in its last heartbeat says nothing about a node that is down.
  const stats = node?.status === "inactive" ? undefined : node?.stats;
  const isDraining = state.wanted === "draining";
  const isOut = isDraining || state.wanted === "maintenance";
  const isRemoved = state.wanted === "removed";
  return html`
    ${
      isRemoved
        ? nothing
        : html`<div class="buttons">
      ${isDraining ? actionButton("Cancel the drain", cancelDrain(id)) : actionButton("Drain", drain(id))}
      ${isOut ? actionButton("Activate", activate(id)) : nothing}
      ${actionButton("Maintenance", maintenance(id))}
      ${actionButton("Decommission", decommission(id))}
    </div>
    ${readOnlyNote()}`
    }
    ${details.drain ? html`<h3>Drain</h3>${drainProgress(details.drain)}` : nothing}
    ${facts([
      ["State", node ? nodeState(node) : badge(state.status)],
      ["Last heartbeat", moment(state.last_heard)],
      ["Space used", `${state.used_percent.toFixed(1)} %${node ? ` of ${size(node.storage_capacity)}` : ""}`],
      ["Stores", `${counted(state.copies, "copy", "copies")}, ${size(state.bytes)}`],
      ["No new chunks", escaped(state.not_for_new_chunks)],
      ["No repair", escaped(state.not_for_repair)],
      [
        "Flapping",
        state.returns === null
          ? ""
          : `returned ${state.returns} times in a row without staying; avoided until ${moment(state.held_until)}`,
      ],
      ["Addresses", escaped((node?.addresses ?? []).join(", "))],
      ["Place", escaped([region, zone, rack, host].filter(Boolean).join(" / "))],
      ["CPU, memory", stats ? `${stats.cpu_usage.toFixed(0)} %, ${stats.memory_usage.toFixed(0)} %` : ""],
      ["Uptime", stats ? duration(stats.uptime_seconds) : ""],
    ])}
    ${capabilities.length ? html`<details class="more"><summary>Technical details</summary>${facts(capabilities)}</details>` : nothing}`;
}

/** @param {NonNullable<import("../types.d.ts").WhyAnswer["chunk"]>} chunk */
function chunkDetails(chunk) {
  return html`
    ${facts([
      ["Copies", `${chunk.copies_sure} of ${chunk.copies_wanted} available`],
      ["Not yet scheduled", chunk.copies_missing || ""],
      [
        "File",
        chunk.home
          ? html`${detailsLink("file", chunk.home)}${chunk.sharers > 0 ? ` and ${chunk.sharers} others` : ""}`
          : "",
      ],
      ["Size", size(chunk.size)],
      ["Missing since", chunk.lacking_since && moment(chunk.lacking_since)],
      ["Delayed until", chunk.waits_until && moment(chunk.waits_until)],
    ])}
    <h3>Copies</h3>
    <table>
      <thead><tr><th>Node</th><th>Copy</th><th>Counts as</th></tr></thead>
      <tbody>${chunk.replicas.map(
        (copy) => html`<tr><th scope="row">${detailsLink("node", copy.node_id)}</th>
        <td>${copy.state}</td><td>${copy.counts}</td></tr>`,
      )}</tbody>
    </table>`;
}

/** @param {import("../types.d.ts").TaskRecord[]} all */
function tasks(all) {
  return html`<h3>${counted(all.length, "task")}</h3>
    <table>
      <thead><tr><th>Task</th><th>Node</th><th>State</th><th>Reason</th></tr></thead>
      <tbody>${all.map(
        (task) => html`<tr><th scope="row">${detailsLink("task", task.id, `${task.type} ${task.id.slice(0, 8)}`)}</th>
        <td>${detailsLink("node", task.node_id)}</td><td>${task.state}, attempt ${task.attempt}</td><td>${escaped(task.reason)}</td></tr>`,
      )}</tbody>
    </table>`;
}
