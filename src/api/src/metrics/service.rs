//! Metrics of watchers and repair, read during a scrape. Only the leader scans chunks, so only it has their counts.

use std::time::Duration;

use prometheus::Result;
use zephyrfs_core::copies::Condition;
use zephyrfs_core::health::{Diagnosis, ProblemKind};
use zephyrfs_core::repair::TaskClass;
use zephyrfs_service::{CutOff, PassReport, RepairReport, Service};

use super::declare::Scrape;

/// Maximum number of draining nodes with metrics, to limit the number of time series.
const MAX_DRAINS: usize = 100;

pub(super) fn read(service: &Service, scrape: &mut Scrape) -> Result<()> {
    let watchers = service.watch.watchers();
    scrape.gauge(
        "coordinator_watchers",
        "Number of connected watchers.",
        watchers.count() as f64,
    )?;
    scrape.counter(
        "coordinator_watch_events_total",
        "Number of changes sent to watchers.",
        watchers.sent(),
    )?;
    scrape.counters(
        "coordinator_watchers_cut_off_total",
        "Watches ended by the coordinator: `too_old`, `stalled`, `displaced`, `stopping`, `engine`.",
        ["reason"],
        CutOff::ALL.map(|reason| ([reason.as_str()], watchers.cut_off(reason))),
    )?;
    let assigned = service.repair.repair_bytes_assigned();
    scrape.counters(
        "coordinator_repair_bytes_total",
        "Bytes that this replica assigned to nodes for copying as the leader, by class.",
        ["class"],
        assigned.iter().map(|(class, bytes)| ([class.as_str()], *bytes)),
    )?;
    let Some(report) = service.repair.repair_report() else {
        return Ok(());
    };
    if let Some(Diagnosis { problems, answers }) = service.health.known_diagnosis() {
        let value = |kind: &ProblemKind| {
            let found = problems.iter().find(|problem| problem.kind == *kind);
            let count = found.map_or(0, |problem| problem.count);
            ([kind.as_str(), kind.severity().as_str()], count as f64)
        };
        scrape.gauges(
            "coordinator_problems",
            "Number of chunks or nodes with a condition that `coordinator status` shows, by kind. Leader \
         only.",
            ["kind", "severity"],
            ProblemKind::ALL.iter().map(value),
        )?;
        scrape.gauges(
            "coordinator_tolerated_failures",
            "Number of nodes or failure domains that may fail without making a file unreadable. Leader only.",
            ["level"],
            answers
                .may_fail
                .tolerance()
                .iter()
                .map(|(level, count)| ([*level], f64::from(*count))),
        )?;
        scrape.gauges(
            "coordinator_room_bytes",
            "Size of the new files that fit with all copies and the best spread. Leader only.",
            ["copies"],
            answers
                .room
                .iter()
                .map(|(copies, bytes)| ([copies.to_string()], bytes.get() as f64)),
        )?;
    }
    repair(&report, service.repair.chunks(), scrape)
}

fn repair(report: &RepairReport, chunks: u64, scrape: &mut Scrape) -> Result<()> {
    let drains = || report.drains.iter().take(MAX_DRAINS);
    let age = report.since.map_or(Duration::ZERO, |since| since.elapsed());
    scrape.gauge(
        "coordinator_repair_braked",
        "1 while repair is stopped because many nodes failed together, otherwise 0. Leader \
         only.",
        report.brake.is_some().into(),
    )?;
    scrape.gauge(
        "coordinator_repair_braked_nodes",
        "Number of inactive nodes that stop repair. Leader only.",
        report.brake.as_ref().map_or(0, |brake| brake.silent.len()) as f64,
    )?;
    scrape.gauge(
        "coordinator_deletions_waiting_chunks",
        "Number of unknown chunks that are kept until an operator approves their deletion. Leader \
         only.",
        report.waiting_deletions as f64,
    )?;
    scrape.gauge(
        "coordinator_nodes_unproven",
        "Number of nodes whose copies do not justify the deletion of others, because they restarted, \
         lost their disk, or share their id. Leader only.",
        report.unproven_nodes as f64,
    )?;
    scrape.gauge(
        "coordinator_rebalancing",
        "1 while copies move from full to empty nodes, otherwise 0. Leader only.",
        report.rebalances.into(),
    )?;
    scrape.gauge(
        "coordinator_repair_window_tasks",
        "Maximum number of concurrent non-urgent copies, and of concurrent deletions. Adapts to the \
         response time of the coordinator. Leader only.",
        report.window as f64,
    )?;
    scrape.gauges(
        "coordinator_drain_remaining_copies",
        "Number of copies that are left on a draining node. Leader only, at most 100 nodes.",
        ["node"],
        drains().map(|(node, usage)| ([node.as_str()], usage.copies as f64)),
    )?;
    scrape.gauges(
        "coordinator_drain_remaining_bytes",
        "Bytes that are left on a draining node. Leader only, at most 100 nodes.",
        ["node"],
        drains().map(|(node, usage)| ([node.as_str()], usage.bytes.get() as f64)),
    )?;
    scrape.gauge(
        "coordinator_patrol_progress_ratio",
        "Progress of the current pass over all chunks, from 0 to 1; 0 between passes. Leader only.",
        report.looked_at.min(chunks) as f64 / chunks.max(1) as f64,
    )?;
    scrape.gauge(
        "coordinator_patrol_lag_seconds",
        "Seconds since the counts of chunks were last complete, or since this replica became the \
         leader. Leader only.",
        age.as_secs_f64(),
    )?;
    // Without a complete pass, zeros would wrongly report that no chunk needs repair.
    let pass = report.last_pass.as_ref();
    pass.map_or(Ok(()), |pass| last_pass(pass, age, scrape))
}

/// The pass ended `age` ago.
fn last_pass(pass: &PassReport, age: Duration, scrape: &mut Scrape) -> Result<()> {
    let tally = &pass.tally;
    let waiting = |class| tally.waiting.get(&class).copied().unwrap_or_default();
    let waited = |since| (pass.ended.since(since).get() / 1_000 + age.as_secs()) as f64;
    let files = |health| tally.files.get(&health).copied().unwrap_or_default() as f64;
    scrape.gauges(
        "coordinator_files_at_risk",
        "Number of degraded, unavailable and lost files; a lower bound if files share chunks. Leader \
         only.",
        ["health"],
        [Condition::Degraded, Condition::Unavailable, Condition::Lost]
            .map(|health| ([health.as_str()], files(health))),
    )?;
    let versions = |health| tally.versions.get(&health).copied().unwrap_or_default() as f64;
    scrape.gauges(
        "coordinator_versions_at_risk",
        "Number of degraded, unavailable and lost versions whose affected chunks no current file has; a lower \
         bound. Leader only.",
        ["health"],
        [Condition::Degraded, Condition::Unavailable, Condition::Lost]
            .map(|health| ([health.as_str()], versions(health))),
    )?;
    scrape.gauges(
        "coordinator_chunks_by_copies",
        "Number of chunks by the number of copies on available nodes; 10 means 10 or more. Leader \
         only.",
        ["copies"],
        tally
            .by_copies
            .iter()
            .map(|(copies, chunks)| ([copies.to_string()], *chunks as f64)),
    )?;
    scrape.gauges(
        "coordinator_repair_waiting_chunks",
        "Number of chunks with pending or running copies or deletions by class. Leader only.",
        ["class"],
        TaskClass::ALL.map(|class| ([class.as_str()], waiting(class).chunks as f64)),
    )?;
    scrape.gauges(
        "coordinator_repair_waiting_bytes",
        "Bytes to be copied or deleted by class. Leader only.",
        ["class"],
        TaskClass::ALL.map(|class| ([class.as_str()], waiting(class).bytes.get() as f64)),
    )?;
    scrape.gauges(
        "coordinator_repair_oldest_waiting_seconds",
        "Waiting time of the oldest pending chunk in seconds by class. Leader only.",
        ["class"],
        TaskClass::ALL.map(|class| ([class.as_str()], waiting(class).oldest.map_or(0.0, waited))),
    )?;
    scrape.gauge(
        "coordinator_chunks_awaiting_nodes",
        "Number of under-replicated chunks that wait for the return of an inactive node, for example \
         one in maintenance. Leader only.",
        tally.awaiting_nodes as f64,
    )?;
    scrape.gauge(
        "coordinator_chunks_without_source",
        "Number of chunks that are unavailable or lost. Leader only.",
        tally.without_source as f64,
    )?;
    scrape.gauge(
        "coordinator_chunks_unconfirmed",
        "Number of chunks without a confirmed copy, for example during an upload. Leader only.",
        tally.unconfirmed as f64,
    )?;
    scrape.gauge(
        "coordinator_placement_violations",
        "Number of chunks whose copies share a failure domain although another one is available. \
         Leader only.",
        waiting(TaskClass::Misplaced).chunks as f64,
    )?;
    scrape.gauge(
        "coordinator_patrol_pass_seconds",
        "Duration of the last complete pass over all chunks in seconds. Leader only.",
        pass.took.as_secs_f64(),
    )
}
