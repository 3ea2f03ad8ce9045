//! Finds the time of the newest backup that would survive the loss of all replicas. Garbage waits for it.

use crate::NodeMap;
use crate::node_backups::surviving_on;
use crate::units::Timestamp;

/// The place of scheduled backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScheduledPlace {
    /// They are off, or stay on the replica's machine.
    Local,
    /// This leader has not reached their directory yet.
    Unknown,
    /// They leave the machine. The last one has this time.
    External(Option<Timestamp>),
}

/// The places in which a cluster keeps backups.
#[derive(Debug, Clone, Copy)]
pub struct BackupPlaces {
    /// Backups on storage nodes are on.
    pub on_nodes: bool,
    /// The place of the others.
    pub scheduled: ScheduledPlace,
}

impl BackupPlaces {
    /// Returns the value for [`ClusterRow::backed_up_at`](crate::row::ClusterRow::backed_up_at), which is `known` so far.
    ///
    /// A place counts before its first backup, because it may still have one of the cluster that this one was restored from.
    pub fn mark(self, nodes: &NodeMap, known: Option<Timestamp>, now: Timestamp) -> Option<Timestamp> {
        let holders = nodes
            .nodes()
            .filter(|node| self.on_nodes && node.row.follows_cluster() && !node.row.is_removed());
        let on_nodes = holders.map(|node| surviving_on(node.row).map(|kept| kept.current_at));
        let scheduled = match self.scheduled {
            ScheduledPlace::Local => None,
            ScheduledPlace::Unknown => known.map(Some),
            ScheduledPlace::External(last) => Some(last),
        };
        // A time in the future comes from a wrong clock.
        let times = on_nodes
            .chain(scheduled)
            .map(|time| time.filter(|time| *time <= now).unwrap_or(Timestamp::EPOCH));
        times
            .max()
            .map(|newest| known.map_or(newest, |known| known.max(newest)))
    }
}

#[cfg(test)]
mod tests {
    use super::ScheduledPlace::{External, Local, Unknown};
    use super::{BackupPlaces, Timestamp};
    use crate::row::capability::FOLLOWS;
    use crate::test_nodes::{NOW, TestNode, node_map, seconds_ago, store};
    use crate::units::Millis;

    fn holder(age: u64) -> TestNode {
        let current_at = seconds_ago(age).as_millis();
        store("a")
            .capability(FOLLOWS, "1")
            .capability("known-replicas", "")
            .capability("known-cas", "")
            .capability("certificate-ca", "")
            .capability("kept-backup", &format!("1 {current_at} 100 1"))
    }

    #[test]
    fn garbage_waits_only_where_a_backup_can_survive() {
        let ago = |seconds| Some(seconds_ago(seconds));
        let never = Some(Timestamp::EPOCH);
        let future = Some(NOW.plus(Millis::new(1)));
        for (node, on_nodes, scheduled, known, expected) in [
            (holder(5), false, Local, ago(9), None),
            (holder(5), false, Unknown, None, None),
            (holder(5), false, Unknown, ago(9), ago(9)),
            (store("older"), true, Local, None, None),
            (holder(5).removed(), true, Local, ago(9), None),
            (store("new").capability(FOLLOWS, "1"), true, Local, None, never),
            (holder(5), true, Local, ago(9), ago(5)),
            (holder(5).silent_for(100), true, Local, None, never),
            (holder(5).silent_for(100), true, Local, ago(5), ago(5)),
            (holder(5), true, Local, ago(2), ago(2)),
            (holder(5), true, External(ago(3)), None, ago(3)),
            (holder(5), false, External(None), None, never),
            (holder(5), false, External(future), ago(9), ago(9)),
        ] {
            let places = BackupPlaces { on_nodes, scheduled };
            let mark = places.mark(&node_map([node]), known, NOW);
            assert_eq!(mark, expected, "{places:?}, {known:?}");
        }
    }
}
