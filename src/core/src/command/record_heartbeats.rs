//! Records heartbeats.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::response::Response;
use crate::row::{HeartbeatRow, NodeRow, NodeStats};
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// Records the latest heartbeats of many nodes: one command per flush interval instead of one per heartbeat.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RecordHeartbeats {
    /// Heartbeats. If there are several for a node, the latest counts.
    pub beats: Vec<Heartbeat>,
    /// Time after which a silent node becomes inactive.
    pub inactive_after: Millis,
}

/// A heartbeat that a replica received.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Id of the node.
    pub node: NodeId,
    /// Time between the receipt of the heartbeat and the proposal of the command. This is an age instead of a
    /// timestamp, because only the leader's clock counts.
    pub age: Millis,
    /// Statistics that the node reported.
    pub stats: NodeStats,
}

impl RecordHeartbeats {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self.beats.iter().map(|beat| beat.node.clone()).collect(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut latest: BTreeMap<&NodeId, &Heartbeat> = BTreeMap::new();
        for beat in &self.beats {
            let newest = latest.entry(&beat.node).or_insert(beat);
            if beat.age <= newest.age {
                *newest = beat;
            }
        }
        let mut mutations = Vec::with_capacity(latest.len());
        let mut refused = Vec::new();
        for (id, beat) in latest {
            let Some(node) = view.nodes.get(id).filter(|node| !node.is_removed()) else {
                refused.push(id.clone());
                continue;
            };
            let row = HeartbeatRow {
                at: context.now.minus(beat.age),
                stats: beat.stats,
            };
            // A later heartbeat, received by another replica, may already be recorded.
            if view.beats.get(id).is_some_and(|last| last.at > row.at) {
                continue;
            }
            mutations.push(Mutation::PutBeat(id.clone(), row));
            let mut changed = node.reactivated(context.now, self.inactive_after);
            let has_same_disk = view.beats.get(id).is_some_and(|last| {
                last.stats.chunks_stored > 0 && last.stats.chunks_stored == row.stats.chunks_stored
            });
            let disk = node
                .disk
                .heard(view.beats.get(id), &row)
                .filter(|_| !(has_same_disk && node.stays_lost(context)));
            // Such a node reports restarts and lost disks, so nothing has to be guessed.
            let is_named = context.tracks_copies() && !node.incarnation().is_empty();
            if let Some(disk) = disk.filter(|_| context.requires_proof() && !is_named) {
                changed.get_or_insert_with(|| NodeRow::clone(node)).disk =
                    node.suspecting_loss(disk, context);
            }
            // A second process of such a node would keep trying to register.
            let is_over = |at| context.now.since(at) > self.inactive_after;
            if is_named && node.disk.shared_at.is_some_and(is_over) {
                changed.get_or_insert_with(|| NodeRow::clone(node)).disk.shared_at = None;
            }
            if let Some(changed) = &mut changed {
                changed.terms = node.terms_on_contact(self.inactive_after, context);
            }
            mutations.extend(changed.map(|changed| Mutation::PutNode(id.clone(), Box::new(changed))));
        }
        Effects {
            mutations,
            response: Response::HeartbeatsRecorded { refused },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::NodeStats;
    use crate::response::Response;
    use crate::row::NodeStatus;
    use crate::testing::{World, beats, mark_inactive, set_state, unregister};
    use crate::units::Millis;

    fn stats(chunks_stored: u64) -> NodeStats {
        NodeStats {
            chunks_stored,
            ..NodeStats::default()
        }
    }

    #[test]
    fn heartbeat_is_dated_by_its_receipt() {
        let mut world = World::with_nodes(["n1"]);
        world.advance(Millis::new(100));
        world.apply(beats([("n1", Millis::new(30), stats(1))])).unwrap();
        assert_eq!(world.beat("n1").at, world.now().minus(Millis::new(30)));
        assert_eq!(world.beat("n1").stats, stats(1));
    }

    #[test]
    fn latest_heartbeat_counts_in_any_order() {
        let mut world = World::with_nodes(["n1"]);
        world.advance(Millis::new(100));
        let (old, young) = (
            ("n1", Millis::new(30), stats(1)),
            ("n1", Millis::new(20), stats(2)),
        );
        world.apply(beats([old, young])).unwrap();
        assert_eq!(world.beat("n1").stats, stats(2));
        world.apply(beats([old])).unwrap();
        assert_eq!(
            world.beat("n1").stats,
            stats(2),
            "an older heartbeat from another replica arrives late"
        );
        world.advance(Millis::new(100));
        world.apply(beats([young, old])).unwrap();
        assert_eq!(world.beat("n1").stats, stats(2));
    }

    #[test]
    fn silent_node_returns_and_keeps_its_desired_state() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(set_state("n1", crate::testing::DRAIN)).unwrap();
        world.apply(mark_inactive(["n1"])).unwrap();
        assert_eq!(world.node("n1").status(), NodeStatus::Inactive);
        world.advance(Millis::new(1));
        world.apply(beats([("n1", Millis::new(0), stats(1))])).unwrap();
        assert_eq!(world.node("n1").status(), NodeStatus::Draining);
    }

    #[test]
    fn unregistered_nodes_are_refused_and_the_others_are_recorded() {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(unregister("n1")).unwrap();
        let now = Millis::new(0);
        let response = world.apply(beats([
            ("n1", now, stats(1)),
            ("n2", now, stats(2)),
            ("n3", now, stats(3)),
        ]));
        let refused = vec!["n1".into(), "n3".into()];
        assert_eq!(response, Ok(Response::HeartbeatsRecorded { refused }));
        assert_eq!(world.beat("n2").stats, stats(2));
        assert_eq!(world.node("n1").status(), NodeStatus::Inactive);
    }
}
