// The file manager: lays out the page, and keeps its list current.

import {
  account,
  canRead,
  canWrite,
  findToken,
  home,
  loadAccount,
  ownSubfolders,
  quotaMeter,
  showSignIn,
  signOut,
} from "./account.js";
import { actionsFor, canMove, folderActions } from "./actions.js";
import { credentials, hasStatus } from "./api.js";
import { moveInto } from "./changes.js";
import { showAccessKey, showDevices } from "./devices.js";
import { closeDialogs, menu } from "./dialogs.js";
import { watchDragging } from "./dragging.js";
import { count, escaped, names } from "./format.js";
import { healthLabel, recheckDoubts } from "./health.js";
import { html, nothing } from "./html.js";
import { Listing, viewSwitch } from "./listing.js";
import { nameOf, quoted } from "./names.js";
import { area, button, exactTime, explain, iconButton, loading, redraw, report } from "./parts.js";
import { breadcrumbs, fragmentOf, goTo, placeInAddress } from "./place.js";
import { showLinks } from "./sharing.js";
import { dismissSuccesses, picker, remindOfUnfinished, uploadButton } from "./uploads.js";
import { showViewer } from "./viewer.js";

/** A longer list is read more rarely, so that an open page costs little traffic. */
const REFRESH_MS = 10_000;
const REFRESH_MS_PER_ENTRY = 60;
const SEARCH_DELAY_MS = 350;

/** The actions on the folder that have buttons of their own on a wide screen. */
const PROMINENT = ["New folder", "Restore this folder", "Deleted files"];

/** On a phone, the bar has no room for these actions. They take one entry, whose menu has them too. */
const FOR_WIDE_SELECTION = ["Share", "Rename"];

/** Actions by their keys. @type {Record<string, string>} */
const SHORTCUTS = { Delete: "Delete", F2: "Rename" };

/** @type {import("./place.js").Place} */
let place = { folder: "" };
/** The list has one page, so it is cheap to read it again and again. */
let isRefreshed = false;
let isSignedOut = false;
/** The account is known, and with it the folder to show. */
let hasPlace = false;
/** Why the list cannot be shown. */
let problem = "";
/** What the last list said about the history of the folder. @type {{unknown: Set<string>, historyStart: string} | undefined} */
let notes;
/** The search that the user has typed, until the page has gone there. @type {string | undefined} */
let typedSearch;
let searchTimer = 0;

const filePicker = picker(() => place.folder, false);
const folderPicker = picker(() => place.folder, true);
const searchBox = () => /** @type {HTMLInputElement} */ (area("search"));

/** @param {string} folder */
const linkTo = (folder) => fragmentOf({ folder, at: place.at });

const listing = new Listing({
  linkTo,
  open: (file, files) => showViewer(file, files, viewerButtons),
  draw,
  showMenu: (entry) => menu(escaped(nameOf(entry.id)), actionsFor([entry], place)),
  health: (entry) => (place.at || place.search ? nothing : healthLabel(entry, isRefreshed)),
});
listing.isGrid = localStorage.getItem("view") === "grid";

/** @param {import("./api.js").Entry} file @param {() => void} close */
function viewerButtons(file, close) {
  /** @type {import("./actions.js").Action[]} */
  const actions = actionsFor([file], place).map(([label, action]) => [
    label,
    async () => (await action()) === true && close(),
  ]);
  const direct = actions.slice(0, 2).map(([label, action], at) => button(label, action, at ? "" : "primary"));
  const more = iconButton("more", "More actions", () => menu(escaped(nameOf(file.id)), actions.slice(2)));
  return actions.length > 2 ? [...direct, more] : direct;
}

function draw() {
  if (isSignedOut) return;
  const failure = html`<p class="error" role="alert">${problem}</p>`;
  if (!hasPlace) {
    redraw(problem ? failure : loading(), area("content"));
    return;
  }
  const content = html`<div class="row">
      ${breadcrumbs(home(), place.folder, linkTo)}
      <input id="search" type="search" placeholder="Search this folder" aria-label="Search this folder" @input=${search} />
    </div>
    <div class="tools ${listing.selected.size ? "selecting" : ""}" tabindex="-1">
      ${listing.selected.size ? selectionTools() : folderTools()}
    </div>
    ${place.at ? html`<div class="card banner">${banner(place.at)}</div>` : nothing}
    ${problem ? failure : listing.view()} ${filePicker} ${folderPicker}`;
  redraw(content, area("content"));
  redraw(userTools(), area("user"));
  redraw(footer(), area("footer"));
}

function selectionTools() {
  const { selection, entries } = listing;
  const actions = actionsFor(selection, place, selection.length === entries.length);
  const usual = actions.filter(([label]) => label !== "Versions and health");
  return html`${iconButton("close", "Clear the selection", () => listing.select([]))}
    <span role="status">${count(selection.length)} selected</span>
    ${usual.map(([label, action]) => button(label, action, FOR_WIDE_SELECTION.includes(label) ? "wide" : ""))}`;
}

function folderTools() {
  const actions = folderActions(place, () => folderPicker.click());
  const prominent = actions.filter(([label]) => PROMINENT.includes(label));
  const rememberView = () => localStorage.setItem("view", listing.isGrid ? "grid" : "list");
  return html`${canWrite(place.folder) && !place.at ? uploadButton(filePicker) : nothing}
    ${prominent.map(([label, action]) => button(label, action, place.at ? "" : "wide"))}
    ${button("More…", () => menu(quoted(place.folder), actions))}
    <div class="spacer"></div>
    ${viewSwitch(listing, rememberView)}`;
}

function userTools() {
  return html`${quotaMeter(place.folder)}
    ${account.name ? html`<strong>${escaped(account.name)}</strong>` : nothing}
    ${button("Your links", showLinks, "plain")}
    ${credentials.token ? button("Sign out", signOut, "plain") : nothing}`;
}

function footer() {
  // The status page has nothing for a user who is limited to some folders.
  return html`${canRead("") ? html`<a href="status">Network status</a>` : nothing}
    ${keysButton()}`;
}

function keysButton() {
  if (account.user?.manages_credentials) return button("Devices and keys", showDevices, "plain");
  return credentials.token && account.has_access_keys ? button("S3 key", showAccessKey, "plain") : nothing;
}

/** @param {string} at */
function banner(at) {
  const { folder } = place;
  const back = button("Back to today", () => goTo({ folder }));
  if (notes?.historyStart) {
    // The start moves on while old versions expire.
    const start = Math.min(Date.parse(notes.historyStart) + 5_000, Date.now() + account.clockOffset);
    return html`<p>The history of this folder only goes back to ${exactTime(Date.parse(notes.historyStart))}.</p>
      ${button("Show the earliest moment", () => goTo({ folder, at: new Date(start).toISOString() }))} ${back}`;
  }
  const unknown = [...(notes?.unknown ?? [])].map(nameOf);
  const gaps = unknown.length ? ` Not shown, because their history is shorter: ${names(unknown)}.` : "";
  return html`<p>This is the folder as it was on ${exactTime(Date.parse(at))}.${gaps}</p>${back}`;
}

function emptyText() {
  if (notes?.historyStart) return "Nothing is known about this moment.";
  if (place.search) return `No name in this folder contains “${escaped(place.search)}”.`;
  if (place.at) return "This folder was empty, or did not exist.";
  return canWrite(place.folder)
    ? "This folder is empty. Drop files or folders here to upload them."
    : "This folder is empty.";
}

/** @param {unknown} error */
function showFailure(error) {
  problem = explain(error);
  // An old list would still say "healthy".
  listing.reset(place.folder, emptyText());
  if (!hasStatus(error, 401) && !(hasStatus(error, 403) && !account.readable.length)) return;
  isSignedOut = true;
  closeDialogs();
  redraw(nothing, area("user"));
  redraw(nothing, area("footer"));
  showSignIn(credentials.token ? problem : "");
}

/** Reads the account and the list again. If the address has changed, it goes there. */
async function refresh() {
  if (isSignedOut) return;
  try {
    if (!account.readable.length) await loadAccount();
    const wanted = placeInAddress(home());
    if (JSON.stringify(wanted) !== JSON.stringify(place) || !hasPlace) enter(wanted);
    const extra = place.at || place.search ? [] : ownSubfolders(place.folder);
    const [found] = await Promise.all([listing.load(place, extra), loadAccount()]);
    if (!found) return;
    notes = found;
    isRefreshed = found.pages === 1 && !place.at && !place.search;
    problem = "";
    listing.emptyText = emptyText();
    draw();
    recheckDoubts();
  } catch (error) {
    showFailure(error);
  }
}

/** @param {import("./place.js").Place} wanted */
function enter(wanted) {
  const hasMoved = wanted.folder !== place.folder && hasPlace;
  if (!hasPlace) remindOfUnfinished();
  place = wanted;
  hasPlace = true;
  isRefreshed = false;
  problem = "";
  notes = undefined;
  document.title = `${escaped(nameOf(place.folder)) || "All files"} · ZephyrFS`;
  listing.reset(place.folder, emptyText());
  // The user may be typing on. After any other step, such as Back, the box follows the address.
  if ((place.search ?? "") !== typedSearch) {
    clearTimeout(searchTimer);
    searchBox().value = place.search ?? "";
  }
  typedSearch = undefined;
  if (hasMoved) {
    dismissSuccesses();
    scrollTo(0, 0);
    area("listing").focus({ preventScroll: true });
  }
}

function search() {
  clearTimeout(searchTimer);
  searchTimer = setTimeout(() => {
    const text = searchBox().value.trim();
    if (text === (place.search ?? "")) return;
    typedSearch = text;
    const next = fragmentOf({ ...place, search: text });
    // One step back leaves the search, however many letters it has.
    if (place.search) location.replace(next);
    else location.assign(next);
  }, SEARCH_DELAY_MS);
}

addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof HTMLInputElement && event.target.type !== "checkbox";
  if (isTyping || document.querySelector("dialog[open]") || !hasPlace || isSignedOut) return;
  const row = event.target instanceof Element ? event.target.closest("[data-id]") : null;
  const focused = listing.entries.filter(({ id }) => row instanceof HTMLElement && id === row.dataset.id);
  const actions = new Map(actionsFor(listing.selected.size ? listing.selection : focused, place));
  const action = actions.get(SHORTCUTS[event.key] ?? "");
  if (event.key === "/") searchBox().focus();
  else if (event.key === "a" && (event.ctrlKey || event.metaKey) && !listing.isLoading) listing.select(listing.entries);
  else if (event.key === "Escape") listing.select([]);
  else if (action) Promise.resolve().then(action).catch(report);
  else return;
  event.preventDefault();
});

watchDragging({
  shownFolder: () => place.folder,
  accepts: (folder) => canWrite(folder) && !place.at && !isSignedOut,
  pickUp: (id) => {
    const entries = listing.selected.has(id) ? listing.selection : listing.entries.filter((entry) => entry.id === id);
    if (place.at || !canMove(entries)) return undefined;
    return async (folder) => folder !== id && moveInto(entries, folder);
  },
});

draw();
await findToken();
addEventListener("hashchange", () => (location.hash.includes("token=") ? location.reload() : refresh()));
addEventListener("fileschange", refresh);
addEventListener("healthchange", draw);
const refreshIfCheap = () => !document.hidden && (isRefreshed || problem) && refresh();
document.addEventListener("visibilitychange", refreshIfCheap);
await refresh();
for (;;) {
  const pause = isRefreshed ? Math.max(REFRESH_MS, listing.entries.length * REFRESH_MS_PER_ENTRY) : REFRESH_MS;
  await new Promise((resolve) => setTimeout(resolve, pause));
  await refreshIfCheap();
}
