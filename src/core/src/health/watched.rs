//! Problems that the leader's watches find: missed mirrors, mass changes and failing receivers.

use serde::{Deserialize, Serialize};

use super::{Details, MassChange, Problem, ProblemKind};
use crate::row::Mirror;
use crate::units::ByteSize;

/// Findings of the leader's watches. Replicas exchange them, so fields may only be added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchFacts {
    /// The mirrors that have not succeeded for two periods, the latest miss first.
    pub missed_mirrors: Vec<Mirror>,
    /// The recent mass changes, one for each folder, the latest first.
    pub mass_changes: Vec<MassChange>,
    /// Id of each receiver whose last delivery failed, with the reason.
    pub failing_receivers: Vec<(String, String)>,
    /// Growth of the used space of all nodes in a day.
    pub daily_growth: ByteSize,
}

impl WatchFacts {
    /// Maximum length of each list.
    pub const MAX_ITEMS: usize = 50;

    pub(super) fn problems(&self) -> [Problem; 3] {
        [
            Problem {
                kind: ProblemKind::MirrorsMissed,
                count: self.missed_mirrors.len() as u64,
                details: Details::Mirrors(self.missed_mirrors.clone()),
            },
            Problem {
                kind: ProblemKind::MassChange,
                count: self.mass_changes.len() as u64,
                details: Details::MassChanges(self.mass_changes.clone()),
            },
            Problem {
                kind: ProblemKind::ReceiversFailing,
                count: self.failing_receivers.len() as u64,
                details: Details::Receivers(self.failing_receivers.clone()),
            },
        ]
    }
}
