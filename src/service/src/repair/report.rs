//! Progress and findings of repair, for metrics, health checks and operators.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use zephyrfs_core::health::{HistoryFacts, PlainFacts, WatchFacts};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{Brake, ChunkCounts, TaskClass};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_core::{Engine, Usage};
use zephyrfs_runtime::clock;

/// Progress and findings of repair on this replica. Only the leader scans chunks.
#[derive(Debug, Clone, Default)]
pub struct RepairReport {
    /// Set while repair is stopped.
    pub brake: Option<Arc<Brake>>,
    /// Counts of all chunks; `None` before the first pass has ended.
    pub last_pass: Option<Arc<PassReport>>,
    /// Last time at which the counts were complete; before, start of the first round in this term. `None` before that round.
    pub since: Option<Instant>,
    /// Copies that remain on draining nodes.
    pub drains: Vec<(NodeId, Usage)>,
    /// Start of the current pass.
    pub pass_began: Option<Instant>,
    /// Chunks scanned in the current pass.
    pub looked_at: u64,
    /// Unknown chunks that are kept until an operator decides.
    pub waiting_deletions: u64,
    /// Unreferenced chunks that wait for a newer backup.
    pub chunks_awaiting_backup: u64,
    /// Nodes whose copies do not justify the deletion of others.
    pub unproven_nodes: usize,
    /// Bytes that nodes were assigned to copy since this process started, by class.
    pub bytes_assigned: Vec<(TaskClass, u64)>,
    /// Copies are being moved from full nodes to emptier ones.
    pub rebalances: bool,
    /// Maximum number of concurrent non-urgent copies, adjusted so that clients are hardly affected.
    pub window: usize,
    /// The last attempt at a scheduled backup failed.
    pub backups_are_failing: bool,
    /// Scheduled backups.
    pub backups: BackupSchedule,
    /// The upgrade of the data version waits, because its backup has failed.
    pub upgrade_backup_is_failing: bool,
    /// Different numbers of copies that policies ask for.
    pub policy_copies: BTreeSet<u32>,
    /// Descriptions of the tokens and policies that cover a neighbour.
    pub wide_prefixes: Vec<String>,
    /// The room that versions take.
    pub history: HistoryFacts,
    /// The plain content in a cluster that encrypts.
    pub plain: PlainFacts,
    /// Findings of the leader's watches.
    pub watched: WatchFacts,
}

/// Scheduled backups of a replica.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupSchedule {
    /// Zero if there are none.
    pub interval: Duration,
    /// Time of the last one.
    pub last: Option<Timestamp>,
    /// They leave this machine.
    pub is_external: bool,
}

/// Counts of all chunks. A pass establishes them, and each round updates them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PassReport {
    /// Findings.
    pub tally: ChunkCounts,
    /// Duration of the last pass.
    pub took: Duration,
    /// Last time at which the counts were complete.
    pub ended: Timestamp,
    /// End of the first repair delay for an inactive node.
    pub delay_ends_at: Option<Timestamp>,
    /// Estimated time for the copies that repair is making.
    pub time_left: Option<Millis>,
}

/// Shared storage of the report.
#[derive(Debug, Default)]
pub(crate) struct RepairState(Mutex<TermReport>);

#[derive(Debug, Default)]
struct TermReport {
    /// Term of the report.
    term: u64,
    report: RepairReport,
    has_logged_brake: bool,
    has_coding_policy: bool,
}

impl RepairState {
    /// Returns the findings of this replica as leader of a term; `None` if there was no round in that term.
    pub(crate) fn report_of(&self, term: u64) -> Option<RepairReport> {
        let state = self.lock();
        (state.term == term).then(|| state.report.clone())
    }

    /// Returns the bytes that nodes were assigned to copy, by class, for all terms.
    pub(crate) fn bytes_assigned(&self) -> Vec<(TaskClass, u64)> {
        self.lock().report.bytes_assigned.clone()
    }

    /// Stores the state of the brake at the start of a round and logs a change. The first round of a term discards the
    /// findings of earlier terms, which are outdated.
    ///
    /// After an election, nodes may look late only because no leader has recorded their heartbeats. That needs no operator, so
    /// the log waits until the leader `has_heard_nodes`.
    pub(super) fn set_brake(&self, term: u64, brake: Option<&Brake>, has_heard_nodes: bool) {
        let mut state = self.lock();
        if state.term != term {
            state.start_term(term);
        }
        match brake {
            Some(brake) if has_heard_nodes && !state.has_logged_brake => {
                log_repair_stopped(brake);
                state.has_logged_brake = true;
            }
            None if state.has_logged_brake => {
                log_repair_resumed();
                state.has_logged_brake = false;
            }
            Some(_) | None => {}
        }
        state.report.brake = brake.map(|brake| Arc::new(brake.clone()));
    }

    /// Stores the number of unknown chunks that are kept until an operator decides, and logs a change.
    pub(super) fn set_waiting_deletions(&self, chunks: u64) {
        let report = &mut self.lock().report;
        if report.waiting_deletions == 0 && chunks > 0 {
            log_deletions_stopped(chunks);
        }
        report.waiting_deletions = chunks;
    }

    /// Stores the number of unreferenced chunks that wait for a newer backup.
    pub(super) fn set_awaiting_backup(&self, chunks: u64) {
        self.lock().report.chunks_awaiting_backup = chunks;
    }

    /// Returns the state of scheduled backups.
    pub(super) fn backups(&self) -> BackupSchedule {
        self.lock().report.backups
    }

    /// Stores the number of nodes whose copies do not justify the deletion of others.
    pub(super) fn set_unproven_nodes(&self, nodes: usize) {
        self.lock().report.unproven_nodes = nodes;
    }

    /// Stores the result of the last scheduled backup, which the other replicas learn with the statistics.
    pub(crate) fn set_backups_failing(&self, are_failing: bool) {
        self.lock().report.backups_are_failing = are_failing;
    }

    /// Stores the state of scheduled backups, likewise.
    pub(crate) fn set_backups(&self, backups: BackupSchedule) {
        self.lock().report.backups = backups;
    }

    /// Stores the result of the backup before an upgrade, likewise.
    pub(crate) fn set_upgrade_backup_failing(&self, is_failing: bool) {
        self.lock().report.upgrade_backup_is_failing = is_failing;
    }

    /// Stores the different numbers of copies that policies ask for.
    pub(super) fn set_policy_copies(&self, policy_copies: BTreeSet<u32>) {
        self.lock().report.policy_copies = policy_copies;
    }

    pub(super) fn set_wide_prefixes(&self, prefixes: Vec<String>) {
        self.lock().report.wide_prefixes = prefixes;
    }

    /// Stores the room that versions take.
    pub(super) fn set_history(&self, history: HistoryFacts) {
        self.lock().report.history = history;
    }

    pub(super) fn set_plain(&self, plain: PlainFacts) {
        self.lock().report.plain = plain;
    }

    pub(super) fn update_watched(&self, update: impl FnOnce(&mut WatchFacts)) {
        update(&mut self.lock().report.watched);
    }

    pub(super) fn history_size(&self) -> ByteSize {
        self.lock().report.history.bytes
    }

    /// Stores whether a policy asks for shards.
    pub(super) fn set_has_coding_policy(&self, has_any: bool) {
        self.lock().has_coding_policy = has_any;
    }

    /// Returns true if a policy asks for shards.
    pub(super) fn has_coding_policy(&self) -> bool {
        self.lock().has_coding_policy
    }

    /// Returns the highest number of copies that a policy asks for; 0 without one.
    pub(super) fn most_copies(&self) -> usize {
        self.lock()
            .report
            .policy_copies
            .last()
            .map_or(0, |copies| *copies as usize)
    }

    /// Stores the maximum number of concurrent non-urgent copies.
    pub(super) fn set_window(&self, window: usize) {
        self.lock().report.window = window;
    }

    /// Stores the progress of the current pass.
    pub(super) fn set_pass_progress(&self, began: Option<Instant>, chunks: u64, rebalances: bool) {
        let report = &mut self.lock().report;
        report.pass_began = began;
        report.looked_at = chunks;
        report.rebalances = rebalances;
    }

    /// Stores the counts. Their age keeps growing unless they are complete.
    pub(super) fn set_counts(&self, mut pass: PassReport, is_complete: bool) {
        let report = &mut self.lock().report;
        match &report.last_pass {
            _ if is_complete => report.since = Some(clock::now()),
            Some(last) => pass.ended = last.ended,
            // The first pass may lack any change since its start.
            None => pass.ended = pass.ended.minus(pass.took.into()),
        }
        report.last_pass = Some(Arc::new(pass));
    }

    /// Adds bytes that nodes were assigned to copy.
    pub(super) fn add_bytes(&self, class: TaskClass, bytes: ByteSize) {
        let told = &mut self.lock().report.bytes_assigned;
        match told.iter_mut().find(|(known, _)| *known == class) {
            Some((_, sum)) => *sum += bytes.get(),
            None => told.push((class, bytes.get())),
        }
    }

    /// Stores the copies that remain on draining nodes.
    pub(super) fn set_drains(&self, drains: Vec<(NodeId, Usage)>) {
        self.lock().report.drains = drains;
    }

    fn lock(&self) -> MutexGuard<'_, TermReport> {
        self.0.lock()
    }
}

impl TermReport {
    fn start_term(&mut self, term: u64) {
        let bytes_assigned = std::mem::take(&mut self.report.bytes_assigned);
        *self = Self {
            term,
            has_logged_brake: false,
            has_coding_policy: self.has_coding_policy,
            report: RepairReport {
                since: Some(clock::now()),
                bytes_assigned,
                backups_are_failing: self.report.backups_are_failing,
                backups: self.report.backups,
                upgrade_backup_is_failing: self.report.upgrade_backup_is_failing,
                ..RepairReport::default()
            },
        };
    }
}

/// Maximum number of silent nodes in the log message; the list of nodes shows all of them.
const MAX_LOGGED_NODES: usize = 10;

/// Logs that repair stopped, and what to do.
fn log_repair_stopped(brake: &Brake) {
    let named: Vec<&str> = brake
        .silent
        .iter()
        .take(MAX_LOGGED_NODES)
        .map(|node| node.as_str())
        .collect();
    tracing::error!(
        silent = brake.silent.len(),
        of = brake.of,
        domains = brake.domains.join(", "),
        nodes = named.join(", "),
        "Repair stopped: too many nodes failed together. It resumes when they return; if they are lost, run \
         `coordinator repair release`"
    );
}

/// Logs that repair resumed.
fn log_repair_resumed() {
    tracing::info!("Repair resumed");
}

/// Logs that unknown chunks are kept until an operator decides.
fn log_deletions_stopped(chunks: u64) {
    tracing::error!(
        chunks,
        "Nodes may have chunks that no known file contains. They are kept: the state may be lost or too old. \
         See `coordinator deletions status`, then run `coordinator deletions approve` or `keep`"
    );
}

/// Statistics of the leader since its election. Replicas of two versions exchange them, so fields may only be added.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairStatistics {
    /// Counts of all chunks; `None` before the first pass has ended.
    pub last_pass: Option<PassReport>,
    /// Current pass; `None` between passes.
    pub running_pass: Option<RunningPass>,
    /// Copies are being moved from full nodes to emptier ones.
    pub rebalances: bool,
    /// Unknown chunks that are kept until an operator decides.
    pub waiting_deletions: u64,
    /// Unreferenced chunks that wait for a newer backup.
    pub chunks_awaiting_backup: u64,
    /// The last attempt at a scheduled backup failed.
    pub backups_are_failing: bool,
    /// Scheduled backups.
    pub backups: BackupSchedule,
    /// The upgrade of the data version waits, because its backup has failed.
    pub upgrade_backup_is_failing: bool,
    /// Different numbers of copies that policies ask for.
    pub policy_copies: BTreeSet<u32>,
    /// Descriptions of the tokens and policies that cover a neighbour.
    pub wide_prefixes: Vec<String>,
    /// The room that versions take.
    pub history: HistoryFacts,
    /// The plain content in a cluster that encrypts.
    pub plain: PlainFacts,
    /// Findings of the leader's watches.
    pub watched: WatchFacts,
}

/// A pass that has not finished.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunningPass {
    /// Time since its start.
    pub elapsed: Duration,
    /// Chunks checked so far.
    pub chunks: u64,
}

impl From<RepairReport> for RepairStatistics {
    fn from(report: RepairReport) -> Self {
        Self {
            last_pass: report.last_pass.as_deref().cloned(),
            running_pass: report.pass_began.map(|began| RunningPass {
                elapsed: clock::since(began),
                chunks: report.looked_at,
            }),
            rebalances: report.rebalances,
            waiting_deletions: report.waiting_deletions,
            chunks_awaiting_backup: report.chunks_awaiting_backup,
            backups_are_failing: report.backups_are_failing,
            backups: report.backups,
            upgrade_backup_is_failing: report.upgrade_backup_is_failing,
            policy_copies: report.policy_copies,
            wide_prefixes: report.wide_prefixes,
            history: report.history,
            plain: report.plain,
            watched: report.watched,
        }
    }
}

impl RepairState {
    /// Sends the statistics of this replica as the leader of a term to the others.
    pub(super) fn share(&self, engine: &dyn Engine, term: u64) {
        let Some(report) = self.report_of(term) else {
            return;
        };
        match serde_json::to_vec(&RepairStatistics::from(report)) {
            Ok(report) => engine.share_report(term, report),
            Err(error) => {
                tracing::warn!(%error, "Cannot share the repair statistics with the other replicas")
            }
        }
    }

    /// Returns the statistics of the leader; `None` if this replica has received none recently.
    pub(crate) fn statistics(&self, engine: &dyn Engine) -> Option<RepairStatistics> {
        let status = engine.status();
        if status.leads {
            let report = self.report_of(status.term);
            return Some(report.unwrap_or_default().into());
        }
        let report = engine.leader_report()?;
        serde_json::from_slice(&report)
            .inspect_err(|error| tracing::debug!(%error, "Cannot read the repair statistics of the leader"))
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{ChunkCounts, PassReport, RepairState, Timestamp};

    #[test]
    fn incomplete_counts_are_as_old_as_the_first_pass() {
        let state = RepairState::default();
        for (now, is_complete, expected) in [(100, false, 40), (200, false, 40), (300, true, 300)] {
            let pass = PassReport {
                tally: ChunkCounts::default(),
                took: Duration::from_millis(60),
                ended: Timestamp::from_millis(now),
                delay_ends_at: None,
                time_left: None,
            };
            state.set_counts(pass, is_complete);
            let stored = state.lock().report.last_pass.clone().unwrap();
            assert_eq!(stored.ended, Timestamp::from_millis(expected));
        }
    }
}
