//! Rules of scheduled backups.

use std::time::Duration;

use zephyrfs_core::units::Timestamp;

use super::store::StoredBackup;

/// Returns true if a scheduled backup is due. A last one in the future has the time of a wrong clock, and does not count.
pub fn is_due(last: Option<Timestamp>, interval: Duration, now: Timestamp) -> bool {
    last.is_none_or(|last| last > now || now.since(last) >= interval.into())
}

/// Returns the names of the scheduled backups of a cluster beyond the `keep` newest ones. Others belong to operators. Those
/// from the future have the time of a wrong clock: they are kept, and do not displace any others.
///
/// If the disks went back in time between two backups, only the earlier one has the lost writes. Both
/// stay, because it takes both to see that.
pub fn surplus(backups: &[StoredBackup], cluster_id: &str, keep: usize, now: Timestamp) -> Vec<String> {
    let mut scheduled: Vec<_> = backups
        .iter()
        .filter_map(|backup| Some((backup.description.as_ref()?, &backup.name)))
        .filter(|(description, _)| description.is_scheduled && description.cluster_id == cluster_id)
        .filter(|(description, _)| description.created_at() <= now)
        .collect();
    scheduled.sort_by_key(|(description, _)| std::cmp::Reverse(description.created_at()));
    let rollbacks = scheduled
        .windows(2)
        .filter(|pair| pair[0].0.lacks_writes_of(pair[1].0));
    let spared: Vec<&String> = rollbacks.flatten().map(|(_, name)| *name).collect();
    let surplus = scheduled
        .iter()
        .skip(keep)
        .filter(|(_, name)| !spared.contains(name));
    surplus.map(|(_, name)| (*name).clone()).collect()
}

/// Returns the oldest scheduled backups of a cluster that must go, so that the others take no more room than they leave to the
/// database. `spare` is that room now. The last backup, and those around a rollback, always stay.
pub(super) fn over_budget(
    backups: &[StoredBackup],
    cluster_id: &str,
    mut spare: u64,
    now: Timestamp,
) -> Vec<String> {
    let is_own = |backup: &&StoredBackup| {
        let description = backup.description.as_ref();
        description.is_some_and(|found| found.is_scheduled && found.cluster_id == cluster_id)
    };
    let mut taken: u64 = backups.iter().filter(is_own).map(|backup| backup.bytes).sum();
    let mut deleted = Vec::new();
    for name in surplus(backups, cluster_id, 1, now).into_iter().rev() {
        if taken <= spare {
            break;
        }
        let found = backups.iter().find(|backup| backup.name == name);
        let bytes = found.map_or(0, |backup| backup.bytes);
        taken -= bytes;
        spare = spare.saturating_add(bytes);
        deleted.push(name);
    }
    deleted
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zephyrfs_core::row::ClusterRow;
    use zephyrfs_core::units::Timestamp;

    use super::super::description::Description;
    use super::super::store::StoredBackup;
    use super::{is_due, over_budget, surplus};

    #[test]
    fn backups_take_no_more_room_than_they_leave() {
        let at = Timestamp::from_millis;
        let backups = [1, 2, 3, 4].map(|time| StoredBackup {
            name: time.to_string(),
            bytes: 10,
            modified_at: at(time),
            description: Some(Description::new("c".to_owned(), at(time), true)),
        });
        for (spare, deleted) in [(40, &[][..]), (39, &["1"]), (0, &["1", "2"])] {
            assert_eq!(over_budget(&backups, "c", spare, at(9)), deleted, "{spare}");
        }
        assert!(over_budget(&backups[..1], "c", 0, at(9)).is_empty());
    }

    #[test]
    fn backup_is_due_after_the_interval_and_after_a_wrong_clock() {
        let at = Timestamp::from_millis;
        let interval = Duration::from_millis(10);
        assert!(is_due(None, interval, at(0)));
        assert!(!is_due(Some(at(100)), interval, at(109)));
        assert!(is_due(Some(at(100)), interval, at(110)));
        assert!(is_due(Some(at(1_000)), interval, at(110)));
    }

    #[test]
    fn last_backup_before_a_rollback_stays() {
        let mut backups = Vec::new();
        for (time, index) in (0..).zip([10, 200, 11, 12, 300, 301, 302]) {
            let now = Timestamp::from_millis(time);
            let mut description = Description::new("c".to_owned(), now, true);
            description.index = index;
            backups.push(StoredBackup {
                name: index.to_string(),
                bytes: 0,
                modified_at: now,
                description: Some(description),
            });
            let surplus = surplus(&backups, "c", 1, now);
            backups.retain(|backup| !surplus.contains(&backup.name));
        }
        let names: Vec<_> = backups.iter().map(|backup| backup.name.as_str()).collect();
        assert_eq!(names, ["200", "11", "302"]);
    }

    #[test]
    fn rollback_is_seen_although_the_index_has_caught_up() {
        let at = Timestamp::from_millis;
        // The cluster was down from 10 to 15. At 35, it returned to its state of 25.
        let gaps = [(at(10), at(15)), (at(25), at(35))];
        let backups = [10, 20, 30, 40, 50, 60].map(|time| {
            let mut description = Description::new("c".to_owned(), at(time), true);
            description.index = time;
            description.set_history(ClusterRow {
                supervised_at: at(time),
                gaps: gaps.into_iter().filter(|(_, end)| *end < at(time)).collect(),
                ..ClusterRow::default()
            });
            StoredBackup {
                name: time.to_string(),
                bytes: 0,
                modified_at: at(time),
                description: Some(description),
            }
        });
        assert_eq!(surplus(&backups, "c", 1, at(60)), ["50", "20", "10"]);
    }

    #[test]
    fn only_old_scheduled_backups_of_the_cluster_are_surplus() {
        let backup = |name: &str, cluster: &str, time: u64, is_scheduled: bool| StoredBackup {
            name: name.to_owned(),
            bytes: 0,
            modified_at: Timestamp::EPOCH,
            description: Some(Description::new(
                cluster.to_owned(),
                Timestamp::from_millis(time),
                is_scheduled,
            )),
        };
        let unverified = StoredBackup {
            description: None,
            ..backup("unverified", "c", 0, true)
        };
        let backups = [
            backup("old", "c", 1, true),
            unverified,
            backup("by hand", "c", 2, false),
            backup("other", "d", 1, true),
            backup("newest", "c", 9, true),
            backup("middle", "c", 5, true),
            backup("oldest", "c", 0, true),
        ];
        let now = Timestamp::from_millis(9);
        assert_eq!(surplus(&backups, "c", 2, now), ["old", "oldest"]);
        assert!(surplus(&backups, "c", 4, now).is_empty());
        // The newest ones were written while the clock was ahead.
        assert_eq!(
            surplus(&backups, "c", 2, Timestamp::from_millis(4)),
            Vec::<String>::new()
        );
        assert_eq!(surplus(&backups, "c", 1, Timestamp::from_millis(4)), ["oldest"]);
    }
}
