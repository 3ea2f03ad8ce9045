// Under-replicated chunks, drains, and deletions that wait for a decision.

import { approveDeletions, keepChunks, releaseRepair } from "../actions.js";
import { badge } from "../controls.js";
import { count, counted, duration, escaped, moment, names, percent, size } from "../format.js";
import { affectedFiles, unknownReason } from "../health.js";
import { html, nothing } from "../html.js";
import { state } from "../state.js";
import { actionButton, bar, detailsLink, failure } from "./parts.js";

/** Explanation of each class of work (src/core/src/row). @type {Record<string, string>} */
const CLASSES = {
  last_copy: "one copy left",
  few_copies: "few copies left",
  under_target: "a copy is missing",
  misplaced: "copies share a failure domain",
  drain: "move off a draining node",
  trim: "surplus copies",
  rebalance: "move to emptier nodes",
  coding: "convert to or from shards",
  garbage: "deleted files",
};

export function repair() {
  const { repair: status, failures, refused } = state;
  if (refused.has("repair")) return nothing;
  return html`<section id="repair" aria-labelledby="repair-title">
    <h2 id="repair-title">Repair</h2>
    ${failure(failures.get("repair"))}
    ${status?.brake ? stopped(status.brake) : nothing}
    ${status?.paused ? html`<p>${badge("warning", "paused")} by an operator.</p>` : nothing}
    ${status?.throttle_bytes_per_second ? html`<p>Throttled to ${size(status.throttle_bytes_per_second)}/s.</p>` : nothing}
    ${status?.report ? report(status.report) : nothing}
    ${status && !status.report ? html`<p class="empty">No statistics were received from the leader.</p>` : nothing}
  </section>`;
}

/** @param {NonNullable<import("../types.d.ts").RepairRecord["brake"]>} brake */
function stopped(brake) {
  return html`<div class="callout">
    <p>${badge("critical", "stopped")} since ${moment(brake.since)}: ${brake.silent.length} of the ${brake.of} nodes that were
      active failed together: ${names(brake.silent)}.</p>
    ${brake.domains.length > 0 ? html`<p>Failed domains: ${names(brake.domains)}</p>` : nothing}
    <p>Repair resumes when they return.</p>
    ${actionButton("Release repair", releaseRepair())}
  </div>`;
}

/** @param {NonNullable<import("../types.d.ts").RepairRecord["report"]>} status */
function report({ last_pass: pass, running_pass: running, rebalancing }) {
  if (!pass)
    return html`<p class="empty">The first pass over all chunks has not finished yet${running ? `: ${counted(running.chunks, "chunk")} so far` : ""}.</p>`;
  const work = Object.entries(pass.waiting).filter(([, { chunks }]) => chunks > 0);
  const idle = unknownReason() || affectedFiles().size > 0 ? nothing : html`<p>No work is waiting.</p>`;
  /** @type {[number, string][]} */
  const obstacles = [
    [pass.awaiting_nodes, "wait for a node or disk to return"],
    [pass.without_source, "have no available copy to read from"],
    [pass.unconfirmed, "are unconfirmed"],
  ];
  return html`
    ${byCopies(pass)}
    ${
      work.length === 0
        ? idle
        : html`<table>
      <thead><tr><th>Waiting</th><th class="number">Chunks</th><th class="number">Size</th><th class="number">Oldest</th></tr></thead>
      <tbody>${work.map(
        ([name, { chunks, bytes, oldest_seconds: oldest }]) => html`<tr>
        <th scope="row">${CLASSES[name] ?? name}</th><td class="number">${count(chunks)}</td><td class="number">${size(bytes)}</td>
        <td class="number">${duration(oldest)}</td></tr>`,
      )}</tbody>
    </table>`
    }
    ${obstacles.map(([chunks, text]) => (chunks > 0 ? html`<p>${count(chunks)} chunks ${text}.</p>` : nothing))}
    <p class="note">${counted(pass.chunks, "chunk")} checked in ${pass.took_seconds.toFixed(1)} s, ended ${moment(pass.ended)}${
      rebalancing ? ". Copies are moved from full to empty nodes." : "."
    }</p>`;
}

/** @param {import("../types.d.ts").PassRecord} pass */
function byCopies({ by_copies: byNumber, chunks, unconfirmed }) {
  // Unconfirmed chunks have no copies either.
  const uploaded = { ...byNumber, 0: (byNumber[0] ?? 0) - unconfirmed };
  const rows = Object.entries(uploaded)
    .filter(([, number]) => number > 0)
    .sort(([a], [b]) => Number(a) - Number(b));
  return html`<dl class="copies">${rows.map(([copies, number]) => {
    const share = percent(number, chunks);
    return html`<div><dt>${copies === "10" ? "10 or more copies" : counted(Number(copies), "copy", "copies")}</dt>
      <dd>${bar(share, copies === "0" ? "critical" : "muted")}<span class="number">${count(number)}</span></dd></div>`;
  })}</dl>`;
}

export function drains() {
  const all = [...state.drains.values()];
  if (all.length === 0 && !state.failures.has("drains")) return nothing;
  return html`<section id="drains" aria-labelledby="drains-title">
    <h2 id="drains-title">Drains</h2>
    ${failure(state.failures.get("drains"))}
    ${all.map((drain) => html`<div class="drain"><p>${detailsLink("node", drain.node_id)}</p>${drainProgress(drain)}</div>`)}
  </section>`;
}

/** @param {import("../types.d.ts").DrainRecord} drain */
export function drainProgress(drain) {
  if (drain.drained) {
    return html`<p>${badge("good", "drained")} since ${moment(drain.drained_at)}; it can be switched off.</p>`;
  }
  if (drain.obstacle) {
    return html`<p>${badge("draining", "Not finished yet")}: ${escaped(drain.obstacle)}. Keep the node running.</p>`;
  }
  return html`${bar(drain.progress_percent)}
    <p>${drain.progress_percent.toFixed(1)} % done, ${count(drain.copies_left)} of ${count(Math.max(drain.copies_at_start, drain.copies_left))} copies left
      (${size(drain.bytes_left)}), remaining time: ${drain.eta_seconds === null ? "unknown" : duration(drain.eta_seconds)}.
      ${drain.then === "remove" ? "Then the node is unregistered." : nothing}</p>
    ${
      drain.chunks.length > 0
        ? html`<ul class="reasons">${drain.chunks.map(
            ({ chunk_id, reason }) => html`<li>
      Chunk ${detailsLink("chunk", chunk_id)} remains: ${escaped(reason)}</li>`,
          )}</ul>`
        : nothing
    }`;
}

export function deletions() {
  const { deletions: status, failures } = state;
  const foreign = status?.foreign_nodes ?? [];
  const isQuiet =
    !status || status.waiting.chunks + status.kept.chunks + status.unconfirmed_nodes.length + foreign.length === 0;
  if (isQuiet && !failures.has("deletions")) return nothing;
  return html`<section id="deletions" aria-labelledby="deletions-title">
    <h2 id="deletions-title">Deletions</h2>
    ${failure(failures.get("deletions"))}
    ${
      status
        ? html`
      <p>${counted(status.waiting.chunks, "unknown chunk waits", "unknown chunks wait")} for a decision (${size(status.waiting.bytes)}),
        ${count(status.kept.chunks)} are kept (${size(status.kept.bytes)}).</p>
      ${
        status.unconfirmed_nodes.length > 0
          ? html`<p>Nodes without an inventory since the state was restored:
        ${names(status.unconfirmed_nodes)}.</p>`
          : nothing
      }
      ${foreign.length > 0 ? html`<p>Nodes from another cluster: ${names(foreign)}.</p>` : nothing}
      <div class="buttons">${actionButton("Keep them", keepChunks())}${
        typeof status.as_of === "number"
          ? actionButton("Approve the deletion", approveDeletions(status.as_of))
          : html`<p>The count is incomplete.</p>`
      }</div>`
        : nothing
    }
  </section>`;
}
