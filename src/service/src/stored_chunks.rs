//! Confirms chunks that a node has just stored, many with one command.

use std::collections::BTreeSet;

use zephyrfs_core::command::{HeldChunk, RecordInventory};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::ReplicaState;
use zephyrfs_core::{Command, ReadSet, Response};

use crate::engine::local_at;
use crate::engine_error::unexpected_response;
use crate::error::ServiceError;
use crate::request::{ChunkDescription, RequestContext};
use crate::state::Service;
use crate::validate;

/// Chunks whose copy on the node does not count.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RejectedCopies(pub Vec<ChunkId>);

impl Service {
    /// Records that a node has stored chunks. Repeating it changes nothing.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist or was unregistered.
    pub async fn report_chunks(
        &self,
        node_id: String,
        chunks: Vec<ChunkDescription>,
        context: RequestContext,
    ) -> Result<At<RejectedCopies>, ServiceError> {
        let node: NodeId = validate::id(&self.limits, "node_id", node_id)?;
        context.scope.check(node.as_str())?;
        let held = validate::stored_chunks(&self.limits, chunks)?;
        let ids: BTreeSet<ChunkId> = held.iter().map(|held| held.chunk.clone()).collect();
        let policy = self.policy();
        let command = Command::RecordInventory(RecordInventory {
            node: node.clone(),
            held: held.clone(),
            missing: Vec::new(),
            quarantine: policy.quarantine.into(),
            max_replicas: policy.max_nodes_per_chunk,
        });
        let At { index, value } = self.propose(command, None, context.deadline).await?;
        let Response::InventoryRecorded {
            found, quarantined, ..
        } = value
        else {
            return Err(unexpected_response("record_inventory"));
        };
        if found + quarantined == ids.len() as u64 {
            return Ok(At {
                index,
                value: RejectedCopies::default(),
            });
        }
        // Some copies counted before, or do not count.
        let reads = ReadSet {
            chunks: ids.iter().cloned().collect(),
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, local_at(index));
        let rows = self
            .read("the chunks", context.deadline, view)
            .await?
            .value
            .chunks;
        let rules = self.rules_context();
        let counts = |held: &&HeldChunk| {
            rows.get(&held.chunk).is_some_and(|row| {
                let replica = row.replica_on(&node);
                rules.has_content(row, &held.hash, held.size)
                    && replica.is_some_and(|replica| replica.state == ReplicaState::Stored)
            })
        };
        let counted: BTreeSet<&ChunkId> = held.iter().filter(counts).map(|held| &held.chunk).collect();
        let rejected = ids.iter().filter(|id| !counted.contains(id));
        Ok(At {
            index,
            value: RejectedCopies(rejected.cloned().collect()),
        })
    }
}
