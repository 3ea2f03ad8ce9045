//! Reviews the disks of nodes that started again.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::copies::is_listed_loss;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::response::Response;
use crate::row::{DiskEvidence, DiskFault, NodeRow};
use crate::units::Timestamp;
use crate::view::{ReadSet, View};

/// Compares the number of chunks that nodes report since their last start with the copies that they confirmed before. See
/// [`DiskState`](crate::row::DiskState).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewDisks {
    /// Nodes to review. Nodes without a heartbeat since their last start are skipped.
    pub nodes: Vec<NodeId>,
    /// Nodes whose copies were all compared with their disks, each with the time at which that began. All differences are
    /// recorded, so the remaining copies are confirmed.
    pub compared: Vec<(NodeId, Timestamp)>,
    /// Nodes that reported hardly any of their chunks in an inventory.
    pub emptied: Vec<NodeId>,
    /// Nodes whose copies are in doubt, because the state of the cluster was restored.
    pub restored: Vec<NodeId>,
    /// Nodes for which an operator decided that the restored state is correct.
    pub trusted: Vec<NodeId>,
    /// The nodes in `compared` and `emptied` sent inventories.
    #[serde(default, rename = "by_inventory@7")]
    pub by_inventory: bool,
    /// Nodes that have to send an inventory.
    #[serde(default, rename = "to_list@7")]
    pub to_list: Vec<NodeId>,
    /// Nodes, each with true if its address belongs to another one.
    #[serde(default, rename = "sharing@7")]
    pub sharing: Vec<(NodeId, bool)>,
    /// Unreachable nodes that get another chance, because they have no copy to verify.
    #[serde(default, rename = "pardoned@7")]
    pub pardoned: Vec<NodeId>,
    /// Drained nodes that are draining again, because they may have last copies.
    #[serde(default, rename = "needed@7")]
    pub needed: Vec<NodeId>,
    /// Nodes from which no witness can read, each with true if that is contested.
    #[serde(default, rename = "unreachable@15")]
    pub unreachable: Vec<(NodeId, bool)>,
    /// Inactive nodes whose copies have all been replaced, each with the time of that finding.
    #[serde(default, rename = "replaced@15")]
    pub replaced: Vec<(NodeId, Timestamp)>,
    /// Nodes, each with true if its copies must not count because only its own site reaches it.
    #[serde(default, rename = "confined@16")]
    pub confined: Vec<(NodeId, bool)>,
    /// Nodes that declared their terms before the data version could store them.
    #[serde(default, rename = "declared@16")]
    pub declared: Vec<NodeId>,
    /// Restarted nodes that report only the chunks that they have received since they lost their disks.
    #[serde(default, rename = "still_lost@16")]
    pub still_lost: Vec<NodeId>,
}

impl ReviewDisks {
    /// Returns true if the command may change the node.
    pub fn is_due(node: &NodeRow, heartbeat: Option<Timestamp>) -> bool {
        node.disk.evidence != DiskEvidence::Confirmed
            && node.serves_reads()
            && heartbeat.is_some_and(|at| at > node.disk.since)
    }

    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self
                .nodes
                .iter()
                .chain(self.compared.iter().map(|(node, _)| node))
                .chain(&self.emptied)
                .chain(&self.restored)
                .chain(&self.trusted)
                .chain(&self.to_list)
                .chain(self.sharing.iter().map(|(node, _)| node))
                .chain(&self.pardoned)
                .chain(&self.needed)
                .chain(self.unreachable.iter().map(|(node, _)| node))
                .chain(self.replaced.iter().map(|(node, _)| node))
                .chain(self.confined.iter().map(|(node, _)| node))
                .chain(&self.declared)
                .chain(&self.still_lost)
                .cloned()
                .collect(),
            usage: self.nodes.clone(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut mutations = Vec::new();
        let (mut confirmed, mut lost) = (Vec::new(), Vec::new());
        let mut lost_by_inventory = Vec::new();
        let mut put = |id: &NodeId, node: &NodeRow, change: &dyn Fn(&mut NodeRow)| {
            let mut changed = node.clone();
            change(&mut changed);
            if changed != *node {
                mutations.push(Mutation::PutNode(id.clone(), Box::new(changed)));
            }
        };
        let mut seen = BTreeSet::new();
        for id in &self.emptied {
            let Some(node) = view.nodes.get(id).filter(|_| seen.insert(id)) else {
                continue;
            };
            let mut disk = node.disk;
            if disk.lost_since().is_none() && !stays_in_doubt(node, context) {
                disk = disk.emptied(context.now);
                lost_by_inventory.push(id.clone());
            }
            if self.by_inventory {
                disk.listed_at = context.now;
            }
            put(id, node, &|node| node.disk = disk);
        }
        let mut change = |id, change: &dyn Fn(&mut NodeRow)| {
            if let Some(node) = view.nodes.get(id).filter(|_| seen.insert(id)) {
                put(id, node, change);
            }
        };
        let now = context.now;
        let lists = |node: &NodeRow| context.tracks_copies() && node.kind().sends_inventories();
        for id in &self.restored {
            change(id, &|node| {
                node.disk = node.disk.restored(now);
                node.disk.needs_inventory = lists(node);
            });
        }
        for id in &self.trusted {
            change(id, &|node| node.disk = node.disk.trusted());
        }
        for id in &self.to_list {
            change(id, &|node| node.disk.needs_inventory = lists(node));
        }
        for (id, shares) in &self.sharing {
            change(id, &|node| node.reach = node.reach.sharing(*shares, now));
        }
        for id in &self.declared {
            change(id, &|node| node.adopt_declared_terms(context));
        }
        for id in &self.still_lost {
            change(id, &|node| node.disk = node.disk.still_lost());
        }
        for (id, is_confined) in &self.confined {
            change(id, &|node| node.reach = node.reach.confined(*is_confined, now));
        }
        for (id, is_contested) in &self.unreachable {
            change(id, &|node| node.reach = node.reach.condemned(*is_contested, now));
        }
        for (id, at) in &self.replaced {
            change(id, &|node| node.disk.replaced_at = Some(*at));
        }
        for id in &self.pardoned {
            change(id, &|node| node.reach = node.reach.pardoned(context));
        }
        for (id, began) in &self.compared {
            let node = view
                .nodes
                .get(id)
                .filter(|node| node.disk.since < *began || self.by_inventory && node.disk.since == *began);
            let Some(node) = node.filter(|_| seen.insert(id)) else {
                continue;
            };
            let mut disk = node.disk;
            if self.by_inventory {
                disk.listed_at = *began;
            }
            if !stays_in_doubt(node, context) {
                disk.evidence = DiskEvidence::Confirmed;
                disk.written_off = false;
            }
            put(id, node, &|node| node.disk = disk);
        }
        for id in self.nodes.iter().collect::<BTreeSet<_>>().difference(&seen) {
            let (Some(node), Some(beat)) = (view.nodes.get(*id), view.beats.get(*id)) else {
                continue;
            };
            // The chunks of a read-only disk are not counted, but they are there.
            let is_read_only = context.tracks_copies() && node.disk_fault() == Some(DiskFault::ReadOnly);
            if !Self::is_due(node, Some(beat.at)) || is_read_only || stays_in_doubt(node, context) {
                continue;
            }
            if context.remembers_lost_disks() && is_listed_loss(node) {
                continue;
            }
            let recorded = view.usage.get(*id).copied().unwrap_or_default().copies;
            let mut disk = node.disk.reviewed_in(context, beat.stats.chunks_stored, recorded);
            if disk.evidence != node.disk.evidence {
                if context.suspects_lost_disks() && !node.kind().sends_inventories() {
                    disk.earlier_loss = None;
                }
                match disk.evidence {
                    DiskEvidence::Confirmed => confirmed.push((*id).clone()),
                    DiskEvidence::Lost => lost.push((*id).clone()),
                    DiskEvidence::Missing | DiskEvidence::Restored => {}
                }
            }
            put(id, node, &|node| node.disk = disk);
        }
        for id in self
            .needed
            .iter()
            .filter(|id| !self.nodes.contains(id) && seen.insert(id))
        {
            let reopened = view.nodes.get(id).and_then(|node| node.with_open_drain());
            mutations.extend(reopened.map(|row| Mutation::PutNode(id.clone(), Box::new(row))));
        }
        lost.append(&mut lost_by_inventory);
        Effects {
            mutations,
            response: Response::DisksReviewed { confirmed, lost },
        }
    }
}

/// Returns true if a disk that the node cannot list may have chunks that a restored state lacks.
fn stays_in_doubt(node: &NodeRow, context: &Context) -> bool {
    context.tracks_copies() && node.disk.evidence == DiskEvidence::Restored && node.disk_fault().is_some()
}

#[cfg(test)]
mod tests {
    use super::ReviewDisks;
    use crate::command::Command;
    use crate::command::LocationChange::Add;
    use crate::id::NodeId;
    use crate::response::Response;
    use crate::row::{DiskEvidence, NodeStats};
    use crate::testing::{NewFile, World, beats, locations, register};
    use crate::units::{Millis, Timestamp};

    /// Returns a state in which `n1` confirmed two copies, reported them, and registered again.
    fn restarted() -> World {
        let mut world = World::with_nodes(["n1", "n2"]);
        world
            .apply(NewFile::new("f", ["a", "b"]).on(["n1", "n2"]))
            .unwrap();
        for chunk in ["a", "b"] {
            world.apply(locations(chunk, Add, ["n1", "n2"])).unwrap();
        }
        world.advance(Millis::new(1));
        report(&mut world, 2);
        world.apply(register("n1")).unwrap();
        assert_eq!(world.node("n1").disk.evidence, DiskEvidence::Missing);
        world
    }

    fn report(world: &mut World, chunks_stored: u64) {
        world.advance(Millis::new(1));
        let stats = NodeStats {
            chunks_stored,
            ..NodeStats::default()
        };
        world.apply(beats([("n1", Millis::new(0), stats)])).unwrap();
    }

    fn review(world: &mut World, compared: Vec<(NodeId, Timestamp)>) -> (Vec<NodeId>, Vec<NodeId>) {
        let nodes = ["n1", "n2", "never"].map(NodeId::from).to_vec();
        let command = Command::ReviewDisks(ReviewDisks {
            nodes,
            compared,
            ..ReviewDisks::default()
        });
        match world.apply(command).unwrap() {
            Response::DisksReviewed { confirmed, lost } => (confirmed, lost),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn node_is_reviewed_after_its_next_heartbeat() {
        let mut world = restarted();
        assert_eq!(review(&mut world, Vec::new()), (vec![], vec![]));
        report(&mut world, 2);
        assert_eq!(review(&mut world, Vec::new()), (vec!["n1".into()], vec![]));
        assert_eq!(world.node("n1").disk.evidence, DiskEvidence::Confirmed);
    }

    #[test]
    fn empty_disk_is_noticed_and_confirmed_after_its_copies_were_compared() {
        let mut world = restarted();
        report(&mut world, 0);
        assert_eq!(review(&mut world, Vec::new()), (vec![], vec!["n1".into()]));
        let since = world.node("n1").disk.since;
        review(&mut world, vec![("n1".into(), since)]);
        assert_eq!(
            world.node("n1").disk.evidence,
            DiskEvidence::Lost,
            "it started during the comparison"
        );
        review(&mut world, vec![("n1".into(), since.plus(Millis::new(1)))]);
        assert_eq!(world.node("n1").disk.evidence, DiskEvidence::Confirmed);
    }
}
