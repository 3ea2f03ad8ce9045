// The policies of folders. Each change shows its effect before it is made.

import { change } from "../api.js";
import { counted, escaped, moment, size } from "../format.js";
import { html } from "../html.js";
import { formButton, InvalidInput, parseFolder, parseSize } from "./form.js";

/**
 * @typedef {import("../types.d.ts").FilePolicy} Policy
 * @typedef {import("./form.js").Step} Step
 * @typedef {Partial<Policy>} Settings
 */

const INHERITED = "As in the folder above";

/** @type {Record<string, string>} */
const PUBLIC = {
  "": INHERITED,
  off: "No",
  on: "Yes, except files with an own key",
  "including-encrypted": "Yes, even files with an own key",
};

/** A request with these values clears all settings. */
const UNSET = {
  quota: 0,
  history_budget: 0,
  copies: 0,
  data_shards: 0,
  keep_deleted: "",
  expire_after: "",
  encryption: "",
  public: "",
};

/** Returns the prefix of a policy as an operator writes it. @param {Policy} policy */
function written({ prefix, includes_file }) {
  if (includes_file) return prefix.slice(0, -1);
  return prefix === "" || prefix.endsWith("/") ? prefix : `${prefix}*`;
}

/** Returns the start of the ids below a written prefix. @param {string} prefix */
export function startOf(prefix) {
  if (prefix.endsWith("*")) return prefix.slice(0, -1);
  return prefix.endsWith("/") ? prefix : `${prefix}/`;
}

/** @param {string} typed */
const parsePrefix = (typed) => (typed === "/" || typed.endsWith("*") ? typed : parseFolder(typed));

/** @param {string} prefix */
const titleOf = (prefix) => (["", "/", "*"].includes(prefix) ? "all files" : escaped(prefix));

/** @param {Settings} policy */
function summary(policy) {
  const { quota, used_bytes, copies, data_shards, keep_deleted, expire_after, encryption, public: access } = policy;
  const parts = [
    quota && (used_bytes === undefined ? `quota ${size(quota)}` : `${size(used_bytes)} of ${size(quota)} used`),
    policy.history_bytes && used_bytes !== undefined && `${size(policy.history_bytes)} of history`,
    policy.history_budget && `history budget ${size(policy.history_budget)}`,
    copies && counted(copies, "copy", "copies"),
    data_shards && (data_shards === 1 ? "whole copies" : `${data_shards} data shards`),
    keep_deleted && `deleted files kept for ${keep_deleted}`,
    expire_after && `files deleted after ${expire_after}`,
    encryption && `encryption ${encryption}`,
    access && (access === "off" ? "not public" : "public"),
  ];
  return parts.filter(Boolean).join(", ");
}

/** @param {import("../types.d.ts").PolicyEffect} effect @param {Settings} changes */
export function consequences(effect, changes) {
  const until = moment(effect.ends_at);
  return [
    effect.bytes_to_copy && `Repair will copy ${size(effect.bytes_to_copy)}.`,
    effect.bytes_to_delete && `Nodes will delete copies of ${size(effect.bytes_to_delete)}.`,
    effect.bytes_saved > 0 && `The conversion will save ${size(effect.bytes_saved)}.`,
    effect.bytes_saved < 0 && `The conversion will take up ${size(-effect.bytes_saved)} more.`,
    effect.conversion_traffic && `Nodes will exchange about ${size(effect.conversion_traffic)} for it.`,
    effect.nodes_needed && `Each coded chunk needs ${effect.nodes_needed} nodes, and one more to replace a lost one.`,
    effect.shortened_versions &&
      `${counted(effect.shortened_versions, "earlier version")} (${size(effect.shortened_bytes)}) will be destroyed sooner than planned.`,
    effect.published_files && `${counted(effect.published_files, "private file")} will become public.`,
    effect.expiring_files && `${counted(effect.expiring_files, "deleted version")} will be gone for good by ${until}.`,
    effect.expiring_current_files && `${counted(effect.expiring_current_files, "file")} will be deleted by ${until}.`,
    changes.expire_after && `From now on, each file is deleted ${changes.expire_after} after its last write.`,
    !effect.is_complete && "Not all files could be counted, so the real numbers are higher.",
    changes.public === "on" &&
      "Everybody will be able to read these files without signing in, except those with an own key.",
    changes.public === "including-encrypted" &&
      "Everybody will be able to read these files without signing in. Those with an own key need a gateway that has it.",
    changes.public === "" && "The folder above will decide whether these files are public.",
  ].filter(Boolean);
}

/** Tries a change, and asks whether to make it. @param {string} prefix @param {Settings} changes @returns {Promise<Step>} */
async function confirm(prefix, changes) {
  /** @param {boolean} dry_run */
  const send = (dry_run) => change({ method: "POST", path: ["policies"], body: { ...changes, prefix, dry_run } });
  const { policy, effect, notes = [] } = await send(true);
  const sentences = [...consequences(effect, changes), ...notes];
  if (policy?.quota && policy.used_bytes > policy.quota)
    sentences.push("The folder is larger than its quota. Its files stay, but it cannot grow.");
  return {
    title: `${policy ? "Change" : "Remove"} the policy for ${titleOf(prefix)}?`,
    content: html`<p>${policy ? `Afterwards: ${summary({ ...policy, used_bytes: undefined })}.` : "The settings of the folder above will apply."}</p>
      <ul>${(sentences.length ? sentences : ["No file or copy changes now."]).map((sentence) => html`<li>${sentence}</li>`)}</ul>`,
    button: "Apply",
    send: async () => {
      await send(false);
      return undefined;
    },
  };
}

/** Returns the settings that differ. So an untouched field keeps its exact value, and a colleague's change. @param {Settings} wanted @param {Settings} old */
function differences(wanted, old) {
  const before = /** @type {Record<string, unknown>} */ (old);
  return Object.fromEntries(Object.entries(wanted).filter(([name, value]) => value !== before[name]));
}

/** @param {Policy} [policy] @returns {Step} */
function edit(policy) {
  const old = policy ?? UNSET;
  const quota = old.quota ? size(old.quota) : "";
  const budget = old.history_budget ? size(old.history_budget) : "";
  const folder = {
    name: "folder",
    label: "Folder",
    hint: "Such as family/photos, or / for all files.",
    isRequired: true,
  };
  return {
    title: policy ? `Policy for ${titleOf(written(policy))}` : "Add a policy",
    content: html`<p class="note">For an empty field, the setting of the folder above applies, or else the default.</p>`,
    button: "Show the effect",
    fields: [
      ...(policy ? [] : [folder]),
      { name: "quota", label: "Quota", value: quota, hint: "Such as 10 GiB." },
      { name: "copies", label: "Copies", value: old.copies ? String(old.copies) : "" },
      {
        name: "data_shards",
        label: "Data shards",
        value: old.data_shards ? String(old.data_shards) : "",
        hint: "2 to 6 store large files in less space, on more nodes. 1 keeps whole copies.",
      },
      { name: "keep_deleted", label: "Keep deleted files for", value: old.keep_deleted, hint: "Such as 30d or 12h." },
      {
        name: "history_budget",
        label: "History budget",
        value: budget,
        hint: "Room for earlier versions. If it is empty, it equals the quota.",
      },
      {
        name: "expire_after",
        label: "Delete files after",
        value: old.expire_after,
        hint: "Such as 90d, counted from their last write.",
      },
      {
        name: "encryption",
        label: "Encryption",
        value: old.encryption,
        options: { "": INHERITED, optional: "Optional", required: "Required" },
      },
      { name: "public", label: "Public", value: old.public, options: PUBLIC },
    ],
    send: (value) => {
      if (!/^([1-9]\d?)?$/.test(value("copies")))
        throw new InvalidInput("The number of copies must be a whole number, such as 3.");
      if (!/^[1-6]?$/.test(value("data_shards"))) throw new InvalidInput("The number of data shards must be 1 to 6.");
      const wanted = {
        quota: value("quota") === quota ? old.quota : parseSize(value("quota")),
        history_budget: value("history_budget") === budget ? old.history_budget : parseSize(value("history_budget")),
        copies: Number(value("copies")),
        data_shards: Number(value("data_shards")),
        keep_deleted: value("keep_deleted"),
        expire_after: value("expire_after"),
        encryption: value("encryption"),
        public: value("public"),
      };
      const changes = differences(wanted, old);
      if (!Object.keys(changes).length) throw new InvalidInput("Change at least one setting.");
      return confirm(policy ? written(policy) : parsePrefix(value("folder")), changes);
    },
  };
}

/** Edits the policy of a folder, which may have none yet. @param {string} prefix @param {Policy[]} all */
export function editFolder(prefix, all) {
  const place = { prefix: startOf(prefix), includes_file: !/[*/]$/.test(prefix) };
  const none = {
    ...UNSET,
    ...place,
    files: 0,
    used_bytes: 0,
    history_bytes: 0,
    is_pending: false,
    is_lifecycle_rule: false,
  };
  return edit(all.find((policy) => policy.prefix === place.prefix) ?? none);
}

/** @param {Policy} policy @returns {Step} */
const removal = (policy) => ({
  title: `Remove the policy for ${titleOf(written(policy))}`,
  content: html`<p>Now: ${summary(policy)}.</p>`,
  button: "Show the effect",
  send: () => confirm(written(policy), differences(UNSET, policy)),
});

/** @param {Policy[]} all */
export function policies(all) {
  const rows = all.map(
    (policy) => html`<li>
      <div><strong>${titleOf(written(policy))}</strong><small>${summary(policy)}</small></div>
      <div class="buttons">
        ${formButton("Edit", () => edit(policy), policy.prefix)} ${formButton("Remove", () => removal(policy), policy.prefix)}
      </div>
    </li>`,
  );
  return html`<div class="title"><p>A policy applies to a folder and to all below it.</p>${formButton("Add a policy", () => edit())}</div>
    ${rows.length ? html`<ul class="records">${rows}</ul>` : html`<p class="empty">There are none yet.</p>`}`;
}
