//! Changes the desired state of a node.

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{AfterDrain, DesiredState, DiskState, Drain, NodeRow, Usage};
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// Changes the desired state of a node. The observed state does not matter and does not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetNodeState {
    /// Id of the node.
    pub node: NodeId,
    /// Change to make.
    pub change: NodeStateChange,
    /// Copies on a missing disk. A drain has to replace them too.
    #[serde(default, rename = "missing@14")]
    pub missing: Usage,
}

/// Change of a node's desired state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeStateChange {
    /// Returns the node to service. Ends a drain or maintenance.
    Activate,
    /// Drains the node.
    Drain {
        /// Action after the drain.
        then: AfterDrain,
    },
    /// Starts maintenance. Ends a drain.
    Maintain {
        /// Duration, counted from the decision.
        span: Millis,
    },
    /// Cancels a drain. Rejected if the node is not draining.
    CancelDrain,
}

impl SetNodeState {
    pub(super) fn reads(&self) -> ReadSet {
        // Only a drain needs the usage, as a baseline for its progress. Counting it may take long.
        let is_drain = matches!(self.change, NodeStateChange::Drain { .. });
        ReadSet {
            nodes: vec![self.node.clone()],
            usage: is_drain.then(|| self.node.clone()).into_iter().collect(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let node = view
            .nodes
            .get(&self.node)
            .ok_or_else(|| Rejection::NodeNotFound {
                node: self.node.clone(),
            })?;
        if node.is_removed() {
            return Err(Rejection::NodeRemoved {
                node: self.node.clone(),
            });
        }
        let desired = match self.change {
            NodeStateChange::Activate => DesiredState::InService,
            NodeStateChange::CancelDrain if node.drain().is_some() => DesiredState::InService,
            NodeStateChange::CancelDrain => {
                return Err(Rejection::NotDraining {
                    node: self.node.clone(),
                });
            }
            NodeStateChange::Drain { then } => DesiredState::Draining(self.drain(then, node, view, context)),
            NodeStateChange::Maintain { span } => DesiredState::Maintenance {
                until: context.now.plus(span),
            },
        };
        let changed = NodeRow {
            desired,
            disk: DiskState {
                was_decommissioned: false,
                ..node.disk
            },
            ..NodeRow::clone(node)
        };
        let response = Response::NodeStateSet {
            status: changed.status(),
        };
        let mutations = if changed == **node {
            Vec::new()
        } else {
            vec![Mutation::PutNode(self.node.clone(), Box::new(changed))]
        };
        Ok(Effects { mutations, response })
    }

    /// Returns a drain that begins now. A drain that is in progress continues, possibly with another action after it.
    fn drain(&self, then: AfterDrain, node: &NodeRow, view: &View, context: &Context) -> Drain {
        if let Some(drain) = node.drain() {
            return Drain { then, ..*drain };
        }
        let usage = view.usage.get(&self.node).copied().unwrap_or_default();
        Drain::beginning(context.now, usage.plus(self.missing), then)
    }
}

#[cfg(test)]
mod tests {
    use super::NodeStateChange::{self, Activate, CancelDrain, Maintain};
    use crate::command::LocationChange::Add;
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::{AfterDrain, DesiredState, NodeStatus};
    use crate::testing::{DRAIN, NewFile, World, locations, mark_inactive, set_state, unregister};
    use crate::units::{ByteSize, Millis};

    const DECOMMISSION: NodeStateChange = NodeStateChange::Drain {
        then: AfterDrain::Remove,
    };

    #[test]
    fn each_change_returns_the_new_status() {
        let mut world = World::with_nodes(["n1"]);
        let span = Millis::new(50);
        for (change, status) in [
            (Maintain { span }, NodeStatus::Maintenance),
            (DRAIN, NodeStatus::Draining),
            (Activate, NodeStatus::Active),
        ] {
            assert_eq!(
                world.apply(set_state("n1", change)),
                Ok(Response::NodeStateSet { status })
            );
            assert_eq!(world.node("n1").status(), status);
        }
    }

    #[test]
    fn maintenance_ends_the_given_time_after_the_decision() {
        let mut world = World::with_nodes(["n1"]);
        let span = Millis::new(50);
        world.apply(set_state("n1", Maintain { span })).unwrap();
        let until = world.now().plus(span);
        assert_eq!(world.node("n1").desired, DesiredState::Maintenance { until });
    }

    #[test]
    fn activating_a_silent_node_leaves_it_inactive() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(mark_inactive(["n1"])).unwrap();
        let status = NodeStatus::Inactive;
        assert_eq!(
            world.apply(set_state("n1", Activate)),
            Ok(Response::NodeStateSet { status })
        );
    }

    #[test]
    fn drain_stores_its_initial_usage_and_continues_when_requested_again() {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(NewFile::new("f", ["a", "b"]).on(["n1"])).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
        world.apply(locations("b", Add, ["n1"])).unwrap();
        world.apply(set_state("n1", DRAIN)).unwrap();
        let began = *world.node("n1").drain().unwrap();
        assert_eq!((began.copies, began.bytes), (2, ByteSize::new(200)));
        world.advance(Millis::new(10));
        world.apply(set_state("n1", DECOMMISSION)).unwrap();
        let now = *world.node("n1").drain().unwrap();
        assert_eq!((now.since, now.copies), (began.since, 2));
        assert_eq!(now.then, AfterDrain::Remove);
    }

    #[test]
    fn cancel_is_rejected_unless_the_node_is_draining() {
        let mut world = World::with_nodes(["n1"]);
        let refused = Err(Rejection::NotDraining { node: "n1".into() });
        assert_eq!(world.apply(set_state("n1", CancelDrain)), refused);
        world.apply(set_state("n1", DECOMMISSION)).unwrap();
        world.apply(set_state("n1", CancelDrain)).unwrap();
        assert_eq!(world.node("n1").desired, DesiredState::InService);
        let span = Millis::new(50);
        world.apply(set_state("n1", Maintain { span })).unwrap();
        assert_eq!(world.apply(set_state("n1", CancelDrain)), refused);
    }

    #[test]
    fn unknown_and_unregistered_nodes_are_rejected() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(unregister("n1")).unwrap();
        assert_eq!(
            world.apply(set_state("n1", DRAIN)),
            Err(Rejection::NodeRemoved { node: "n1".into() })
        );
        assert_eq!(
            world.apply(set_state("n2", DRAIN)),
            Err(Rejection::NodeNotFound { node: "n2".into() })
        );
    }
}
