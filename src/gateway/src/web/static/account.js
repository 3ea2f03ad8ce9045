// The user: signing in and out, rights and quota.

import { address, call, credentials, firstItem, hasStatus, read } from "./api.js";
import { choose } from "./dialogs.js";
import { escaped, size } from "./format.js";
import { html, nothing } from "./html.js";
import { childOf } from "./names.js";
import { area, button, explain, field, guarded, redraw, time } from "./parts.js";

const TOKEN = "token";
const MAX_TOKEN_FILE = 100_000;

export const account = {
  name: "",
  /** The token is from `coordinator token sign-in`. */
  is_operators_sign_in: false,
  /** Null for a token that belongs to no user. @type {{folder: string, manages_credentials: boolean} | null} */
  user: null,
  /** Starts of the ids that the user may read. @type {string[]} */
  readable: [],
  /** @type {string[]} */
  writable: [],
  /** Files for which the user has the same rights as for the folder of that name. @type {string[]} */
  named_files: [],
  /** In seconds; null if the coordinator is too old to say it. @type {number | null} */
  keep_deleted: null,
  /** @type {{prefix: string, includes_file: boolean, quota: number, used: number, history: number, history_budget: number, keep_deleted: number | null}[]} */
  policies: [],
  /** Bytes of the versions in all folders without a quota, and the budget for them. */
  shared_history: 0,
  shared_history_budget: 0,
  has_access_keys: false,
  /** The time of the gateway minus that of this browser, in milliseconds. */
  clockOffset: 0,
};

export async function loadAccount() {
  const answer = await read("account");
  Object.assign(account, answer, { clockOffset: answer.now * 1000 - Date.now() });
  account.policies.sort((one, other) => other.prefix.length - one.prefix.length);
  await Promise.all(account.named_files.map(offerFileIfStored));
}

/** A name stands for a folder, unless a file has it. @param {string} id */
async function offerFileIfStored(id) {
  if (!(await firstItem("folder", { prefix: id, exact: true }))) return;
  const asFile = (/** @type {string} */ prefix) => (prefix === `${id}/` ? id : prefix);
  account.readable = account.readable.map(asFile);
  account.writable = account.writable.map(asFile);
}

export const now = () => Date.now() + account.clockOffset;

/** A policy covers both forms of an accent. @param {string} prefix @param {string} id */
const covers = (prefix, id) => id.normalize().startsWith(prefix.normalize());

/** @param {string} id */
export const canRead = (id) => account.readable.some((prefix) => id.startsWith(prefix));

/** @param {string} id */
export const canWrite = (id) => account.writable.some((prefix) => id.startsWith(prefix));

/** Returns the topmost folder that is of any use to the user. */
export function home() {
  const [only, ...others] = account.readable;
  return only !== undefined && !others.length ? only.slice(0, only.lastIndexOf("/") + 1) : "";
}

/** Returns the subfolders that lead to the user's own ones. They are offered even while they are empty. @param {string} folder */
export function ownSubfolders(folder) {
  const below = account.readable.filter((prefix) => prefix.startsWith(folder) && prefix.includes("/", folder.length));
  return below.map((prefix) => ({ id: childOf(folder, prefix), size: 0, modified: 0 }));
}

/** Returns the seconds for which a deleted file can be restored; infinity if that is not known. @param {string} id */
export function keptFor(id) {
  const policy = account.policies.find(
    ({ prefix, includes_file, keep_deleted }) => keep_deleted !== null && covers(prefix, includes_file ? `${id}/` : id),
  );
  return policy?.keep_deleted ?? account.keep_deleted ?? Infinity;
}

/** @param {string} folder */
export const quotaOf = (folder) => account.policies.find(({ prefix, quota }) => quota > 0 && covers(prefix, folder));

/** Says until when files could be restored if they were deleted or replaced now. @param {string[]} ids */
export function restorableUntil(ids) {
  const seconds = ids.reduce((least, id) => Math.min(least, keptFor(id)), Infinity);
  if (seconds === 0) return "This cannot be undone.";
  return seconds < Infinity
    ? `You can restore ${ids.length > 1 ? "them" : "it"} until ${time(now() + seconds * 1000)}.`
    : "";
}

/** Says what the earlier versions take of the budget that a folder has; nothing if there are none. @param {string} folder */
function historyNote(folder) {
  const policy = account.policies.find(
    ({ prefix, quota, history_budget }) => (quota > 0 || history_budget > 0) && covers(prefix, folder),
  );
  const used = policy ? policy.history : account.shared_history;
  if (!used) return "";
  const room = policy
    ? (policy.history_budget || policy.quota) + (policy.quota && policy.quota - policy.used)
    : account.shared_history_budget;
  const limit = room > 0 ? ` of ${size(room)}` : "";
  const title = policy ? "Earlier versions of these files" : "Earlier versions in all folders without a quota";
  return html`<small title=${title}>${policy ? "History" : "Shared history"}: ${size(used)}${limit}</small>`;
}

/** @param {string} folder */
export function quotaMeter(folder) {
  const policy = quotaOf(folder);
  const history = historyNote(folder);
  if (!policy) return history ? html`<div class="quota">${history}</div>` : nothing;
  const { used, quota } = policy;
  return html`<div class="quota">
    <small>${size(used)} of ${size(quota)} used</small>
    <progress class=${used > quota * 0.9 ? "full" : ""} max=${quota} value=${used} aria-label="Used space"></progress>
    ${history}
  </div>`;
}

/** Finds the token in what people paste: the token, its file, or a link. @param {string} text */
function tokenIn(text) {
  const own = /zfs_[0-9a-f]{16}_[0-9a-f]{32}/.exec(text.replace(/[\s\0>]/g, ""));
  const token = own?.[0] ?? text.trim();
  return /^[\w.~+/=-]+$/.test(token) ? token : "";
}

/** Takes the token from the link that has opened the page, or else from an earlier sign-in. */
export async function findToken() {
  const known = localStorage.getItem(TOKEN) ?? "";
  const fragment = new URLSearchParams(location.hash.slice(1));
  const offered = fragment.get("token");
  if (offered !== null) {
    // It must not stay in the address, which people copy.
    for (const name of ["token", "ca", "api"]) fragment.delete(name);
    history.replaceState(null, "", `${location.pathname}#${fragment}`);
    const token = tokenIn(offered) || "incomplete";
    if (token === known || (await agreesToSwitch(known))) localStorage.setItem(TOKEN, token);
  }
  credentials.token = localStorage.getItem(TOKEN) ?? "";
  addEventListener("storage", (event) => {
    if (event.key === TOKEN || event.key === null) location.reload();
  });
}

/** Otherwise a stranger's link could make the user upload into the stranger's folder. @param {string} known */
async function agreesToSwitch(known) {
  credentials.token = known;
  const current = known && (await read("account").catch(() => undefined));
  if (!current?.name) return true;
  const text = `You are signed in as ${escaped(current.name)}. This link signs you in with another account.`;
  return Boolean(await choose("Switch the account?", html`<p>${text}</p>`, ["Switch"]));
}

/** An outage must not keep an operator's token in a borrowed browser. @param {unknown} error */
function confirmLocalSignOut(error) {
  const content = html`<p>${explain(error)}</p><p>Its link works until it expires.</p>`;
  return choose("The sign-in could not be ended", content, ["Sign out of this browser"]);
}

export async function signOut() {
  try {
    if (account.is_operators_sign_in) await call("DELETE", address("api/sign-in"));
  } catch (error) {
    // The sign-in may have ended already.
    if (!hasStatus(error, 401) && !(await confirmLocalSignOut(error))) return;
  }
  localStorage.clear();
  // On a hub, the status page has this origin too, and keeps its token there.
  sessionStorage.clear();
  location.assign(".");
}

/** @param {string} problem why the last token was refused */
export function showSignIn(problem) {
  /** @param {string} type */
  const input = (type) => /** @type {HTMLInputElement} */ (document.querySelector(`.sign-in [type=${type}]`));
  /** @param {string} text */
  const signIn = (text) => {
    const token = tokenIn(text);
    if (!token) return showSignIn("There is no token in this. A token starts with “zfs_”.");
    localStorage.setItem(TOKEN, token);
    return location.reload();
  };
  const readFile = async () => signIn((await input("file").files?.[0]?.slice(0, MAX_TOKEN_FILE).text()) ?? "");
  const form = html`<form class="card stack sign-in" @submit=${guarded(() => signIn(input("password").value))}>
    <h2>Sign in</h2>
    <p>Open the link that the operator of this network has sent you, or paste your token here.</p>
    <p class="error" role="alert">${problem}</p>
    ${field("Token, or the text of its file", html`<input type="password" required autocomplete="current-password" />`)}
    <div class="buttons">
      <button class="primary">Sign in</button>${button("Choose the token file", () => input("file").click())}
    </div>
    <p class="note">This browser stays signed in until you sign out.</p>
    <input type="file" hidden @change=${guarded(readFile)} />
  </form>`;
  redraw(form, area("content"));
  input("password").focus();
}
