// Signing in and out.

import { ApiError, change, readNewest, token } from "../api.js";
import { html, nothing, render } from "../html.js";
import { serverNow, state, update } from "../state.js";
import { showStep } from "./form.js";

const DAY = 24 * 60 * 60 * 1000;

/** The key of the file manager's token. On a hub, both pages have one origin. */
const FILE_MANAGER_TOKEN = "token";

const dialog = /** @type {HTMLDialogElement} */ (document.getElementById("sign-in"));

/** Opens the dialog if the API asks for a token, and closes it when there is a valid one. */
export function showIfNeeded() {
  if (!state.denied) {
    if (dialog.open) dialog.close();
    return;
  }
  render(form(), dialog);
  if (!dialog.open) dialog.showModal();
}

/** @param {SubmitEvent} event */
function signIn(event) {
  event.preventDefault();
  const element = /** @type {HTMLFormElement} */ (event.target);
  const value = String(new FormData(element).get("token")).trim();
  element.reset();
  if (!/^[\x21-\x7e]+$/.test(value)) {
    update({ denied: "a token consists of printable ASCII characters without spaces" });
    return;
  }
  token.set(value);
  update({ forbidden: "" });
  window.dispatchEvent(new Event("signed-in"));
}

/** Takes the token from a link of `coordinator token sign-in`, and removes it from the address. Returns true if there was one. */
export function signInWithLink() {
  const offered = /^#token=(\w+)/.exec(location.hash)?.[1];
  if (!offered) return false;
  token.set(offered);
  history.replaceState(null, "", location.pathname + location.search);
  return true;
}

/** Returns true if the token is from `coordinator token sign-in`. No program depends on such a token, so signing out revokes it. */
function isSignIn() {
  const { caller } = state;
  if (!caller?.is_operator || !caller.expires_at) return false;
  return caller.name.endsWith(" in a browser") && Boolean(token.get()?.startsWith("zfs_"));
}

/**
 * Takes a short sign-in along. The file manager keeps tokens beyond the tab, so it gets no lasting one. The token is not in the
 * link itself, because operators copy that for their users.
 * @param {MouseEvent} event
 */
export function openFileManager(event) {
  const { caller } = state;
  const endsSoon = (caller?.expires_at ?? Infinity) * 1000 - serverNow() <= DAY;
  if (!caller || !endsSoon || !isSignIn() || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  location.assign(`${caller.file_manager_url.replace(/\/$/, "")}/#token=${token.get()}`);
}

/** Forgets the token, and everything that was read with it. */
function forget() {
  if (localStorage.getItem(FILE_MANAGER_TOKEN) === token.get()) localStorage.removeItem(FILE_MANAGER_TOKEN);
  token.remove();
  location.reload();
}

/** A file manager at another origin may have the token too, and only a revocation reaches it. */
export async function signOut() {
  try {
    state.caller ??= await readNewest(["caller"]);
    if (isSignIn()) await change({ method: "DELETE", path: ["tokens", token.get()?.split("_")[1] ?? ""] });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (error.outcome !== "rejected") {
      showStep({
        title: "The sign-in could not be ended",
        content: html`<p>${error.message}. Its link works until it expires, so also sign out of the file manager.</p>`,
        button: "Sign out of this tab",
        send: async () => void forget(),
      });
      return;
    }
  }
  forget();
}

function form() {
  return html`<form class="form" @submit=${signIn}>
    <h2 id="sign-in-title">Sign in</h2>
    <p>This cluster needs a token or a client certificate. An operator creates tokens with
      <code>coordinator token create NAME --role viewer</code>, and gets a link for signing in with
      <code>coordinator token sign-in</code>.</p>
    <label>Token <input type="password" name="token" autocomplete="off" required autofocus /></label>
    <div role="alert">${token.get() ? html`<p class="error">${state.denied}</p>` : nothing}</div>
    <p class="note">Only this tab keeps the token, until you close it.</p>
    <div class="buttons"><button type="submit" class="primary">Sign in</button></div>
  </form>`;
}
