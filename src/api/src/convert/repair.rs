//! Converts the status of repair.

use std::collections::BTreeMap;
use std::sync::Arc;

use zephyrfs_core::Usage;
use zephyrfs_core::repair::{Brake, TaskClass};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{
    BrakeRecord, DeletionRecord, PassRecord, ReleaseRepairResponse, RepairRecord, ReportRecord,
    RunningPassRecord, UnknownChunksRecord, WaitingRecord,
};
use zephyrfs_service::{
    BrakeRelease, DataSummary, DeletionStatus, PassReport, RepairStatistics, RepairStatus, RunningPass,
};

use crate::convert::Convert;

impl Convert<DataSummary> for wire::DataSummary {
    fn convert(summary: DataSummary) -> Self {
        let seconds = |span: Millis| span.get().div_ceil(1_000);
        let answers = summary.answers;
        let by_health = summary.files_by_health.iter();
        Self {
            files: summary.files,
            surviving_backup_at: answers.backup.complete_until().map(Timestamp::as_unix_seconds),
            backup: Some(Convert::convert(answers.backup)),
            can_read: Some(Convert::convert(answers.read)),
            can_store: Some(Convert::convert(answers.store)),
            tolerated_failures: answers
                .may_fail
                .tolerance()
                .iter()
                .map(|(level, count)| ((*level).to_owned(), (*count).into()))
                .collect(),
            may_fail: Some(Convert::convert(answers.may_fail)),
            room_bytes: answers
                .room
                .iter()
                .map(|(copies, bytes)| (copies.to_string(), bytes.to_wire()))
                .collect(),
            files_by_health: by_health
                .map(|(health, files)| (health.as_str().to_owned(), *files))
                .collect(),
            versions_by_health: summary
                .versions_by_health
                .iter()
                .map(|(health, versions)| (health.as_str().to_owned(), *versions))
                .collect(),
            history_bytes: summary.history.to_wire(),
            repair_starts_in_seconds: summary.repair_starts_in.map(seconds),
            repair_ends_in_seconds: summary.repair_ends_in.map(seconds),
            usable_bytes: summary.usable.to_wire(),
            backup_interval_seconds: seconds(summary.backups.interval.into()),
            last_backup_at: summary.backups.last.map(Timestamp::as_unix_seconds),
        }
    }
}

fields!(status: RepairStatus => {
    brake: status.brake.map(Arc::unwrap_or_clone),
    report: status.statistics,
    paused: status.control.is_paused,
    summary: Some(status.summary),
    throttle_bytes_per_second: status.control.rate,
} for wire::GetRepairStatusResponse { problems }, RepairRecord { problems: Some(status.problems) });

fields!(text: String => { message: text } for wire::RepairControlResponse);

fields!(released: BrakeRelease => {
    nodes, late, brake,
} for wire::ReleaseRepairResponse, ReleaseRepairResponse {
    success: released.brake.is_none(),
    message: released.to_string(),
});

fields!(brake: Brake => {
    since, of, domains,
    silent: Vec::from_iter(brake.silent),
} for wire::RepairBrake, BrakeRecord);

fields!(statistics: RepairStatistics => {
    last_pass, running_pass,
    rebalancing: statistics.rebalances,
} for wire::RepairReport, ReportRecord);

fields!(pass: RunningPass => {
    chunks,
    seconds: pass.elapsed.as_secs_f64(),
} for wire::RunningRepairPass, RunningPassRecord);

fields!(pass: PassReport => {
    ended,
    took_seconds: pass.took.as_secs_f64(),
    chunks: pass.tally.chunks,
    awaiting_nodes: pass.tally.awaiting_nodes,
    without_source: pass.tally.without_source,
    unconfirmed: pass.tally.unconfirmed,
} for wire::RepairPass {
    waiting: Vec::from_iter(waiting(&pass)),
    by_copies: pass.tally.by_copies,
}, PassRecord {
    waiting: BTreeMap::from_iter(waiting(&pass).map(|work| (work.class, work))),
    by_copies: BTreeMap::from_iter(pass.tally.by_copies.iter().map(|(copies, n)| (copies.to_string(), *n))),
});

struct Work {
    class: TaskClass,
    chunks: u64,
    bytes: ByteSize,
    oldest_seconds: Option<u64>,
}

fn waiting(pass: &PassReport) -> impl Iterator<Item = Work> {
    pass.tally.waiting.iter().map(|(&class, work)| Work {
        class,
        chunks: work.chunks,
        bytes: work.bytes,
        oldest_seconds: work.oldest.map(|oldest| pass.ended.since(oldest).get() / 1_000),
    })
}

fields!(work: Work => { chunks, bytes, oldest_seconds } for wire::RepairWork { class }, WaitingRecord);

fields!(usage: Usage => { bytes, chunks: usage.copies } for UnknownChunksRecord);

fields!(status: DeletionStatus => {
    waiting, kept, is_on_hold,
    foreign_nodes: status.foreign,
    as_of: status.is_complete.then(|| status.as_of.as_millis()),
    unconfirmed_nodes: status.unconfirmed,
} for DeletionRecord);
