// The dialog that asks for a token.

import { token } from "../api.js";
import { html, nothing, render } from "../html.js";
import { state, update } from "../state.js";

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

/** Forgets the token, and everything that was read with it. */
export function signOut() {
  token.remove();
  location.reload();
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
