//! Finishes the drains of empty nodes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::response::Response;
use crate::row::{AfterDrain, DesiredState, DiskEvidence, Drain, NodeRow, ObservedState};
use crate::view::{ReadSet, View};

/// Marks draining nodes as drained if they are empty, and unregisters those that are being decommissioned.
///
/// The decision itself checks that the node is empty. The node accepts no copies after that command, so it can be
/// switched off at any later time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishDrains {
    /// Nodes that the proposer considers empty.
    pub nodes: Vec<NodeId>,
}

/// Reason in the tombstone of a decommissioned node.
const REASON: &str = "decommissioned";

impl FinishDrains {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self.nodes.clone(),
            usage: self.nodes.clone(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut mutations = Vec::new();
        let (mut drained, mut removed) = (Vec::new(), Vec::new());
        for id in self.nodes.iter().collect::<BTreeSet<_>>() {
            let is_empty = view.usage.get(id).is_some_and(|usage| usage.is_empty());
            let reports_chunks = || view.beats.get(id).is_none_or(|beat| beat.stats.chunks_stored > 0);
            // A restored state may be older than the disk.
            let is_in_doubt = |node: &NodeRow| {
                context.requires_proof() && node.disk.evidence == DiskEvidence::Restored && reports_chunks()
            };
            let node = view.nodes.get(id).filter(|node| is_empty && !is_in_doubt(node));
            let Some(node) = node else {
                continue;
            };
            let Some((drain, then)) = node.drain().zip(node.after_drain()) else {
                continue;
            };
            let changed = match then {
                AfterDrain::Stay if drain.done_at.is_some() => continue,
                AfterDrain::Stay => {
                    drained.push(id.clone());
                    NodeRow {
                        desired: DesiredState::Draining(Drain {
                            done_at: Some(context.now),
                            ..*drain
                        }),
                        ..NodeRow::clone(node)
                    }
                }
                AfterDrain::Remove => {
                    removed.push(id.clone());
                    NodeRow {
                        desired: DesiredState::Removed {
                            at: context.now,
                            reason: REASON.to_owned(),
                            drain: Some(Drain {
                                done_at: Some(context.now),
                                ..*drain
                            }),
                        },
                        observed: ObservedState::Inactive {
                            since: context.now,
                            written_off: false,
                        },
                        ..NodeRow::clone(node)
                    }
                }
            };
            mutations.push(Mutation::PutNode(id.clone(), Box::new(changed)));
        }
        Effects {
            mutations,
            response: Response::DrainsFinished { drained, removed },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FinishDrains;
    use crate::command::LocationChange::{Add, Remove};
    use crate::command::{Command, NodeStateChange};
    use crate::id::NodeId;
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::{AfterDrain, CopyState};
    use crate::testing::{NewFile, World, beats, delete, locations, set_state};
    use crate::units::Millis;

    /// Finishes the drains of `n1` to `n3`. Returns the nodes that were drained and those that were unregistered.
    fn finish(world: &mut World) -> (Vec<NodeId>, Vec<NodeId>) {
        let nodes = ["n1", "n2", "n3", "n1", "never"].map(NodeId::from).to_vec();
        match world
            .apply(Command::FinishDrains(FinishDrains { nodes }))
            .unwrap()
        {
            Response::DrainsFinished { drained, removed } => (drained, removed),
            other => panic!("{other:?}"),
        }
    }

    fn drain(then: AfterDrain) -> NodeStateChange {
        NodeStateChange::Drain { then }
    }

    #[test]
    fn drain_finishes_once_and_only_when_the_node_is_empty() {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world.apply(locations("a", Add, ["n1", "n2"])).unwrap();
        world.apply(set_state("n1", drain(AfterDrain::Stay))).unwrap();
        assert_eq!(finish(&mut world), (vec![], vec![]));
        world.apply(locations("a", Remove, ["n1"])).unwrap();
        assert_eq!(finish(&mut world), (vec!["n1".into()], vec![]));
        assert_eq!(finish(&mut world), (vec![], vec![]));
        let refused = world.apply(locations("a", Add, ["n1"]));
        assert_eq!(refused, Err(Rejection::NodeDrained { node: "n1".into() }));
        world.apply(set_state("n1", NodeStateChange::Activate)).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
    }

    #[test]
    fn decommissioned_node_is_unregistered_and_stays_drained_when_it_registers_again() {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
        world.apply(set_state("n1", drain(AfterDrain::Remove))).unwrap();
        world.apply(set_state("n3", drain(AfterDrain::Remove))).unwrap();
        assert_eq!(finish(&mut world), (vec![], vec!["n3".into()]));
        assert!(world.node("n3").is_removed());
        let beat = beats([("n3", Millis::new(0), crate::row::NodeStats::default())]);
        let refused = vec!["n3".into()];
        assert_eq!(world.apply(beat), Ok(Response::HeartbeatsRecorded { refused }));
        world.apply(crate::testing::register("n3")).unwrap();
        assert!(
            world.node("n3").is_drained(),
            "an operator may still switch it off"
        );
        assert!(!world.node("n3").accepts_copies());
        world.apply(set_state("n3", NodeStateChange::Activate)).unwrap();
        assert!(world.node("n3").accepts_copies());
    }

    #[test]
    fn unreferenced_chunks_do_not_block_a_drain() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
        world.apply(set_state("n1", drain(AfterDrain::Stay))).unwrap();
        world.apply(delete("f")).unwrap();
        assert_eq!(finish(&mut world), (vec!["n1".into()], vec![]));
    }

    #[test]
    fn copy_on_a_drained_node_does_not_count_when_its_chunk_is_referenced_again() {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
        world.apply(set_state("n1", drain(AfterDrain::Stay))).unwrap();
        world.apply(delete("f")).unwrap();
        finish(&mut world);
        world.apply(NewFile::new("g", ["a"]).on(["n2"])).unwrap();
        let chunk = world.chunk("a").unwrap();
        let state = |node: &str| chunk.copy_on(&node.into()).unwrap().state;
        assert_eq!(
            (state("n1"), state("n2")),
            (CopyState::Deleting, CopyState::Assigned)
        );
    }
}
