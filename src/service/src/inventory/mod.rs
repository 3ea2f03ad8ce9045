//! Inventories: a node reports all chunks on its disks, page by page, and the coordinator records the differences.
//!
//! Reported chunks are compared as the pages arrive. Missing chunks are only known at the end and are found with one
//! scan of this replica's chunks. A chunk can only be missing if it was stored on the node when the inventory began: a
//! node reads its disks for minutes, and a chunk that is stored in the meantime may be in a part that it has already
//! read.
//!
//! To limit memory, only a short digest is kept of each expected chunk, and few inventories run at a time. If two
//! chunks have the same digest, one of them may not be recognized as missing.

mod expected;
mod revived;
mod slots;

use std::sync::Arc;

use tokio_util::sync::WaitForCancellationFutureOwned;
use zephyrfs_core::command::{HeldChunk, PAGE, RecordInventory, ReviewDisks};
use zephyrfs_core::engine::{At, ChunkScan, Freshness, KnownNode, ScanCursor};
use zephyrfs_core::id::{ChunkId, NodeId, digest};
use zephyrfs_core::row::{DiskEvidence, ReplicaState};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{Command, ReadSet, Rejection, Response, View};

use crate::engine::local_at;
use crate::engine_error::unexpected_response;
use crate::error::{InvalidField, ServiceError};
use crate::request::ChunkDescription;
use crate::state::Service;
use crate::validate;
use expected::{ExpectedChunks, MAX_CHUNKS};
use slots::InventorySlot;
pub(crate) use slots::InventorySlots;

/// An inventory in progress.
pub struct Inventory {
    service: Arc<Service>,
    slot: InventorySlot,
    expected: ExpectedChunks,
    /// Time at which the inventory began, by the engine's clock.
    began: Timestamp,
    taken: InventoryResult,
    wrong_size: Vec<ChunkId>,
    /// Remaining number of unknown chunks that may be recorded.
    unknown_left: usize,
    /// Index of the start or of the last recorded difference. Reads are at least as recent.
    index: AppliedIndex,
}

/// Result of an inventory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InventoryResult {
    /// Chunks that the node reported.
    pub chunks: u64,
    /// Reported copies of known chunks that were not recorded.
    pub found: u64,
    /// Copies that are recorded but missing on the node, or have different content there.
    pub missing: u64,
    /// Copies of unknown chunks. They are kept for a while and then deleted.
    pub quarantined: u64,
    /// Further copies of unknown chunks above the limit of an inventory; they were not recorded.
    pub left_out: u64,
}

impl Service {
    /// Begins an inventory of a node and ends an older one of the same node.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist or was unregistered, `Overloaded` if too many
    /// inventories are in progress.
    pub async fn begin_inventory(self: &Arc<Self>, node_id: String) -> Result<Inventory, ServiceError> {
        let node: NodeId = validate::id(&self.limits, "node_id", node_id)?;
        let reads = ReadSet {
            nodes: vec![node.clone()],
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, Freshness::default());
        let At { index, value } = self.read("the node", None, view).await?;
        let rejection = match value.nodes.get(&node) {
            None => Some(Rejection::NodeNotFound { node: node.clone() }),
            Some(row) if row.is_removed() => Some(Rejection::NodeRemoved { node: node.clone() }),
            Some(_) => None,
        };
        if let Some(rejection) = rejection {
            return Err(ServiceError::Rejected { rejection, index });
        }
        let slot = self
            .inventory_slots
            .take(node)
            .ok_or_else(|| ServiceError::Overloaded {
                reason:
                    "this replica has reached its inventory limit; use another replica or retry in a minute"
                        .to_owned(),
            })?;
        Ok(Inventory {
            service: Arc::clone(self),
            began: self.engine.now(),
            expected: self.expected_chunks(&slot.node).await?,
            slot,
            taken: InventoryResult::default(),
            wrong_size: Vec::new(),
            unknown_left: self.limits.max_unknown_per_inventory,
            index,
        })
    }

    async fn expected_chunks(&self, node: &NodeId) -> Result<ExpectedChunks, ServiceError> {
        let mut digests = Vec::new();
        let mut cursor = None;
        loop {
            let (stored, next) = self.stored_chunks(node, cursor).await?;
            let stored = stored.iter().map(|chunk| digest(&chunk.public()));
            digests.extend(stored.take(MAX_CHUNKS - digests.len()));
            match next {
                Some(next) if digests.len() < MAX_CHUNKS => cursor = Some(next),
                Some(_) | None => return Ok(ExpectedChunks::new(digests)),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reads the next page of all chunks. Returns those that are stored on a node, and the start of the following page.
    async fn stored_chunks(
        &self,
        node: &NodeId,
        cursor: Option<ScanCursor>,
    ) -> Result<(Vec<ChunkId>, Option<ScanCursor>), ServiceError> {
        let scan = self.engine.scan_chunks(cursor, PAGE);
        let ChunkScan { items, next } = self.read("the chunks", None, scan).await?;
        let stored = items.into_iter().filter(|(_, row)| {
            let replica = row.replica_on(node);
            replica.is_some_and(|replica| replica.state == ReplicaState::Stored)
        });
        Ok((stored.map(|(id, _)| id).collect(), next))
    }
}

impl Inventory {
    /// Returns the id of the node.
    pub const fn node(&self) -> &NodeId {
        &self.slot.node
    }

    /// Returns up to a page of the reported chunks that were registered with another size.
    pub fn wrong_size(&self) -> &[ChunkId] {
        &self.wrong_size
    }

    /// Waits until a newer inventory of the same node begins. This one must then be dropped.
    pub fn replaced(&self) -> WaitForCancellationFutureOwned {
        self.slot.replaced.clone().cancelled_owned()
    }

    /// Compares chunks that the node reported, and records differences.
    ///
    /// # Errors
    /// [`ServiceError`]; differences that were already recorded remain.
    pub async fn take(&mut self, chunks: Vec<ChunkDescription>) -> Result<(), ServiceError> {
        if self.taken.chunks + chunks.len() as u64 > MAX_CHUNKS as u64 {
            let problem = format!("must be at most {MAX_CHUNKS} in one inventory");
            return Err(ServiceError::TooLarge(InvalidField::new("chunks", problem)));
        }
        let held = validate::held_chunks(&self.service.limits, chunks)?;
        self.taken.chunks += held.len() as u64;
        for held in held.chunks(PAGE) {
            for held in held {
                self.expected.mark_reported(&held.chunk);
            }
            self.forget_restored_deletions(held).await?;
            let changed = self.changed_chunks(held).await?;
            if !changed.is_empty() {
                self.record(changed, Vec::new()).await?;
            }
        }
        Ok(())
    }

    /// Ends the inventory after the node has reported all chunks, and records the missing ones.
    ///
    /// # Errors
    /// [`ServiceError`]; differences that were already recorded remain.
    pub async fn finish(mut self) -> Result<At<InventoryResult>, ServiceError> {
        if let Some(missing) = self.expected.missing_disk() {
            self.record_missing_disk(missing).await?;
        } else {
            if !self.expected.is_complete() {
                self.find_missing().await?;
            }
            self.confirm_disk().await?;
        }
        let InventoryResult {
            chunks,
            found,
            missing,
            quarantined,
            left_out,
        } = self.taken;
        let node_id = self.node();
        tracing::info!(%node_id, chunks, found, missing, quarantined, left_out, "Inventory taken");
        Ok(At {
            index: self.index,
            value: self.taken,
        })
    }

    /// Records that the disk is lost or not mounted. The copies are recorded as missing only after a delay, and not while many
    /// nodes miss their disks.
    async fn record_missing_disk(&mut self, missing: u64) -> Result<(), ServiceError> {
        self.taken.missing += missing;
        let node = self.slot.node.clone();
        tracing::warn!(node_id = %node, missing, "Node has lost nearly all of its chunks; is its disk mounted?");
        let command = Command::ReviewDisks(ReviewDisks {
            emptied: vec![node],
            ..ReviewDisks::default()
        });
        let reviewed = self.service.propose(command, None, None).await?;
        self.index = self.index.max(reviewed.index);
        Ok(())
    }

    /// Confirms the recorded copies of a node that started again, since all of them were compared with its disk.
    async fn confirm_disk(&mut self) -> Result<(), ServiceError> {
        let node = self.slot.node.clone();
        let known = self.service.engine.known_nodes(std::slice::from_ref(&node));
        let known = self.service.read("the node", None, known).await?.value;
        let is_confirmed = |known: &KnownNode| known.row.disk.evidence == DiskEvidence::Confirmed;
        if self.expected.is_truncated() || known.into_iter().flatten().all(|known| is_confirmed(&known)) {
            return Ok(());
        }
        let command = Command::ReviewDisks(ReviewDisks {
            compared: vec![(node, self.began)],
            ..ReviewDisks::default()
        });
        let reviewed = self.service.propose(command, None, None).await?;
        self.index = self.index.max(reviewed.index);
        Ok(())
    }

    async fn find_missing(&mut self) -> Result<(), ServiceError> {
        // The scan reads this replica's state, which must include the recorded differences.
        let own = self.service.engine.view(ReadSet::default(), local_at(self.index));
        self.service.read("the state", None, own).await?;
        let mut missing = Vec::new();
        let mut cursor = None;
        loop {
            let (stored, next) = self.service.stored_chunks(&self.slot.node, cursor).await?;
            missing.extend(
                stored
                    .into_iter()
                    .filter(|chunk| self.expected.is_missing(&chunk.public())),
            );
            if missing.len() >= PAGE || next.is_none() {
                for missing in std::mem::take(&mut missing).chunks(PAGE) {
                    self.record(Vec::new(), missing.to_vec()).await?;
                }
            }
            match next {
                Some(next) => cursor = Some(next),
                None => return Ok(()),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns the chunks that differ from the recorded state. Unknown chunks are only included up to the limit.
    async fn changed_chunks(&mut self, held: &[HeldChunk]) -> Result<Vec<HeldChunk>, ServiceError> {
        let command = self.command(held.to_vec(), Vec::new());
        let view = self.service.engine.view(command.reads(), local_at(self.index));
        let view: View = self.service.read("the chunks", None, view).await?.value;
        let resized = held.iter().filter(|held| {
            view.chunks
                .get(&held.chunk)
                .is_some_and(|row| row.size != held.size)
        });
        self.wrong_size.extend(
            resized
                .map(|held| held.chunk.clone())
                .take(PAGE - self.wrong_size.len()),
        );
        let mut changed = command.news(&view, &self.service.rules_context());
        changed.retain(|held| {
            if view.chunks.contains_key(&held.chunk) {
                return true;
            }
            let is_within_limit = self.unknown_left > 0;
            self.unknown_left -= usize::from(is_within_limit);
            self.taken.left_out += u64::from(!is_within_limit);
            is_within_limit
        });
        Ok(changed)
    }

    fn command(&self, held: Vec<HeldChunk>, missing: Vec<ChunkId>) -> RecordInventory {
        let policy = &self.service.policy();
        RecordInventory {
            node: self.slot.node.clone(),
            held,
            missing,
            quarantine: policy.quarantine.into(),
            max_replicas: policy.max_nodes_per_chunk,
        }
    }

    async fn record(&mut self, held: Vec<HeldChunk>, missing: Vec<ChunkId>) -> Result<(), ServiceError> {
        let command = Command::RecordInventory(self.command(held, missing));
        let At { index, value } = self.service.propose(command, None, None).await?;
        let Response::InventoryRecorded {
            found,
            missing,
            quarantined,
        } = value
        else {
            return Err(unexpected_response("record_inventory"));
        };
        self.taken.found += found;
        self.taken.missing += missing;
        self.taken.quarantined += quarantined;
        self.index = self.index.max(index);
        Ok(())
    }
}
