// The users of the network, the volunteers who store for it, and other tokens.

import { revoke } from "../actions.js";
import { change, readNewest } from "../api.js";
import { counted, escaped, moment } from "../format.js";
import { html, nothing } from "../html.js";
import { state } from "../state.js";
import { formButton, InvalidInput, secret } from "./form.js";
import { actionButton, detailsLink } from "./parts.js";
import { userList } from "./users.js";

/** @typedef {import("../types.d.ts").TokenRecord} Token */

/** @type {Record<string, string>} */
const RIGHTS = { client: "Read and write", viewer: "Only read", operator: "Operator" };

/** No further machine can join with a name that is taken. @param {string} name @param {Token[]} machines */
async function requireFree(name, machines) {
  if (!name) throw new InvalidInput("The node needs a name.");
  if (machines.some((token) => token.role === "invitation" && (token.node_id ?? token.name) === name))
    throw new InvalidInput("There is an invitation for this name already. Revoke it first, or choose another name.");
  const { items } = await readNewest(["nodes"], { id: name });
  if (items.length || machines.some(({ node_id }) => node_id === name))
    throw new InvalidInput(
      "A node has this name already. Choose another; a node that has lost its credentials needs coordinator node invite --node.",
    );
}

/** @param {Token[]} machines @returns {import("./form.js").Step} */
const invite = (machines) => ({
  title: "Invite a volunteer",
  content: html`<p>The invitation lets one machine join as a storage node. It is valid for seven days.</p>`,
  fields: [
    {
      name: "name",
      label: "Name of the node",
      hint: "Such as that of its owner. Lists and alarms use it.",
      isRequired: true,
    },
    {
      name: "zone",
      label: "Zone",
      hint: "Machines that can fail together, such as those of one home, share a zone. If it is empty, the name is used.",
    },
  ],
  button: "Create the invitation",
  send: async (value) => {
    const name = value("name");
    await requireFree(name, machines);
    const body = { zone: value("zone") };
    const { line } = await change({ method: "POST", path: ["invitations"], query: { name }, body });
    return {
      title: `Send this command to the owner of ${name}`,
      content: html`${secret("Command", `sudo store join ${line} /mnt/disk`)}
        <p class="note">It is shown only now. The volunteer replaces /mnt/disk with the place of the disk, and runs it on that machine.</p>`,
    };
  },
});

/** @param {Token} token @param {unknown} subject */
function tokenRow(token, subject) {
  const { created_at, expires_at, name, node_id } = token;
  return html`<li>
    <div>${subject}<small>since ${moment(created_at)}${expires_at ? `, until ${moment(expires_at)}` : ""}</small></div>
    ${actionButton("Revoke", revoke(token), node_id ?? name)}
  </li>`;
}

/** @param {Token} token */
function volunteer(token) {
  const { role, name, node_id, uses_left } = token;
  if (role !== "invitation")
    return tokenRow(token, node_id ? detailsLink("node", node_id) : html`<strong>${escaped(name)}</strong>`);
  // An invitation has the name of its node or of its zone, if it has one.
  const owner = node_id || (name !== role && uses_left === 1 ? name : "");
  const invited = owner ? escaped(owner) : counted(uses_left ?? 0, "more node");
  return tokenRow(token, html`<strong>Invitation for ${invited}</strong>`);
}

/** @param {Token} token */
function client(token) {
  const places = token.prefixes.map(escaped).join(", ") || "all files";
  return tokenRow(token, html`<strong>${escaped(token.name)}</strong> ${RIGHTS[token.role]}: ${places}`);
}

/** @param {{users: import("../types.d.ts").UserRecord[], tokens: Token[], policies: import("../types.d.ts").FilePolicy[]}} settings */
export function people({ users, tokens, policies }) {
  const sorted = tokens.toSorted(
    (one, other) => one.name.localeCompare(other.name) || one.created_at.localeCompare(other.created_at),
  );
  const clients = sorted.filter(({ role }) => role in RIGHTS);
  const machines = sorted.filter(({ role, uses_left }) => uses_left || ["joined node", "node"].includes(role));
  return html`
    ${state.cluster?.auth_is_off ? html`<p class="error">Authentication is off, so everybody may do everything, whatever this list says.</p>` : nothing}
    ${userList(users, policies)}
    <div class="title"><h3>Volunteers</h3>${formButton("Invite a volunteer", () => invite(machines))}</div>
    ${machines.length ? html`<ul class="records">${machines.map(volunteer)}</ul>` : html`<p class="empty">There are none yet.</p>`}
    ${clients.length ? html`<div class="title"><h3>Other tokens</h3></div><ul class="records">${clients.map(client)}</ul>` : nothing}
    <p class="note">Clients with certificates, or with tokens of an identity provider, are not listed.</p>`;
}
