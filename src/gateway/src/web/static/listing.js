// The entries of a folder as a table or as a grid of photos: sorted, in pages, and with a selection.

import { contentAddress, limited, pages } from "./api.js";
import { count, escaped, size } from "./format.js";
import { html, nothing, render } from "./html.js";
import { isFolder, nameOf, parentOf } from "./names.js";
import { area, button, elementOf, icon, iconButton, loading, time } from "./parts.js";
import { kindOf } from "./previews.js";

/** @typedef {import("./api.js").Entry} Entry */

/**
 * @typedef {object} Behaviour
 * @property {(folder: string) => string} linkTo
 * @property {(file: Entry, files: Entry[]) => unknown} open
 * @property {() => void} draw draws the page, with the `view` of the list
 * @property {(entry: Entry) => unknown} [showMenu]
 * @property {(entry: Entry) => unknown} [health]
 */

/** A browser stays quick with this many rows, however large the folder is. */
const PAGE = 200;

const NATURAL = new Intl.Collator(undefined, { numeric: true });

/** @type {Record<string, (one: Entry, other: Entry) => number>} */
const ORDERS = {
  Name: () => 0,
  Size: (one, other) => one.size - other.size,
  Modified: (one, other) => one.modified - other.modified,
};

/** Photos are loaded at their full size, so the rest of the page needs some connections left. */
const loadPhoto = limited(3);

export class Listing {
  /** @type {Entry[]} */
  entries = [];
  /** @type {Set<string>} */
  selected = new Set();
  folder = "";
  emptyText = "";
  isGrid = false;
  isLoading = false;
  #order = "Name";
  #isDescending = false;
  #page = 0;
  /** The entry whose box was clicked last, where a range begins. */
  #anchor = "";
  /** Tells a late answer from the newest one. */
  #turn = 0;
  /** The tiles of this folder, so that drawing again loads no photo again. @type {Map<string, HTMLElement>} */
  #pictures = new Map();
  /** @type {WeakMap<Element, () => Promise<void>>} */
  #loaders = new WeakMap();
  #observer = new IntersectionObserver((changes) => this.#loadVisible(changes), { rootMargin: "200px" });

  /** @param {Behaviour} behaviour */
  constructor(behaviour) {
    this.behaviour = behaviour;
  }

  /** Empties the list for another place. @param {string} folder @param {string} emptyText */
  reset(folder, emptyText) {
    Object.assign(this, { folder, emptyText, entries: [], isLoading: true });
    this.#turn += 1;
    this.#page = 0;
    this.#pictures.clear();
    this.#observer.disconnect();
    this.select([]);
  }

  /**
   * Reads the entries. A new place shows them as they arrive. Resolves to undefined if a later call has taken over.
   * @param {import("./api.js").Selector} selector
   * @param {Entry[]} [extra] folders to show even if they are empty
   */
  async load(selector, extra = []) {
    this.#turn += 1;
    const turn = this.#turn;
    const found = new Map(extra.map((entry) => [entry.id, entry]));
    const notes = { unknown: new Set(), historyStart: "", pages: 0 };
    let drawnAt = 0;
    try {
      for await (const page of pages("entries", selector)) {
        if (turn !== this.#turn) return undefined;
        for (const entry of page.entries) {
          if (entry.id !== selector.folder) found.set(entry.id, { ...entry, at: selector.at });
        }
        for (const id of page.unknown) notes.unknown.add(id);
        notes.historyStart ||= page.history_start ?? "";
        notes.pages += 1;
        if (this.isLoading && page.next_page_token && performance.now() - drawnAt > 1_000) {
          this.#show([...found.values()]);
          drawnAt = performance.now();
        }
      }
    } catch (error) {
      if (turn !== this.#turn) return undefined;
      throw error;
    }
    this.selected = new Set([...this.selected].filter((id) => found.has(id)));
    const entries = this.#sorted([...found.values()]);
    const isNew = this.isLoading || JSON.stringify(entries) !== JSON.stringify(this.entries);
    this.isLoading = false;
    if (isNew) this.#show(entries);
    return notes;
  }

  get selection() {
    return this.entries.filter(({ id }) => this.selected.has(id));
  }

  /** @param {Entry[]} entries */
  select(entries) {
    this.selected = new Set(entries.map(({ id }) => id));
    this.behaviour.draw();
  }

  /** @param {Entry[]} entries */
  #show(entries) {
    this.entries = this.#sorted(entries);
    this.behaviour.draw();
  }

  /** @param {Entry[]} entries */
  #sorted(entries) {
    const compare = ORDERS[this.#order] ?? (() => 0);
    const direction = this.#isDescending ? -1 : 1;
    /** @param {Entry} entry */
    const name = ({ id }) => (isFolder(id) ? id.slice(this.folder.length, -1) : id.slice(this.folder.length));
    return entries.sort(
      (one, other) =>
        Number(isFolder(other.id)) - Number(isFolder(one.id)) ||
        direction * (compare(one, other) || NATURAL.compare(name(one), name(other))),
    );
  }

  view() {
    this.#page = Math.max(0, Math.min(this.#page, Math.ceil(this.entries.length / PAGE) - 1));
    const shown = this.entries.slice(this.#page * PAGE, (this.#page + 1) * PAGE);
    const none = this.isLoading ? loading() : html`<p class="empty nothing">${this.emptyText}</p>`;
    const content = shown.length
      ? [this.isGrid ? this.#grid(shown) : this.#table(shown), this.#pager(shown.length)]
      : none;
    return html`<section id="listing" class="card listing" aria-label="Files" tabindex="-1">${content}</section>`;
  }

  /** @param {number} length of the page */
  #pager(length) {
    const total = this.entries.length;
    if (total <= PAGE && !this.isLoading) return nothing;
    /** @param {number} page */
    const turnTo = (page) => {
      this.#page = page;
      this.behaviour.draw();
      area("listing").scrollIntoView();
    };
    const choose = (/** @type {Event} */ event) =>
      turnTo(/** @type {HTMLSelectElement} */ (event.target).selectedIndex);
    const first = this.#page * PAGE;
    const options = Array.from(
      { length: Math.ceil(total / PAGE) },
      (_, page) => html`<option .selected=${page === this.#page}>Page ${page + 1}</option>`,
    );
    return html`<div class="pager">
      <small>${count(first + 1)}–${count(first + length)} of ${count(total)}${this.isLoading ? " so far…" : ""}</small>
      ${iconButton("previous", "Previous page", () => turnTo(this.#page - 1), first === 0)}
      <select aria-label="Page" @change=${choose}>${options}</select>
      ${iconButton("next", "Next page", () => turnTo(this.#page + 1), first + length === total)}
    </div>`;
  }

  /** @param {string} order */
  #sortButton(order) {
    const isActive = order === this.#order;
    const sort = () => {
      // People look for the largest and for the newest.
      this.#isDescending = isActive ? !this.#isDescending : order !== "Name";
      this.#order = order;
      this.#page = 0;
      this.#show(this.entries);
    };
    const arrow = this.#isDescending ? " ↓" : " ↑";
    return html`<button type="button" class="plain sort ${isActive ? "active" : ""}" aria-label="Sort by ${order.toLowerCase()}"
      @click=${sort}>${order}${isActive ? arrow : ""}</button>`;
  }

  #allBox() {
    const isAll = this.selected.size === this.entries.length;
    return html`<label class="check"><input type="checkbox" aria-label="Select all" ?disabled=${this.isLoading} .checked=${isAll}
      .indeterminate=${!isAll && this.selected.size > 0} @click=${() => this.select(isAll ? [] : this.entries)} /></label>`;
  }

  /** With the shift key, it selects a range. @param {Entry} entry */
  #box(entry) {
    const isSelected = this.selected.has(entry.id);
    /** @param {MouseEvent} event */
    const toggle = (event) => {
      const here = this.entries.indexOf(entry);
      const anchor = event.shiftKey ? this.entries.findIndex(({ id }) => id === this.#anchor) : -1;
      const range = anchor < 0 ? [entry] : this.entries.slice(Math.min(here, anchor), Math.max(here, anchor) + 1);
      for (const { id } of range) {
        if (isSelected) this.selected.delete(id);
        else this.selected.add(id);
      }
      this.#anchor = entry.id;
      this.behaviour.draw();
    };
    return html`<label class="check"><input type="checkbox" aria-label="Select ${this.#path(entry.id)}" .checked=${isSelected}
      @click=${toggle} /></label>`;
  }

  /** @param {string} id */
  #path(id) {
    return escaped(id.slice(this.folder.length).replace(/\/$/, ""));
  }

  /** The control that opens an entry. @param {Entry} entry @param {unknown} picture */
  #opener(entry, picture) {
    const content = html`${picture}<span>${escaped(nameOf(entry.id))}</span>`;
    const files = () => this.entries.filter(({ id }) => !isFolder(id));
    return isFolder(entry.id)
      ? html`<a class="name" href=${this.behaviour.linkTo(entry.id)} draggable="false">${content}</a>`
      : button(content, () => this.behaviour.open(entry, files()), "name");
  }

  /** @param {Entry} entry */
  #menuButton(entry) {
    const { showMenu } = this.behaviour;
    return showMenu ? iconButton("more", `Actions for ${this.#path(entry.id)}`, () => showMenu(entry)) : nothing;
  }

  /** @param {Entry[]} entries */
  #table(entries) {
    const health = entries.map((entry) => this.behaviour.health?.(entry) ?? nothing);
    const direction = this.#isDescending ? "descending" : "ascending";
    const heads = Object.keys(ORDERS).map(
      (order) => html`<th class=${order.toLowerCase()} aria-sort=${order === this.#order ? direction : nothing}
        >${this.#sortButton(order)}</th>`,
    );
    return html`<table>
      <thead><tr>
        <th>${this.#allBox()}</th>${heads}
        <th class="health">${health.some((label) => label !== nothing) ? "Health" : ""}</th><td class="actions"></td>
      </tr></thead>
      <tbody>${entries.map((entry, at) => this.#row(entry, health[at]))}</tbody>
    </table>`;
  }

  /** @param {Entry} entry @param {unknown} health */
  #row(entry, health) {
    const { id } = entry;
    const parent = parentOf(id);
    const place = html`<small>in <a href=${this.behaviour.linkTo(parent)} draggable="false">${this.#path(parent)}</a></small>`;
    return html`<tr class=${this.selected.has(id) ? "selected" : ""} draggable=${Boolean(this.behaviour.showMenu)} data-id=${id}
      data-folder=${isFolder(id) ? id : nothing}>
      <td>${this.#box(entry)}</td>
      <td class="name-cell">${this.#opener(entry, iconOf(entry))}${parent === this.folder ? nothing : place}</td>
      <td class="size">${isFolder(id) ? nothing : size(entry.size)}</td>
      <td class="modified">${isFolder(id) ? nothing : time(entry.modified)}</td>
      <td class="health">${health}</td>
      <td class="actions">${this.#menuButton(entry)}</td>
    </tr>`;
  }

  /** @param {Entry[]} entries */
  #grid(entries) {
    const tiles = entries.map(
      (
        entry,
      ) => html`<li class=${this.selected.has(entry.id) ? "selected" : ""} draggable=${Boolean(this.behaviour.showMenu)}
        data-id=${entry.id} data-folder=${isFolder(entry.id) ? entry.id : nothing}>
        ${this.#opener(entry, this.#picture(entry))}${this.#box(entry)}${this.#menuButton(entry)}
      </li>`,
    );
    return html`<div class="grid-head">${this.#allBox()}${Object.keys(ORDERS).map((order) => this.#sortButton(order))}</div>
      <ul class="grid">${tiles}</ul>`;
  }

  /** Returns an icon, which a photo replaces when it comes into view. @param {Entry} entry */
  #picture(entry) {
    if (kindOf(entry) !== "image") return html`<div class="picture">${iconOf(entry)}</div>`;
    const key = JSON.stringify([entry.id, entry.size, entry.modified]);
    const known = this.#pictures.get(key);
    if (known) return known;
    const frame = elementOf(html`<div class="picture"></div>`);
    render(iconOf(entry), frame);
    this.#pictures.set(key, frame);
    this.#loaders.set(frame, async () => {
      try {
        const photo = elementOf(
          html`<img src=${await contentAddress(entry)} alt="" draggable="false" decoding="async" />`,
        );
        await new Promise((resolve, reject) => Object.assign(photo, { onload: resolve, onerror: reject }));
        render(photo, frame);
      } catch {
        render(html`${iconOf(entry)}<small>No preview</small>`, frame);
      }
    });
    this.#observer.observe(frame);
    return frame;
  }

  /** @param {IntersectionObserverEntry[]} changes */
  #loadVisible(changes) {
    for (const { target, isIntersecting } of changes) {
      target.classList.toggle("in-view", isIntersecting);
      if (!isIntersecting) continue;
      loadPhoto(async () => {
        const load = this.#loaders.get(target);
        // The user may have scrolled on while this waited.
        if (!load || !target.isConnected || !target.classList.contains("in-view")) return;
        this.#loaders.delete(target);
        this.#observer.unobserve(target);
        await load();
      });
    }
  }
}

/** @param {Entry} entry */
function iconOf(entry) {
  const kind = kindOf(entry);
  return icon(kind === "pdf" ? "text" : kind);
}

/** Switches between the table and the grid. @param {Listing} listing @param {() => void} [remember] */
export function viewSwitch(listing, remember) {
  const toggle = () => {
    listing.isGrid = !listing.isGrid;
    remember?.();
    listing.behaviour.draw();
  };
  return button(listing.isGrid ? [icon("list"), "List"] : [icon("grid"), "Photos"], toggle, "with-icon");
}
