//! Changes the desired state of a node.

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{AfterDrain, DesiredState, Drain, NodeRow, Terms, Usage};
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
    /// Like `Maintain`, at the node's own request.
    #[serde(rename = "Pause@16")]
    Pause {
        /// Duration, counted from the decision.
        span: Millis,
        /// The operator's limit on the node's whole absence.
        limit: Millis,
    },
    /// Decommissions the node at its own request.
    #[serde(rename = "Leave@16")]
    Leave,
    /// Like `Activate`, at the node's own request.
    #[serde(rename = "Resume@16")]
    Resume,
    /// Like `CancelDrain`, at the node's own request.
    #[serde(rename = "CancelLeave@16")]
    CancelLeave,
}

impl NodeStateChange {
    /// Returns true if the change starts a drain.
    pub const fn drains(self) -> bool {
        matches!(self, Self::Drain { .. } | Self::Leave)
    }

    const fn is_own_request(self) -> bool {
        matches!(
            self,
            Self::Pause { .. } | Self::Leave | Self::Resume | Self::CancelLeave
        )
    }
}

impl SetNodeState {
    pub(super) fn reads(&self) -> ReadSet {
        // Only a drain needs the usage, as a baseline for its progress. Counting it may take long.
        let is_drain = self.change.drains();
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
        let is_own_request = self.change.is_own_request();
        if is_own_request && node.desired != DesiredState::InService && !node.terms.is_own_request {
            return self.under_orders(node);
        }
        let desired = match self.change {
            NodeStateChange::Activate | NodeStateChange::Resume => DesiredState::InService,
            NodeStateChange::CancelDrain | NodeStateChange::CancelLeave if node.drain().is_some() => {
                DesiredState::InService
            }
            NodeStateChange::Leave => {
                DesiredState::Draining(self.drain(AfterDrain::Remove, node, view, context))
            }
            NodeStateChange::Pause { .. } if node.drain().is_some() => {
                return Err(self.refusal("it is leaving; wait for that, or cancel it first"));
            }
            NodeStateChange::Pause { span, limit } => {
                // The limit counts from the start of the silence, so repeating the request gains no time.
                let latest = node.silent_since().unwrap_or(context.now).plus(limit);
                if latest <= context.now {
                    return Err(self.refusal(
                        "it has been away for as long as `coordinator.max_away` allows; start it first",
                    ));
                }
                DesiredState::Maintenance {
                    until: context.now.plus(span).min(latest),
                }
            }
            NodeStateChange::CancelDrain | NodeStateChange::CancelLeave => {
                return Err(Rejection::NotDraining {
                    node: self.node.clone(),
                });
            }
            NodeStateChange::Drain { then } => DesiredState::Draining(self.drain(then, node, view, context)),
            NodeStateChange::Maintain { span } => DesiredState::Maintenance {
                until: context.now.plus(span),
            },
        };
        let terms = Terms {
            is_own_request: is_own_request && desired != DesiredState::InService,
            ..node.terms
        };
        let changed = NodeRow {
            desired,
            terms,
            was_decommissioned: false,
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

    /// Answers a node whose state an operator has set. It may only ask for what was ordered anyway.
    fn under_orders(&self, node: &NodeRow) -> Result<Effects, Rejection> {
        match node.drain() {
            Some(drain) if self.change == NodeStateChange::Leave && drain.then == AfterDrain::Remove => {
                Ok(Effects::answer(Response::NodeStateSet {
                    status: node.status(),
                }))
            }
            Some(_) => Err(self.refusal("an operator has ordered its drain; ask them to change that")),
            None => Err(self.refusal("an operator has ordered its maintenance; ask them to end it")),
        }
    }

    fn refusal(&self, reason: &str) -> Rejection {
        Rejection::NeedsOperator {
            node: self.node.clone(),
            reason: reason.to_owned(),
        }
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
