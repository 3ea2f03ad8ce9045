//! Writes off silent nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::response::Response;
use crate::row::{NodeRow, ObservedState};
use crate::view::{ReadSet, View};

/// Stops the silence of these nodes, or the loss of their disks, from blocking repair: an operator does not expect them back soon.
///
/// This ends when a node comes back, so that its next silence counts again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteOffNodes {
    /// Nodes to write off. Nodes that are neither silent nor without their disk are skipped.
    pub nodes: Vec<NodeId>,
}

impl WriteOffNodes {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self.nodes.clone(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut mutations = Vec::new();
        for id in self.nodes.iter().collect::<BTreeSet<_>>() {
            // Nodes that unregistered together stop repair too.
            let is_affected = |node: &&Arc<NodeRow>| context.requires_proof() || !node.is_removed();
            let Some(node) = view.nodes.get(id).filter(is_affected) else {
                continue;
            };
            if let ObservedState::Inactive {
                since,
                written_off: false,
            } = node.observed
            {
                let observed = ObservedState::Inactive {
                    since,
                    written_off: true,
                };
                let changed = NodeRow {
                    observed,
                    ..NodeRow::clone(node)
                };
                mutations.push(Mutation::PutNode(id.clone(), Box::new(changed)));
            } else if node.disk.awaited_since().is_some() {
                let mut changed = NodeRow::clone(node);
                changed.disk.written_off = true;
                mutations.push(Mutation::PutNode(id.clone(), Box::new(changed)));
            }
        }
        let nodes = mutations.len() as u64;
        Effects {
            mutations,
            response: Response::NodesWrittenOff { nodes },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::WriteOffNodes;
    use crate::command::Command;
    use crate::response::Response;
    use crate::row::ObservedState;
    use crate::testing::{World, mark_inactive, register, unregister};

    #[test]
    fn only_silent_nodes_are_written_off_and_only_until_they_return() {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world.apply(mark_inactive(["n1"])).unwrap();
        world.apply(unregister("n3")).unwrap();
        let write_off = || {
            Command::WriteOffNodes(WriteOffNodes {
                nodes: ["n1", "n1", "n2", "n3", "never"].map(Into::into).to_vec(),
            })
        };
        assert_eq!(
            world.apply(write_off()),
            Ok(Response::NodesWrittenOff { nodes: 2 })
        );
        let is_written_off = |world: &World| {
            matches!(
                world.node("n1").observed,
                ObservedState::Inactive {
                    written_off: true,
                    ..
                }
            )
        };
        assert!(is_written_off(&world));
        assert_eq!(
            world.apply(write_off()),
            Ok(Response::NodesWrittenOff { nodes: 0 })
        );
        world.apply(register("n1")).unwrap();
        world.apply(mark_inactive(["n1"])).unwrap();
        assert!(!is_written_off(&world));
    }
}
