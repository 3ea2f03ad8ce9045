// Makes, lists and withdraws links for other people.

import { canWrite, quotaOf } from "./account.js";
import { absolute, call, post, read } from "./api.js";
import { escaped, size } from "./format.js";
import { isFolder, quoted } from "./names.js";
import { box, button, copyable, dialog, element, field, paragraph, redraw, report, time } from "./parts.js";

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
  const name = isNamed ? paragraph(escaped(link.id)) : "";
  const address = copyable("Link", absolute(link.page ?? link.path));
  address.append(link.link_id ? withdraw : "");
  return element("li", {}, box("", name, element("small", {}, facts.join(" · ")), address));
}

/** A list of the user's links: all, or those for one id. @param {string} [only] @param {() => void} [onWithdrawal] */
function linkList(only, onWithdrawal) {
  const list = element("ul", { className: "items", tabIndex: -1 });
  /** @param {Link} [newest] */
  const reload = async (newest) => {
    /** @type {{items: Link[]}} */
    const { items } = await read("links");
    const others = items.filter(({ id, link_id }) => (only ?? id) === id && link_id !== newest?.link_id);
    const rows = [...(newest ? [newest] : []), ...others].map((link) =>
      linkRow(link, !only, () => reload().then(onWithdrawal)),
    );
    const none = only ? "" : element("li", { className: "empty" }, "You have no links. To make one, choose “Share”.");
    redraw(list, ...(rows.length ? rows : [none]));
  };
  reload().catch(report);
  return { list, reload };
}

export const showLinks = () => dialog("Your links", linkList().list);

/** @param {string} id */
export function share(id) {
  const purpose = element("select", {}, new Option("View and download", "GET"), new Option("Only add files", "DROP"));
  const lifetime = element(
    "select",
    {},
    new Option("1 hour", "1h"),
    new Option("1 day", "1d"),
    new Option("7 days", "7d", true, true),
  );
  const policy = quotaOf(id);
  const free = policy ? Math.max(1, Math.floor((policy.quota - policy.used) / MIB)) : Infinity;
  const limit = element("input", { type: "number", min: "1", max: "1000000000", required: true });
  limit.valueAsNumber = Math.min(1024, free);
  const limitField = field("In all, up to (MiB)", limit);
  const note = paragraph("", "note");
  purpose.onchange = () => {
    limitField.hidden = purpose.value !== "DROP";
    limit.disabled = limitField.hidden;
    note.textContent = limitField.hidden
      ? "Anyone who has the link can open it, also after changes. It ends if you delete, move or rename this."
      : "Anyone who has the link can add files, but cannot see or replace any. They count against your space.";
  };
  purpose.onchange(new Event("change"));
  const submit = element("button", { className: "primary" }, "Create link");
  const allowAnother = () => {
    submit.disabled = false;
  };
  const { list, reload } = linkList(id, allowAnother);
  const form = element(
    "form",
    { className: "fields" },
    isFolder(id) && canWrite(id) ? field("People can", purpose) : "",
    field("Valid for", lifetime),
    limitField,
    submit,
  );
  const create = async () => {
    const max_size = limitField.hidden ? 0 : limit.valueAsNumber * MIB;
    await reload(await post("links", { id, method: purpose.value, expires_in: lifetime.value, max_size }));
    list.querySelector("input")?.focus();
  };
  form.onsubmit = (event) => {
    event.preventDefault();
    // After a double click, the user would withdraw one link and overlook its twin.
    submit.disabled = true;
    create().catch((error) => {
      allowAnother();
      report(error);
    });
  };
  form.oninput = allowAnother;
  dialog(`Share ${quoted(id)}`, form, note, list);
}
