// Makes, lists and withdraws links for other people.

import { canWrite, quotaOf } from "./account.js";
import { absolute, call, post, read } from "./api.js";
import { Dialog } from "./dialogs.js";
import { escaped, size } from "./format.js";
import { html, nothing } from "./html.js";
import { isFolder, quoted } from "./names.js";
import { button, copyable, field, guarded, report, time } from "./parts.js";

/**
 * @typedef {object} Link
 * @property {string | null} link_id
 * @property {string} id of the file or the folder
 * @property {string} method
 * @property {string} path
 * @property {string | null} page
 * @property {number} expires_at
 * @property {boolean} ends_with_process
 * @property {number} max_size
 * @property {number} used_size
 */

/** @type {Record<string, string>} */
const PURPOSES = { GET: "View and download", DROP: "Add files", PUT: "Replace", DELETE: "Delete" };

const MIB = 1024 * 1024;

/** @param {Link} link @param {boolean} isNamed @param {() => Promise<void>} reload */
function linkRow(link, isNamed, reload) {
  const facts = [PURPOSES[link.method], `until ${time(link.expires_at * 1000)}`];
  if (link.max_size) facts.push(`${size(link.used_size)} of ${size(link.max_size)} used`);
  if (link.ends_with_process) facts.push("ends when the site restarts");
  if (!link.link_id) facts.push("cannot be withdrawn");
  const withdraw = button("Withdraw", async () => {
    await call("DELETE", `api/links/${link.link_id}`);
    await reload();
  });
  return html`<li><div>
    ${isNamed ? html`<p>${escaped(link.id)}</p>` : nothing}
    <small>${facts.join(" · ")}</small>
    ${copyable("Link", absolute(link.page ?? link.path), link.link_id ? withdraw : nothing)}
  </div></li>`;
}

/** @returns {Promise<Link[]>} */
const ownLinks = async () => (await read("links")).items;

export async function showLinks() {
  const shown = new Dialog("Your links", nothing);
  const reload = async () => {
    const rows = (await ownLinks()).map((link) => linkRow(link, true, reload));
    const none = html`<li class="empty">You have no links. To make one, choose “Share”.</li>`;
    shown.draw(html`<ul class="items" tabindex="-1">${rows.length ? rows : none}</ul>`);
  };
  await reload();
}

/** @param {string} id */
export function share(id) {
  const policy = quotaOf(id);
  const free = policy ? Math.max(1, Math.floor((policy.quota - policy.used) / MIB)) : Infinity;
  const wanted = { method: "GET", lifetime: "7d", limit: String(Math.min(1024, free)) };
  /** @type {Link[]} */
  let links = [];
  /** After a double click, the user would withdraw one link and overlook its twin. */
  let isCreated = false;

  /** @param {Link} [newest] */
  const reload = async (newest) => {
    const others = (await ownLinks()).filter((link) => link.id === id && link.link_id !== newest?.link_id);
    links = newest ? [newest, ...others] : others;
    isCreated = Boolean(newest);
    shown.draw(content());
  };
  const create = async () => {
    const max_size = wanted.method === "DROP" ? Number(wanted.limit) * MIB : 0;
    await reload(await post("links", { id, method: wanted.method, expires_in: wanted.lifetime, max_size }));
    shown.focus(".items input");
  };
  /** @param {Event} event */
  const edit = (event) => {
    const { name, value } = /** @type {HTMLInputElement} */ (event.target);
    Object.assign(wanted, { [name]: value });
    isCreated = false;
    shown.draw(content());
  };

  const purpose = html`<select name="method">
    <option value="GET">View and download</option><option value="DROP">Only add files</option>
  </select>`;
  const lifetime = html`<select name="lifetime">
    <option value="1h">1 hour</option><option value="1d">1 day</option><option value="7d" selected>7 days</option>
  </select>`;
  const content = () => {
    const isDrop = wanted.method === "DROP";
    const limit = html`<input name="limit" type="number" min="1" max="1000000000" required value=${wanted.limit} />`;
    const note = isDrop
      ? "Anyone who has the link can add files, but cannot see or replace any. They count against your space."
      : "Anyone who has the link can open it, also after changes. It ends if you delete, move or rename this.";
    return html`<form class="fields" @input=${edit} @change=${edit} @submit=${guarded(create)}>
        ${isFolder(id) && canWrite(id) ? field("People can", purpose) : nothing}
        ${field("Valid for", lifetime)}
        ${isDrop ? field("In all, up to (MiB)", limit) : nothing}
        <button class="primary" ?disabled=${isCreated}>Create link</button>
      </form>
      <p class="note">${note}</p>
      <ul class="items" tabindex="-1">${links.map((link) => linkRow(link, false, reload))}</ul>`;
  };
  const shown = new Dialog(`Share ${quoted(id)}`, content());
  reload().catch(report);
}
