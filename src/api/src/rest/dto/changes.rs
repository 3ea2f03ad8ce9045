//! Converts bodies for changes and explanations.

use zephyrfs_core::row::Usage;
use zephyrfs_proto::coordinator::{WatchedReplica, WhyNodeTasks};
use zephyrfs_proto::rest::{
    DrainRecord, TaskRecord, WatchError, WatchEvent, WhyAnswer, WhyChunk, WhyNode, WhyReplicaRecord,
};
use zephyrfs_service::{ChangeDetails, ChunkFacts, NodeFacts, ServiceError, Why, WhyReplica};

use super::common::rfc3339;
use crate::convert::Convert;
use crate::error::error_status;
use crate::saturate::to_i64;

impl Convert<ChangeDetails> for WatchEvent {
    fn convert(details: ChangeDetails) -> Self {
        let ChangeDetails {
            index,
            at,
            kind,
            change,
            node,
            file,
            chunk,
            task,
            status,
            previous_status,
            reason,
            name,
            size,
            chunk_count,
            replicas,
            task_type,
            attempt,
            deadline,
            term,
            voters,
            learners,
        } = details;
        Self {
            index: index.get(),
            at: rfc3339(at),
            kind: kind.to_owned(),
            change: change.to_owned(),
            node_id: node.map(String::from),
            file_id: file.map(String::from),
            chunk_id: chunk.map(String::from),
            task_id: task.map(|id| id.to_string()),
            status: status.map(str::to_owned),
            previous_status: previous_status.map(str::to_owned),
            reason,
            name,
            size: size.map(|size| size.to_wire()),
            chunk_count,
            replicas: replicas.map(|replicas| replicas.into_iter().map(WatchedReplica::convert).collect()),
            task_type: task_type.map(str::to_owned),
            attempt,
            deadline: deadline.map(|deadline| deadline.as_unix_seconds()),
            term,
            voters,
            learners,
        }
    }
}

impl Convert<&ServiceError> for WatchError {
    fn convert(error: &ServiceError) -> Self {
        let oldest_index = match error {
            ServiceError::TooOld { oldest, .. } => Some(oldest.get()),
            _ => None,
        };
        Self {
            error: error_status(error).text.to_owned(),
            details: error.to_string(),
            oldest_index,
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
            replicas: replicas.into_iter().map(WhyReplicaRecord::convert).collect(),
            copies_wanted: wanted,
            copies_sure: sure,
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
