// The user's sign-in links, devices and S3 keys.

import { account, signOut } from "./account.js";
import { call, post, read } from "./api.js";
import { ask, choose, Dialog } from "./dialogs.js";
import { escaped } from "./format.js";
import { html, nothing } from "./html.js";
import { button, copyable, field, time } from "./parts.js";

/**
 * @typedef {object} Credential
 * @property {string} id
 * @property {string} name
 * @property {keyof typeof KINDS} kind
 * @property {string} folder
 * @property {number} created_at in Unix seconds
 * @property {boolean} is_current
 */

const KINDS = { browser: "Sign-in link", device: "Device", s3_key: "S3 key" };

/** @param {{access_key_id: string, secret_access_key: string}} key @param {string} advice */
function showKey(key, advice) {
  const content = html`
    <p>Backup programs and other S3 clients sign in with this key. ${advice}</p>
    ${field("Access key id", copyable("Access key id", key.access_key_id))}
    ${field("Secret", copyable("Secret", key.secret_access_key))}`;
  return new Dialog("S3 key", content);
}

/** Shows the key of a token that belongs to no user, or only to a part of one. */
export async function showAccessKey() {
  return showKey(await post("access-key", {}), "It has your rights, so keep it secret.");
}

async function createKey() {
  const input = html`<input required placeholder="such as backups of my laptop" />`;
  const key = await ask("New S3 key", field("Name", input), "Create the key", (name) => post("access-key", { name }));
  if (key) showKey(key, "It opens all your files, and is shown only now.");
}

/** @param {Credential} credential */
async function revoke({ id, name, is_current }) {
  const effect = is_current
    ? "You are signed in with it. You will be signed out, and will need another link to sign in."
    : "It stops working at once. Your files and the links that you have shared stay.";
  if (!(await choose(`Revoke “${escaped(name)}”?`, html`<p>${effect}</p>`, ["Revoke"]))) return;
  await call("DELETE", `api/credentials/${id}`);
  if (is_current) await signOut();
}

/** @param {Credential} credential @param {() => Promise<void>} reload */
function credentialRow(credential, reload) {
  const { name, kind, folder, created_at, is_current } = credential;
  const facts = [KINDS[kind], `since ${time(created_at * 1000)}`];
  if (folder !== account.user?.folder) facts.push(`only ${escaped(folder)}`);
  if (is_current) facts.push("used by this browser");
  const label = `Revoke ${escaped(name)}`;
  return html`<li>
    <div><p>${escaped(name)}</p><small>${facts.join(" · ")}</small></div>
    ${button("Revoke", () => revoke(credential).then(reload), "", { label })}
  </li>`;
}

export async function showDevices() {
  const shown = new Dialog("Devices and keys", nothing);
  const reload = async () => {
    /** @type {{items: Credential[]}} */
    const { items } = await read("credentials");
    const newKey = account.has_access_keys ? button("New S3 key", () => createKey().then(reload)) : nothing;
    shown.draw(html`<p>Each of these opens your files. Revoke any that you have lost, or do not know.</p>
      <ul class="items" tabindex="-1">${items.map((credential) => credentialRow(credential, reload))}</ul>
      <div class="buttons">${newKey}</div>`);
  };
  await reload();
}
