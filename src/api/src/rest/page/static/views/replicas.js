// The replicas of the coordinator.

import { applySettings, removeMember, resize, transferLeader } from "../actions.js";
import { badge } from "../controls.js";
import { count, counted, EMPTY, escaped } from "../format.js";
import { html, nothing } from "../html.js";
import { readOnlyReason, state } from "../state.js";
import { actionButton, failure } from "./parts.js";

/** @typedef {import("../types.d.ts").ClusterMember} Member */

export function replicas() {
  const { cluster, failures } = state;
  return html`<section id="replicas" aria-labelledby="replicas-title">
    <h2 id="replicas-title">Replicas</h2>
    ${failure(failures.get("cluster"))}
    ${cluster ? content(cluster) : nothing}
  </section>`;
}

/** @param {import("../types.d.ts").ClusterStatus} cluster */
function content(cluster) {
  // With PostgreSQL, replicas join by starting, and only the database decides who leads.
  const isRaft = cluster.engine === "raft";
  const members = [...cluster.members].sort((a, b) => a.name.localeCompare(b.name));
  const voters = members.filter((member) => member.role === "voter").length;
  return html`
    <table>
      <thead><tr><th>Name</th><th>State</th><th class="number" title="Log entries behind the leader">Lag</th>
        <th class="wide">Version</th>
        <th><span class="hidden">Actions</span></th></tr></thead>
      <tbody>${members.map((member) => row(member, cluster))}</tbody>
    </table>
    <p class="note">${readOnlyReason() ? "Changes are not possible now." : tolerance(cluster.node_failure_tolerance ?? cluster.failure_tolerance)}</p>
    <details class="more">
      <summary>Settings and actions</summary>
      <dl class="facts">
        <div><dt>Data version</dt><dd>${cluster.data_version}</dd></div>
        <div><dt>Data settings</dt><dd>${escaped(cluster.settings) || EMPTY}</dd></div>
        ${members
          .filter((member) => member.settings && member.settings !== cluster.settings)
          .map(
            (member) => html`
          <div><dt>Different</dt><dd>${escaped(member.name)} is configured with ${escaped(member.settings)}</dd></div>`,
          )}
        <div><dt>Term</dt><dd>${count(cluster.term)}</dd></div>
        <div><dt>Applied</dt><dd>${count(cluster.applied_index)} of ${count(cluster.commit_index)}</dd></div>
      </dl>
      <div class="buttons">
        ${isRaft ? html`${actionButton("Transfer leadership", transferLeader())} ${actionButton("Resize", resize(voters))}` : nothing}
        ${actionButton("Apply settings", applySettings())}
      </div>
    </details>`;
}

/** @param {number} replicas */
function tolerance(replicas) {
  if (replicas === 0) return "The next failure of a replica makes changes impossible.";
  return `${counted(replicas, "more replica")} can fail without an outage.`;
}

/** @param {Member} member @param {import("../types.d.ts").ClusterStatus} cluster */
function row(member, cluster) {
  const isLeader = member.name === cluster.leader;
  const hasActions = cluster.engine === "raft" && !isLeader;
  const level = cluster.failure_tolerance > 0 ? "warning" : "critical";
  // Only the leader knows.
  const health = !cluster.leader ? ["unknown"] : member.healthy ? ["good", "responds"] : [level, "does not respond"];
  return html`<tr>
    <th scope="row"><span class="id" title=${escaped(member.address)}>${escaped(member.name)}</span>
      ${isLeader ? html`<strong class="tag">leader</strong>` : member.role === "voter" ? nothing : html`<span class="tag">${member.role}</span>`}</th>
    <td>${badge(health[0] ?? "", health[1])}</td>
    <td class="number">${cluster.leader && (member.healthy || member.lag > 0) ? count(member.lag) : EMPTY}</td>
    <td class="wide">${escaped(member.program_version) || EMPTY}</td>
    <td class="number">${
      !hasActions
        ? nothing
        : member.healthy
          ? actionButton("Make leader", transferLeader(member.name), member.name)
          : actionButton("Remove", removeMember(member.name), member.name)
    }</td>
  </tr>`;
}
