// The people who use the network and the volunteers who store for it: adding, inviting and revoking.

import { revoke } from "../actions.js";
import { change, read } from "../api.js";
import { counted, duration, escaped, moment, names, size } from "../format.js";
import { html, nothing } from "../html.js";
import { itemsOf } from "../paging.js";
import { state } from "../state.js";
import { formButton, InvalidInput, parseFolder, parseSize, secret } from "./form.js";
import { actionButton, detailsLink } from "./parts.js";
import { consequences, editFolder, startOf } from "./policies.js";

/**
 * @typedef {import("../types.d.ts").TokenRecord} Token
 * @typedef {import("../types.d.ts").FilePolicy} Policy
 * @typedef {import("./form.js").Step} Step
 * @typedef {{name: string, role: string, prefixes: string[]}} Person
 */

const FILE_MANAGER = "zephyrfs-file-manager";

/** @type {Record<string, string>} */
const RIGHTS = { client: "Read and write", viewer: "Only read", operator: "Operator" };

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
  return url.origin + url.pathname.replace(/\/$/, "");
}

/** @param {Person} person @param {string} address @returns {Promise<Step>} */
async function createLink({ name, role, prefixes }, address) {
  const { token } = await change({ method: "POST", path: ["tokens"], body: { name, role, prefixes } });
  return {
    title: `Send this link to ${name}`,
    content: html`${secret("Sign-in link", `${address}/#token=${token}`)}
      <p class="note">It is shown only now. Whoever has it can sign in as this person until you revoke it, so send it privately.</p>`,
  };
}

/** Says who and what is in a folder already. @param {string} folder @param {Token[]} tokens */
async function overlaps(folder, tokens) {
  const isNear = (/** @type {string} */ prefix) => prefix.startsWith(folder) || folder.startsWith(prefix);
  const others = [
    ...new Set(tokens.filter(({ prefixes }) => prefixes.map(startOf).some(isNear)).map(({ name }) => name)),
  ];
  const items = await itemsOf((page_token) => read(["files"], { prefix: folder, page_token }), 1);
  return [
    others.length ? `This folder will be shared with ${names(others)}.` : "",
    items.length ? "It has files already, which the new user will see." : "",
  ].filter(Boolean);
}

/** A month, unless that could be shorter than what applies already. @param {Policy[]} policies */
function suggestedRetention(policies) {
  const isChosen =
    policies.some(
      ({ prefix, keep_deleted }) => keep_deleted && (keep_deleted !== "30days" || ["", "/"].includes(prefix)),
    ) || (state.caller?.keep_deleted_seconds ?? 0) >= 30 * 86_400;
  return isChosen ? "" : "30d";
}

/** @param {Token[]} tokens @param {Policy[]} policies @returns {Step} */
const addUser = (tokens, policies) => ({
  title: "Add a user",
  button: "Add the user",
  fields: [
    { name: "name", label: "Name", isRequired: true },
    { name: "folder", label: "Folder", hint: "The user sees only this folder. If it is empty, the name is used." },
    { name: "quota", label: "Quota", hint: "Such as 10 GiB. If it is empty, no quota is set." },
    {
      name: "keep_deleted",
      label: "Keep deleted files for",
      value: suggestedRetention(policies),
      hint: `Such as 30d. If it is empty, the policy of the folder above applies, or else ${duration(state.caller?.keep_deleted_seconds ?? 0)}.`,
    },
    { name: "role", label: "Rights", options: { client: "Read and write", viewer: "Only read" } },
    ...addressField(),
  ],
  send: async (value) => {
    const name = value("name");
    if (!name) throw new InvalidInput("The user needs a name.");
    const folder = parseFolder(value("folder") || name);
    const quota = parseSize(value("quota"));
    const keep_deleted = value("keep_deleted");
    const address = fileManager(value("address"));
    const body = { prefix: folder, ...(quota && { quota }), ...(keep_deleted && { keep_deleted }) };
    const add = async () => {
      // The quota comes first, so that no user is ever without it.
      if (quota || keep_deleted) await change({ method: "POST", path: ["policies"], body });
      return createLink({ name, role: value("role"), prefixes: [folder] }, address);
    };
    const warnings = await overlaps(folder, tokens);
    if (keep_deleted) {
      const { effect } = await change({ method: "POST", path: ["policies"], body: { ...body, dry_run: true } });
      if (effect.needs_confirmation) warnings.push(...consequences(effect, body).map(String));
    }
    if (!warnings.length) return add();
    if (quota) warnings.push(`The quota of ${size(quota)} applies to the whole folder, and replaces any that it has.`);
    if (keep_deleted)
      warnings.push(`All its deleted files will be kept for ${escaped(keep_deleted)}, whatever applied before.`);
    const content = html`<ul>${warnings.map((warning) => html`<li>${warning}</li>`)}</ul>`;
    return { title: `Give ${name} the folder ${folder}?`, content, button: "Add the user", send: add };
  },
});

/** @param {Token} token @returns {Step} */
const newLink = (token) => ({
  title: `New sign-in link for ${token.name}`,
  content: html`<p>It has the same rights, and no end date. The old link works until you revoke it, which also ends all that was shared with it.</p>`,
  fields: addressField(),
  button: "Create the link",
  send: (value) => createLink(token, fileManager(value("address"))),
});

/** @returns {Step} */
const invite = () => ({
  title: "Invite a volunteer",
  content: html`<p>The invitation lets one machine join as a storage node. It is valid for seven days.</p>`,
  fields: [
    {
      name: "zone",
      label: "Zone",
      hint: "Machines that can fail together, such as those of one home, share a zone. If it is empty, the volunteer chooses.",
    },
  ],
  button: "Create the invitation",
  send: async (value) => {
    const { line } = await change({ method: "POST", path: ["invitations"], body: { zone: value("zone") } });
    return {
      title: "Send this command to the volunteer",
      content: html`${secret("Command", `store --data zephyrfs-data --join ${line}`)}
        <p class="note">It is shown only now. The volunteer runs it on the machine that will store the chunks.</p>`,
    };
  },
});

/** @param {Token} token */
const validity = ({ created_at, expires_at }) =>
  `since ${moment(created_at)}${expires_at ? `, until ${moment(expires_at)}` : ""}`;

/** @param {Token} token @param {Token[]} users @param {Policy[]} policies */
function person(token, users, policies) {
  const namesakes = users.filter(({ name }) => name === token.name);
  const number = namesakes.length > 1 ? `sign-in ${namesakes.indexOf(token) + 1} of ${namesakes.length}, ` : "";
  const [folder, ...otherFolders] = token.prefixes;
  const places = token.prefixes.map((prefix) => {
    const policy = policies.find((one) => one.prefix === startOf(prefix) && one.quota > 0);
    return escaped(prefix) + (policy ? ` (${size(policy.used_bytes)} of ${size(policy.quota)})` : "");
  });
  return html`<li>
    <div><strong>${escaped(token.name)}</strong> ${RIGHTS[token.role]}: ${places.join(", ") || "all files"}<small>${number}${validity(token)}</small></div>
    <div class="buttons">
      ${token.role === "operator" ? nothing : formButton("New link", () => newLink(token), token.name)}
      ${folder && !otherFolders.length ? formButton("Quota", () => editFolder(folder, policies), token.name) : nothing}
      ${actionButton("Revoke", revoke(token, namesakes.length - 1), token.name)}
    </div>
  </li>`;
}

/** @param {Token} token */
function volunteer(token) {
  const subject =
    token.role !== "invitation" && token.node_id
      ? detailsLink("node", token.node_id)
      : html`<strong>${token.role === "invitation" ? `Invitation for ${counted(token.uses_left ?? 0, "more node")}` : escaped(token.name)}</strong>`;
  return html`<li>
    <div>${subject}<small>${validity(token)}</small></div>
    ${actionButton("Revoke", revoke(token), token.name)}
  </li>`;
}

/** @param {Token[]} tokens @param {Policy[]} policies */
export function people(tokens, policies) {
  const sorted = tokens.toSorted(
    (one, other) => one.name.localeCompare(other.name) || one.created_at.localeCompare(other.created_at),
  );
  const users = sorted.filter(({ role }) => role in RIGHTS);
  const machines = sorted.filter(({ role, uses_left }) => uses_left || ["joined node", "node"].includes(role));
  return html`
    ${state.cluster?.auth_is_off ? html`<p class="error">Authentication is off, so everybody may do everything, whatever this list says.</p>` : nothing}
    <div class="title"><h3>Users</h3>${formButton("Add a user", () => addUser(users, policies))}</div>
    ${users.length ? html`<ul class="records">${users.map((token) => person(token, users, policies))}</ul>` : html`<p class="empty">There are none yet.</p>`}
    <div class="title"><h3>Volunteers</h3>${formButton("Invite a volunteer", invite)}</div>
    ${machines.length ? html`<ul class="records">${machines.map(volunteer)}</ul>` : html`<p class="empty">There are none yet.</p>`}
    <p class="note">Clients with certificates, or with tokens of an identity provider, are not listed.</p>`;
}
