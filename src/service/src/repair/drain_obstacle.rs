//! Reads what the core needs to decide whether a node is still needed.

use std::time::Instant;

use zephyrfs_core::copies::{NodeLiveness, NodeLookup, earlier_ids};
use zephyrfs_core::drains::{ChunkClaim, DrainCheck, Obstacle, Outage, hidden_copies, repair_obstacle};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::ChunkRow;
use zephyrfs_core::{NodeMap, ReadSet};

use super::Repairer;
use crate::base::{ServiceError, local};

impl Repairer {
    /// Returns the reason why a node may have needed chunks that no row names.
    pub(crate) fn hidden_copies(&self, id: &NodeId, node_map: &NodeMap) -> Option<Obstacle> {
        let beat = node_map.last_beat(id);
        let node = NodeLiveness::new(id, node_map.node(id)?, beat.as_ref());
        let has_unreadable_chunks = || {
            let pass = self.statistics()?.last_pass?;
            Some(pass.tally.without_source > 0)
        };
        let cluster = self.base.cluster_state.get();
        let timeout = self.base.settings().node_timeout.into();
        hidden_copies(node, cluster.as_ref(), timeout, has_unreadable_chunks).map(Obstacle::Hidden)
    }

    /// Returns an id that a node may have had before a restart, and whose chunks may be unreadable after the outage.
    pub(crate) async fn needed_earlier_id(
        &self,
        id: &NodeId,
        outage: &Outage<'_, NodeMap>,
        node_map: &NodeMap,
        deadline: Option<Instant>,
    ) -> Result<Option<NodeId>, ServiceError> {
        let Some(row) = node_map.node(id) else {
            return Ok(None);
        };
        let node = NodeLiveness::new(id, row, node_map.last_beat(id).as_ref());
        for earlier in earlier_ids(node, node_map.nodes()) {
            let mut scan = self.base.scan_node(earlier.id, deadline);
            while let Some(page) = scan.next_page().await? {
                if page
                    .iter()
                    .any(|(_, chunk)| outage.risk(chunk, earlier.id, earlier.row).is_some())
                {
                    return Ok(Some(earlier.id.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Returns true if a node has registered the file of a chunk as its owner.
    async fn owns(
        &self,
        id: &NodeId,
        chunk: &ChunkRow,
        deadline: Option<Instant>,
    ) -> Result<bool, ServiceError> {
        let reads = ReadSet {
            files: chunk.home.iter().cloned().collect(),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the file of a chunk", reads, local(), deadline)
            .await?;
        Ok(view
            .value
            .files
            .values()
            .any(|file| file.owner.as_ref() == Some(id)))
    }

    /// Returns the reason why no drain makes progress.
    pub(crate) fn repair_obstacle(&self, node_map: &NodeMap) -> Option<Obstacle> {
        repair_obstacle(node_map, self.base.cluster_state.get().as_ref())
    }

    /// Returns the first reason why the drain of a node cannot end.
    pub(crate) async fn drain_obstacle(
        &self,
        id: &NodeId,
        node_map: &NodeMap,
        deadline: Option<Instant>,
    ) -> Result<Option<Obstacle>, ServiceError> {
        let cluster = self.base.cluster_state.get();
        let wanted = self.base.settings().replication_factor as usize;
        let Some(mut check) = DrainCheck::new(id, node_map, cluster.as_ref(), wanted) else {
            return Ok(None);
        };
        let mut scan = self.base.scan_node(id, deadline);
        while let Some(page) = scan.next_page().await? {
            for (chunk, row) in page {
                let hold = match check.add_chunk(&row) {
                    ChunkClaim::Holds(hold) => hold,
                    ChunkClaim::HoldsIfOwner(hold) if self.owns(id, &row, deadline).await? => hold,
                    ChunkClaim::HoldsIfOwner(_) | ChunkClaim::Released => continue,
                };
                return Ok(Some(Obstacle::Chunk(chunk.public(), hold)));
            }
        }
        if let Some(obstacle) = self.hidden_copies(id, node_map) {
            return Ok(Some(obstacle));
        }
        if check.rows_suffice() {
            return Ok(None);
        }
        let outage = check.outage();
        if let Some(earlier) = self.needed_earlier_id(id, &outage, node_map, deadline).await? {
            return Ok(Some(Obstacle::EarlierId(earlier)));
        }
        Ok(check.unexplained_chunks())
    }
}
