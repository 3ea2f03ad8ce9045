// Changes that an operator can make: the same requests as those of the command line.

import { parseMaintenance } from "./format.js";

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {string} button
 * @property {string[]} effects what will happen
 * @property {string} command the same on the command line
 * @property {string} [typed] text to type first: this action is as much work here as on the command line
 * @property {{label: string, value: string, hint: string, check: (text: string) => string}} [field]
 * @property {boolean} [canForce] the API may refuse it, unless it is forced
 * @property {boolean} hasKey the API supports an idempotency key
 * @property {boolean} isIdempotent
 * @property {(value: string, force: boolean) => import("./api.js").Write} write
 * @property {(value: string) => string} done result, if the response has no message
 */

const FORCED = " --force";

/** @param {string} id */
function quoted(id) {
  return /^[\w./:@%+=-]+$/.test(id) ? id : `'${id.replaceAll("'", "'\\''")}'`;
}

/** @param {string} id @param {string} verb */
function ofNode(id, verb) {
  return {
    command: `coordinator node ${verb} ${quoted(id)}`,
    hasKey: true,
    isIdempotent: true,
    write: (/** @type {string} */ _, /** @type {boolean} */ force) =>
      /** @type {import("./api.js").Write} */ ({
        method: "POST",
        path: ["nodes", id, verb],
        body: force ? { force } : {},
      }),
    done: () => `${id} is changed`,
  };
}

/** @param {string} id @returns {Action} */
export const drain = (id) => ({
  ...ofNode(id, "drain"),
  title: "Drain this node?",
  button: "Drain",
  effects: [
    "All chunks are copied to other nodes, and no new ones are placed here.",
    "The node stays registered and serves its chunks meanwhile. You can cancel the drain.",
  ],
  canForce: true,
});

/** @param {string} id @returns {Action} */
export const decommission = (id) => ({
  ...ofNode(id, "decommission"),
  title: "Decommission this node?",
  button: "Decommission",
  effects: [
    "All chunks are copied to other nodes, and no new ones are placed here.",
    "Then the node is unregistered. Until that time, you can cancel the drain.",
  ],
  typed: id,
  canForce: true,
});

/** @param {string} id @returns {Action} */
export const cancelDrain = (id) => ({
  ...ofNode(id, "cancel-drain"),
  title: "Cancel the drain of this node?",
  button: "Cancel the drain",
  effects: ["Chunks that have not moved stay, and new ones are placed here again."],
});

/** @param {string} id @returns {Action} */
export const activate = (id) => ({
  ...ofNode(id, "activate"),
  title: "Return this node to service?",
  button: "Activate",
  effects: ["Its drain or maintenance ends, and new chunks are placed here again."],
});

/** @param {string} id @returns {Action} */
export const maintenance = (id) => ({
  ...ofNode(id, "maintenance"),
  title: "Announce maintenance of this node?",
  button: "Announce maintenance",
  effects: ["During that time, repair does not replace the chunks of the node if it is inactive."],
  field: {
    label: "Duration",
    value: "30m",
    hint: "Such as 30m or 1h30m",
    check: (text) => {
      const parsed = parseMaintenance(text);
      return "problem" in parsed ? parsed.problem : "";
    },
  },
  write: (value) => {
    const parsed = parseMaintenance(value);
    const seconds = "seconds" in parsed ? parsed.seconds : 0;
    return { method: "POST", path: ["nodes", id, "maintenance"], body: { for: `${seconds}s` } };
  },
});

/** What a revocation means, by the role of the token. @type {Record<string, string>} */
const REVOCATIONS = {
  invitation: "No further node can join with it. Nodes that have joined stay.",
  "joined node":
    "The node is cut off at once, and repair replaces its copies. To keep them until then, drain it first.",
  node: "The node is cut off at once, and repair replaces its copies. To keep them until then, drain it first.",
};

/** @param {import("./types.d.ts").TokenRecord} token @returns {Action} */
export const revoke = ({ id, name, role, node_id }) => ({
  title: role === "invitation" ? "Revoke this invitation?" : `Revoke the access of ${name}?`,
  button: "Revoke",
  effects: [
    REVOCATIONS[role] ??
      "This token ends within seconds, and so do the links and the S3 key that were made with it. The files stay.",
    "This cannot be undone.",
  ],
  command: `coordinator token revoke ${quoted(id)}`,
  typed: role === "invitation" ? undefined : (node_id ?? undefined),
  hasKey: true,
  isIdempotent: true,
  write: () => ({ method: "DELETE", path: ["tokens", id] }),
  done: () => "revoked",
});

/** @type {(path: string[], command: string, done: string) => Omit<Action, "title" | "button" | "effects">} */
const ofCluster = (path, command, done) => ({
  command: `coordinator ${command}`,
  hasKey: false,
  isIdempotent: true,
  write: () => ({ method: "POST", path, body: {} }),
  done: () => done,
});

/** @returns {Action} */
export const releaseRepair = () => ({
  ...ofCluster(["repair", "release"], "repair release", "repair no longer waits for the inactive nodes"),
  title: "Release repair?",
  button: "Release repair",
  effects: [
    "Repair no longer waits for the nodes that are inactive now. Their chunks are copied elsewhere.",
    "Only do this if these nodes will not return. After a network failure, wait instead.",
  ],
  typed: "release",
});

/** @param {number} as_of of the status that is shown @returns {Action} */
export const approveDeletions = (as_of) => ({
  ...ofCluster([], `deletions approve --as-of ${as_of}`, "the unknown chunks will be deleted"),
  write: () => ({ method: "POST", path: ["deletions", "approve"], query: { as_of } }),
  title: "Delete the unknown chunks?",
  button: "Approve the deletion",
  effects: [
    "The unknown chunks that wait are deleted after their quarantine. This cannot be undone. Kept chunks stay.",
    "The restored state of the coordinator is trusted. If it is older than some files, their data is lost.",
    "Nodes from another cluster belong to this one from now on.",
  ],
  typed: "approve",
});

/** @returns {Action} */
export const keepChunks = () => ({
  ...ofCluster(["deletions", "keep"], "deletions keep", "the unknown chunks are kept"),
  title: "Keep the unknown chunks?",
  button: "Keep",
  effects: ["The unknown chunks that nodes have reported so far are not deleted. They continue to use space."],
});

/** @param {string} [name] @returns {Action} */
export const transferLeader = (name) => ({
  ...ofCluster(["cluster", "transfer-leader"], `cluster transfer-leader${name ? ` ${quoted(name)}` : ""}`, ""),
  title: name ? `Make ${name} the leader?` : "Transfer leadership?",
  button: "Transfer leadership",
  effects: [
    name ? `${name} becomes the leader.` : "The most up-to-date replica becomes the leader.",
    "Changes wait for a moment meanwhile.",
  ],
  isIdempotent: false,
  write: () => ({ method: "POST", path: ["cluster", "transfer-leader"], body: { to: name ?? null } }),
  done: () => (name ? `leadership transfer to ${name} requested` : "leadership transfer requested"),
});

/** @param {string} name @returns {Action} */
export const removeMember = (name) => ({
  ...ofCluster([], `cluster remove ${quoted(name)}`, `${name} was removed`),
  title: `Remove the replica ${name}?`,
  button: "Remove",
  effects: [
    "The replica no longer belongs to the cluster. Only do this if it will not return.",
    "It is refused if the other replicas would have no quorum.",
  ],
  typed: name,
  isIdempotent: false,
  write: () => ({ method: "DELETE", path: ["cluster", "members", name] }),
});

/** @param {number} voters @returns {Action} */
export const resize = (voters) => ({
  ...ofCluster([], "cluster resize N", ""),
  title: "Change the number of voting replicas?",
  button: "Resize",
  effects: ["Replicas become voters or stop voting. No replicas are started."],
  field: {
    label: "Voting replicas",
    value: String(voters),
    hint: "From 1 to 99",
    check: (text) => (/^[1-9]\d?$/.test(text.trim()) ? "" : "it must be a number from 1 to 99"),
  },
  typed: "resize",
  isIdempotent: false,
  write: (value) => ({ method: "POST", path: ["cluster", "resize"], body: { replicas: Number(value) } }),
  done: (value) => `the cluster will have ${value} voting replicas`,
});

/** @returns {Action} */
export const applySettings = () => ({
  ...ofCluster(["cluster", "apply-settings"], "cluster apply-settings", "the settings were applied"),
  write: (_, force) => ({ method: "POST", path: ["cluster", "apply-settings"], query: { force }, body: {} }),
  canForce: true,
  title: "Apply the settings of this replica?",
  button: "Apply settings",
  effects: [
    "The settings that decide about data, such as replication_factor and gc_grace, apply to the whole cluster at once.",
    "Otherwise they take effect when all replicas have them.",
  ],
  typed: "apply",
});

/**
 * Returns the command line for an action as it would be sent.
 * @param {Action} action @param {string} value @param {boolean} force
 */
export function commandLine(action, value, force) {
  const duration = action.command.includes(" maintenance ") ? ` --for ${value.replaceAll(" ", "")}` : "";
  return action.command.replace(/ N$/, ` ${value}`) + duration + (force ? FORCED : "");
}
