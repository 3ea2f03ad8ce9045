//! What else a draining node may hold once it has no stored copy.

use std::fmt;
use std::time::Instant;

use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{
    HiddenCopies, Hold, NodeLiveness, NodeLookup, Outage, earlier_ids, explains_report, hidden_copies, hold,
};
use zephyrfs_core::row::ChunkRow;
use zephyrfs_core::{NodeMap, ReadSet};

use super::Repairer;
use crate::base::{ServiceError, local};

/// Reason why a node without stored copies cannot be switched off.
#[derive(Debug)]
pub(crate) enum Obstacle {
    Chunk(ChunkId, Hold),
    Inventory { was_asked: bool },
    Unlisted { reported: u64, known: u64 },
    Hidden(HiddenCopies),
    EarlierId(NodeId),
    Stopped,
    NoVerifier,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chunk(id, Hold::Stored | Hold::Deleting) => {
                write!(f, "the node has not deleted chunk {id} yet")
            }
            Self::Chunk(id, Hold::Unconfirmed) => write!(
                f,
                "the node may have chunk {id} without having confirmed it, and too few other nodes have \
                 confirmed a copy; see `coordinator why chunk {id}`"
            ),
            Self::Chunk(id, Hold::Missing) => write!(
                f,
                "chunk {id} may be on one of the node's disks that is missing or read-only, and too few other \
                 copies are verified; see `coordinator why chunk {id}`"
            ),
            Self::Chunk(id, Hold::Unknown) => write!(
                f,
                "the node has unknown chunks, such as {id}, which block a drain even if they are kept; register \
                 their files again, or see `coordinator deletions status` and approve their deletion"
            ),
            Self::Hidden(HiddenCopies::FaultyDisk) => f.write_str(
                "files are unreadable, and a faulty disk on the node may have their chunks; mount it \
                 writable, or deal with the files in `coordinator fsck --unhealthy`",
            ),
            Self::Hidden(HiddenCopies::Undeleted) => f.write_str(
                "files are unreadable, and the node may have their chunks, because it was inactive during \
                 its drain; start it, or deal with the files in `coordinator fsck --unhealthy`",
            ),
            Self::EarlierId(id) => write!(
                f,
                "the node may have the chunks of {id}, which had its address, and no other node has confirmed them; \
                 store their files again, or delete them and wait until they expire, or unregister the node to give them up"
            ),
            Self::Stopped => f.write_str("repair is paused or stopped; see `coordinator repair status`"),
            Self::NoVerifier => f.write_str(
                "no node that can verify copies is running; start one, or decommission those that will \
                 not return",
            ),
            Self::Inventory { .. } => f.write_str("waiting for an inventory of the node"),
            Self::Unlisted { reported, known } => write!(
                f,
                "the node reports {reported} chunks, but only {known} are known; have it send an \
                 inventory, or unregister it to give them up"
            ),
            Self::Hidden(HiddenCopies::Restored) => f.write_str(
                "the node has not listed all its disks since the state was restored; see \
                 `coordinator deletions status`",
            ),
        }
    }
}

impl Repairer {
    /// Returns the reason why a node may have needed chunks that no row names.
    pub(crate) fn hidden_copies(&self, id: &NodeId, node_map: &NodeMap) -> Option<Obstacle> {
        let beat = node_map.last_beat(id);
        let node = NodeLiveness::new(id, node_map.node(id)?, beat.as_ref());
        let has_unreadable_chunks = || {
            let pass = self.statistics()?.last_pass?;
            Some(pass.tally.without_source > 0)
        };
        let (cluster, timeout) = (
            self.base.cluster_state.get(),
            self.base.settings().node_timeout.into(),
        );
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

    /// Returns true if a node has registered the file of a chunk as its owner. Then it has the chunk, whatever number it reports.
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
        if node_map.brake.is_some()
            || self
                .base
                .cluster_state
                .get()
                .is_some_and(|cluster| cluster.repair.is_paused)
        {
            return Some(Obstacle::Stopped);
        }
        let is_any_running = node_map
            .verifiers()
            .iter()
            .filter_map(|id| node_map.node(id))
            .map(|node| node.serves_reads())
            .max();
        (is_any_running == Some(false)).then_some(Obstacle::NoVerifier)
    }

    /// Returns the first reason why the drain of a node cannot end.
    pub(crate) async fn drain_obstacle(
        &self,
        id: &NodeId,
        node_map: &NodeMap,
        deadline: Option<Instant>,
    ) -> Result<Option<Obstacle>, ServiceError> {
        let Some((node, drain)) = node_map.node(id).and_then(|node| Some((node, node.drain()?))) else {
            return Ok(None);
        };
        let (disk, beat) = (&node.disk, node_map.last_beat(id));
        let is_listed = disk.listed_at >= drain.since.max(disk.since);
        let is_empty = NodeLiveness::new(id, node, beat.as_ref()).has_chunks == Some(false)
            && beat.is_some_and(|beat| beat.at > drain.since);
        let (cluster, wanted) = (
            self.base.cluster_state.get(),
            self.base.settings().replication_factor as usize,
        );
        let mut known = 0;
        let mut scan = self.base.scan_node(id, deadline);
        while let Some(page) = scan.next_page().await? {
            for (chunk, row) in page {
                known += u64::from(explains_report(&row, id, node));
                match hold(&row, id, node_map, cluster.as_ref(), wanted) {
                    Some(Hold::Unconfirmed) if is_listed => {}
                    Some(Hold::Unconfirmed)
                        if is_empty
                            && !node.kind().confirms_uploads()
                            && !self.owns(id, &row, deadline).await? => {}
                    Some(hold) => return Ok(Some(Obstacle::Chunk(chunk.public(), hold))),
                    None => {}
                }
            }
        }
        if let Some(obstacle) = self.hidden_copies(id, node_map) {
            return Ok(Some(obstacle));
        }
        let reported = beat.map_or(0, |beat| beat.stats.chunks_stored);
        if is_listed || drain.done_at.is_some() && !node.may_refill_after_drain() {
            return Ok(None);
        }
        let outage = Outage::new(
            node_map,
            cluster.as_ref(),
            [(id, node)].into(),
            self.base.rules_context().tracks_copies(),
        );
        if let Some(earlier) = self.needed_earlier_id(id, &outage, node_map, deadline).await? {
            return Ok(Some(Obstacle::EarlierId(earlier)));
        }
        // The last number of a silent node includes the copies that were replaced since. But its machine may run under a new id.
        if !node.serves_reads()
            && node_map
                .successors()
                .hint_for(&NodeLiveness::new(id, node, beat.as_ref()))
                .is_none()
        {
            return Ok(None);
        }
        let can_be_asked = node.kind().sends_inventories() && self.base.rules_context().tracks_copies();
        Ok(if can_be_asked && (node.kind().verifies() || reported > known) {
            Some(Obstacle::Inventory {
                was_asked: disk.needs_inventory || disk.since > drain.since,
            })
        } else {
            (reported > known).then_some(Obstacle::Unlisted { reported, known })
        })
    }
}
