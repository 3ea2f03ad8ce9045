//! Explanations of the state of chunks, nodes and tasks.

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_core::row::Usage;
use zephyrfs_proto::coordinator::WhyNodeTasks;
use zephyrfs_service::{ChunkFacts, NodeFacts, Why, WhyReplica};

use super::drain::DrainRecord;
use super::task::TaskRecord;
use super::time::rfc3339;
use super::watch::WatchEvent;
use crate::convert::Convert;
use crate::saturate::to_i64;

/// Explanation of the state of a chunk, a node or a task.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct WhyAnswer {
    /// Summary in one sentence.
    summary: String,
    /// `chunk`, `node` or `task`.
    kind: &'static str,
    id: String,
    /// Reasons why the desired state is not reached, and pending events.
    obstacles: Vec<String>,
    /// Only for a chunk, and for a task that concerns a known chunk.
    #[serde(skip_serializing_if = "Option::is_none")]
    chunk: Option<WhyChunk>,
    /// Only for a node, and for a task of a known node.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<WhyNode>,
    /// Related tasks, or the task itself. At most 100.
    tasks: Vec<TaskRecord>,
    /// Recent changes, oldest first. At most 20.
    events: Vec<WatchEvent>,
    /// Changes up to this index are no longer available.
    events_after: u64,
}

/// A chunk, as repair sees it.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct WhyChunk {
    /// Size in bytes.
    size: i64,
    #[schema(format = DateTime)]
    created_at: String,
    /// First file that contains the chunk. Null if there is none.
    home: Option<String>,
    /// Number of other files that contain the chunk.
    sharers: u32,
    /// Time since which no file contains the chunk. Null if a file does, or if the chunk is in quarantine.
    #[schema(format = DateTime)]
    unreferenced_since: Option<String>,
    /// End of the quarantine of a chunk that a node reported and that belongs to no known file. Otherwise null.
    #[schema(format = DateTime)]
    quarantine_until: Option<String>,
    replicas: Vec<WhyReplicaRecord>,
    /// Desired number of replicas.
    copies_wanted: usize,
    /// Number of replicas on active nodes in service.
    copies_sure: usize,
    /// Number of missing replicas that are not assigned to a node yet.
    copies_missing: usize,
    /// Urgency of the repair, like `class` of a task. Null if no replica is missing.
    class: Option<&'static str>,
    /// Time since which replicas are missing. Null if none are.
    #[schema(format = DateTime)]
    lacking_since: Option<String>,
    /// Time until which repair waits for a silent node to return. Null if it does not wait.
    #[schema(format = DateTime)]
    waits_until: Option<String>,
}

/// A replica of a chunk.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct WhyReplicaRecord {
    node_id: String,
    /// `stored`, `assigned` or `deleting`.
    state: &'static str,
    /// Status of the node. Null if the node is unknown.
    node_status: Option<&'static str>,
    /// Description of how repair counts this replica.
    counts: &'static str,
}

/// A node and its data.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct WhyNode {
    /// `active`, `inactive`, `maintenance` or `draining`.
    status: &'static str,
    /// Desired state: `in_service`, `maintenance`, `draining` or `removed`.
    wanted: &'static str,
    /// State according to its heartbeats: `active` or `inactive`.
    observed: &'static str,
    /// Time since which the node sends no heartbeats. Null if it sends them.
    #[schema(format = DateTime)]
    silent_since: Option<String>,
    /// An operator decided not to wait for this node.
    written_off: bool,
    /// Time of the last heartbeat. Null if there was none.
    #[schema(format = DateTime)]
    last_heard: Option<String>,
    /// Time until which the node gets no new data that another node can store, because it repeatedly disconnects.
    /// Otherwise null.
    #[schema(format = DateTime)]
    held_until: Option<String>,
    /// Number of consecutive times that the node returned without staying connected. Null if `held_until` is null.
    returns: Option<u32>,
    /// Reason why no new chunks are placed on the node. Null if they can be.
    not_for_new_chunks: Option<String>,
    /// Reason why repair copies no chunks to the node. Null if it can.
    not_for_repair: Option<String>,
    /// Used share of its storage, with one decimal.
    used_percent: f64,
    /// Number of stored replicas on the node, of chunks that belong to a file.
    copies: i64,
    /// Size of the stored replicas on the node in bytes.
    bytes: i64,
    /// Number of tasks by class and type.
    tasks: Vec<WhyNodeTasks>,
    /// Progress of its drain, without the list of chunks. Null if the node is not draining.
    drain: Option<DrainRecord>,
    /// Repair is stopped because this node and others fell silent together.
    in_brake: bool,
}

impl From<Why> for WhyAnswer {
    fn from(why: Why) -> Self {
        let Why {
            summary,
            kind,
            id,
            obstacles,
            chunk,
            node,
            tasks,
            events,
            events_after,
        } = why;
        Self {
            summary,
            kind,
            id,
            obstacles,
            chunk: chunk.map(WhyChunk::from),
            node: node.map(WhyNode::from),
            tasks: tasks.into_iter().map(TaskRecord::from).collect(),
            events: events.into_iter().map(WatchEvent::from).collect(),
            events_after: events_after.get(),
        }
    }
}

impl From<ChunkFacts> for WhyChunk {
    fn from(facts: ChunkFacts) -> Self {
        let ChunkFacts {
            size,
            created_at,
            home,
            sharers,
            unreferenced_since,
            quarantine_until,
            replicas,
            wanted,
            sure,
            missing,
            class,
            lacking_since,
            waits_until,
        } = facts;
        Self {
            size: size.to_wire(),
            created_at: rfc3339(created_at),
            home: home.map(String::from),
            sharers,
            unreferenced_since: unreferenced_since.map(rfc3339),
            quarantine_until: quarantine_until.map(rfc3339),
            replicas: replicas.into_iter().map(WhyReplicaRecord::from).collect(),
            copies_wanted: wanted,
            copies_sure: sure,
            copies_missing: missing,
            class: class.map(|class| class.as_str()),
            lacking_since: lacking_since.map(rfc3339),
            waits_until: waits_until.map(rfc3339),
        }
    }
}

impl From<WhyReplica> for WhyReplicaRecord {
    fn from(replica: WhyReplica) -> Self {
        let WhyReplica {
            node,
            state,
            node_status,
            counts,
        } = replica;
        Self {
            node_id: node.into(),
            state: state.as_str(),
            node_status: node_status.map(|status| status.as_str()),
            counts,
        }
    }
}

impl From<NodeFacts> for WhyNode {
    fn from(facts: NodeFacts) -> Self {
        let NodeFacts {
            status,
            wanted,
            observed,
            silent_since,
            written_off,
            last_heard,
            flapping,
            not_for_new_chunks,
            not_for_repair,
            used_permille,
            usage: Usage { copies, bytes },
            tasks,
            drain,
            in_brake,
        } = facts;
        Self {
            status: status.as_str(),
            wanted,
            observed,
            silent_since: silent_since.map(rfc3339),
            written_off,
            last_heard: last_heard.map(rfc3339),
            held_until: flapping.map(|(until, _)| rfc3339(until)),
            returns: flapping.map(|(_, returns)| returns),
            not_for_new_chunks,
            not_for_repair,
            used_percent: used_permille as f64 / 10.0,
            copies: to_i64(copies),
            bytes: bytes.to_wire(),
            tasks: tasks.into_iter().map(WhyNodeTasks::convert).collect(),
            drain: drain.map(DrainRecord::from),
            in_brake,
        }
    }
}
