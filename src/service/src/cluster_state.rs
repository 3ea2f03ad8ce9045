//! State of the cluster that decides about deletions, as this replica last read it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use zephyrfs_core::row::{ClusterRow, DataSettings};
use zephyrfs_runtime::clock;

use crate::policy::Policy;

/// The state is read again after this time.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The state, as this replica last read it.
#[derive(Debug, Default)]
pub(crate) struct ClusterState(RwLock<Known>);

#[derive(Debug, Clone, Default)]
struct Known {
    row: Option<ClusterRow>,
    /// Settings of this replica with those of the cluster.
    policy: Option<Arc<Policy>>,
    read_at: Option<Instant>,
    /// The replicas are configured differently, and that was logged.
    has_logged_difference: bool,
}

impl ClusterState {
    /// Returns the last known state; `None` if no leader has supervised the cluster yet.
    pub(crate) fn get(&self) -> Option<ClusterRow> {
        self.0.read().row.clone()
    }

    /// Returns the settings of the cluster; `None` until a leader has stored them. The row can exist before.
    pub(crate) fn settings(&self) -> Option<DataSettings> {
        let settings = self.0.read().row.as_ref()?.settings;
        (settings != DataSettings::default()).then_some(settings)
    }

    pub(crate) fn is_old(&self) -> bool {
        let known = self.0.read();
        known
            .read_at
            .is_none_or(|read_at| clock::since(read_at) >= MAX_AGE)
    }

    /// Returns the settings in effect, if the state was read.
    pub(crate) fn policy(&self) -> Option<Arc<Policy>> {
        self.0.read().policy.clone()
    }

    pub(crate) fn set(&self, row: Option<ClusterRow>, configured: &Policy) {
        let mut known = self.0.write();
        let settings = row.as_ref().map(|row| row.settings).unwrap_or_default();
        known.policy = Some(Arc::new(if settings == DataSettings::default() {
            configured.clone()
        } else {
            configured.with(&settings)
        }));
        known.row = row;
        known.read_at = Some(clock::now());
    }

    /// Returns true if the difference is new.
    pub(crate) fn is_new_difference(&self, differs: bool) -> bool {
        let mut known = self.0.write();
        let is_new = differs && !known.has_logged_difference;
        known.has_logged_difference = differs;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::row::ClusterRow;

    use super::ClusterState;
    use crate::policy::Policy;

    #[test]
    fn row_without_settings_has_none_to_show() {
        let (state, policy, mut row) = (ClusterState::default(), Policy::default(), ClusterRow::default());
        state.set(Some(row.clone()), &policy);
        assert_eq!(state.settings(), None);
        row.settings = policy.data_settings();
        state.set(Some(row), &policy);
        assert_eq!(state.settings(), Some(policy.data_settings()));
    }
}
