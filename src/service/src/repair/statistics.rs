//! Statistics of repair for operators. Only the leader scans chunks, so it shares them with the other replicas.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{PassReport, RepairReport};
use crate::state::Service;

/// Statistics of the leader since its election. Replicas of two versions exchange them, so fields may only be added.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairStatistics {
    /// Last complete pass over all chunks; `None` before the first.
    pub last_pass: Option<PassReport>,
    /// Current pass; `None` between passes.
    pub running_pass: Option<RunningPass>,
    /// Copies are being moved from full nodes to emptier ones.
    pub rebalances: bool,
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
                elapsed: began.elapsed(),
                chunks: report.looked_at,
            }),
            rebalances: report.rebalances,
        }
    }
}

impl Service {
    /// Sends the statistics of this replica as the leader of a term to the others.
    pub(super) fn share_repair_statistics(&self, term: u64) {
        let Some(report) = self.repair_state.report_of(term) else {
            return;
        };
        match serde_json::to_vec(&RepairStatistics::from(report)) {
            Ok(report) => self.engine.share_report(term, report),
            Err(error) => {
                tracing::warn!(%error, "Cannot share the repair statistics with the other replicas")
            }
        }
    }

    /// Returns the statistics of the leader; `None` if this replica has received none recently.
    pub(crate) fn repair_statistics(&self) -> Option<RepairStatistics> {
        let status = self.engine.status();
        if status.leads {
            let report = self.repair_state.report_of(status.term);
            return Some(report.unwrap_or_default().into());
        }
        let report = self.engine.leader_report()?;
        serde_json::from_slice(&report)
            .inspect_err(|error| tracing::debug!(%error, "Cannot read the repair statistics of the leader"))
            .ok()
    }
}
