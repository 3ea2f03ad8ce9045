//! Converts the requests and events of watches.

use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{WatchError, WatchEvent};
use zephyrfs_service::{ChangeDetails, ChangedReplica, ServiceError, WatchItem};

use super::rfc3339;
use crate::convert::Convert;
use crate::error::error_status;
use crate::saturate::{to_i32, to_i64};

impl Convert<WatchItem> for wire::WatchEvent {
    fn convert(item: WatchItem) -> Self {
        let WatchItem {
            resume_after,
            details,
        } = item;
        Self {
            resume_after: resume_after.get(),
            ..details.map(|details| change(*details)).unwrap_or_default()
        }
    }
}

pub(super) fn change(details: ChangeDetails) -> wire::WatchEvent {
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
    let word = |word: Option<&str>| word.unwrap_or_default().to_owned();
    wire::WatchEvent {
        resume_after: 0,
        index: index.get(),
        at: at.as_unix_seconds(),
        kind: kind.to_owned(),
        change: change.to_owned(),
        node_id: node.map(String::from).unwrap_or_default(),
        file_id: file.map(String::from).unwrap_or_default(),
        chunk_id: chunk.map(String::from).unwrap_or_default(),
        task_id: task.map(|id| id.to_string()).unwrap_or_default(),
        status: word(status),
        previous_status: word(previous_status),
        reason: reason.unwrap_or_default(),
        name: name.unwrap_or_default(),
        size: size.map_or(0, ByteSize::to_wire),
        chunk_count: chunk_count.map_or(0, to_i64),
        replicas: replicas
            .unwrap_or_default()
            .into_iter()
            .map(Convert::convert)
            .collect(),
        task_type: word(task_type),
        attempt: attempt.map_or(0, to_i32),
        deadline: deadline.map_or(0, Timestamp::as_unix_seconds),
        term: term.unwrap_or_default(),
        voters: voters.unwrap_or_default(),
        learners: learners.unwrap_or_default(),
    }
}

impl Convert<ChangedReplica> for wire::WatchedReplica {
    fn convert(ChangedReplica { node, state }: ChangedReplica) -> Self {
        Self {
            node_id: node.into(),
            state: state.to_owned(),
        }
    }
}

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
            replicas: replicas
                .map(|replicas| replicas.into_iter().map(wire::WatchedReplica::convert).collect()),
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
