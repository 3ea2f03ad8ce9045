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
  showAccessKey,
  signInForm,
  signOut,
} from "./account.js";
import { actionsFor, canMove, folderActions } from "./actions.js";
import { credentials, hasStatus } from "./api.js";
import { moveInto } from "./changes.js";
import { watchDragging } from "./dragging.js";
import { count, escaped, names } from "./format.js";
import { healthLabel, recheckDoubts } from "./health.js";
import { Listing, viewSwitch } from "./listing.js";
import { nameOf, quoted } from "./names.js";
import {
  box,
  button,
  element,
  errorLine,
  exactTime,
  explain,
  iconButton,
  logo,
  menu,
  paragraph,
  redraw,
  report,
  tray,
} from "./parts.js";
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

/** Actions by their keys. @type {Record<string, string>} */
const SHORTCUTS = { Delete: "Delete", F2: "Rename" };

/** @type {import("./place.js").Place} */
let place = { folder: "" };
/** The list has one page, so it is cheap to read it again and again. */
let isRefreshed = false;
let isSignedOut = false;

const user = box("user");
const path = element("nav", { ariaLabel: "Folder", tabIndex: -1 });
const search = element("input", { type: "search", placeholder: "Search this folder", ariaLabel: "Search this folder" });
const tools = element("div", { className: "tools", tabIndex: -1 });
const banner = box("card banner");
const problem = errorLine();
const filePicker = picker(() => place.folder, false);
const folderPicker = picker(() => place.folder, true);
const main = element("main", { className: "stack" });
const extras = box("");
const statusLink = element("a", { href: "status" }, "Network status");
const footer = element("footer", {}, statusLink, extras);

const listing = new Listing({
  linkTo: (folder) => fragmentOf({ folder, at: place.at }),
  open: (file, files) => showViewer(file, files, viewerButtons),
  onSelect: drawTools,
  showMenu: (entry) => menu(escaped(nameOf(entry.id)), actionsFor([entry], place)),
  health: (entry) => (place.at || place.search ? "" : healthLabel(entry, isRefreshed)),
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

function drawTools() {
  const { selection, entries } = listing;
  tools.classList.toggle("selecting", selection.length > 0);
  if (selection.length) {
    const actions = actionsFor(selection, place, selection.length === entries.length);
    const usual = actions.filter(([label]) => label !== "Versions and health");
    const clear = iconButton("close", "Clear the selection", () => listing.select([]));
    const number = element("span", { role: "status" }, `${count(selection.length)} selected`);
    redraw(tools, clear, number, ...usual.map(([label, action]) => button(label, action)));
    return;
  }
  const actions = folderActions(place, () => folderPicker.click());
  const prominent = actions.filter(([label]) => PROMINENT.includes(label));
  const rememberView = () => localStorage.setItem("view", listing.isGrid ? "grid" : "list");
  redraw(
    tools,
    canWrite(place.folder) && !place.at ? uploadButton(filePicker) : "",
    ...prominent.map(([label, action]) => button(label, action, place.at ? "" : "wide")),
    button("More…", () => menu(quoted(place.folder), actions)),
    box("spacer"),
    viewSwitch(listing, rememberView),
  );
}

function drawAccount() {
  const name = account.name ? element("strong", {}, escaped(account.name)) : "";
  const leave = credentials.token ? button("Sign out", signOut, "plain") : "";
  redraw(user, quotaMeter(place.folder), name, button("Your links", showLinks, "plain"), leave);
  const key = credentials.token && account.has_access_keys ? button("S3 key", showAccessKey, "plain") : "";
  redraw(extras, key);
  // That page has nothing for a user who is limited to some folders.
  statusLink.hidden = !canRead("");
}

/** @param {{unknown: Set<string>, historyStart: string}} [notes] */
function drawBanner(notes) {
  const { folder, at } = place;
  if (!at) return banner.replaceChildren();
  const back = button("Back to today", () => goTo({ folder }));
  if (notes?.historyStart) {
    // The start moves on while old versions expire.
    const start = Math.min(Date.parse(notes.historyStart) + 5_000, Date.now() + account.clockOffset);
    const earliest = button("Show the earliest moment", () => goTo({ folder, at: new Date(start).toISOString() }));
    const text = `The history of this folder only goes back to ${exactTime(Date.parse(notes.historyStart))}.`;
    listing.emptyText = "Nothing is known about this moment.";
    listing.draw();
    return redraw(banner, paragraph(text), earliest, back);
  }
  const unknown = [...(notes?.unknown ?? [])].map(nameOf);
  const gaps = unknown.length ? ` Not shown, because their history is shorter: ${names(unknown)}.` : "";
  return redraw(banner, paragraph(`This is the folder as it was on ${exactTime(Date.parse(at))}.${gaps}`), back);
}

function emptyText() {
  if (place.search) return `No name in this folder contains “${escaped(place.search)}”.`;
  if (place.at) return "This folder was empty, or did not exist.";
  return canWrite(place.folder)
    ? "This folder is empty. Drop files or folders here to upload them."
    : "This folder is empty.";
}

/** @param {unknown} error */
function showFailure(error) {
  // An old list would still say "healthy".
  listing.reset(place.folder, emptyText());
  listing.element.hidden = true;
  problem.textContent = explain(error);
  if (!hasStatus(error, 401) && !(hasStatus(error, 403) && !account.readable.length)) return;
  isSignedOut = true;
  for (const open of document.querySelectorAll("dialog")) open.close();
  user.replaceChildren();
  extras.replaceChildren();
  main.replaceChildren(signInForm(credentials.token ? explain(error) : ""));
  main.querySelector("input")?.focus();
}

/** Reads the account and the list again. If the address has changed, it goes there. */
async function refresh() {
  if (isSignedOut) return;
  try {
    if (!account.readable.length) await loadAccount();
    const wanted = placeInAddress(home());
    if (JSON.stringify(wanted) !== JSON.stringify(place) || !path.isConnected) enter(wanted);
    const extra = place.at || place.search ? [] : ownSubfolders(place.folder);
    const [notes] = await Promise.all([listing.load(place, extra), loadAccount()]);
    if (!notes) return;
    const wasRefreshed = isRefreshed;
    isRefreshed = notes.pages === 1 && !place.at && !place.search;
    if (isRefreshed !== wasRefreshed) listing.draw();
    listing.element.hidden = false;
    problem.replaceChildren();
    drawAccount();
    drawBanner(notes);
    recheckDoubts();
  } catch (error) {
    showFailure(error);
  }
}

/** @param {import("./place.js").Place} wanted */
function enter(wanted) {
  const hasMoved = wanted.folder !== place.folder && path.isConnected;
  place = wanted;
  if (!path.isConnected) {
    main.replaceChildren(box("row", path, search), tools, banner, problem, listing.element, filePicker, folderPicker);
    remindOfUnfinished();
  }
  document.title = `${escaped(nameOf(place.folder)) || "All files"} · ZephyrFS`;
  if (document.activeElement !== search) search.value = place.search ?? "";
  path.replaceChildren(...breadcrumbs(home(), place.folder, (folder) => fragmentOf({ folder, at: place.at })));
  isRefreshed = false;
  problem.replaceChildren();
  listing.element.hidden = false;
  listing.reset(place.folder, emptyText());
  drawAccount();
  drawBanner();
  if (hasMoved) {
    search.value = place.search ?? "";
    dismissSuccesses();
    scrollTo(0, 0);
    listing.element.focus({ preventScroll: true });
  }
}

let searchTimer = 0;
search.oninput = () => {
  clearTimeout(searchTimer);
  searchTimer = setTimeout(() => {
    const next = fragmentOf({ ...place, search: search.value.trim() });
    // One step back leaves the search, however many letters it has.
    if (place.search) location.replace(next);
    else location.assign(next);
  }, SEARCH_DELAY_MS);
};

addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof HTMLInputElement && event.target.type !== "checkbox";
  if (isTyping || document.querySelector("dialog[open]") || !path.isConnected) return;
  const row = event.target instanceof Element ? event.target.closest("[data-id]") : null;
  const focused = listing.entries.filter(({ id }) => row instanceof HTMLElement && id === row.dataset.id);
  const actions = new Map(actionsFor(listing.selected.size ? listing.selection : focused, place));
  const action = actions.get(SHORTCUTS[event.key] ?? "");
  if (event.key === "/") search.focus();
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

main.append(problem);
document.body.append(element("header", {}, logo(), element("h1", {}, "ZephyrFS"), user), main, tray, footer);
await findToken();
addEventListener("hashchange", () => (location.hash.includes("token=") ? location.reload() : refresh()));
addEventListener("fileschange", refresh);
const refreshIfCheap = () => !document.hidden && (isRefreshed || problem.textContent) && refresh();
document.addEventListener("visibilitychange", refreshIfCheap);
await refresh();
for (;;) {
  const pause = isRefreshed ? Math.max(REFRESH_MS, listing.entries.length * REFRESH_MS_PER_ENTRY) : REFRESH_MS;
  await new Promise((resolve) => setTimeout(resolve, pause));
  await refreshIfCheap();
}
