// The page: header, summary, problems and sections.

import { token } from "../api.js";
import { badge } from "../controls.js";
import { ago, counted } from "../format.js";
import { html, nothing } from "../html.js";
import { problems } from "../problems.js";
import { OLD, state, update } from "../state.js";
import { events } from "./events.js";
import { nodes } from "./nodes.js";
import { readOnlyNote, withCode } from "./parts.js";
import { deletions, drains, repair } from "./repair.js";
import { replicas } from "./replicas.js";
import { openFileManager, signOut } from "./sign_in.js";
import { summary } from "./summary.js";

export function page() {
  return html`${header()}
    <main id="content" tabindex="-1">
      ${state.cluster && !state.denied ? summary() : nothing}
      ${verdict()}
      <div class="columns">
        <div class="main">${nodes()}${events()}</div>
        <div class="side">${replicas()}${drains()}${deletions()}${repair()}</div>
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
    ${navigation()}
    <form role="search" @submit=${search}>
      <input id="search" type="search" name="text" aria-label="Find a node, file, chunk or task by id" autocomplete="off"
        placeholder="Find a node, file, chunk or task" spellcheck="false" />
    </form>
    ${token.get() ? html`<button type="button" @click=${signOut}>Sign out</button>` : nothing}
  </header>`;
}

function navigation() {
  const { caller, denied } = state;
  if (!caller || denied) return nothing;
  return html`<nav aria-label="Other pages">
    ${caller.file_manager_url ? html`<a href=${caller.file_manager_url} @click=${openFileManager}>File manager</a>` : nothing}
    ${caller.is_operator ? html`<a href="#/settings/people">People</a><a href="#/settings/policies">Policies</a>` : nothing}
  </nav>`;
}

/** The problems, or why they are not known. */
function verdict() {
  const { cluster, failures, heardAt, denied } = state;
  if (denied) {
    return html`<section class="verdict"><h2>${badge("notice", "Sign in to see the cluster")}</h2>
      <button type="button" @click=${() => update()}>Sign in</button></section>`;
  }
  if (failures.has("cluster") || (heardAt && Date.now() - heardAt > OLD)) {
    const age = heardAt ? `This is its state ${ago(heardAt / 1000, Date.now())}; it may have changed.` : "";
    return html`<section class="verdict card" role="status">
      <h2>${badge("critical", "This replica does not respond")}</h2>
      <p>${failures.get("cluster")}. ${age} The page tries again by itself. Other replicas show the same page.</p>
    </section>`;
  }
  if (!cluster) return html`<section class="verdict"><h2 class="empty">Connecting…</h2></section>`;
  const found = problems();
  const note = cluster.leader ? readOnlyNote() : nothing;
  if (found.length === 0) return note;
  const urgent = found.filter(({ level }) => level !== "notice").length;
  return html`<section class="verdict card" aria-label="Problems">
    <h2 role="status">${urgent > 0 ? `${counted(urgent, "problem needs", "problems need")} attention` : "Notices"}</h2>
    <ul>${found.map(
      (problem) => html`<li>
      ${badge(problem.state ?? problem.level, problem.title)} <span class="advice">${withCode(problem.advice)}
      ${problem.link ? html`<a href=${problem.link} aria-label="Show: ${problem.title}">Show</a>` : nothing}</span></li>`,
    )}</ul>
    ${note}
  </section>`;
}
