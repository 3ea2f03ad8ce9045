//! Status of repair.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_core::repair::{Brake, ChunkCounts};
use zephyrfs_service::{BrakeRelease, PassReport, RepairStatistics, RepairStatus, RunningPass};

use super::time::rfc3339;
use crate::saturate::to_i64;

/// Status of repair.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct RepairRecord {
    /// Reason why repair is stopped. Null if it is not stopped.
    brake: Option<BrakeRecord>,
    /// Statistics of the leader since its election. Null if the replica that answers has received none recently.
    report: Option<ReportRecord>,
}

/// Repair is stopped because many nodes fell silent together.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct BrakeRecord {
    /// Time at which the first of them fell silent.
    #[schema(format = DateTime)]
    since: String,
    /// Ids of the silent nodes.
    silent: Vec<String>,
    /// Number of nodes that were active before.
    of: usize,
    /// Failure domains that are lost completely, such as `zone b`.
    domains: Vec<String>,
}

/// Repair statistics of the leader.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct ReportRecord {
    /// Last complete pass over all chunks. Null before the first one.
    last_pass: Option<PassRecord>,
    /// Current pass. Null between passes.
    running_pass: Option<RunningPassRecord>,
    /// Repair moves replicas from full to empty nodes.
    rebalancing: bool,
}

/// A complete pass over all chunks.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct PassRecord {
    /// Duration in seconds.
    took_seconds: f64,
    #[schema(format = DateTime)]
    ended: String,
    /// Number of chunks that belong to a file.
    chunks: u64,
    /// Number of chunks by their number of reliable replicas. `10` means ten or more.
    by_copies: BTreeMap<String, u64>,
    /// Pending and running work, by the `class` of its tasks.
    waiting: BTreeMap<&'static str, WaitingRecord>,
    /// Number of chunks with missing replicas that are not copied yet, because a silent node may return.
    awaiting_nodes: u64,
    /// Number of chunks with missing replicas that cannot be copied, because no replica is available.
    without_source: u64,
    /// Number of chunks without a confirmed replica. Clients may not have uploaded them yet.
    unconfirmed: u64,
}

/// Chunks with pending or running work.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct WaitingRecord {
    /// Number of chunks.
    chunks: u64,
    /// Bytes to copy or delete.
    bytes: i64,
    /// Longest waiting time in seconds when the pass ended. Null if unknown.
    oldest_seconds: Option<i64>,
}

/// A pass that has not finished.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct RunningPassRecord {
    /// Elapsed time in seconds.
    seconds: f64,
    /// Number of chunks checked so far.
    chunks: u64,
}

/// Result of resuming repair.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct ReleaseRepairResponse {
    /// Repair is no longer stopped.
    success: bool,
    message: String,
    /// Number of silent nodes that repair no longer waits for. 0 if repair was not stopped.
    nodes: u64,
    /// Number of nodes that are about to be considered silent. Repair still waits for them, and they may stop it again.
    late: usize,
    /// Reason why repair is still stopped. Null if it is not stopped.
    brake: Option<BrakeRecord>,
}

impl From<RepairStatus> for RepairRecord {
    fn from(RepairStatus { brake, statistics }: RepairStatus) -> Self {
        Self {
            brake: brake.map(|brake| BrakeRecord::from(Arc::unwrap_or_clone(brake))),
            report: statistics.map(ReportRecord::from),
        }
    }
}

impl From<Brake> for BrakeRecord {
    fn from(brake: Brake) -> Self {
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

impl From<RepairStatistics> for ReportRecord {
    fn from(statistics: RepairStatistics) -> Self {
        let RepairStatistics {
            last_pass,
            running_pass,
            rebalances,
        } = statistics;
        Self {
            last_pass: last_pass.map(PassRecord::from),
            running_pass: running_pass.map(|RunningPass { elapsed, chunks }| RunningPassRecord {
                seconds: elapsed.as_secs_f64(),
                chunks,
            }),
            rebalancing: rebalances,
        }
    }
}

impl From<PassReport> for PassRecord {
    fn from(PassReport { tally, took, ended }: PassReport) -> Self {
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
            (class.as_str(), record)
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

impl ReleaseRepairResponse {
    pub(in crate::rest) fn new(released: BrakeRelease) -> Self {
        let message = released.to_string();
        let BrakeRelease { nodes, late, brake } = released;
        Self {
            success: brake.is_none(),
            message,
            nodes,
            late,
            brake: brake.map(BrakeRecord::from),
        }
    }
}
