//! Completion of a drain once the node is empty.

use zephyrfs_core::command::{FinishDrains, PAGE, ReviewDisks};
use zephyrfs_core::drains::Obstacle;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::AfterDrain;
use zephyrfs_core::{NodeMap, ReadSet};

use super::Repairer;
use crate::base::commands::FinishedDrains;
use crate::base::{ServiceError, local};

impl Repairer {
    /// Returns those nodes without stored copies that are not needed for anything else.
    async fn without_obstacles(
        &self,
        nodes: Vec<NodeId>,
        node_map: &NodeMap,
    ) -> Result<Vec<NodeId>, ServiceError> {
        let mut free = Vec::new();
        for node in nodes {
            match self.drain_obstacle(&node, node_map, None).await? {
                None => free.push(node),
                Some(Obstacle::Inventory { was_asked: false }) => {
                    self.base
                        .propose_internal(ReviewDisks {
                            to_list: vec![node],
                            ..ReviewDisks::default()
                        })
                        .await?;
                }
                Some(_) => {}
            }
        }
        Ok(free)
    }

    /// Completes the drains of nodes that have no copies left.
    pub(super) async fn finish_drains(&self, node_map: &NodeMap) -> Result<(), ServiceError> {
        let needed = node_map
            .nodes()
            .filter(|node| node.row.is_drained() && self.hidden_copies(node.id, node_map).is_some());
        let needed: Vec<_> = needed.map(|node| node.id.clone()).take(PAGE).collect();
        if !needed.is_empty() {
            self.base
                .propose_internal(ReviewDisks {
                    needed,
                    ..ReviewDisks::default()
                })
                .await?;
        }
        let draining: Vec<NodeId> = node_map
            .nodes()
            .filter(|node| {
                node.row
                    .after_drain()
                    .is_some_and(|then| then == AfterDrain::Remove || !node.row.is_drained())
            })
            .map(|node| node.id.clone())
            .collect();
        let mut left = Vec::new();
        for nodes in draining.chunks(PAGE) {
            let reads = ReadSet {
                usage: nodes.to_vec(),
                ..ReadSet::default()
            };
            let usage = self
                .base
                .view("the usage of draining nodes", reads, local(), None)
                .await?
                .value
                .usage;
            let (empty, others): (Vec<_>, Vec<_>) =
                usage.into_iter().partition(|(_, usage)| usage.is_empty());
            left.extend(others);
            let empty = self
                .without_obstacles(empty.into_iter().map(|(node, _)| node).collect(), node_map)
                .await?;
            if empty.is_empty() {
                continue;
            }
            let command = FinishDrains { nodes: empty };
            let FinishedDrains { drained, removed } = self.base.propose_internal(command).await?;
            for node in drained {
                tracing::info!(node_id = %node, "Node drained; it can be switched off");
            }
            for node in removed {
                self.nodes.forget_heartbeat(&node);
                tracing::info!(node_id = %node, "Node drained and unregistered; it can be switched off");
            }
        }
        self.findings.set_drains(left);
        Ok(())
    }
}
