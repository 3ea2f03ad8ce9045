//! Converts explanations.

use zephyrfs_core::row::Usage;
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::WhyNodeTasks;
use zephyrfs_proto::rest::{
    DrainRecord, TaskRecord, WatchEvent, WhyAnswer, WhyChunk, WhyNode, WhyReplicaRecord,
};
use zephyrfs_service::{ChunkFacts, NodeFacts, TaskCount, Why, WhyReplica};

use super::rfc3339;
use super::tasks::task_record;
use super::watch::change;
use crate::convert::Convert;
use crate::response_message::ResponseMessage;
use crate::saturate::{to_i64, to_u32};

impl ResponseMessage<Why> for wire::WhyResponse {
    fn success(why: Why) -> Self {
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
            success: true,
            message: String::new(),
            summary,
            kind: kind.to_owned(),
            id,
            obstacles,
            chunk: chunk.map(why_chunk),
            node: node.map(why_node),
            tasks: tasks.into_iter().map(task_record).collect(),
            events: events.into_iter().map(change).collect(),
            events_after: events_after.get(),
        }
    }
}

/// Returns Unix seconds, or 0 if there is no time.
fn seconds(time: Option<Timestamp>) -> i64 {
    time.map_or(0, Timestamp::as_unix_seconds)
}

fn why_chunk(facts: ChunkFacts) -> wire::WhyChunk {
    let ChunkFacts {
        size,
        created_at,
        home,
        sharers,
        unreferenced_since,
        quarantine_until,
        replicas,
        wanted,
        available,
        missing,
        class,
        lacking_since,
        waits_until,
    } = facts;
    wire::WhyChunk {
        size: size.to_wire(),
        created_at: created_at.as_unix_seconds(),
        home: home.map(|home| String::from(home.public())).unwrap_or_default(),
        sharers,
        unreferenced_since: seconds(unreferenced_since),
        quarantine_until: seconds(quarantine_until),
        replicas: replicas.into_iter().map(why_replica).collect(),
        copies_wanted: to_u32(wanted),
        copies_sure: to_u32(available),
        copies_missing: to_u32(missing),
        class: class.map_or("", |class| class.as_str()).to_owned(),
        lacking_since: seconds(lacking_since),
        waits_until: seconds(waits_until),
    }
}

fn why_replica(replica: WhyReplica) -> wire::WhyReplica {
    let WhyReplica {
        node,
        state,
        node_status,
        counts,
    } = replica;
    wire::WhyReplica {
        node_id: node.into(),
        state: state.as_str().to_owned(),
        node_status: node_status.map_or("unknown", |status| status.as_str()).to_owned(),
        counts: counts.to_owned(),
    }
}

fn why_node(facts: NodeFacts) -> wire::WhyNode {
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
    wire::WhyNode {
        status: status.to_string(),
        wanted: wanted.to_owned(),
        observed: observed.to_owned(),
        silent_since: seconds(silent_since),
        written_off,
        last_heard: seconds(last_heard),
        held_until: flapping.map(|(until, _)| until.as_unix_seconds()),
        returns: flapping.map(|(_, returns)| returns),
        not_for_new_chunks: not_for_new_chunks.unwrap_or_default(),
        not_for_repair: not_for_repair.unwrap_or_default(),
        used_permille: to_u32(used_permille),
        copies,
        bytes: bytes.to_wire(),
        tasks: tasks.into_iter().map(wire::WhyNodeTasks::convert).collect(),
        drain: drain.map(wire::GetDrainStatusResponse::success),
        in_brake,
    }
}

impl Convert<TaskCount> for wire::WhyNodeTasks {
    fn convert(TaskCount { class, kind, tasks }: TaskCount) -> Self {
        Self {
            class: class.as_str().to_owned(),
            r#type: kind.as_str().to_owned(),
            tasks,
        }
    }
}

impl Convert<Why> for WhyAnswer {
    fn convert(why: Why) -> Self {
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
            kind: kind.to_owned(),
            id,
            obstacles,
            chunk: chunk.map(WhyChunk::convert),
            node: node.map(WhyNode::convert),
            tasks: tasks.into_iter().map(TaskRecord::convert).collect(),
            events: events.into_iter().map(WatchEvent::convert).collect(),
            events_after: events_after.get(),
        }
    }
}

impl Convert<ChunkFacts> for WhyChunk {
    fn convert(facts: ChunkFacts) -> Self {
        let ChunkFacts {
            size,
            created_at,
            home,
            sharers,
            unreferenced_since,
            quarantine_until,
            replicas,
            wanted,
            available,
            missing,
            class,
            lacking_since,
            waits_until,
        } = facts;
        Self {
            size: size.to_wire(),
            created_at: rfc3339(created_at),
            home: home.map(|home| String::from(home.public())),
            sharers,
            unreferenced_since: unreferenced_since.map(rfc3339),
            quarantine_until: quarantine_until.map(rfc3339),
            replicas: replicas.into_iter().map(WhyReplicaRecord::convert).collect(),
            copies_wanted: wanted,
            copies_sure: available,
            copies_missing: missing,
            class: class.map(|class| class.as_str().to_owned()),
            lacking_since: lacking_since.map(rfc3339),
            waits_until: waits_until.map(rfc3339),
        }
    }
}

impl Convert<WhyReplica> for WhyReplicaRecord {
    fn convert(replica: WhyReplica) -> Self {
        let WhyReplica {
            node,
            state,
            node_status,
            counts,
        } = replica;
        Self {
            node_id: node.into(),
            state: state.as_str().to_owned(),
            node_status: node_status.map(|status| status.as_str().to_owned()),
            counts: counts.to_owned(),
        }
    }
}

impl Convert<NodeFacts> for WhyNode {
    fn convert(facts: NodeFacts) -> Self {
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
            status: status.as_str().to_owned(),
            wanted: wanted.to_owned(),
            observed: observed.to_owned(),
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
            drain: drain.map(DrainRecord::convert),
            in_brake,
        }
    }
}
