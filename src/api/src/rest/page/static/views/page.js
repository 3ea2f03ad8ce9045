// The page: header, problems, key figures and sections.

import { token } from "../api.js";
import { ago, count, counted, percent, size } from "../format.js";
import { html, nothing } from "../lit-html-3.3.3/lit-html.js";
import { problems } from "../problems.js";
import { state, update } from "../state.js";
import { events } from "./events.js";
import { nodes } from "./nodes.js";
import { badge, bar, readOnlyNote } from "./parts.js";
import { deletions, drains, repair } from "./repair.js";
import { replicas } from "./replicas.js";
import { signOut } from "./sign_in.js";

/** Age of the data in milliseconds above which the page says that it is old. */
const OLD = 45_000;

export function page() {
  return html`${header()}
    <main id="content" tabindex="-1">
      ${verdict()}
      ${figures()}
      <div class="columns">
        <div class="main">${nodes()}</div>
        <div class="side">${replicas()}${drains()}${deletions()}${repair()}${events()}</div>
      </div>
    </main>
    <footer><a href="docs/">REST API</a><span>ZephyrFS Coordinator ${state.version}</span></footer>`;
}

function header() {
  /** @param {SubmitEvent} event */
  const search = (event) => {
    event.preventDefault();
    const text = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("text")).trim();
    if (text) location.hash = `#/search/${encodeURIComponent(text)}`;
  };
  return html`<header class="top">
    <a class="skip" href="#content">Skip to the content</a>
    <h1><img src="page/icon.svg" alt="" width="22" height="22" />ZephyrFS</h1>
    <form role="search" @submit=${search}>
      <input id="search" type="search" name="text" aria-label="Find a node, file, chunk or task by id" autocomplete="off"
        placeholder="Find a node, file, chunk or task" spellcheck="false" />
    </form>
    ${token.get() ? html`<button type="button" @click=${signOut}>Sign out</button>` : nothing}
  </header>`;
}

/** One sentence on the state of the cluster, and what needs attention. */
function verdict() {
  const { cluster, failures, heardAt, denied } = state;
  if (denied) {
    return html`<section class="verdict"><h2>${badge("notice", "Sign in to see the cluster")}</h2>
      <button type="button" @click=${() => update()}>Sign in</button></section>`;
  }
  if (failures.has("cluster") || (heardAt && Date.now() - heardAt > OLD)) {
    const age = heardAt ? `This is its state ${ago(heardAt / 1000, Date.now())}; it may have changed.` : "";
    return html`<section class="verdict critical" role="status">
      <h2>${badge("critical", "This replica does not respond")}</h2>
      <p>${failures.get("cluster")}. ${age} The page tries again by itself. Other replicas show the same page.</p>
    </section>`;
  }
  if (!cluster) return html`<section class="verdict"><h2 class="empty">Connecting…</h2></section>`;
  const found = problems();
  const urgent = found.filter(({ level }) => level !== "notice").length;
  const worst = found[0]?.level ?? "good";
  const quiet = state.repair?.problems?.length ? "Nothing needs attention yet" : "The cluster is healthy";
  const title = urgent > 0 ? `${counted(urgent, "problem needs", "problems need")} attention` : quiet;
  return html`<section class="verdict ${urgent > 0 ? worst : "good"}" aria-label="State of the cluster">
    <h2 role="status">${badge(urgent > 0 ? worst : "good", title)}</h2>
    ${
      found.length > 0
        ? html`<ul>${found.map(
            (problem) => html`<li>
      ${badge(problem.level, problem.title)} <span class="advice">${problem.advice}
      ${problem.link ? html`<a href=${problem.link} aria-label="Show: ${problem.title}">Show</a>` : nothing}</span></li>`,
          )}</ul>`
        : nothing
    }
    ${cluster.leader ? readOnlyNote() : nothing}
  </section>`;
}

function figures() {
  const { stats, cluster, denied } = state;
  if (!stats || denied) return nothing;
  const share = percent(stats.total_storage_used, stats.total_storage_capacity);
  return html`<dl class="figures">
    <div><dt>Active storage nodes</dt><dd>${count(stats.active_nodes)} <small>of ${count(stats.total_nodes - stats.removed_nodes)}</small></dd></div>
    <div><dt>Storage used</dt><dd>${size(stats.total_storage_used)} <small>of ${size(stats.total_storage_capacity)}</small></dd>${bar(share)}</div>
    <div><dt>Files</dt><dd>${count(stats.total_files)}</dd></div>
    <div><dt>Chunks</dt><dd>${count(stats.total_chunks)}</dd></div>
    ${
      cluster?.engine === "raft"
        ? html`<div><dt>Replicas that may fail</dt><dd>${cluster.leader ? cluster.failure_tolerance : 0}
      <small>of ${cluster.members.length}</small></dd></div>`
        : nothing
    }
  </dl>`;
}
