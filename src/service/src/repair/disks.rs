//! Disks of nodes that started again: checks whether they still have their copies, and records lost ones.

use std::collections::{BTreeMap, BTreeSet};

use zephyrfs_core::command::{PAGE, RecordInventory, ReviewDisks};
use zephyrfs_core::copies::NodeLookup;
use zephyrfs_core::evidence::{CopyCount, DiskDoubt, DiskNews};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::has_lost_disk;
use zephyrfs_core::row::{DiskEvidence, DiskState, TaskKind};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{NodeMap, ReadSet};

use super::Repairer;
use crate::base::commands::{DiskVerdicts, RecordedInventory};
use crate::base::{ServiceError, local};

/// Nodes whose disks were reviewed.
#[derive(Debug, Default)]
pub(super) struct ReviewedDisks {
    doubts: BTreeMap<NodeId, DiskDoubt>,
    /// Nodes whose id is used by two machines, as logged.
    shared: BTreeSet<NodeId>,
}

impl Repairer {
    /// Looks for nodes that have lost their chunks: they report hardly any since their last start.
    pub(super) async fn review_disks(
        &self,
        node_map: &NodeMap,
        reviewed: &mut ReviewedDisks,
    ) -> Result<(), ServiceError> {
        let is_unproven =
            |disk: &DiskState| disk.evidence != DiskEvidence::Confirmed || disk.shared_at.is_some();
        let unproven = node_map
            .nodes()
            .filter(|node| !node.row.is_removed() && is_unproven(&node.row.disk));
        self.findings.set_unproven_nodes(unproven.count());
        let shared = node_map.nodes().filter(|node| node.row.disk.shared_at.is_some());
        let shared: BTreeSet<NodeId> = shared.map(|node| node.id.clone()).collect();
        for node in shared.difference(&reviewed.shared) {
            tracing::warn!(
                node_id = %node,
                "Two machines send heartbeats under this node id. It gets no new chunks until each has its own id"
            );
        }
        reviewed.shared = shared;
        let due = node_map
            .nodes()
            .filter(|node| ReviewDisks::is_due(node.row, node.last));
        let due: BTreeMap<_, _> = due.filter_map(|node| Some((node.id, node.last?))).collect();
        reviewed.doubts.retain(|id, _| due.contains_key(id));
        let new = due.iter().filter(|(id, last)| {
            reviewed
                .doubts
                .get(**id)
                .is_none_or(|doubt| doubt.heartbeat != **last)
        });
        let new: Vec<NodeId> = new.map(|(id, _)| NodeId::clone(id)).collect();
        for nodes in new.chunks(PAGE) {
            let reads = ReadSet {
                nodes: nodes.to_vec(),
                usage: nodes.to_vec(),
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the usage of restarted nodes", reads, local(), None)
                .await?
                .value;
            let mut review = ReviewDisks::default();
            let mut doubts = Vec::new();
            for id in nodes {
                let Some((node, beat)) = view.nodes.get(id).zip(view.beats.get(id)) else {
                    continue;
                };
                let copies = view.usage.get(id).copied().unwrap_or_default().copies;
                let now = self.base.now();
                let timeout = self.base.settings().node_timeout.into();
                let doubt = DiskDoubt::after(reviewed.doubts.get(id), beat.at, (now, copies), timeout);
                let context = self.base.rules_context();
                doubts.push((id.clone(), doubt));
                let reported = beat.stats.chunks_stored;
                let suspected = node.disk.suspected_loss();
                if let Some(since) = suspected.filter(|_| !node.kind().sends_inventories())
                    && DiskState::has_only(self.count_new_chunks(id, since).await?, reported)
                {
                    review.still_lost.push(id.clone());
                    continue;
                }
                let has_news = match doubt.news(node, beat, copies, timeout, &context) {
                    DiskNews::None => false,
                    DiskNews::Lost => true,
                    DiskNews::MissingUnlessChunksAreNew => match node.disk.lost_since() {
                        Some(since) => self.count_new_chunks(id, since).await? < reported,
                        None => true,
                    },
                };
                if has_news {
                    review.nodes.push(id.clone());
                }
            }
            if review != ReviewDisks::default() {
                self.propose_review(review).await?;
            }
            reviewed.doubts.extend(doubts);
        }
        Ok(())
    }

    /// Confirms the disks of restarted nodes that report as many chunks as they should have.
    /// Reads the chunks of each node that is in doubt.
    ///
    /// # Errors
    /// [`ServiceError`]; the next call repeats the comparison.
    pub async fn confirm_restarted_nodes(&self) -> Result<(), ServiceError> {
        let nodes = self.base.engine.nodes(local());
        for (node, (row, beat)) in self.base.read("the nodes", None, nodes).await?.value {
            if CopyCount::new(&node, &row, beat.as_ref()).is_some()
                && let Some(at) = self.count_copies(&node).await?
            {
                self.propose_review(compared(&node, at)).await?;
                tracing::info!(node_id = %node, "Node still has its chunks after its restart");
            }
        }
        Ok(())
    }

    /// Returns the time of a node's last heartbeat if that reported all its copies.
    async fn count_copies(&self, node: &NodeId) -> Result<Option<Timestamp>, ServiceError> {
        let (engine, what) = (&self.base.engine, "the copies of a restarted node");
        // Counting the previous nodes may have taken long, so the heartbeat is read again.
        let known = engine.known_nodes(std::slice::from_ref(node));
        let known = self.base.read(what, None, known).await?.value.pop().flatten();
        let Some(mut count) = known.and_then(|known| CopyCount::new(node, &known.row, known.beat.as_ref()))
        else {
            return Ok(None);
        };
        let mut scan = self.base.scan_tasks(Some(node), local(), None);
        while let Some(page) = scan.next_page().await? {
            let deletions = page.into_iter().filter(|(_, task)| task.kind == TaskKind::Delete);
            deletions.for_each(|((_, chunk), _)| count.add_deletion(chunk));
        }
        let mut scan = self.base.scan_node(node, None);
        while let Some(page) = scan.next_page().await? {
            page.iter().for_each(|(id, row)| count.add(id, row));
            if count.complete_at().is_none() {
                break;
            }
        }
        Ok(count.complete_at())
    }

    /// Ends the search for lost copies after a scan of a node's chunks that began at `began`.
    pub(super) async fn confirm_disk(
        &self,
        node_map: &NodeMap,
        node: &NodeId,
        began: Timestamp,
    ) -> Result<(), ServiceError> {
        let delay = self.base.repair_policy().delay_few;
        // The row may have changed during the scan.
        if node_map
            .node(node)
            .is_some_and(|row| has_lost_disk(row, began, delay) && row.drain().is_none())
        {
            self.propose_review(compared(node, began)).await?;
        }
        Ok(())
    }

    /// Counts the chunks of a node that were registered after `since`. Its usage lacks those of deleted files.
    async fn count_new_chunks(&self, id: &NodeId, since: Timestamp) -> Result<u64, ServiceError> {
        let mut new = 0;
        let mut scan = self.base.scan_node(id, None);
        while let Some(page) = scan.next_page().await? {
            new += page.iter().filter(|(_, row)| row.created_at > since).count() as u64;
        }
        Ok(new)
    }

    async fn propose_review(&self, review: ReviewDisks) -> Result<(), ServiceError> {
        let DiskVerdicts { confirmed, lost } = self.base.propose_internal(review).await?;
        for node in confirmed {
            tracing::info!(node_id = %node, "Node still has its chunks after its restart");
        }
        for node in lost {
            tracing::warn!(
                node_id = %node,
                "Node has lost its chunks: it has reported almost none since its restart. They are copied again after \
                 coordinator.repair_delay_few unless the disk returns"
            );
        }
        Ok(())
    }

    /// Records copies that nodes have lost together with their disks.
    pub(super) async fn record_lost(&self, copies: &[(NodeId, ChunkId)]) -> Result<(), ServiceError> {
        let mut by_node: BTreeMap<&NodeId, Vec<ChunkId>> = BTreeMap::new();
        for (node, chunk) in copies {
            by_node.entry(node).or_default().push(chunk.clone());
        }
        for (node, chunks) in by_node {
            for missing in chunks.chunks(PAGE) {
                let command = RecordInventory {
                    node: node.clone(),
                    held: Vec::new(),
                    missing: missing.to_vec(),
                    quarantine: self.base.settings().quarantine.into(),
                    max_copies: self.base.settings().max_nodes_per_chunk,
                    is_verified: false,
                    vouched: Default::default(),
                    order: None,
                    removed: Vec::new(),
                };
                let RecordedInventory { missing, .. } = self.base.propose_internal(command).await?;
                tracing::info!(node_id = %node, copies = missing, "Recorded copies that a node has lost");
            }
        }
        Ok(())
    }
}

/// Returns the review of a node whose copies were all compared with its disk since `began`.
fn compared(node: &NodeId, began: Timestamp) -> ReviewDisks {
    ReviewDisks {
        compared: vec![(node.clone(), began)],
        ..ReviewDisks::default()
    }
}
