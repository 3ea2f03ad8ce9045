// The page: signing in, and the list of a folder.

import { createFolder, download, showAccessKey } from "./actions.js";
import { Refusal, read, token } from "./api.js";
import { showDeleted, showDetails } from "./details.js";
import { button, buttons, bytes, element, errorLine, explain, field, report, time } from "./parts.js";
import { panel, upload, uploadDropped } from "./uploads.js";

const REFRESH_MS = 10_000;

const folder = () => new URLSearchParams(location.hash.slice(1)).get("folder") ?? "";

/** @param {string} id @param {string} name */
const folderLink = (id, name) =>
  element("a", { href: `#folder=${encodeURIComponent(id).replaceAll("%2F", "/")}` }, name);

/** @param {boolean} webkitdirectory */
function picker(webkitdirectory) {
  const input = element("input", { type: "file", multiple: true, hidden: true, webkitdirectory });
  input.onchange = () => {
    upload(
      [...(input.files ?? [])].map((content) => ({
        id: folder() + (content.webkitRelativePath || content.name),
        content,
      })),
    ).catch(report);
    input.value = "";
  };
  return [
    input,
    button(webkitdirectory ? "Upload folder" : "Upload files", () => input.click(), webkitdirectory ? "" : "primary"),
  ];
}

const [account, problem, path] = [buttons(), errorLine(), element("nav", { ariaLabel: "Folder", tabIndex: -1 })];
const [list, main] = [element("section", { className: "card", ariaLabel: "Files" }), element("main", {})];
const tools = element(
  "div",
  { className: "row" },
  path,
  buttons(
    ...picker(false),
    ...picker(true),
    button("New folder", () => createFolder(folder())),
    button("Deleted files", () => showDeleted(folder())),
  ),
);

/** What is shown: the page tokens that led here, and the last answer. `turn` tells a late answer from the newest one. */
const state = { tokens: /** @type {string[]} */ ([]), answer: "", turn: 0 };

function showSignIn() {
  const input = element("input", { type: "password", required: true, autocomplete: "current-password" });
  const form = element(
    "form",
    { className: "card" },
    element("h2", {}, "Sign in"),
    field("Token", input),
    element("small", {}, "The operator of the network creates tokens. Yours stays in this tab."),
    buttons(element("button", { className: "primary" }, "Sign in")),
  );
  form.onsubmit = (event) => {
    event.preventDefault();
    sessionStorage.setItem("token", input.value.trim().replace(/[^!-~]/g, "?"));
    show();
  };
  if (!token()) problem.replaceChildren();
  sessionStorage.clear();
  account.replaceChildren();
  main.replaceChildren(problem, form, panel);
  input.focus();
}

/** @param {string} name @param {string} id @param {import("./api.js").Entry} [entry] */
function row(name, id, entry) {
  const file = entry?.file;
  const open = () => showDetails(id, file);
  const isPlain = file && file.attributes?.kind !== "link";
  const action = isPlain ? button("Download", () => download(id), "wide") : button("More", open);
  action.ariaLabel = `${action.textContent}: ${name}`;
  const copies = entry?.safe_copies ?? 0;
  const health = element(
    "span",
    { className: copies ? "badge good" : "badge muted" },
    isPlain ? (copies ? "healthy" : "checking") : "",
  );
  const reason = element("small", {});
  if (isPlain && !copies) doubts.push({ id, health, reason });
  const count =
    copies && file?.file_size
      ? element("span", { className: "note wide" }, ` ${copies} ${copies > 1 ? "copies" : "copy"}`)
      : "";
  return element(
    "tr",
    {},
    element("td", {}, file ? button(name, open, "name") : folderLink(id, name), reason),
    element("td", {}, isPlain ? bytes(file.file_size) : ""),
    element("td", { className: "wide" }, file ? time(file.written_at) : ""),
    element("td", {}, health, count),
    element("td", {}, action),
  );
}

/** Files that the list does not show to be healthy. @type {{id: string, health: HTMLElement, reason: HTMLElement}[]} */
let doubts = [];

/** @param {number} turn */
async function explainDoubts(turn) {
  for (const { id, health, reason } of doubts) {
    if (turn !== state.turn) return;
    const [checked] = (await read("fsck", { prefix: id, limit: "1" })).items;
    const word = checked?.file_id === id ? checked.health : "unknown";
    if (word === health.textContent) continue;
    health.textContent = word;
    health.className = `badge ${word === "healthy" ? "good" : ["lost", "unavailable"].includes(word) ? "critical" : "warning"}`;
    reason.textContent = ["healthy", "unknown"].includes(word)
      ? ""
      : `${checked.affected_chunks} of ${checked.chunks} chunks lack copies`;
  }
}

/** @param {import("./api.js").Page} page */
function showPage({ items, folders = [], next_page_token: next }) {
  const start = folder().length;
  doubts = [];
  const rows = [
    ...folders.map(({ prefix }) => row(prefix.slice(start), prefix)),
    ...items
      .filter(({ file }) => file.file_id.length > start)
      .map((entry) => row(entry.file.file_id.slice(start), entry.file.file_id, entry)),
  ];
  const heads = ["Name", "Size", "Written", "Health", ""].map((name) =>
    element("th", { className: name === "Written" ? "wide" : "" }, name),
  );
  /** @param {string} label @param {string[]} tokens */
  const turnTo = (label, tokens) =>
    button(label, () => {
      state.tokens = tokens;
      path.focus();
      return show();
    });
  const controls = () => [...list.querySelectorAll("a, button")];
  const focused = controls().indexOf(document.activeElement ?? list);
  list.replaceChildren(
    rows.length
      ? element("table", {}, element("tr", {}, ...heads), ...rows)
      : element("p", { className: "empty" }, "No files here. Drop files or folders on this page."),
    buttons(
      state.tokens.length ? turnTo("Previous page", state.tokens.slice(0, -1)) : "",
      next ? turnTo("Next page", [...state.tokens, next]) : "",
    ),
  );
  /** @type {HTMLElement | undefined} */ (controls()[focused])?.focus();
}

async function show() {
  const turn = ++state.turn;
  try {
    const page = await read("folder", {
      prefix: folder(),
      delimiter: "/",
      with_copies: "true",
      limit: "200",
      page_token: state.tokens.at(-1) ?? "",
    });
    if (turn !== state.turn) return;
    if (!state.answer) problem.replaceChildren();
    if (!list.isConnected) showFrame();
    if (JSON.stringify(page) !== state.answer) showPage(page);
    state.answer = JSON.stringify(page);
    await explainDoubts(turn);
  } catch (error) {
    if (turn !== state.turn) return;
    // An old list would still say "healthy".
    state.answer = "";
    list.replaceChildren();
    problem.textContent = explain(error);
    if (error instanceof Refusal && (error.status === 401 || (error.status === 403 && !token()))) showSignIn();
    else if (!list.isConnected) showFrame();
  }
}

function showFrame() {
  main.replaceChildren(tools, problem, panel, list);
  if (token())
    account.replaceChildren(
      button("S3 key", showAccessKey),
      button("Sign out", () => {
        sessionStorage.clear();
        location.assign(".");
      }),
    );
}

function openFolder() {
  const names = folder().split("/").slice(0, -1);
  path.replaceChildren(
    folderLink("", "All files"),
    ...names.flatMap((name, at) => [" / ", folderLink(`${names.slice(0, at + 1).join("/")}/`, name)]),
  );
  Object.assign(state, { tokens: [], answer: "" });
  show();
}

document.body.append(
  element(
    "header",
    {},
    element("img", { src: "page/icon.svg", alt: "", width: 26, height: 26 }),
    element("h1", {}, "ZephyrFS files"),
    element("a", { href: "status" }, "Network status"),
    account,
  ),
  main,
);
addEventListener("hashchange", openFolder);
addEventListener("fileschange", show);
addEventListener("dragover", (event) => {
  event.preventDefault();
  main.className = "dropping";
});
addEventListener("dragleave", () => {
  main.className = "";
});
addEventListener("drop", (event) => {
  event.preventDefault();
  main.className = "";
  if (event.dataTransfer && list.isConnected) uploadDropped(event.dataTransfer, folder()).catch(report);
});
openFolder();
for (;;) {
  await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
  if (list.isConnected && !document.hidden) await show();
}
