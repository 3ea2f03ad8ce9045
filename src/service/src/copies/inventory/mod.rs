//! Inventories: a node reports all chunks on its disks, page by page, and the coordinator records the differences.
//!
//! Reported chunks are compared as the pages arrive. Missing chunks are only known at the end and are found among
//! the chunks of the node. A chunk can only be missing if it was stored on the node when the inventory began: a
//! node reads its disks for minutes, and a chunk that is stored in the meantime may be in a part that it has already
//! read.
//!
//! A node need not list a part of its chunks that equals the copies that were stored on it when the inventory began.
//!
//! To limit memory, only a short digest is kept of each expected chunk, and few inventories run at a time. If two
//! chunks have the same digest, one of them may not be recognized as missing.

mod expected;
mod sizes;
mod slots;

use std::sync::Arc;

use tokio_util::sync::WaitForCancellationFutureOwned;
use zephyrfs_core::command::{
    HeldChunk, PAGE, RecordInventory, ReportOrder, ReviewDisks, RevokeDeletions, TaskRef,
};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::evidence::missing_disk;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::{CopyState, DiskEvidence, TaskKind};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{ReadSet, Rejection, View};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::inventory::PartDigest;

use super::{Copies, validate};
use crate::base::{Base, InvalidField, NodeProcess, ServiceError, local_at};
use expected::{ExpectedChunks, MAX_CHUNKS, key_of};
use sizes::Digests;
use slots::InventorySlot;

pub(crate) use slots::InventorySlots;

/// An inventory in progress.
pub struct Inventory {
    base: Arc<Base>,
    slot: InventorySlot,
    /// Chunks by the state of their copy when the inventory began: stored, missing, and being deleted.
    expected: ExpectedChunks,
    absent: ExpectedChunks,
    leaving: ExpectedChunks,
    /// Digests of the parts of `expected`. A part that the node has called equal is unknown from then on.
    digests: Digests,
    order: Option<ReportOrder>,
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
    /// Copies of unknown chunks. They are kept until an operator decides.
    pub quarantined: u64,
    /// Further copies of unknown chunks above the limit of an inventory; they were not recorded.
    pub left_out: u64,
}

impl Copies {
    /// Begins an inventory of a node and ends an older one of the same node.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist or was unregistered, `Overloaded` if too many
    /// inventories are in progress.
    pub async fn begin_inventory(&self, node_id: String) -> Result<Inventory, ServiceError> {
        self.begin_ordered_inventory(node_id, None).await
    }

    /// Begins an inventory that must not override later reports of a process.
    ///
    /// # Errors
    /// As for [`Self::begin_inventory`]; also `Rejected` if another process has registered under the id.
    pub async fn begin_ordered_inventory(
        &self,
        node_id: String,
        process: Option<&NodeProcess>,
    ) -> Result<Inventory, ServiceError> {
        let order = self.base.order_of(process)?;
        let node: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        let reads = ReadSet {
            nodes: vec![node.clone()],
            cluster: true,
            ..ReadSet::default()
        };
        let At { index, value } = self
            .base
            .view("the node", reads, Freshness::default(), None)
            .await?;
        let rejection = match value.nodes.get(&node) {
            None => Some(Rejection::NodeNotFound { node: node.clone() }),
            Some(row) if row.is_removed() => Some(Rejection::NodeRemoved { node: node.clone() }),
            Some(row)
                if order
                    .as_ref()
                    .is_some_and(|order| order.incarnation != row.incarnation()) =>
            {
                Some(Rejection::NodeInUse { node: node.clone() })
            }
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
        // This replica's clock may be behind the one that recorded the registration.
        let began = value
            .nodes
            .values()
            .map(|row| row.disk.since)
            .fold(self.base.now(), Timestamp::max);
        self.revoke_restored_deletions(&slot.node, &value).await?;
        let ([expected, absent, leaving], digests) = self.chunks_by_state(&slot.node).await?;
        Ok(Inventory {
            base: Arc::clone(&self.base),
            began,
            expected,
            absent,
            leaving,
            digests,
            order,
            slot,
            taken: InventoryResult::default(),
            wrong_size: Vec::new(),
            unknown_left: self.base.limits.max_unknown_per_inventory,
            index,
        })
    }

    /// Ends deletions that come from a restored state, so that the inventory shows whether the copies exist.
    async fn revoke_restored_deletions(&self, node: &NodeId, view: &View) -> Result<(), ServiceError> {
        let Some(cluster) = view.cluster.as_ref() else {
            return Ok(());
        };
        let mut scan = self.base.scan_tasks(Some(node), Freshness::default(), None);
        while let Some(page) = scan.next_page().await? {
            let outdated = page.into_iter().filter(|(_, task)| {
                task.kind == TaskKind::Delete
                    && !cluster.may_tell_deletion(&cluster.cluster_id, task.created_at)
            });
            let tasks: Vec<_> = outdated
                .map(|((node, chunk), task)| TaskRef {
                    node,
                    chunk,
                    id: task.id,
                })
                .collect();
            if !tasks.is_empty() {
                let index = self
                    .base
                    .propose(
                        RevokeDeletions {
                            tasks,
                            needs_inventory: false,
                        },
                        None,
                        None,
                    )
                    .await?
                    .index;
                self.base
                    .view("the state", ReadSet::default(), local_at(index), None)
                    .await?;
            }
        }
        Ok(())
    }

    async fn chunks_by_state(&self, node: &NodeId) -> Result<([ExpectedChunks; 3], Digests), ServiceError> {
        let mut parts = Digests::new();
        let mut lists =
            [CopyState::Stored, CopyState::Missing, CopyState::Deleting].map(|state| (state, Vec::new()));
        let mut scan = self.base.scan_node(node, None);
        while let Some(items) = scan.next_page().await? {
            for (id, row) in &items {
                parts.add(node, id, row);
            }
            for (state, digests) in &mut lists {
                let matching = items.iter().filter(|(_, row)| row.state_on(node) == Some(*state));
                digests.extend(
                    matching
                        .map(|(id, _)| key_of(&id.public()))
                        .take(MAX_CHUNKS - digests.len()),
                );
            }
        }
        Ok((lists.map(|(_, digests)| ExpectedChunks::new(digests)), parts))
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

    /// Returns the digests of the copies that were stored on the node when the inventory began, by part.
    pub fn digests(&self) -> Vec<Vec<u8>> {
        self.digests.parts.iter().map(|part| part.to_bytes()).collect()
    }

    /// Like [`Self::digests`], for the lengths of shards.
    pub fn shard_digests(&self) -> Vec<Vec<u8>> {
        self.digests.of_shards()
    }

    /// Counts the chunks of parts whose digests the node has found equal to its own as reported. Returns their number.
    ///
    /// # Errors
    /// `Invalid` if a part has no digest, or is named twice.
    pub fn take_same(&mut self, parts: &[u8]) -> Result<u64, ServiceError> {
        let mut chunks = 0;
        for &part in parts {
            let digest = std::mem::replace(&mut self.digests.parts[usize::from(part)], PartDigest::UNKNOWN);
            if digest == PartDigest::UNKNOWN {
                let problem = format!("must not contain {part}, which has no digest or was named before");
                return Err(InvalidField::new("same_parts", problem).into());
            }
            chunks += self.expected.mark_part_reported(part) as u64;
        }
        self.taken.chunks += chunks;
        Ok(chunks)
    }

    /// Compares chunks that the node reported, and records differences.
    ///
    /// # Errors
    /// [`ServiceError`]; differences that were already recorded remain.
    pub async fn take(&mut self, chunks: Vec<wire::HeldChunk>) -> Result<(), ServiceError> {
        if self.taken.chunks + chunks.len() as u64 > MAX_CHUNKS as u64 {
            let problem = format!("must be at most {MAX_CHUNKS} in one inventory");
            return Err(ServiceError::TooLarge(InvalidField::new("chunks", problem)));
        }
        let shard_bytes: Vec<_> = chunks.iter().map(|chunk| chunk.shard_bytes).collect();
        let held = validate::held_chunks(&self.base.limits, chunks)?;
        self.taken.chunks += held.len() as u64;
        for (held, shard_bytes) in held.chunks(PAGE).zip(shard_bytes.chunks(PAGE)) {
            for held in held {
                self.expected.mark_reported(&held.chunk);
                self.absent.mark_reported(&held.chunk);
            }

            let changed = self.changed_chunks(held, shard_bytes).await?;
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
        self.base.refresh_cluster_state().await?;
        let node = self
            .base
            .view_of_node(self.node(), local_at(self.index), None)
            .await?
            .value
            .nodes
            .into_values()
            .next();
        let is_first = node.as_ref().is_some_and(|node| {
            let cluster = self.base.cluster_state.get();
            cluster.is_some_and(|cluster| cluster.lacks_first_inventory(node))
        });
        let is_routine = node.as_ref().is_some_and(|node| {
            node.disk.evidence == DiskEvidence::Confirmed
                && node.drain().is_none()
                && (node.disk.listed_at > node.disk.since || !node.kind().sends_inventories())
        });
        let missing_disk =
            node.and_then(|node| missing_disk(&node, self.expected.tally(), self.absent.tally()));
        let mut review = ReviewDisks::default();
        if let Some(missing) = missing_disk {
            tracing::warn!(node_id = %self.node(), missing, "Node has lost nearly all of its chunks; is its disk mounted?");
            // This comes first, so that repair waits for the disk, or stops if many are missing.
            review.emptied.push(self.node().clone());
            self.review(review.clone()).await?;
        } else if !self.expected.is_truncated() {
            review.compared.push((self.node().clone(), self.began));
        }
        if is_first || !self.expected.is_complete() || !self.absent.is_complete() {
            self.find_missing(is_first).await?;
        }
        if !is_routine || missing_disk.is_some() || self.taken.found + self.taken.missing > 0 {
            self.review(ReviewDisks {
                by_inventory: true,
                ..review
            })
            .await?;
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

    async fn review(&mut self, review: ReviewDisks) -> Result<(), ServiceError> {
        let reviewed = self.base.propose(review, None, None).await?;
        self.index = self.index.max(reviewed.index);
        Ok(())
    }

    async fn find_missing(&mut self, is_first: bool) -> Result<(), ServiceError> {
        // The scan reads this replica's state, which must include the recorded differences.
        self.base
            .view("the state", ReadSet::default(), local_at(self.index), None)
            .await?;
        let mut missing = Vec::new();
        let cluster = self.base.cluster_state.get().filter(|_| is_first);
        let (base, node) = (Arc::clone(&self.base), self.node().clone());
        let mut scan = base.scan_node(&node, None);
        while let Some(items) = scan.next_page().await? {
            let unlisted = items
                .into_iter()
                .filter(|(id, row)| match row.state_on(self.node()) {
                    Some(CopyState::Stored) => self.expected.is_missing(&id.public()),
                    Some(CopyState::Missing) => !row.is_referenced() && self.absent.is_missing(&id.public()),
                    _ => RecordInventory::may_be_old_loss(row, self.node(), cluster.as_ref()),
                });
            missing.extend(unlisted.map(|(id, _)| id));
            if missing.len() >= PAGE || scan.is_complete() {
                for missing in std::mem::take(&mut missing).chunks(PAGE) {
                    self.record(Vec::new(), missing.to_vec()).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the chunks that differ from the recorded state. Unknown chunks are only included up to the limit.
    async fn changed_chunks(
        &mut self,
        held: &[HeldChunk],
        shard_bytes: &[Option<i64>],
    ) -> Result<Vec<HeldChunk>, ServiceError> {
        let command = self.command(held.to_vec(), Vec::new());
        let view: View = self
            .base
            .view("the chunks", command.reads(), local_at(self.index), None)
            .await?
            .value;
        let resized = held.iter().zip(shard_bytes).filter(|(held, bytes)| {
            view.chunks
                .get(&held.chunk)
                .is_some_and(|row| sizes::is_wrong(held, **bytes, row))
        });
        self.wrong_size.extend(
            resized
                .map(|(held, _)| held.chunk.clone())
                .take(PAGE - self.wrong_size.len()),
        );
        let mut changed = command.news(&view, &self.base.rules_context());
        changed.retain(|held| {
            // The copy has gone since the inventory began, so the page may be older than that news.
            let counts = |id: &ChunkId| {
                view.chunks
                    .get(id)
                    .and_then(|row| row.state_on(&self.slot.node))
                    .is_some_and(CopyState::counts)
            };
            let was_there = self.expected.contains(&held.chunk) || self.leaving.contains(&held.chunk);
            if was_there && !counts(&held.chunk) && !counts(&held.chunk.previous()) {
                return false;
            }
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
        let settings = &self.base.settings();
        RecordInventory {
            node: self.slot.node.clone(),
            held,
            missing,
            removed: Vec::new(),
            is_verified: false,
            vouched: Default::default(),
            order: self.order.clone(),
            quarantine: settings.quarantine.into(),
            max_copies: settings.max_nodes_per_chunk,
        }
    }

    async fn record(&mut self, held: Vec<HeldChunk>, missing: Vec<ChunkId>) -> Result<(), ServiceError> {
        let command = self.command(held, missing);
        let At { index, value } = self.base.propose(command, None, None).await?;
        self.taken.found += value.found;
        self.taken.missing += value.missing;
        self.taken.quarantined += value.quarantined;
        self.index = self.index.max(index);
        Ok(())
    }
}
