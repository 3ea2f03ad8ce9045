//! Updates the state of the whole cluster.

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::response::Response;
use crate::row::{ClusterRow, DataSettings, History, Holder, NamedRow, RecoveryRow};
use crate::units::Timestamp;
use crate::view::{ReadSet, View};

/// Updates the state of the whole cluster. See [`ClusterRow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateCluster {
    /// The leader supervises the storage nodes.
    Supervise {
        /// Id of the cluster.
        cluster_id: String,
        /// Settings of the leader. They count only if the cluster has none.
        settings: DataSettings,
    },
    /// Changes the settings that decide about data.
    ChangeSettings(DataSettings),
    /// After the state was restored, the copies of all nodes are in doubt.
    FinishRestoration,
    /// Allows the deletion of unknown chunks that nodes reported up to a time.
    DeleteUnknown {
        /// Time of the last report.
        until: Timestamp,
        /// An operator decided this. It also applies to chunks that were to be kept.
        by_operator: bool,
    },
    /// Keeps unknown chunks that nodes reported up to a time.
    KeepUnknown {
        /// Time of the last report.
        until: Timestamp,
    },
    /// A node has seen a state that this one does not contain.
    #[serde(rename = "RolledBack@7")]
    RolledBack {
        /// Time of the supervision in that state. It shows whether the rollback is known already.
        seen: Timestamp,
    },
    /// Pauses or resumes repair.
    #[serde(rename = "PauseRepair@7")]
    PauseRepair(bool),
    /// Sets [`RepairControl::rate`](crate::row::RepairControl::rate).
    #[serde(rename = "ThrottleRepair@7")]
    ThrottleRepair(Option<u64>),
    /// Sets [`ClusterRow::upgraded_without_backup`]. Only the logs of releases before 0.20 contain it.
    #[serde(rename = "UpgradedWithoutBackup@15")]
    UpgradedWithoutBackup,
    /// Sets [`ClusterRow::outage_ended_at`].
    #[serde(rename = "OutageEnded@15")]
    OutageEnded,
    /// Sets [`ClusterRow::is_on_hold`].
    #[serde(rename = "Hold@16")]
    Hold,
    /// Sets [`ClusterRow::backup_wanted_at`].
    #[serde(rename = "WantBackup@16")]
    WantBackup,
    /// Raises or clears [`ClusterRow::backed_up_at`].
    #[serde(rename = "BackedUp@17")]
    BackedUp(Option<Timestamp>),
    /// Like [`Self::DeleteUnknown`] by an operator, but chunks that were to be kept stay.
    #[serde(rename = "DeleteWaiting@17")]
    DeleteWaiting {
        /// Time of the last report.
        until: Timestamp,
    },
    /// Sets [`ClusterRow::holders`].
    #[serde(rename = "ChooseHolders@18")]
    ChooseHolders(Vec<Holder>),
}

impl UpdateCluster {
    pub(super) fn reads() -> ReadSet {
        ReadSet {
            cluster: true,
            named: vec![RecoveryRow::ID.to_owned()],
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let known = view.cluster.clone();
        let mut row = known.clone().unwrap_or_default();
        let mut mutations = Vec::new();
        if let Self::Supervise { cluster_id, .. } = self
            && let Some(NamedRow::Recovery(mark)) = view.named.get(RecoveryRow::ID)
            && row.cluster_id != *cluster_id
            && context.logs_changed_rows()
        {
            row = row.recovered(mark, cluster_id, context.now);
            if mark.complete_state.is_some() {
                mutations.push(Mutation::DeleteNamed(RecoveryRow::ID.to_owned()));
            }
        }
        self.change(&mut row, known.is_some(), context);
        let is_ignored = known.is_none()
            && matches!(
                self,
                Self::WantBackup | Self::BackedUp(_) | Self::ChooseHolders(_)
            );
        // Without a cluster id, a new row would look like a restored one.
        if known.as_ref() != Some(&row) && !is_ignored {
            mutations.push(Mutation::PutCluster(Box::new(row)));
        }
        Effects {
            mutations,
            response: Response::ClusterUpdated,
        }
    }

    fn change(&self, row: &mut ClusterRow, exists: bool, context: &Context) {
        match self {
            Self::Supervise { cluster_id, settings } => {
                if !exists {
                    row.cluster_id.clone_from(cluster_id);
                }
                if row.settings == DataSettings::default() {
                    row.adopt_settings(*settings);
                }
                if context.tracks_copies() {
                    row.record_gap(context.now);
                    row.tracked_since
                        .get_or_insert(if exists { context.now } else { Timestamp::EPOCH });
                    // Earlier versions gave this permission without an operator.
                    row.unknown_deletable_until = row.unknown_deletable_until.min(row.decided_at);
                }
                if context.records_gaps() {
                    row.record_lost_time(cluster_id, context.now);
                }
                if context.records_history() {
                    row.history.get_or_insert(History {
                        since: context.now,
                        gaps: context.records_gaps().then(Vec::new),
                        ..History::default()
                    });
                }
                if context.keeps_uploads_longer() {
                    row.adopt_retention();
                }
                *row = std::mem::take(row).supervised(cluster_id, context.now);
            }
            Self::RolledBack { seen } => {
                if exists && *seen >= row.restored_at {
                    row.record_rollback(*seen, context.now);
                }
            }

            Self::UpgradedWithoutBackup => row.upgraded_without_backup = Some(context.now),
            Self::OutageEnded => row.outage_ended_at = context.now,
            Self::Hold => row.is_on_hold = true,
            Self::ChooseHolders(holders) => row.holders.clone_from(holders),
            Self::BackedUp(at) => {
                row.backed_up_at = at.and_then(|at| row.backed_up_at.max(Some(at.min(context.now))));
            }
            Self::WantBackup => row.backup_wanted_at = context.now,
            Self::PauseRepair(is_paused) => row.repair.is_paused = *is_paused,
            Self::ThrottleRepair(rate) => row.repair.rate = *rate,
            Self::ChangeSettings(settings) => {
                let kept_nothing = row.keep_uploaded.unwrap_or(row.settings.gc_grace).get() == 0;
                if let Some(history) = row.history.as_mut().filter(|_| kept_nothing) {
                    history.forgotten_until = context.now;
                }
                row.settings = *settings;
                if context.keeps_uploads_longer() {
                    row.adopt_retention();
                }
            }
            Self::FinishRestoration => {
                row.was_restored = false;
                if context.tracks_copies() && row.needs_operator() {
                    // A file may have needed the approved chunks since then.
                    row.unknown_deletable_until = Timestamp::EPOCH;
                }
            }
            Self::DeleteUnknown { until, by_operator } => {
                if *by_operator {
                    row.unknown_kept_until = Timestamp::EPOCH;
                    row.record_decision(context.now);
                }
                if !row.needs_operator() && (*by_operator || !context.tracks_copies()) {
                    row.unknown_deletable_until = row.unknown_deletable_until.max(*until);
                }
            }
            Self::DeleteWaiting { until } => {
                row.record_decision(context.now);
                row.unknown_deletable_until = row.unknown_deletable_until.max(*until);
            }
            Self::KeepUnknown { until } => {
                row.unknown_kept_until = row.unknown_kept_until.max(*until);
                row.record_decision(context.now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::UpdateCluster;
    use crate::command::Command;
    use crate::encoding::Version;
    use crate::retention::Retention;
    use crate::row::{ClusterRow, DataSettings};
    use crate::testing::World;
    use crate::units::{Millis, Timestamp};
    use crate::view::View;

    fn settings(replication_factor: u32) -> DataSettings {
        DataSettings {
            replication_factor,
            ..DataSettings::default()
        }
    }

    fn update(world: &mut World, update: UpdateCluster) -> ClusterRow {
        world.advance(Millis::new(1));
        world.apply(Command::UpdateCluster(update)).unwrap();
        world.cluster().unwrap()
    }

    #[test]
    fn settings_of_the_first_leader_count_until_they_are_changed() {
        let mut world = World::with_nodes([]);
        let supervise = |factor| UpdateCluster::Supervise {
            cluster_id: "a".to_owned(),
            settings: settings(factor),
        };
        let first = update(&mut world, supervise(3));
        assert_eq!((first.settings, first.was_restored), (settings(3), false));
        assert_eq!(update(&mut world, supervise(1)).settings, settings(3));
        let changed = update(&mut world, UpdateCluster::ChangeSettings(settings(2)));
        assert_eq!(changed.settings, settings(2));
    }

    #[test]
    fn operator_keeps_or_deletes_unknown_chunks() {
        let mut world = World::with_nodes([]);
        let until = Timestamp::from_millis(10);
        let delete = |by_operator| UpdateCluster::DeleteUnknown { until, by_operator };
        let keep = UpdateCluster::KeepUnknown { until };
        assert_eq!(
            update(&mut world, delete(false)).unknown_deletable_until,
            Timestamp::EPOCH
        );
        assert_eq!(update(&mut world, delete(true)).unknown_deletable_until, until);
        assert_eq!(update(&mut world, keep).unknown_kept_until, until);
        assert_eq!(update(&mut world, delete(false)).unknown_kept_until, until);
        let later = Timestamp::from_millis(20);
        let approved = update(&mut world, UpdateCluster::DeleteWaiting { until: later });
        assert_eq!(
            (approved.unknown_kept_until, approved.unknown_deletable_until),
            (until, later)
        );
        assert_eq!(
            update(&mut world, delete(true)).unknown_kept_until,
            Timestamp::EPOCH
        );
    }

    #[test]
    fn grace_periods_begin_only_after_a_decision_has_ended_the_hold() {
        let until = Timestamp::EPOCH;
        for decision in [
            UpdateCluster::KeepUnknown { until },
            UpdateCluster::DeleteWaiting { until },
            UpdateCluster::DeleteUnknown {
                until,
                by_operator: true,
            },
        ] {
            let mut world = World::with_nodes([]);
            update(
                &mut world,
                UpdateCluster::Supervise {
                    cluster_id: "a".to_owned(),
                    settings: settings(3),
                },
            );
            let held = update(&mut world, UpdateCluster::Hold);
            let during = world.now();
            assert!(!held.is_supervised_since_before(during, during));

            let decided = update(&mut world, decision);
            let after = world.now().plus(Millis::new(1));
            assert!(!decided.is_supervised_since_before(during, after));
            assert!(decided.is_supervised_since_before(after, after));
        }
    }

    fn supervise(world: &mut World, cluster_id: &str) -> ClusterRow {
        world.advance(Millis::from_seconds(10));
        let cluster_id = cluster_id.to_owned();
        let settings = settings(3);
        update(world, UpdateCluster::Supervise { cluster_id, settings })
    }

    /// Returns whether the state at each moment is known.
    fn known<const N: usize>(cluster: ClusterRow, moments: [Timestamp; N]) -> [bool; N] {
        let now = cluster.supervised_at;
        let view = View {
            cluster: Some(cluster),
            ..View::default()
        };
        let retention = Retention::stored(&view);
        moments
            .map(|moment| retention.gap_at(moment).is_none() && retention.history_start("f", now) <= moment)
    }

    fn world_with_history(version: Version) -> (World, ClusterRow) {
        let mut world = World::with_nodes([]);
        world.set_version(version);
        supervise(&mut world, "a");
        let settings = DataSettings {
            gc_grace: Millis::from_seconds(3_600),
            ..settings(3)
        };
        update(&mut world, UpdateCluster::ChangeSettings(settings));
        let row = supervise(&mut world, "a");
        (world, row)
    }

    #[test]
    fn history_lacks_only_the_times_between_backups_and_their_imports() {
        let (_, mut row) = world_with_history(Version::NEWEST);
        let after = |time: Timestamp, seconds| time.plus(Millis::from_seconds(seconds));
        let start = row.supervised_at;
        for (cluster_id, backup, restart) in [("b", 10, 20), ("c", 30, 40)] {
            let timeline = row.timeline(after(start, backup));
            let settings = row.settings;
            row = ClusterRow::default().imported(timeline, start);
            row.settings = settings;
            row.record_lost_time(cluster_id, after(start, restart));
            row = row.supervised(cluster_id, after(start, restart));
        }
        let moments = [0, 10, 11, 19, 20, 30, 35, 40].map(|seconds| after(start, seconds));
        assert_eq!(
            known(row, moments),
            [true, true, false, false, true, true, false, true]
        );
    }

    #[test]
    fn recovered_replica_keeps_its_history_only_from_version_17_on() {
        for (version, is_kept) in [(Version(16), false), (Version::NEWEST, true)] {
            let (mut world, row) = world_with_history(version);
            assert_eq!(row.timeline(row.supervised_at).is_some(), is_kept);
            let before = row.supervised_at;
            let recovered = supervise(&mut world, "b");
            let moments = [before, before.plus(Millis::new(1)), recovered.supervised_at];
            assert_eq!(known(recovered, moments), [is_kept, false, true]);

            world.set_version(Version::NEWEST);
            assert_eq!(known(supervise(&mut world, "b"), moments), [is_kept, false, true]);
        }
    }

    #[test]
    fn rollback_loses_only_the_pause_in_which_a_node_saw_the_cluster() {
        let (mut world, row) = world_with_history(Version::NEWEST);
        let seen = row.supervised_at.plus(Millis::new(1));
        let resumed = supervise(&mut world, "a").supervised_at;
        let noticed = update(&mut world, UpdateCluster::RolledBack { seen });
        assert_eq!(
            known(noticed, [row.supervised_at, seen, resumed]),
            [true, false, true]
        );
    }

    #[test]
    fn only_an_operator_allows_deletions_after_a_restoration() {
        let mut world = World::with_nodes([]);
        for id in ["a", "b"] {
            let cluster_id = id.to_owned();
            let settings = settings(3);
            update(&mut world, UpdateCluster::Supervise { cluster_id, settings });
        }
        let until = world.now();
        let delete = |by_operator| UpdateCluster::DeleteUnknown { until, by_operator };
        assert_eq!(
            update(&mut world, delete(false)).unknown_deletable_until,
            Timestamp::EPOCH
        );
        assert_eq!(update(&mut world, delete(true)).unknown_deletable_until, until);
    }

    #[test]
    fn imported_state_keeps_a_retention_that_is_longer_than_the_configured_one() {
        let days = |count: u64| Millis::from_seconds(count * 86_400);
        let keeping = |count| DataSettings {
            keep_deleted: Some(days(count)),
            ..settings(3)
        };
        let (mut world, _) = world_with_history(Version::NEWEST);
        update(&mut world, UpdateCluster::ChangeSettings(keeping(90)));
        let row = supervise(&mut world, "a");
        for (configured, expected) in [(30, 90), (100, 100)] {
            let timeline = row.timeline(row.supervised_at);
            let mut imported = ClusterRow::default().imported(timeline, row.supervised_at);
            imported.adopt_settings(keeping(configured));
            assert_eq!(imported.settings, keeping(expected));
        }
    }
}
