// The users: adding and removing them, and their sign-in links, devices and S3 keys.

import { ApiError, change } from "../api.js";
import { counted, duration, escaped, moment, size } from "../format.js";
import { html, nothing } from "../html.js";
import { state } from "../state.js";
import { formButton, InvalidInput, parseSize, secret } from "./form.js";
import { editFolder } from "./policies.js";

/**
 * @typedef {import("../types.d.ts").UserRecord} User
 * @typedef {import("../types.d.ts").CredentialRecord} Credential
 * @typedef {import("../types.d.ts").FilePolicy} Policy
 * @typedef {import("./form.js").Step} Step
 */

const FILE_MANAGER = "zephyrfs-file-manager";
const FOLDER_IN_USE = "folder in use: ";
const MONTH_SECONDS = 30 * 86_400;
const KINDS = { browser: "Sign-in link", device: "Device", s3_key: "S3 key" };

/** The field for the address of the file manager, unless it is configured. @returns {import("./form.js").Field[]} */
function addressField() {
  if (state.caller?.file_manager_url) return [];
  const value = localStorage.getItem(FILE_MANAGER) ?? "";
  const hint =
    "As people reach it, such as https://files.example. The setting http.file_manager_url replaces this field.";
  return [{ name: "address", label: "Address of the file manager", value, hint, isRequired: true }];
}

/** @param {string} typed */
function fileManager(typed) {
  const url = URL.parse(state.caller?.file_manager_url || typed);
  if (!url || !["http:", "https:"].includes(url.protocol))
    throw new InvalidInput("The address must start with https:// or http://.");
  if (typed) localStorage.setItem(FILE_MANAGER, typed);
  return url;
}

/** @param {URL} url */
const isLoopback = ({ hostname }) => /^(localhost|127\.[\d.]+|\[::1])$/.test(hostname);

/** @param {URL} url */
const withoutSlash = (url) => url.origin + url.pathname.replace(/\/$/, "");

/** Shows the same link as `coordinator user add`. @param {{user: string, token: string}} created @param {URL} page @returns {Step} */
function showLink({ user, token }, page) {
  const api = new URL(".", document.baseURI);
  const fields = [`token=${token}`];
  if (state.caller?.ca_key_id) fields.push(`ca=${state.caller.ca_key_id}`);
  // The operator's own machine is not where the user finds the API.
  const isPrivate = isLoopback(api) && !isLoopback(page);
  if (api.origin !== page.origin && !isPrivate) fields.push(`api=${withoutSlash(api)}`);
  return {
    title: `Send this link to ${user}`,
    content: html`${secret("Sign-in link", `${withoutSlash(page)}/#${fields.join("&")}`)}
      <p class="note">It is shown only now. Whoever has it can sign in as this person until you revoke it, so send it privately.</p>`,
  };
}

/** A month, unless the operator has chosen a time for all files, or the default is that long. @param {Policy[]} policies */
function suggestedRetention(policies) {
  const isChosen = policies.some(({ prefix, keep_deleted }) => keep_deleted && ["", "/"].includes(prefix));
  return isChosen || (state.caller?.keep_deleted_seconds ?? 0) >= MONTH_SECONDS ? "" : "30d";
}

/** @param {Policy[]} policies @returns {Step} */
const addUser = (policies) => ({
  title: "Add a user",
  button: "Add the user",
  fields: [
    { name: "name", label: "Name", isRequired: true },
    {
      name: "folder",
      label: "Folder",
      hint: "The user sees only this top-level folder. If it is empty, the name is used.",
    },
    { name: "quota", label: "Quota", hint: "Such as 10 GiB. If it is empty, no quota is set." },
    {
      name: "keep_deleted",
      label: "Keep deleted files for",
      value: suggestedRetention(policies),
      hint: `Such as 90d. If it is empty, an existing policy applies, or else ${duration(state.caller?.keep_deleted_seconds ?? 0)}.`,
    },
    { name: "role", label: "Rights", options: { client: "Read and write", viewer: "Only read" } },
    ...addressField(),
  ],
  send: async (value) => {
    const page = fileManager(value("address"));
    const user = {
      name: value("name"),
      folder: value("folder") || null,
      quota: parseSize(value("quota")),
      keep_deleted: value("keep_deleted") || null,
      is_read_only: value("role") === "viewer",
    };
    /** @param {boolean} use_existing_folder */
    const add = async (use_existing_folder) =>
      showLink(await change({ method: "POST", path: ["users"], body: { ...user, use_existing_folder } }), page);
    try {
      return await add(false);
    } catch (error) {
      if (!(error instanceof ApiError && error.message.startsWith(FOLDER_IN_USE))) throw error;
      const warnings = [`${error.message.slice(FOLDER_IN_USE.length).replace(/^the/, "The")}.`];
      if (user.quota) warnings.push(`The quota of ${size(user.quota)} replaces any that the folder has.`);
      if (user.keep_deleted)
        warnings.push(`All its deleted files will be kept for ${escaped(user.keep_deleted)}, whatever applied before.`);
      return {
        title: `Give ${user.name} this folder?`,
        content: html`<ul>${warnings.map((warning) => html`<li>${warning}</li>`)}</ul>`,
        button: "Add the user",
        send: () => add(true),
      };
    }
  },
});

/** @param {User} user @returns {Step} */
const newLink = ({ name }) => ({
  title: `New sign-in link for ${name}`,
  content: html`<p>Earlier links work until you revoke them. Files, shared links, devices and S3 keys stay as they are.</p>`,
  fields: [{ name: "name", label: "Name of the link", value: "new link", isRequired: true }, ...addressField()],
  button: "Create the link",
  send: async (value) => {
    const page = fileManager(value("address"));
    const body = { name: value("name"), kind: "browser" };
    return showLink(await change({ method: "POST", path: ["users", name, "credentials"], body }), page);
  },
});

/** @param {User} user @param {Credential} credential @returns {Step} */
const revoke = (user, { id, name }) => ({
  title: `Revoke “${name}” of ${user.name}?`,
  content: html`<p>It ends within seconds. The files and the other credentials stay. This cannot be undone.</p>`,
  button: "Revoke",
  send: async () => {
    await change({ method: "DELETE", path: ["tokens", id] });
    return undefined;
  },
});

/** @param {User} user @returns {Step} */
const remove = ({ name, folder }) => ({
  title: `Remove ${name}?`,
  content: html`<p>All sign-ins, devices, S3 keys and shared links of this user end. This cannot be undone.</p>`,
  fields: [
    {
      name: "files",
      label: "The files",
      options: { "": "Choose…", keep: "Keep them", delete: "Delete them" },
      hint: `Kept files stay in ${escaped(folder)}, where operators can read them. Deleted ones can be restored until they expire.`,
    },
  ],
  button: "Remove the user",
  send: async (value) => {
    const files = value("files");
    if (!files) throw new InvalidInput("Choose what happens to the files.");
    let isComplete = false;
    while (!isComplete) {
      isComplete = (await change({ method: "DELETE", path: ["users", name], query: { files } })).is_complete;
    }
    return undefined;
  },
});

/** @param {User} user @param {Credential} credential */
function credentialRow(user, credential) {
  const { kind, name, folder, created_at } = credential;
  const limit = folder === user.folder ? "" : `only ${escaped(folder)}, `;
  return html`<li>
    <div>${KINDS[kind]}: ${escaped(name)}<small>${limit}since ${moment(created_at)}</small></div>
    ${formButton("Revoke", () => revoke(user, credential), `${name} of ${user.name}`)}
  </li>`;
}

/** @param {User} user @param {Policy[]} policies */
function userRow(user, policies) {
  const { name, folder, quota, used_bytes, credentials } = user;
  const rights = user.is_read_only ? "Only read" : "Read and write";
  const space = quota ? ` (${size(used_bytes ?? 0)} of ${size(quota)})` : "";
  const note = user.is_leaving ? "The removal is unfinished; repeat it." : counted(credentials.length, "credential");
  return html`<li>
    <div><strong>${escaped(name)}</strong> ${rights}: ${escaped(folder)}${space}<small>${note}</small></div>
    <div class="buttons">
      ${user.is_leaving ? nothing : formButton("New link", () => newLink(user), name)}
      ${formButton("Quota", () => editFolder(folder, policies), name)}
      ${formButton("Remove", () => remove(user), name)}
    </div>
    <ul class="records credentials">${credentials.map((credential) => credentialRow(user, credential))}</ul>
  </li>`;
}

/** @param {User[]} all @param {Policy[]} policies */
export const userList = (all, policies) => html`
  <div class="title"><h3>Users</h3>${formButton("Add a user", () => addUser(policies))}</div>
  ${all.length ? html`<ul class="records">${all.map((user) => userRow(user, policies))}</ul>` : html`<p class="empty">There are none yet.</p>`}`;
