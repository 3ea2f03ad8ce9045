//! Converts bodies for repair, tasks and deletions.

use std::sync::Arc;

use zephyrfs_core::Usage;
use zephyrfs_core::repair::{Brake, ChunkCounts};
use zephyrfs_proto::rest::{
    BrakeRecord, DeletionRecord, PassRecord, ReleaseRepairResponse, RepairRecord, ReportRecord,
    RunningPassRecord, TaskRecord, UnknownChunksRecord, WaitingRecord,
};
use zephyrfs_service::{
    BrakeRelease, DeletionStatus, PassReport, RepairStatistics, RepairStatus, RunningPass, TaskDetails,
};

use super::common::rfc3339;
use crate::convert::{Convert, Converted as _};
use crate::saturate::to_i64;

impl Convert<RepairStatus> for RepairRecord {
    fn convert(RepairStatus { brake, statistics }: RepairStatus) -> Self {
        Self {
            brake: brake.map(|brake| BrakeRecord::convert(Arc::unwrap_or_clone(brake))),
            report: statistics.map(ReportRecord::convert),
        }
    }
}

impl Convert<Brake> for BrakeRecord {
    fn convert(brake: Brake) -> Self {
        let Brake {
            since,
            silent,
            of,
            domains,
        } = brake;
        Self {
            since: rfc3339(since),
            silent: silent.into_iter().map(String::from).collect(),
            of,
            domains,
        }
    }
}

impl Convert<RepairStatistics> for ReportRecord {
    fn convert(statistics: RepairStatistics) -> Self {
        let RepairStatistics {
            last_pass,
            running_pass,
            rebalances,
        } = statistics;
        Self {
            last_pass: last_pass.map(PassRecord::convert),
            running_pass: running_pass.map(|RunningPass { elapsed, chunks }| RunningPassRecord {
                seconds: elapsed.as_secs_f64(),
                chunks,
            }),
            rebalancing: rebalances,
        }
    }
}

impl Convert<PassReport> for PassRecord {
    fn convert(PassReport { tally, took, ended }: PassReport) -> Self {
        let ChunkCounts {
            chunks,
            by_copies,
            waiting,
            awaiting_nodes,
            without_source,
            unconfirmed,
        } = tally;
        let waiting = waiting.iter().map(|(class, waiting)| {
            let oldest = waiting
                .oldest
                .map(|oldest| to_i64(ended.since(oldest).get() / 1_000));
            let record = WaitingRecord {
                chunks: waiting.chunks,
                bytes: waiting.bytes.to_wire(),
                oldest_seconds: oldest,
            };
            (class.as_str().to_owned(), record)
        });
        Self {
            took_seconds: took.as_secs_f64(),
            ended: rfc3339(ended),
            chunks,
            by_copies: by_copies
                .iter()
                .map(|(copies, chunks)| (copies.to_string(), *chunks))
                .collect(),
            waiting: waiting.collect(),
            awaiting_nodes,
            without_source,
            unconfirmed,
        }
    }
}

impl Convert<BrakeRelease> for ReleaseRepairResponse {
    fn convert(released: BrakeRelease) -> Self {
        let message = released.to_string();
        let BrakeRelease { nodes, late, brake } = released;
        Self {
            success: brake.is_none(),
            message,
            nodes,
            late,
            brake: brake.map(BrakeRecord::convert),
        }
    }
}

impl Convert<TaskDetails> for TaskRecord {
    fn convert(task: TaskDetails) -> Self {
        let TaskDetails {
            id,
            kind,
            chunk,
            node,
            state,
            reason,
            class,
            source,
            attempt,
            created_at,
            deadline,
        } = task;
        Self {
            id: id.to_string(),
            kind: kind.to_owned(),
            chunk_id: chunk.into(),
            node_id: node.into(),
            state: state.to_owned(),
            reason,
            class: class.as_str().to_owned(),
            source_node_id: source.map(String::from),
            attempt,
            created_at: created_at.as_unix_seconds(),
            deadline: deadline.as_unix_seconds(),
        }
    }
}

impl Convert<Usage> for UnknownChunksRecord {
    fn convert(usage: Usage) -> Self {
        Self {
            chunks: to_i64(usage.copies),
            bytes: usage.bytes.to_wire(),
        }
    }
}

impl Convert<DeletionStatus> for DeletionRecord {
    fn convert(status: DeletionStatus) -> Self {
        let DeletionStatus {
            waiting,
            kept,
            unconfirmed,
        } = status;
        Self {
            waiting: waiting.converted(),
            kept: kept.converted(),
            unconfirmed_nodes: unconfirmed.iter().map(ToString::to_string).collect(),
        }
    }
}
