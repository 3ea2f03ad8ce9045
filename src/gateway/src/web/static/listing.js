// The entries of a folder as a table or as a grid of photos: sorted, in pages, and with a selection.

import { contentAddress, limited, pages } from "./api.js";
import { count, escaped, size } from "./format.js";
import { isFolder, nameOf, parentOf } from "./names.js";
import { box, button, element, icon, iconButton, paragraph, redraw, time } from "./parts.js";
import { kindOf } from "./previews.js";

/** @typedef {import("./api.js").Entry} Entry */

/**
 * @typedef {object} Behaviour
 * @property {(folder: string) => string} linkTo
 * @property {(file: Entry, files: Entry[]) => unknown} open
 * @property {() => void} onSelect
 * @property {(entry: Entry) => unknown} [showMenu]
 * @property {(entry: Entry) => Node | string} [health]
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
  element = element("section", { className: "card listing", ariaLabel: "Files", tabIndex: -1 });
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
    this.draw();
  }

  /** @param {Entry[]} entries */
  #show(entries) {
    this.entries = this.#sorted(entries);
    this.draw();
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

  draw() {
    this.#page = Math.max(0, Math.min(this.#page, Math.ceil(this.entries.length / PAGE) - 1));
    const shown = this.entries.slice(this.#page * PAGE, (this.#page + 1) * PAGE);
    if (!shown.length) redraw(this.element, paragraph(this.isLoading ? "Loading…" : this.emptyText, "empty nothing"));
    else redraw(this.element, this.isGrid ? this.#grid(shown) : this.#table(shown), this.#pager(shown.length));
    this.behaviour.onSelect();
  }

  /** @param {number} length of the page */
  #pager(length) {
    const total = this.entries.length;
    if (total <= PAGE && !this.isLoading) return "";
    /** @param {number} page */
    const turnTo = (page) => {
      this.#page = page;
      this.draw();
      this.element.scrollIntoView();
    };
    const first = this.#page * PAGE;
    const options = Array.from({ length: Math.ceil(total / PAGE) }, (_, page) => new Option(`Page ${page + 1}`));
    const choice = element("select", { ariaLabel: "Page" }, ...options);
    choice.selectedIndex = this.#page;
    choice.onchange = () => turnTo(choice.selectedIndex);
    const previous = iconButton("previous", "Previous page", () => turnTo(this.#page - 1));
    const next = iconButton("next", "Next page", () => turnTo(this.#page + 1));
    previous.disabled = first === 0;
    next.disabled = first + length === total;
    const range = `${count(first + 1)}–${count(first + length)} of ${count(total)}${this.isLoading ? " so far…" : ""}`;
    return box("pager", element("small", {}, range), previous, choice, next);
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
    const control = button(order + (isActive ? arrow : ""), sort, isActive ? "plain sort active" : "plain sort");
    control.ariaLabel = `Sort by ${order.toLowerCase()}`;
    return control;
  }

  #allBox() {
    const isAll = this.selected.size === this.entries.length;
    const input = element("input", {
      type: "checkbox",
      ariaLabel: "Select all",
      checked: isAll,
      disabled: this.isLoading,
    });
    input.indeterminate = !isAll && this.selected.size > 0;
    input.onclick = () => this.select(isAll ? [] : this.entries);
    return element("label", { className: "check" }, input);
  }

  /** With the shift key, it selects a range. @param {Entry} entry */
  #box(entry) {
    const input = element("input", { type: "checkbox", ariaLabel: `Select ${this.#path(entry)}` });
    input.checked = this.selected.has(entry.id);
    input.onclick = (event) => {
      const here = this.entries.indexOf(entry);
      const anchor = event.shiftKey ? this.entries.findIndex(({ id }) => id === this.#anchor) : -1;
      const range = anchor < 0 ? [entry] : this.entries.slice(Math.min(here, anchor), Math.max(here, anchor) + 1);
      for (const { id } of range) {
        if (input.checked) this.selected.add(id);
        else this.selected.delete(id);
      }
      this.#anchor = entry.id;
      this.draw();
    };
    return element("label", { className: "check" }, input);
  }

  /** @param {Entry} entry */
  #path({ id }) {
    return escaped(id.slice(this.folder.length).replace(/\/$/, ""));
  }

  /** The control that opens an entry. @param {Entry} entry @param {Node} picture */
  #opener(entry, picture) {
    const name = element("span", {}, escaped(nameOf(entry.id)));
    const files = () => this.entries.filter(({ id }) => !isFolder(id));
    const control = isFolder(entry.id)
      ? element("a", { href: this.behaviour.linkTo(entry.id), draggable: false })
      : button("", () => this.behaviour.open(entry, files()));
    control.className = "name";
    control.append(picture, name);
    return control;
  }

  /** @param {Entry} entry */
  #menuButton(entry) {
    const { showMenu } = this.behaviour;
    return showMenu ? iconButton("more", `Actions for ${this.#path(entry)}`, () => showMenu(entry)) : "";
  }

  /** Marks a row or a tile for styles, and for dragging. @param {HTMLElement} item @param {Entry} entry */
  #marked(item, entry) {
    item.classList.toggle("selected", this.selected.has(entry.id));
    item.draggable = Boolean(this.behaviour.showMenu);
    item.dataset.id = entry.id;
    if (isFolder(entry.id)) item.dataset.folder = entry.id;
    return item;
  }

  /** @param {Entry[]} entries */
  #table(entries) {
    const health = entries.map((entry) => this.behaviour.health?.(entry) ?? "");
    /** @param {string} order */
    const head = (order) => {
      const cell = element("th", { className: order.toLowerCase() }, this.#sortButton(order));
      if (order === this.#order) cell.ariaSort = this.#isDescending ? "descending" : "ascending";
      return cell;
    };
    const heads = [
      element("th", {}, this.#allBox()),
      ...Object.keys(ORDERS).map(head),
      element("th", { className: "health" }, health.some(Boolean) ? "Health" : ""),
      element("td", { className: "actions" }),
    ];
    const rows = entries.map((entry, at) => {
      const parent = parentOf(entry.id);
      const place = parent === this.folder ? "" : element("small", {}, `in ${this.#path({ ...entry, id: parent })}`);
      const isFile = !isFolder(entry.id);
      const row = element(
        "tr",
        {},
        element("td", {}, this.#box(entry)),
        element("td", { className: "name-cell" }, this.#opener(entry, iconOf(entry)), place),
        element("td", { className: "size" }, isFile ? size(entry.size) : ""),
        element("td", { className: "modified" }, isFile ? time(entry.modified) : ""),
        element("td", { className: "health" }, health[at] ?? ""),
        element("td", { className: "actions" }, this.#menuButton(entry)),
      );
      return this.#marked(row, entry);
    });
    return element("table", {}, element("thead", {}, element("tr", {}, ...heads)), element("tbody", {}, ...rows));
  }

  /** @param {Entry[]} entries */
  #grid(entries) {
    const tiles = entries.map((entry) => {
      const opener = this.#opener(entry, this.#picture(entry));
      return this.#marked(element("li", {}, opener, this.#box(entry), this.#menuButton(entry)), entry);
    });
    const head = box("grid-head", this.#allBox(), ...Object.keys(ORDERS).map((order) => this.#sortButton(order)));
    return box("", head, element("ul", { className: "grid" }, ...tiles));
  }

  /** Returns an icon, which a photo replaces when it comes into view. @param {Entry} entry */
  #picture(entry) {
    const key = JSON.stringify([entry.id, entry.size, entry.modified]);
    const known = this.#pictures.get(key);
    if (known) return known;
    const frame = box("picture", iconOf(entry));
    if (kindOf(entry) !== "image") return frame;
    this.#pictures.set(key, frame);
    this.#loaders.set(frame, async () => {
      const photo = element("img", { src: await contentAddress(entry), alt: "", draggable: false, decoding: "async" });
      await new Promise((resolve, reject) => Object.assign(photo, { onload: resolve, onerror: reject }));
      frame.replaceChildren(photo);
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
        await load().catch(() => target.append(element("small", {}, "No preview")));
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
    listing.draw();
  };
  const control = button(icon(listing.isGrid ? "list" : "grid"), toggle, "with-icon");
  control.append(listing.isGrid ? "List" : "Photos");
  return control;
}
