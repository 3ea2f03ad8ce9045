//! Backups on storage nodes: which nodes keep one, and when they need a new one.

use std::collections::BTreeSet;

use crate::NodeMap;
use crate::copies::NodeLiveness;
use crate::row::capability::{HOST, REGION, ZONE};
use crate::row::{KeptBackup, NodeRow};
use crate::units::{ByteSize, Millis, Timestamp};

/// Number of nodes that keep a current backup.
pub const HOLDERS: usize = 3;

/// Size up to which backups follow the configured interval. Larger ones are rarer in proportion, because volunteers pay for the traffic.
const SMALL: u64 = 512 << 10;
/// The size alone never lengthens the interval beyond this.
const DAY: Millis = Millis::from_seconds(24 * 3_600);
/// After a revocation, the interval is this many times shorter.
const URGENCY: u64 = 30;
/// Age at which a backup is replaced although no file has changed, because nodes and copies come and go.
pub const MAX_AGE: Millis = DAY.times(7);
/// Time for a first backup, and for retries, before backups count as failing.
const LEEWAY: Millis = Millis::from_seconds(600);

/// The times at which nodes get new backups.
#[derive(Debug, Clone, Copy)]
pub struct Schedule {
    /// Interval for a small state.
    pub interval: Millis,
    /// As [`ClusterRow::backup_wanted_at`](crate::row::ClusterRow::backup_wanted_at).
    pub wanted_at: Timestamp,
    /// As [`KeptBackup::key`], for the current recovery key.
    pub key: u64,
}

impl Schedule {
    /// Returns the backup of a node, unless it needs an earlier recovery key.
    pub fn kept_by(&self, node: &NodeRow) -> Option<KeptBackup> {
        node.kept_backup().filter(|kept| kept.key == self.key)
    }

    /// Returns the interval for backups of this size.
    pub fn interval_for(&self, size: ByteSize) -> Millis {
        let scaled = Millis::new(self.interval.get().saturating_mul(size.get()) / SMALL);
        scaled.min(DAY).max(self.interval)
    }

    /// Returns true if a holder's backup must be compared with the state, and replaced if it differs.
    pub fn is_due(&self, node: &NodeRow, kept: Option<KeptBackup>, now: Timestamp) -> bool {
        let Some(kept) = kept else {
            return true;
        };
        let interval = self.interval_for(kept.size).get();
        let is_urgent = kept.current_at < self.wanted_at.max(node.registered_at);
        now.since(kept.current_at).get() >= if is_urgent { interval / URGENCY } else { interval }
    }

    /// Returns true if a holder has missed several rounds since the cluster began to run at `running_since`.
    pub fn is_overdue(&self, node: &NodeRow, running_since: Timestamp, now: Timestamp) -> bool {
        // Nodes report only once the cluster has the data version for backups.
        if node.knowledge.is_none() {
            return false;
        }
        let kept = self.kept_by(node);
        let last = kept.map_or(node.registered_at, |kept| kept.current_at);
        let interval = self.interval_for(kept.map_or(ByteSize::ZERO, |kept| kept.size));
        now.since(last) > interval.times(2).plus(LEEWAY) && now.since(running_since) > LEEWAY
    }
}

/// Returns the backup on a node, if it counts as one that would survive the loss of all replicas. `status` and garbage both ask this.
pub fn surviving_on(node: &NodeRow) -> Option<KeptBackup> {
    node.kept_backup().filter(|_| node.serves_reads())
}

/// Returns the nodes that should keep a current backup, in different zones and on different hosts where possible.
///
/// Each replica computes this by itself. The order of the hashes of the ids makes them agree, and keeps the choice stable.
pub fn holders(nodes: &NodeMap) -> Vec<NodeLiveness<'_>> {
    // If all chunks are on nodes from another cluster, this one may be an empty accident, whose backups would mislead a recovery.
    let is_own = |node: &NodeLiveness<'_>| node.row.disk.foreign_since.is_none();
    let has_own_data = nodes
        .nodes()
        .any(|node| is_own(&node) && node.has_chunks == Some(true));
    let can_hold = |node: &NodeLiveness<'_>| {
        node.row.follows_cluster() && node.row.accepts_copies() && (has_own_data || is_own(node))
    };
    let sizes = nodes
        .nodes()
        .filter_map(|node| Some(node.row.kept_backup()?.size));
    let size = sizes.max().unwrap_or(ByteSize::ZERO);
    let mut candidates: Vec<_> = nodes.nodes().filter(can_hold).collect();
    candidates.sort_by_cached_key(|node| {
        let is_often_away = node.row.contact.returns > 1 || node.row.terms.may_sleep();
        (
            !is_own(node),
            is_often_away,
            *blake3::hash(node.id.as_str().as_bytes()).as_bytes(),
        )
    });

    let mut chosen = Vec::new();
    let mut zones = BTreeSet::new();
    let mut hosts = BTreeSet::new();
    while chosen.len() < HOLDERS {
        let best = candidates.iter().enumerate().min_by_key(|(_, node)| {
            let may_refuse = node.row.disk_fault().is_some() || nodes.is_full(node.id, size);
            (
                may_refuse,
                zones.contains(&zone_of(node.row)),
                hosts.contains(&node.row.capabilities.get(HOST)),
            )
        });
        let Some((position, _)) = best else { break };
        let node = candidates.remove(position);
        zones.insert(zone_of(node.row));
        hosts.insert(node.row.capabilities.get(HOST));
        chosen.push(node);
    }
    chosen
}

fn zone_of(node: &NodeRow) -> [Option<&String>; 2] {
    [REGION, ZONE].map(|key| node.capabilities.get(key))
}

#[cfg(test)]
mod tests {
    use super::{Schedule, holders};
    use crate::copies::NodeLookup as _;
    use crate::row::KeptBackup;
    use crate::row::capability::{FOLLOWS, ZONE};
    use crate::test_nodes::{NOW, TestNode, node_map, store};
    use crate::units::{ByteSize, Millis, Timestamp};

    fn in_zone(id: &str, zone: &str) -> TestNode {
        store(id).capability(FOLLOWS, "1").capability(ZONE, zone)
    }

    #[test]
    fn holders_are_three_working_nodes_in_different_zones() {
        let crowd = (0..20).map(|number| in_zone(&format!("a{number}"), "a"));
        let nodes = node_map(crowd.chain([
            in_zone("b", "b"),
            in_zone("c", "c"),
            in_zone("off", "d").silent_for(100),
            in_zone("leaving", "e").draining(),
            in_zone("foreign", "f").disk(|disk| disk.foreign_since = Some(NOW)),
            in_zone("faulty", "g").capability("disk-fault", "read-only"),
            store("older").capability(ZONE, "h"),
        ]));
        let mut zones: Vec<_> = holders(&nodes)
            .iter()
            .map(|node| &node.row.capabilities[ZONE])
            .collect();
        zones.sort();
        assert_eq!(zones, ["a", "b", "c"]);
    }

    #[test]
    fn readmitted_node_keeps_backups_unless_the_cluster_has_no_data_of_its_own() {
        let readmitted = || in_zone("b", "b").disk(|disk| disk.foreign_since = Some(NOW));
        assert_eq!(holders(&node_map([in_zone("a", "a"), readmitted()])).len(), 2);
        assert_eq!(
            holders(&node_map([in_zone("a", "a").empty(), readmitted()])).len(),
            1
        );
    }

    #[test]
    fn size_lengthens_the_interval_and_a_revocation_shortens_it() {
        let nodes = node_map([store("a")]);
        let node = nodes.node(&"a".into()).unwrap();
        for (kibibytes, has_revoked, seconds) in [
            (1, false, 300),
            (1, true, 10),
            (5_120, false, 3_000),
            (1 << 22, false, 86_400),
        ] {
            let schedule = Schedule {
                interval: Millis::from_seconds(300),
                key: 1,
                wanted_at: if has_revoked {
                    NOW.plus(Millis::new(1))
                } else {
                    Timestamp::EPOCH
                },
            };
            let kept = KeptBackup {
                created_at: NOW,
                current_at: NOW,
                size: ByteSize::new(kibibytes << 10),
                key: 1,
            };
            let is_due_after =
                |seconds| schedule.is_due(node, Some(kept), NOW.plus(Millis::from_seconds(seconds)));
            assert!(
                !is_due_after(seconds - 1) && is_due_after(seconds),
                "{kibibytes} {has_revoked}"
            );
        }
    }
}
