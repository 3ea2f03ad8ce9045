//! Converts the requests and events of watches.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{WatchError, WatchEvent};
use zephyrfs_service::{ChangeDetails, ChangedCopy, ServiceError, WatchItem};

use crate::convert::Convert;
use crate::error::error_status;

impl Convert<WatchItem> for wire::WatchEvent {
    fn convert(item: WatchItem) -> Self {
        let WatchItem {
            resume_after,
            details,
        } = item;
        Self {
            resume_after: resume_after.get(),
            ..details.map(|details| Self::convert(*details)).unwrap_or_default()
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

fields!(change: ChangeDetails => {
    index, at, kind, change, status, previous_status, reason, name, size, chunk_count, replicas, task_type,
    attempt, deadline, term, voters, learners,
    node_id: change.node,
    file_id: change.file,
    chunk_id: change.chunk,
    task_id: change.task,
} for wire::WatchEvent { resume_after: 0_u64 }, WatchEvent);

fields!(copy: ChangedCopy => { state, node_id: copy.node } for wire::WatchedReplica);
