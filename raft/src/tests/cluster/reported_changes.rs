//! Checks the changes that replicas report to watchers: they must match the log and be the same on all replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use zephyrfs_core::engine::{Engine, Events, EventsError};
use zephyrfs_core::event::{Change, ChangeKind, ClusterChanged, EventGroup};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_testkit::conformance::in_order_of_ids;

use super::simulation::Replica;

/// All changes that are reported after an index.
#[derive(Debug, PartialEq)]
pub(super) struct ReportedChanges {
    after: u64,
    groups: BTreeMap<u64, Arc<EventGroup>>,
}

impl ReportedChanges {
    /// Requests the oldest changes that a replica has, and all later ones.
    pub(super) async fn of(replica: &Replica) -> Self {
        let all_after = |after| replica.events(after, usize::MAX, Duration::ZERO);
        let mut after = AppliedIndex::default();
        let events = match all_after(after).await {
            Err(EventsError::TooOld { oldest }) => {
                after = oldest;
                all_after(after).await
            }
            events => events,
        };
        let Events { groups, through } = events.unwrap();
        assert_eq!(through, replica.status().applied, "the response is incomplete");
        Self {
            after: after.get(),
            groups: groups
                .into_iter()
                .map(|group| (group.index.get(), group))
                .collect(),
        }
    }

    /// Checks that two replicas report the same changes, and returns the longer report.
    pub(super) fn merged(self, other: Self) -> Self {
        let common = self.after.max(other.after) + 1;
        assert!(
            self.groups.range(common..).eq(other.groups.range(common..)),
            "replicas report different changes: {self:?}\nand {other:?}"
        );
        if self.after < other.after { self } else { other }
    }

    /// Reported membership changes after an index.
    pub(super) fn members_after(&self, index: AppliedIndex) -> Vec<ClusterChanged> {
        let groups = self.groups.range(index.get() + 1..);
        let all = groups.flat_map(|(_, group)| group.changes.iter());
        let members = all.filter_map(|change| match change {
            Change::Cluster(members @ ClusterChanged::Members { .. }) => Some(members.clone()),
            _ => None,
        });
        members.collect()
    }

    /// Checks the report for an index against the changes of the model. `began` is the term that started there, if any.
    pub(super) fn check(&self, index: u64, began: Option<u64>, changes: Vec<Change>) {
        if index <= self.after {
            return;
        }
        let reported = self
            .groups
            .get(&index)
            .map_or_else(Vec::new, |group| group.changes.to_vec());
        let (of_cluster, of_rows): (Vec<_>, Vec<_>) = reported
            .into_iter()
            .partition(|change| change.kind() == ChangeKind::Cluster);
        assert_eq!(in_order_of_ids(of_rows), in_order_of_ids(changes), "at {index}");
        let terms = of_cluster.iter().find_map(|change| match change {
            Change::Cluster(ClusterChanged::TermBegan { term }) => Some(*term),
            _ => None,
        });
        assert_eq!(terms, began, "at {index}");
    }
}
