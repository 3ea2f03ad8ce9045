//! Converts the status of repair.

use std::collections::HashMap;
use std::sync::Arc;

use zephyrfs_core::Usage;
use zephyrfs_core::repair::{Brake, ChunkCounts};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{
    BrakeRecord, DeletionRecord, PassRecord, ReleaseRepairResponse, RepairRecord, ReportRecord,
    RunningPassRecord, UnknownChunksRecord, WaitingRecord,
};
use zephyrfs_service::{
    BrakeRelease, DataSummary, DeletionStatus, PassReport, RepairStatistics, RepairStatus, RunningPass,
};

use super::rfc3339;
use crate::convert::{Convert, Converted as _};
use crate::response_message::ResponseMessage;
use crate::saturate::{to_i64, to_u32};

impl ResponseMessage<RepairStatus> for wire::GetRepairStatusResponse {
    fn success(
        RepairStatus {
            brake,
            statistics,
            control,
            problems,
            summary,
        }: RepairStatus,
    ) -> Self {
        Self {
            brake: brake.map(|brake| self::brake(&brake)),
            report: statistics.map(self::report),
            problems: problems.into_iter().map(Convert::convert).collect(),
            paused: control.is_paused,
            summary: Some(summary.converted()),
            throttle_bytes_per_second: control.rate.map_or(0, to_i64),
        }
    }
}

impl Convert<DataSummary> for wire::DataSummary {
    fn convert(summary: DataSummary) -> Self {
        let seconds = |span: Millis| span.get().div_ceil(1_000);
        let by_health = summary.files_by_health.iter();
        Self {
            files: summary.files,
            files_by_health: by_health
                .map(|(health, files)| (health.as_str().to_owned(), *files))
                .collect(),
            repair_starts_in_seconds: summary.repair_starts_in.map(seconds),
            repair_ends_in_seconds: summary.repair_ends_in.map(seconds),
            usable_bytes: summary.usable.to_wire(),
            backup_interval_seconds: seconds(summary.backups.interval.into()),
            last_backup_at: summary.backups.last.map(Timestamp::as_unix_seconds),
        }
    }
}

impl ResponseMessage<String> for wire::RepairControlResponse {
    fn success(message: String) -> Self {
        Self { message }
    }
}

impl ResponseMessage<BrakeRelease> for wire::ReleaseRepairResponse {
    fn success(
        BrakeRelease {
            nodes, late, brake, ..
        }: BrakeRelease,
    ) -> Self {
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
        ..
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

fn pass(
    PassReport {
        tally, took, ended, ..
    }: PassReport,
) -> wire::RepairPass {
    let ChunkCounts {
        chunks,
        by_copies,
        waiting,
        awaiting_nodes,
        without_source,
        unconfirmed,
        ..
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

impl Convert<RepairStatus> for RepairRecord {
    fn convert(
        RepairStatus {
            brake,
            statistics,
            control,
            problems,
            summary,
        }: RepairStatus,
    ) -> Self {
        Self {
            brake: brake.map(|brake| BrakeRecord::convert(Arc::unwrap_or_clone(brake))),
            report: statistics.map(ReportRecord::convert),
            problems: Some(problems.into_iter().map(Convert::convert).collect()),
            paused: control.is_paused,
            summary: Some(summary.converted()),
            throttle_bytes_per_second: control.rate.map_or(0, to_i64),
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
            ..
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
    fn convert(
        PassReport {
            tally, took, ended, ..
        }: PassReport,
    ) -> Self {
        let ChunkCounts {
            chunks,
            by_copies,
            waiting,
            awaiting_nodes,
            without_source,
            unconfirmed,
            ..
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
        let BrakeRelease {
            nodes, late, brake, ..
        } = released;
        Self {
            success: brake.is_none(),
            message,
            nodes,
            late,
            brake: brake.map(BrakeRecord::convert),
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
            foreign,
            as_of,
            is_complete,
        } = status;
        Self {
            waiting: waiting.converted(),
            kept: kept.converted(),
            foreign_nodes: foreign.iter().map(ToString::to_string).collect(),
            as_of: is_complete.then(|| to_i64(as_of.as_millis())),
            unconfirmed_nodes: unconfirmed.iter().map(ToString::to_string).collect(),
        }
    }
}
