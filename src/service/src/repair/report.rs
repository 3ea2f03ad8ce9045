//! Progress and findings of repair, for metrics, health checks and operators.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use zephyrfs_core::Usage;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{Brake, ChunkCounts, TaskClass};
use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_runtime::clock;

use super::alarm;

/// Progress and findings of repair on this replica. Only the leader scans chunks.
#[derive(Debug, Clone, Default)]
pub struct RepairReport {
    /// Set while repair is stopped.
    pub brake: Option<Arc<Brake>>,
    /// Last complete pass over all chunks on this replica.
    pub last_pass: Option<Arc<PassReport>>,
    /// End of the last pass; before, start of the first round in this term. `None` before that round.
    pub since: Option<Instant>,
    /// Copies that remain on draining nodes.
    pub drains: Vec<(NodeId, Usage)>,
    /// Start of the current pass.
    pub pass_began: Option<Instant>,
    /// Chunks scanned in the current pass.
    pub looked_at: u64,
    /// Unknown chunks that are kept until an operator decides.
    pub waiting_deletions: u64,
    /// Nodes whose copies do not justify the deletion of others.
    pub unproven_nodes: usize,
    /// Bytes that nodes were assigned to copy since this process started, by class.
    pub bytes_assigned: Vec<(TaskClass, u64)>,
    /// Copies are being moved from full nodes to emptier ones.
    pub rebalances: bool,
    /// Maximum number of concurrent non-urgent copies, adjusted so that clients are hardly affected.
    pub window: usize,
}

/// Result of a complete pass over all chunks.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PassReport {
    /// Findings.
    pub tally: ChunkCounts,
    /// Duration.
    pub took: Duration,
    /// End of the pass.
    pub ended: Timestamp,
}

/// Shared storage of the report.
#[derive(Debug, Default)]
pub(crate) struct RepairState(Mutex<TermReport>);

#[derive(Debug, Default)]
struct TermReport {
    /// Term of the report.
    term: u64,
    report: RepairReport,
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
    pub(super) fn set_brake(&self, term: u64, brake: Option<&Brake>) {
        let mut state = self.lock();
        if state.term != term {
            state.start_term(term);
        }
        let report = &mut state.report;
        match (&report.brake, brake) {
            (None, Some(brake)) => alarm::repair_stopped(brake),
            (Some(_), None) => alarm::repair_resumed(),
            (None, None) | (Some(_), Some(_)) => {}
        }
        report.brake = brake.map(|brake| Arc::new(brake.clone()));
    }

    /// Stores the number of unknown chunks that are kept until an operator decides, and logs a change.
    pub(super) fn set_waiting_deletions(&self, chunks: u64) {
        let report = &mut self.lock().report;
        if report.waiting_deletions == 0 && chunks > 0 {
            alarm::deletions_stopped(chunks);
        }
        report.waiting_deletions = chunks;
    }

    /// Stores the number of nodes whose copies do not justify the deletion of others.
    pub(super) fn set_unproven_nodes(&self, nodes: usize) {
        self.lock().report.unproven_nodes = nodes;
    }

    /// Stores the maximum number of concurrent non-urgent copies.
    pub(super) fn set_window(&self, window: usize) {
        self.lock().report.window = window;
    }

    /// Stores the progress of the current pass.
    pub(super) fn set_pass_progress(&self, began: Instant, chunks: u64, rebalances: bool) {
        let report = &mut self.lock().report;
        report.pass_began = Some(began);
        report.looked_at = chunks;
        report.rebalances = rebalances;
    }

    /// Stores the result of a completed pass.
    pub(super) fn finish_pass(&self, pass: PassReport) {
        let report = &mut self.lock().report;
        report.last_pass = Some(Arc::new(pass));
        report.since = Some(clock::now());
        report.pass_began = None;
        report.looked_at = 0;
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
            report: RepairReport {
                since: Some(clock::now()),
                bytes_assigned,
                ..RepairReport::default()
            },
        };
    }
}
