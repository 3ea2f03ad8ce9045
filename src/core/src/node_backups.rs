//! Backups on storage nodes: which nodes keep one, and when they need a new one.

use std::collections::BTreeSet;

use crate::NodeMap;
use crate::copies::{NodeLiveness, NodeLookup as _};
use crate::id::NodeId;
use crate::row::capability::{HOST, REGION, ZONE};
use crate::row::{ClusterRow, Holder, KeptBackup, NodeRow, ObservedState};
use crate::units::{ByteSize, Millis, Timestamp};

/// Number of nodes that keep a current backup.
pub const HOLDERS: usize = 3;

/// Size up to which whole backups follow the configured interval. Larger ones are rarer in proportion, because volunteers pay for the traffic.
const SMALL: u64 = 512 << 10;
/// The size alone never lengthens the interval beyond this.
const DAY: Millis = Millis::from_seconds(24 * 3_600);
/// Time for a first backup, and for retries, before backups count as failing.
const LEEWAY: Millis = Millis::from_seconds(600);
/// A small base stays until this many bytes of changes follow it.
const MIN_APPENDED: u64 = 4 << 20;

/// The times at which nodes that do not follow each change get new backups.
#[derive(Debug, Clone, Copy)]
pub struct Schedule {
    /// Interval for a small state.
    pub interval: Millis,
    /// As [`ClusterRow::backup_wanted_at`].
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

    /// Returns true if a holder's backup must be replaced, unless nothing has changed.
    pub fn is_due(&self, kept: Option<KeptBackup>, now: Timestamp) -> bool {
        kept.is_none_or(|kept| {
            kept.current_at < self.wanted_at || now.since(kept.current_at) >= self.interval_for(kept.size)
        })
    }

    /// Returns true if a holder has missed several rounds since `since`. `size` is that of the backups.
    fn is_overdue(&self, node: &NodeRow, since: Timestamp, size: ByteSize, now: Timestamp) -> bool {
        // Nodes report only once the cluster has the data version for backups.
        if node.knowledge.is_none() {
            return false;
        }
        let last = self
            .kept_by(node)
            .map_or(node.registered_at, |kept| kept.current_at);
        now.since(last.max(since)) > self.interval_for(size).times(2).plus(LEEWAY)
    }

    /// Returns the active ones among the holders that have missed several rounds while the cluster was running.
    pub fn overdue(
        &self,
        holders: &[Holder],
        nodes: &NodeMap,
        cluster: &ClusterRow,
        now: Timestamp,
    ) -> Vec<NodeId> {
        let size = largest_backup(nodes);
        let is_overdue = |holder: &&Holder| {
            let node = nodes.node(&holder.node).filter(|node| node.serves_reads());
            node.is_some_and(|node| self.is_overdue(node, holder.since, size, now))
                && now.since(cluster.supervised_since) > LEEWAY
        };
        let late = holders.iter().filter(is_overdue);
        late.map(|holder| holder.node.clone()).collect()
    }
}

/// Returns true if a node should get a new base, because the changes after its base of `base` bytes have become larger.
pub fn outweighs_base(appended: u64, base: u64) -> bool {
    appended > base.max(MIN_APPENDED)
}

/// Returns the backup on a node, if it counts as one that would survive the loss of all replicas. `status` and garbage both ask this.
pub fn surviving_on(node: &NodeRow) -> Option<KeptBackup> {
    node.kept_backup().filter(|_| node.serves_reads())
}

fn largest_backup(nodes: &NodeMap) -> ByteSize {
    let sizes = nodes
        .nodes()
        .filter_map(|node| Some(node.row.kept_backup()?.size));
    sizes.max().unwrap_or(ByteSize::ZERO)
}

/// Returns the stored holders. Before the data version can store them, each replica makes the same choice.
pub fn holders(nodes: &NodeMap, cluster: Option<&ClusterRow>) -> Vec<Holder> {
    match cluster {
        Some(cluster) if !cluster.holders.is_empty() => cluster.holders.clone(),
        Some(_) | None => HolderChoice::default().among(nodes),
    }
}

/// The facts that decide which nodes keep a current backup.
#[derive(Debug, Clone, Copy, Default)]
pub struct HolderChoice<'a> {
    /// The holders so far. They stay unless others are better, because a new one needs a whole backup.
    pub current: &'a [Holder],
    /// Those of them that keep no backup although they run.
    pub overdue: &'a [NodeId],
    /// The host of the only voter; `None` if the state is on several machines.
    pub only_host: Option<&'a str>,
    /// The time of the choice.
    pub now: Timestamp,
}

impl HolderChoice<'_> {
    /// Returns the holders in the order of their ids. They are in different zones and on different hosts where possible.
    pub fn among(&self, nodes: &NodeMap) -> Vec<Holder> {
        let size = largest_backup(nodes);
        let mut candidates = self.candidates(nodes);
        let mut chosen = Vec::new();
        let mut zones = BTreeSet::new();
        let mut hosts = BTreeSet::new();
        while chosen.len() < HOLDERS {
            let best = candidates.iter().enumerate().min_by_key(|(_, node)| {
                let may_refuse = !node.row.accepts_copies()
                    || node.row.disk_fault().is_some()
                    || nodes.is_full(node.id, size)
                    || self.overdue.contains(node.id);
                (
                    self.is_beside(node),
                    !is_active(node),
                    !node.row.follows_changes(),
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
        chosen.sort_by_key(|node| node.id);

        let awaited = self.awaited(&chosen);
        let holder = |node: &NodeLiveness<'_>| Holder {
            node: node.id.clone(),
            since: self.known(node).map_or(self.now, |holder| holder.since),
            is_awaited: awaited.contains(&node.id),
        };
        chosen.iter().map(holder).collect()
    }

    /// Returns the nodes that can be chosen, in the order that decides between equally good ones.
    fn candidates<'n>(&self, nodes: &'n NodeMap) -> Vec<NodeLiveness<'n>> {
        // If all chunks are on nodes from another cluster, this one may be an empty accident, whose backups would mislead a recovery.
        let is_own = |node: &NodeLiveness<'_>| node.row.disk.foreign_since.is_none();
        let has_own_data = nodes
            .nodes()
            .any(|node| is_own(&node) && node.has_chunks == Some(true));
        let can_hold = |node: &NodeLiveness<'_>| {
            node.row.follows_cluster() && !node.row.is_removed() && (has_own_data || is_own(node))
        };
        // A holder that is away keeps a free place. It may return while the others are away, and a recovery must know to ask it.
        let is_expected = |node: &NodeLiveness<'_>| {
            is_active(node) || self.known(node).is_some() && !node.row.is_written_off()
        };
        let (mut candidates, absent): (Vec<_>, Vec<_>) =
            nodes.nodes().filter(can_hold).partition(is_expected);
        // While all other machines are away, the changes must still wait for one of them.
        if candidates.iter().all(|node| self.is_beside(node)) {
            candidates.extend(absent);
        }
        candidates.sort_by_cached_key(|node| {
            let is_often_away = node.row.contact.returns > 1 || node.row.terms.may_sleep();
            (
                !is_own(node),
                is_often_away,
                self.known(node).is_none(),
                *blake3::hash(node.id.as_str().as_bytes()).as_bytes(),
            )
        });
        candidates
    }

    fn awaited<'n>(&self, chosen: &[NodeLiveness<'n>]) -> Vec<&'n NodeId> {
        if self.only_host.is_none() {
            return Vec::new();
        }
        // A node on the machine of the replica would be lost with it.
        let has_others = !chosen.iter().all(|node| self.is_beside(node));
        let counted = chosen.iter().filter(|node| !has_others || !self.is_beside(node));
        let following = counted.clone().filter(|node| node.row.follows_changes());
        let awaited: Vec<_> = following.map(|node| node.id).collect();
        // The first node that is upgraded must not become the one on which all uploads depend.
        if awaited.len() < counted.count().min(2) {
            return Vec::new();
        }
        awaited
    }

    fn known(&self, node: &NodeLiveness<'_>) -> Option<&Holder> {
        self.current.iter().find(|holder| holder.node == *node.id)
    }

    fn is_beside(&self, node: &NodeLiveness<'_>) -> bool {
        let host = node.row.capabilities.get(HOST);
        host.is_some_and(|host| Some(host.as_str()) == self.only_host)
    }
}

fn is_active(node: &NodeLiveness<'_>) -> bool {
    node.row.observed == ObservedState::Active
}

fn zone_of(node: &NodeRow) -> [Option<&String>; 2] {
    [REGION, ZONE].map(|key| node.capabilities.get(key))
}

#[cfg(test)]
mod tests {
    use super::{HolderChoice, Schedule, holders};
    use crate::row::capability::{FOLLOWS, FOLLOWS_CHANGES, HOST, ZONE};
    use crate::row::{Holder, KeptBackup};
    use crate::test_nodes::{NOW, TestNode, node_map, store};
    use crate::units::{ByteSize, Millis, Timestamp};

    fn of_earlier_release(id: &str) -> TestNode {
        store(id).capability(FOLLOWS, "1").capability(HOST, id)
    }

    fn node(id: &str) -> TestNode {
        of_earlier_release(id).capability(FOLLOWS_CHANGES, "1")
    }

    fn in_zone(id: &str, zone: &str) -> TestNode {
        node(id).capability(ZONE, zone)
    }

    /// Returns the choice of a hub. Holders that are not awaited are in parentheses.
    fn chosen(current: &str, nodes: impl IntoIterator<Item = TestNode>) -> String {
        let holder = |id: &str| Holder {
            node: id.into(),
            since: NOW,
            is_awaited: true,
        };
        let current: Vec<_> = current.split_whitespace().map(holder).collect();
        let choice = HolderChoice {
            current: &current,
            overdue: &["late".into()],
            only_host: Some("hub"),
            now: NOW,
        };
        let describe = |holder: &Holder| {
            if holder.is_awaited {
                holder.node.to_string()
            } else {
                format!("({})", holder.node)
            }
        };
        Vec::from_iter(choice.among(&node_map(nodes)).iter().map(describe)).join(" ")
    }

    #[test]
    fn holders_are_three_working_nodes_in_different_zones() {
        let crowd = (0..20).map(|number| in_zone(&format!("a{number}"), "a"));
        let nodes = crowd.chain([
            in_zone("b", "b"),
            in_zone("c", "c"),
            in_zone("off", "d").silent_for(100),
            in_zone("leaving", "e").draining(),
            in_zone("foreign", "f").disk(|disk| disk.foreign_since = Some(NOW)),
            in_zone("faulty", "g").capability("disk-fault", "read-only"),
            store("older").capability(ZONE, "h"),
        ]);
        assert_eq!(chosen("a7", nodes), "a7 b c");
    }

    #[test]
    fn holder_stays_unless_another_node_is_better() {
        let all = |ids: &str| Vec::from_iter(ids.split(' ').map(node));
        assert_eq!(chosen("a b c", all("a b c d e")), "a b c");
        assert_eq!(chosen("c d e", all("a b c d e")), "c d e");
        assert_eq!(chosen("a b late", all("a b c late")), "a b c");
        let with_away = |others: &str| all(others).into_iter().chain([node("away").silent_for(100)]);
        assert_eq!(chosen("a away b", with_away("a b c")), "a b c");
        assert_eq!(chosen("a away b", with_away("a b")), "a away b");
        assert_eq!(chosen("a b", with_away("a b")), "a b");
        assert_eq!(chosen("a b", [node("a"), node("b").removed()]), "a");
    }

    #[test]
    fn node_on_the_machine_of_the_hub_is_awaited_only_if_there_is_no_other() {
        let beside = |id| node(id).capability(HOST, "hub");
        assert_eq!(chosen("", [beside("a"), beside("b")]), "a b");
        assert_eq!(chosen("", [beside("a"), node("b")]), "(a) b");
        assert_eq!(chosen("", [beside("a"), node("b").silent_for(100)]), "(a) b");
    }

    #[test]
    fn uploads_do_not_depend_on_the_first_upgraded_node() {
        let old = of_earlier_release;
        assert_eq!(chosen("", [node("a"), old("b"), old("c")]), "(a) (b) (c)");
        assert_eq!(chosen("", [node("a"), node("b"), old("c")]), "a b (c)");
        assert_eq!(chosen("", [node("a")]), "a");
    }

    #[test]
    fn readmitted_node_keeps_backups_unless_the_cluster_has_no_data_of_its_own() {
        let readmitted = || in_zone("b", "b").disk(|disk| disk.foreign_since = Some(NOW));
        let count = |nodes: [TestNode; 2]| holders(&node_map(nodes), None).len();
        assert_eq!(count([in_zone("a", "a"), readmitted()]), 2);
        assert_eq!(count([in_zone("a", "a").empty(), readmitted()]), 1);
    }

    #[test]
    fn size_lengthens_the_interval_of_whole_backups() {
        let schedule = Schedule {
            interval: Millis::from_seconds(300),
            key: 1,
            wanted_at: Timestamp::EPOCH,
        };
        for (kibibytes, seconds) in [(1, 300), (5_120, 3_000), (1 << 22, 86_400)] {
            let kept = KeptBackup {
                created_at: NOW,
                current_at: NOW,
                size: ByteSize::new(kibibytes << 10),
                key: 1,
            };
            let is_due_after = |seconds| schedule.is_due(Some(kept), NOW.plus(Millis::from_seconds(seconds)));
            assert!(!is_due_after(seconds - 1) && is_due_after(seconds), "{kibibytes}");
        }
    }
}
