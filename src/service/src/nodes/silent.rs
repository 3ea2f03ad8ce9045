//! Unregisters nodes that have been silent for a long time and store nothing. Some programs choose a new id at every start,
//! so old ids would accumulate.

use std::collections::BTreeSet;

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::{PAGE, UnregisterNode};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{ChunkCopy, CopyState, DesiredState, NodeRow, ObservedState};
use zephyrfs_core::units::Millis;

use super::Nodes;
use crate::base::{ServiceError, local};

/// Time after which a silent node without copies is unregistered.
const FORGET_AFTER: Millis = Millis::from_seconds(30 * 24 * 60 * 60);

impl Nodes {
    /// Unregisters nodes that have been silent for 30 days and have confirmed no copy. A node stays if it was to store a
    /// chunk of a file that no other node has confirmed: it is the last place to look for it. Returns the number of
    /// unregistered nodes. One that returns registers again.
    ///
    /// This reads all chunks if there is such a node, so it should not run often.
    ///
    /// # Errors
    /// [`ServiceError`]; the next call continues.
    pub async fn forget_silent_nodes(&self) -> Result<u64, ServiceError> {
        let node_map = self.placement.cached_node_map(None).await?;
        let silent: Vec<NodeId> = node_map
            .nodes()
            .filter(|node| self.is_long_silent(node.row))
            .map(|node| node.id.clone())
            .collect();
        let mut forgotten = self.without_copies(silent).await?;
        self.keep_last_locations(&mut forgotten).await?;
        let mut count = 0;
        for node in forgotten {
            // Reading all chunks may have taken minutes, and the node may be back.
            if self.without_copies(vec![node.clone()]).await?.is_empty() {
                continue;
            }
            let command = UnregisterNode {
                node: node.clone(),
                reason: "silent for 30 days, and without copies".to_owned(),
            };
            self.base.propose_internal(command).await?;
            self.pending_beats.forget(&node);
            tracing::info!(node_id = %node, "Node unregistered: it was inactive for 30 days and stores nothing");
            count += 1;
        }
        Ok(count)
    }

    fn is_long_silent(&self, node: &NodeRow) -> bool {
        let is_in_service = matches!(node.desired, DesiredState::InService);
        is_in_service
            && match node.observed {
                ObservedState::Inactive { since, .. } => self.base.now().since(since) >= FORGET_AFTER,
                ObservedState::Active => false,
            }
    }

    /// Returns the nodes that have confirmed no copy, and that have not returned in the meantime.
    async fn without_copies(&self, nodes: Vec<NodeId>) -> Result<BTreeSet<NodeId>, ServiceError> {
        let mut found = BTreeSet::new();
        for page in nodes.chunks(PAGE) {
            let reads = ReadSet {
                nodes: page.to_vec(),
                usage: page.to_vec(),
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the usage of inactive nodes", reads, local(), None)
                .await?
                .value;
            let is_silent = |id: &&NodeId| view.nodes.get(*id).is_some_and(|row| self.is_long_silent(row));
            let is_empty = |id: &&NodeId| view.usage.get(*id).is_some_and(|usage| usage.is_empty());
            found.extend(page.iter().filter(is_silent).filter(is_empty).cloned());
        }
        Ok(found)
    }

    /// Removes nodes from the list that are the last known location of a chunk.
    async fn keep_last_locations(&self, nodes: &mut BTreeSet<NodeId>) -> Result<(), ServiceError> {
        let mut scan = self.base.scan_chunks();
        while !nodes.is_empty()
            && let Some(page) = scan.next_page().await?
        {
            for (_, row) in page {
                let is_stored = |replica: &ChunkCopy| replica.state == CopyState::Stored;
                if row.is_referenced() && !row.replicas.iter().any(is_stored) {
                    for replica in &row.replicas {
                        nodes.remove(&replica.node);
                    }
                }
            }
        }
        Ok(())
    }
}
