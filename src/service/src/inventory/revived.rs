//! Copies that a restored state wants to delete, although the node still has them.

use zephyrfs_core::command::{HeldChunk, LocationChange, UpdateChunkLocations};
use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::row::TaskKind;
use zephyrfs_core::{Command, ReadSet};

use super::Inventory;
use crate::engine::local_at;
use crate::error::ServiceError;

impl Inventory {
    /// Forgets the deletions of reported copies if they come from a restored state. The other copies may have been lost since
    /// then, and the node is never told to carry them out. The inventory then records the copies as stored.
    pub(super) async fn forget_restored_deletions(&mut self, held: &[HeldChunk]) -> Result<(), ServiceError> {
        let service = &self.service;
        service.refresh_cluster_state().await?;
        let cluster = service.cluster_state.get();
        let Some(cluster) = cluster.filter(|cluster| cluster.needs_operator()) else {
            return Ok(());
        };
        let cluster_id = service.engine.status().cluster_id;
        let node = self.slot.node.clone();
        let key = |held: &HeldChunk| -> TaskKey { (node.clone(), held.chunk.clone()) };
        let reads = ReadSet {
            chunks: held.iter().map(|held| held.chunk.clone()).collect(),
            tasks: held.iter().map(key).collect(),
            ..ReadSet::default()
        };
        let view = service.engine.view(reads, local_at(self.index));
        let view = service.read("the deletions of a node", None, view).await?.value;
        for held in held {
            let is_outdated = view.tasks.get(&key(held)).is_some_and(|task| {
                task.kind == TaskKind::Delete && !cluster.may_tell_deletion(&cluster_id, task.created_at)
            });
            let chunk = view.chunks.get(&held.chunk);
            if !is_outdated || !chunk.is_some_and(|chunk| chunk.is_referenced()) {
                continue;
            }
            let command = Command::UpdateChunkLocations(UpdateChunkLocations {
                chunk: held.chunk.clone(),
                nodes: vec![node.clone()],
                change: LocationChange::Remove,
                max_replicas: service.policy().max_nodes_per_chunk,
                hash: Some(held.hash.clone()),
            });
            self.index = self.index.max(service.propose(command, None, None).await?.index);
        }
        Ok(())
    }
}
