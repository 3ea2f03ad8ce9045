//! Owners that register a file again, perhaps under a new id.

use std::time::Instant;

use tracing::warn;
use zephyrfs_core::Placement;
use zephyrfs_core::command::{AssignReplicas, CopyPlan, PAGE};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::TaskReason;

use super::Uploads;
use super::registration::RegisteredFile;

impl Uploads {
    /// Makes the owner of a file that was registered before a holder of its chunks. It has them, perhaps under an earlier
    /// id. It gets a task for each of them, and confirms them that way.
    pub(super) async fn add_owner(
        &self,
        owner: &NodeId,
        may_get: impl Fn(&ChunkId) -> bool,
        registered: &mut At<RegisteredFile>,
        deadline: Option<Instant>,
    ) {
        let placements = &mut registered.value.placements;
        let lacking = placements
            .iter_mut()
            .filter(|placement| !placement.nodes.contains(owner) && may_get(&placement.chunk));
        let mut lacking: Vec<&mut Placement> = lacking.collect();
        let most = lacking.iter().map(|placement| placement.nodes.len()).max();
        let wanted = u32::try_from(most.unwrap_or_default()).unwrap_or(u32::MAX);
        for page in lacking.chunks_mut(PAGE) {
            let copy = |placement: &&mut Placement| CopyPlan {
                chunk: placement.chunk.clone(),
                target: owner.clone(),
                reason: TaskReason::Unconfirmed,
                source: None,
                replaces: None,
                data_shards: None,
            };
            let command = AssignReplicas {
                copies: page.iter().map(copy).collect(),
                wanted: wanted.saturating_add(1),
                time: self.base.settings().task_time(),
            };
            match self.base.propose(command, None, deadline).await {
                Ok(At { index, value }) => {
                    registered.index = registered.index.max(index);
                    // Otherwise it is unknown which of the chunks the node can take.
                    if value != page.len() as u64 {
                        continue;
                    }
                }
                Err(error) => {
                    // The file is registered. The node repeats this at its next start.
                    warn!(node_id = %owner, %error, "Cannot record that a node has the chunks of its file");
                    return;
                }
            }
            for placement in page {
                placement.nodes.insert(0, owner.clone());
            }
        }
    }
}
