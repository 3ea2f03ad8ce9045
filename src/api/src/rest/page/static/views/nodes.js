// Storage nodes by zone and rack, and as a list.

import { badge } from "../controls.js";
import { count, counted, duration, EMPTY, escaped, instant, percent, size } from "../format.js";
import { html, nothing } from "../html.js";
import { MIN_ROWS, serverNow, state, update } from "../state.js";
import { layout, nodeMap } from "./node_map.js";
import { bar, detailsLink, failure } from "./parts.js";

/** @typedef {import("../types.d.ts").NodeRecord} NodeRecord */

/** With fewer nodes, the list shows them all at a glance. */
const MIN_MAPPED = 13;

const MORE_ROWS = 100;

const STATUSES = [
  ["", "All states"],
  ["attention", "Need attention"],
  ["active", "Active"],
  ["inactive", "Inactive"],
  ["draining", "Draining"],
  ["maintenance", "Maintenance"],
  ["unregistered", "Unregistered"],
];

/** The last selection, by id and by urgency. It changes rarely, but the page is drawn often. */
let selected = {
  nodes: state.nodes,
  filter: "",
  status: "",
  result: { byId: /** @type {NodeRecord[]} */ ([]), byRank: /** @type {NodeRecord[]} */ ([]) },
};

export function nodes() {
  const { failures, stats, isPartial } = state;
  const all = state.nodes;
  const { byId: found, byRank } = selection();
  /** @param {string} status */
  const number = (status) => count(all?.filter((node) => hasStatus(node, status)).length);
  return html`<section id="nodes" aria-labelledby="nodes-title">
    <div class="title">
      <h2 id="nodes-title">Storage nodes</h2>
      ${all?.length && !isPartial ? html`<span class="note">${number("active")} of ${number("")} active</span>` : nothing}
      ${all && all.length > 0 ? filters() : nothing}
    </div>
    ${failure(failures.get("nodes"))}
    ${
      isPartial
        ? html`<p class="note">Of ${count(stats?.total_nodes)} nodes, only those that are not active are listed.
      Search for the others.</p>`
        : nothing
    }
    ${all?.length === 0 ? firstNode() : nothing}
    ${zones(found)}
    ${found.length > 0 ? table(byRank) : nothing}
    ${all && all.length > 0 && found.length === 0 ? html`<p class="empty">No node matches.</p>` : nothing}
  </section>`;
}

/** A secure cluster takes only the nodes that were invited. */
function firstNode() {
  if (state.caller?.name) {
    return html`<p class="empty">No storage nodes yet. To invite one, run <code>coordinator node invite NAME</code>. Then run
      <code>sudo store join INVITATION /mnt/disk</code> on the machine with the disk.</p>`;
  }
  return html`<p class="empty">No storage nodes yet. Start one with
    <code>store --coordinator ${location.protocol}//${escaped(state.cluster?.leader_address ?? "HOST:8080")} --data FOLDER</code>.</p>`;
}

function filters() {
  /** @param {"filter" | "status"} name */
  const set = (name) => (/** @type {Event} */ event) =>
    update({ [name]: /** @type {HTMLInputElement} */ (event.target).value, rows: MIN_ROWS });
  return html`<div class="filters">
    <input type="search" aria-label="Filter by id, zone or rack" placeholder="Filter" .value=${state.filter} @input=${set("filter")} />
    <select aria-label="State" @change=${set("status")}>
      ${STATUSES.map(([value, text]) => html`<option value=${value} ?selected=${value === state.status}>${text}</option>`)}
    </select>
  </div>`;
}

/** Returns the nodes that match the filters: by id, and those that need attention first. */
function selection() {
  const { nodes: all, filter, status } = state;
  if (selected.nodes === all && selected.filter === filter && selected.status === status) return selected.result;
  const text = filter.toLowerCase();
  /** @param {NodeRecord} node */
  const matches = (node) =>
    hasStatus(node, status) &&
    (!text || [node.node_id, zoneOf(node), rackOf(node)].some((value) => value.toLowerCase().includes(text)));
  const byId = (all ?? []).filter(matches);
  const result = { byId, byRank: [...byId].sort((a, b) => rank(a) - rank(b)) };
  selected = { nodes: all, filter, status, result };
  return result;
}

/** @param {NodeRecord} node @param {string} status */
function hasStatus(node, status) {
  if (status === "unregistered") return node.removed;
  if (node.removed) return false;
  return !status || (status === "attention" ? rank(node) < 3 : node.status === status);
}

/** @param {NodeRecord} node */
function rank(node) {
  if (node.status === "inactive") return 0;
  if (node.nearly_full || node.held_until) return 1;
  return node.status === "active" ? 3 : 2;
}

/** @param {NodeRecord} node */
const zoneOf = ({ capabilities: { region, zone } }) => [region, zone].filter(Boolean).join(" / ");

/** @param {NodeRecord} node */
const rackOf = ({ capabilities: { rack } }) => rack ?? "";

/**
 * @param {NodeRecord[]} all
 * @param {(node: NodeRecord) => string} key
 */
function grouped(all, key) {
  const groups = /** @type {Map<string, NodeRecord[]>} */ (new Map());
  for (const node of all) {
    const name = key(node);
    const group = groups.get(name);
    if (group) group.push(node);
    else groups.set(name, [node]);
  }
  return [...groups].sort(([a], [b]) => a.localeCompare(b, undefined, { numeric: true }));
}

/** The last zones, as they only change with the nodes. */
let drawn = { found: /** @type {NodeRecord[]} */ ([]), columns: 0, result: /** @type {unknown} */ (nothing) };

/** @param {NodeRecord[]} found */
function zones(found) {
  const columns = layout();
  if (drawn.found !== found || drawn.columns !== columns) drawn = { found, columns, result: zoneViews(found) };
  return drawn.result;
}

/** @param {NodeRecord[]} found */
function zoneViews(found) {
  const groups = grouped(found, zoneOf);
  if (found.length < 2) return nothing;
  const isMapped = found.length >= MIN_MAPPED;
  return html`<div class="zones">${groups.map(([zone, members]) => zoneView(zone, members, isMapped))}</div>
    ${
      isMapped
        ? html`<p class="note legend"><output id="map-hint">Each cell is a node, filled as far as its storage is used.</output>
      <span>✕ inactive</span> <span>↗ draining</span> <span>‖ maintenance</span></p>`
        : nothing
    }`;
}

/** @param {string} zone @param {NodeRecord[]} members @param {boolean} isMapped */
function zoneView(zone, members, isMapped) {
  const used = members.reduce((sum, node) => sum + (node.stats?.storage_used ?? 0), 0);
  const capacity = members.reduce((sum, node) => sum + node.storage_capacity, 0);
  const inactive = members.filter((node) => node.status === "inactive").length;
  const share = percent(used, capacity);
  const name = zone || "No zone";
  return html`<div class="zone">
    <h3>${escaped(name)}</h3>
    <p>${counted(members.length, "node")}${inactive > 0 ? html`, ${badge("inactive", `${count(inactive)} inactive`)}` : nothing}</p>
    ${bar(share)}
    <p class="number">${share.toFixed(0)} % of ${size(capacity)}</p>
    ${
      isMapped
        ? grouped(members, rackOf).map(
            ([rack, nodesOfRack]) => html`<div class="rack">
      <h4 title=${escaped(rack)}>${escaped(rack)}</h4>
      ${nodeMap(nodesOfRack, `${counted(nodesOfRack.length, "node")} of ${escaped(rack || name)}`)}</div>`,
          )
        : nothing
    }
  </div>`;
}

/** @param {NodeRecord[]} found */
function table(found) {
  const shown = found.slice(0, state.rows);
  const rest = found.length - shown.length;
  return html`<table class="nodes">
      <thead><tr><th>Node</th><th>State</th><th class="wide">Zone</th><th>Used</th><th class="number wide">Chunks</th></tr></thead>
      <tbody>${shown.map(row)}</tbody>
    </table>
    ${
      rest > 0
        ? html`<button type="button" class="show-more" @click=${() => update({ rows: state.rows + MORE_ROWS })}>
      Show ${count(Math.min(rest, MORE_ROWS))} more of ${count(rest)}</button>`
        : nothing
    }`;
}

/** @param {NodeRecord} node */
function row(node) {
  const { node_id, stats, storage_capacity } = node;
  const share = percent(stats?.storage_used ?? 0, storage_capacity);
  return html`<tr>
    <th scope="row">${detailsLink("node", node_id)}</th>
    <td>${nodeState(node)}</td>
    <td class="wide">${escaped([zoneOf(node), rackOf(node)].filter(Boolean).join(" / ")) || EMPTY}</td>
    <td class="usage">${bar(share, node.nearly_full ? "warning" : "")}<span class="number">${share.toFixed(0)} %</span></td>
    <td class="number wide">${count(stats?.chunks_stored)}</td>
  </tr>`;
}

/** @param {NodeRecord} node */
export function nodeState(node) {
  if (node.removed) return badge("unregistered");
  if (node.status === "inactive") {
    const heard = instant(node.last_heartbeat);
    const age = heard && `last heartbeat ${duration((serverNow() - heard) / 1000, 1)} ago`;
    const label = node.capabilities["away-for"] ? "inactive, may sleep" : "inactive";
    return html`<span title=${age || nothing}>${badge("inactive", label)}</span>`;
  }
  if (node.drained) return badge("good", "drained");
  if (node.held_until) return badge("warning", "unstable");
  const traffic = node.status === "active" ? node.capabilities.traffic : "";
  if (traffic === "exhausted") return badge("notice", "out of traffic");
  if (traffic === "reserve") return badge("notice", "low on traffic");
  return badge(node.status);
}
