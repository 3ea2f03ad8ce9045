// Changes as they happen.

import { badge } from "../controls.js";
import { escaped, size } from "../format.js";
import { html } from "../html.js";
import { state, update } from "../state.js";
import { detailsLink } from "./parts.js";

/** @typedef {import("../types.d.ts").WatchEvent} Change */

/** Events that were visible when the list was paused. */
let frozen = state.events;

export function events() {
  const { eventsState, isPaused } = state;
  if (!isPaused) frozen = state.events;
  return html`<section id="events" aria-labelledby="events-title">
    <div class="title">
      <h2 id="events-title">Events</h2>
      <span class="state">${eventsState === "live" ? badge("good", "live") : badge("warning", eventsState)}</span>
      <button type="button" @click=${() => update({ isPaused: !isPaused })}>${isPaused ? "Continue" : "Pause"}</button>
    </div>
    ${list("Nodes and replicas", false)}
    ${list("Files", true)}
  </section>`;
}

/** @param {string} title @param {boolean} isOfFiles */
function list(title, isOfFiles) {
  const changes = frozen.map(({ change }) => change).filter(({ kind }) => (kind === "file") === isOfFiles);
  return html`<h3>${title}</h3>
    ${
      changes.length === 0
        ? html`<p class="empty">No recent changes.</p>`
        : html`<ol class="events" tabindex="0" aria-label="${title}, newest first">${changes.map(eventRow)}</ol>`
    }`;
}

/** @param {Change} change */
export function eventRow(change) {
  // Events before the cluster's first command have no time.
  const time = Date.parse(change.at) === 0 ? "at start" : change.at.slice(11, 19);
  return html`<li><time datetime=${change.at} title=${change.at}>${time}</time>
    <span>${sentence(change)}</span></li>`;
}

/** @param {Change} change */
function sentence(change) {
  const { kind, node_id, file_id, chunk_id, task_id } = change;
  const what = change.change.replaceAll("_", " ");
  if (kind === "node" && node_id) {
    const status = change.previous_status ? `${change.previous_status} → ${change.status}` : what;
    return html`Node ${detailsLink("node", node_id)} ${status}${change.reason ? `: ${escaped(change.reason)}` : ""}`;
  }
  if (kind === "file" && file_id) {
    const details = change.size === undefined ? "" : ` (${size(change.size)})`;
    return html`File ${detailsLink("file", file_id, change.name || file_id)} ${what}${details}`;
  }
  if (kind === "chunk" && chunk_id) {
    const replicas = (change.replicas ?? []).map(({ node_id: node, state: copy }) => `${escaped(node)} ${copy}`);
    return html`Chunk ${detailsLink("chunk", chunk_id)} ${what}${replicas.length > 0 ? `: ${replicas.join(", ")}` : ""}`;
  }
  if (kind === "task" && task_id) {
    return html`Task ${detailsLink("task", task_id, task_id.slice(0, 8))} ${what}${change.task_type ? `: ${change.task_type}` : ""}`;
  }
  if (change.term) return `New leader in term ${change.term}`;
  const voters = (change.voters ?? []).map(escaped).join(", ");
  return `Replicas changed${voters ? `; voters: ${voters}` : ""}`;
}
