//! Converts the status of repair.

use std::collections::HashMap;

use zephyrfs_core::repair::{Brake, ChunkCounts};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{BrakeRelease, PassReport, RepairStatistics, RepairStatus, RunningPass};

use crate::response_message::ResponseMessage;
use crate::saturate::{to_i64, to_u32};

impl ResponseMessage<RepairStatus> for wire::GetRepairStatusResponse {
    fn success(RepairStatus { brake, statistics }: RepairStatus) -> Self {
        Self {
            brake: brake.map(|brake| self::brake(&brake)),
            report: statistics.map(self::report),
        }
    }
}

impl ResponseMessage<BrakeRelease> for wire::ReleaseRepairResponse {
    fn success(BrakeRelease { nodes, late, brake }: BrakeRelease) -> Self {
        Self {
            nodes,
            late: late as u64,
            brake: brake.map(|brake| self::brake(&brake)),
        }
    }
}

fn brake(brake: &Brake) -> wire::RepairBrake {
    let Brake {
        since,
        silent,
        of,
        domains,
    } = brake;
    wire::RepairBrake {
        since: since.as_unix_seconds(),
        silent: silent.iter().map(ToString::to_string).collect(),
        of: *of as u64,
        domains: domains.clone(),
    }
}

fn report(statistics: RepairStatistics) -> wire::RepairReport {
    let RepairStatistics {
        last_pass,
        running_pass,
        rebalances,
    } = statistics;
    wire::RepairReport {
        last_pass: last_pass.map(pass),
        running_pass: running_pass.map(|RunningPass { elapsed, chunks }| wire::RunningRepairPass {
            seconds: elapsed.as_secs_f64(),
            chunks,
        }),
        rebalancing: rebalances,
    }
}

fn pass(PassReport { tally, took, ended }: PassReport) -> wire::RepairPass {
    let ChunkCounts {
        chunks,
        by_copies,
        waiting,
        awaiting_nodes,
        without_source,
        unconfirmed,
    } = tally;
    let by_copies: HashMap<u32, u64> = by_copies
        .iter()
        .map(|(copies, chunks)| (to_u32(*copies), *chunks))
        .collect();
    let waiting = waiting.iter().map(|(class, waiting)| wire::RepairWork {
        class: class.as_str().to_owned(),
        chunks: waiting.chunks,
        bytes: waiting.bytes.to_wire(),
        oldest_seconds: waiting
            .oldest
            .map(|oldest| to_i64(ended.since(oldest).get() / 1_000)),
    });
    wire::RepairPass {
        took_seconds: took.as_secs_f64(),
        ended: ended.as_unix_seconds(),
        chunks,
        by_copies,
        waiting: waiting.collect(),
        awaiting_nodes,
        without_source,
        unconfirmed,
    }
}
