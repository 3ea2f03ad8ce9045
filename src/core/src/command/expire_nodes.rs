//! Marks silent nodes inactive and ends maintenance.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::response::Response;
use crate::row::{DesiredState, HeartbeatRow, NodeRow, ObservedState};
use crate::units::Timestamp;
use crate::view::{ReadSet, View};

/// Marks nodes inactive that have been silent since before a given time, and ends maintenance whose time is over.
///
/// The decision checks both conditions again, so a proposer that is wrong or late does no harm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireNodes {
    /// Nodes that the proposer considers silent, or whose maintenance is over.
    pub nodes: Vec<NodeId>,
    /// A node is silent if its last heartbeat is older than this.
    pub silent_since: Timestamp,
}

impl ExpireNodes {
    /// Returns true if the command would change the node: it has been silent since before `silent_since`, or its
    /// maintenance is over.
    pub fn is_due(
        node: &NodeRow,
        beat: Option<&HeartbeatRow>,
        silent_since: Timestamp,
        now: Timestamp,
    ) -> bool {
        if node.is_removed() {
            return false;
        }
        let silent = node.observed == ObservedState::Active && beat.is_none_or(|beat| beat.at < silent_since);
        let maintenance_is_over = matches!(node.desired, DesiredState::Maintenance { until } if until <= now);
        silent || maintenance_is_over
    }

    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self.nodes.clone(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut mutations = Vec::new();
        let mut inactive = Vec::new();
        let mut back_in_service = Vec::new();
        for id in self.nodes.iter().collect::<BTreeSet<_>>() {
            let Some(node) = view.nodes.get(id).filter(|node| !node.is_removed()) else {
                continue;
            };
            let mut changed = NodeRow::clone(node);
            let silent = view.beats.get(id).is_none_or(|beat| beat.at < self.silent_since);
            if silent && node.observed == ObservedState::Active {
                // If the node returned only briefly, the previous silence continues, and so do the timeouts that depend
                // on it.
                let since = node.contact.silent_since(context.now);
                changed.observed = ObservedState::Inactive {
                    since,
                    written_off: false,
                };
                inactive.push(id.clone());
            }
            if matches!(node.desired, DesiredState::Maintenance { until } if until <= context.now) {
                changed.desired = DesiredState::InService;
                // If the node is late, the normal delays apply from now on. Its own pauses must not add up that way.
                if let ObservedState::Inactive { since, .. } = &mut changed.observed
                    && context.requires_proof()
                    && !node.is_paused()
                {
                    *since = context.now;
                }
                back_in_service.push(id.clone());
            }
            if changed != **node {
                mutations.push(Mutation::PutNode(id.clone(), Box::new(changed)));
            }
        }
        Effects {
            mutations,
            response: Response::NodesExpired {
                inactive,
                back_in_service,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ExpireNodes;
    use crate::command::{Command, NodeStateChange};
    use crate::id::NodeId;
    use crate::response::Response;
    use crate::row::{DesiredState, NodeStatus, ObservedState};
    use crate::testing::{World, register, set_state, unregister};
    use crate::units::{Millis, Timestamp};

    #[test]
    fn silence_counts_from_the_end_of_the_maintenance() {
        let mut world = World::with_nodes(["n1"]);
        let maintenance = NodeStateChange::Maintain {
            span: Millis::new(50),
        };
        world.apply(set_state("n1", maintenance)).unwrap();
        world.advance(Millis::new(10));
        let expire = Command::ExpireNodes(ExpireNodes {
            nodes: vec!["n1".into()],
            silent_since: Timestamp::from_millis(u64::MAX),
        });
        world.apply(expire.clone()).unwrap();
        world.advance(Millis::new(40));
        world.apply(expire).unwrap();
        let silent = ObservedState::Inactive {
            since: world.now(),
            written_off: false,
        };
        assert_eq!(world.node("n1").observed, silent);
    }

    #[test]
    fn node_is_due_if_the_command_would_change_it() {
        let mut world = World::with_nodes(["active", "silent", "resting", "gone"]);
        let maintenance = NodeStateChange::Maintain {
            span: Millis::new(50),
        };
        world.apply(set_state("resting", maintenance)).unwrap();
        world.apply(unregister("gone")).unwrap();
        let now = |millis| Timestamp::from_millis(world.node("active").registered_at.as_millis() + millis);
        let due = |id, silent_since, now| {
            let beat = world.beat(id);
            ExpireNodes::is_due(&world.node(id), Some(&beat), silent_since, now)
        };
        for id in ["active", "silent"] {
            assert!(!due(id, Timestamp::EPOCH, now(1_000)), "{id}");
            assert!(due(id, Timestamp::from_millis(u64::MAX), now(0)), "{id}");
            assert!(
                ExpireNodes::is_due(&world.node(id), None, Timestamp::EPOCH, now(0)),
                "a node without a heartbeat is silent"
            );
        }
        assert!(!due("resting", Timestamp::EPOCH, now(0)));
        assert!(due("resting", Timestamp::EPOCH, now(1_000)));
        assert!(!due("gone", Timestamp::from_millis(u64::MAX), now(1_000)));
    }

    /// Expires nodes. Returns those that became inactive and those that are back in service.
    fn expire<const N: usize>(
        world: &mut World,
        nodes: [&str; N],
        silent_since: Timestamp,
    ) -> (Vec<NodeId>, Vec<NodeId>) {
        let command = Command::ExpireNodes(ExpireNodes {
            nodes: nodes.map(NodeId::from).to_vec(),
            silent_since,
        });
        match world.apply(command).unwrap() {
            Response::NodesExpired {
                inactive,
                back_in_service,
            } => (inactive, back_in_service),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_silent_nodes_become_inactive_and_only_once() {
        let mut world = World::with_nodes(["n1", "n2", "gone"]);
        world.apply(unregister("gone")).unwrap();
        world.advance(Millis::new(100));
        world.apply(register("n2")).unwrap();
        let since = world.now();
        let named = ["n1", "n1", "n2", "gone", "never"];
        assert_eq!(expire(&mut world, named, since), (vec!["n1".into()], vec![]));
        assert_eq!(
            world.node("n1").observed,
            ObservedState::Inactive {
                since,
                written_off: false
            }
        );
        assert_eq!(
            world.node("n2").status(),
            NodeStatus::Active,
            "its last heartbeat is exactly at the limit"
        );
        assert_eq!(expire(&mut world, named, since), (vec![], vec![]));
    }

    #[test]
    fn maintenance_ends_exactly_at_its_time() {
        let mut world = World::with_nodes(["n1"]);
        let span = Millis::new(50);
        world
            .apply(set_state("n1", NodeStateChange::Maintain { span }))
            .unwrap();
        world.advance(Millis::new(49));
        assert_eq!(expire(&mut world, ["n1"], Timestamp::EPOCH), (vec![], vec![]));
        world.advance(Millis::new(1));
        assert_eq!(
            expire(&mut world, ["n1"], Timestamp::EPOCH),
            (vec![], vec!["n1".into()])
        );
        assert_eq!(world.node("n1").desired, DesiredState::InService);
    }

    #[test]
    fn node_still_silent_after_its_maintenance_becomes_inactive() {
        let mut world = World::with_nodes(["n1"]);
        let span = Millis::new(50);
        world
            .apply(set_state("n1", NodeStateChange::Maintain { span }))
            .unwrap();
        world.advance(span);
        let since = world.now();
        assert_eq!(
            expire(&mut world, ["n1"], since),
            (vec!["n1".into()], vec!["n1".into()])
        );
        assert_eq!(world.node("n1").status(), NodeStatus::Inactive);
    }
}
