//! Decides what else a draining node may hold once it has no stored copy.

#[cfg(test)]
mod tests;
mod text;

use super::{HiddenCopies, Hold, Outage, explains_report, hold};
use crate::NodeMap;
use crate::copies::{NodeLiveness, NodeLookup};
use crate::id::{ChunkId, NodeId};
use crate::row::{ChunkRow, ClusterRow, Drain, HeartbeatRow, ObservedState};

/// Reason why a node without stored copies cannot be switched off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The node is needed for this chunk.
    Chunk(ChunkId, Hold),
    /// The node has to send an inventory.
    Inventory {
        /// The inventory is on its way.
        was_asked: bool,
    },
    /// The node reports more chunks than the rows explain, and cannot be asked for an inventory.
    Unlisted {
        /// Chunks in its last heartbeat.
        reported: u64,
        /// Chunks that rows explain.
        known: u64,
    },
    /// The node may have needed chunks that no row names.
    Hidden(HiddenCopies),
    /// The node may have had this id before a restart, and its chunks are needed.
    EarlierId(NodeId),
    /// Repair is paused, or stopped by the brake.
    Stopped,
    /// The cluster was recovered, and no copy is deleted until an operator ends the hold.
    OnHold,
    /// All nodes that can verify copies are down.
    NoVerifier,
}

/// Returns the reason why no drain makes progress.
pub fn repair_obstacle(nodes: &NodeMap, cluster: Option<&ClusterRow>) -> Option<Obstacle> {
    if nodes.is_repair_stopped(cluster) {
        return Some(Obstacle::Stopped);
    }
    if cluster.is_some_and(|cluster| cluster.is_on_hold) {
        return Some(Obstacle::OnHold);
    }
    let verifiers = nodes.verifiers();
    let is_running = |id| nodes.node(id).is_some_and(|node| node.serves_reads());
    if !verifiers.is_empty() && !verifiers.iter().any(is_running) {
        return Some(Obstacle::NoVerifier);
    }
    None
}

/// Effect of one chunk on the end of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChunkClaim {
    /// The chunk does not need the node.
    Released,
    /// It does.
    Holds(Hold),
    /// It does if the node has registered the chunk's file as its owner. Then it has the chunk, although it reports none.
    HoldsIfOwner(Hold),
}

/// The search for the first reason why a drain cannot end. Its steps are in the order of its methods; the caller reads the rows
/// between them.
#[derive(Debug)]
pub struct DrainCheck<'a> {
    node: NodeLiveness<'a>,
    drain: &'a Drain,
    beat: Option<HeartbeatRow>,
    nodes: &'a NodeMap,
    cluster: Option<&'a ClusterRow>,
    wanted: usize,
    /// Number of the node's chunks that rows explain.
    known: u64,
}

impl<'a> DrainCheck<'a> {
    /// Starts the check of a node; `None` if it is not draining. `wanted` is the replication factor.
    pub fn new(
        id: &'a NodeId,
        nodes: &'a NodeMap,
        cluster: Option<&'a ClusterRow>,
        wanted: usize,
    ) -> Option<Self> {
        let row = nodes.node(id)?;
        let beat = nodes.last_beat(id);
        Some(Self {
            node: NodeLiveness::new(id, row, beat.as_ref()),
            drain: row.drain()?,
            beat,
            nodes,
            cluster,
            wanted,
            known: 0,
        })
    }

    /// Judges one of the chunks whose rows name the node.
    pub fn add_chunk(&mut self, chunk: &ChunkRow) -> ChunkClaim {
        let NodeLiveness { id, row, .. } = self.node;
        self.known += u64::from(explains_report(chunk, id, row));
        match hold(chunk, id, self.nodes, self.cluster, self.wanted) {
            None => ChunkClaim::Released,
            Some(Hold::Unconfirmed) if self.is_listed() => ChunkClaim::Released,
            Some(Hold::Unconfirmed) if self.reports_no_chunks() && !row.kind().confirms_uploads() => {
                ChunkClaim::HoldsIfOwner(Hold::Unconfirmed)
            }
            Some(hold) => ChunkClaim::Holds(hold),
        }
    }

    /// Returns true if the rows name all chunks of the node, so that the check ends here.
    pub fn rows_suffice(&self) -> bool {
        let stays_empty = self.drain.done_at.is_some() && !self.node.row.may_refill_after_drain();
        self.is_listed() || stays_empty
    }

    /// Returns the outage of this node, which must not endanger the chunks of its earlier ids.
    pub fn outage(&self) -> Outage<'a, NodeMap> {
        let stopped = [(self.node.id, self.node.row)].into();
        Outage::new(self.nodes, self.cluster, stopped)
    }

    /// Returns the obstacle if the node may have more chunks than were added.
    pub fn unexplained_chunks(&self) -> Option<Obstacle> {
        let row = self.node.row;
        let reported = self.beat.map_or(0, |beat| beat.stats.chunks_stored);
        // The last number of a silent node includes the copies that were replaced since. But its machine may run under a new id.
        if !row.serves_reads() && self.nodes.successors().hint_for(&self.node).is_none() {
            return self.unexplained_at_start(reported);
        }
        let reports_more = reported > self.known;
        let can_be_asked = row.kind().sends_inventories();
        if can_be_asked && (row.kind().verifies() || reports_more) {
            let was_asked = row.disk.needs_inventory || row.disk.since > self.drain.since;
            Some(Obstacle::Inventory { was_asked })
        } else if reports_more {
            Some(Obstacle::Unlisted {
                reported,
                known: self.known,
            })
        } else {
            None
        }
    }

    /// Returns the obstacle if a node that became inactive during its drain has reported more chunks than it was known to have.
    /// Nodes with inventories reveal a lost state themselves. If a node was inactive before, nothing says how many copies were replaced.
    fn unexplained_at_start(&self, reported: u64) -> Option<Obstacle> {
        let row = self.node.row;
        let was_active =
            matches!(row.observed, ObservedState::Inactive { since, .. } if since >= self.drain.since);
        let known = self.known.saturating_add(self.drain.copies);
        (was_active && !row.kind().sends_inventories() && reported > known)
            .then_some(Obstacle::Unlisted { reported, known })
    }

    /// Returns true if the node has sent an inventory since the drain began and since it last started.
    fn is_listed(&self) -> bool {
        let disk = &self.node.row.disk;
        disk.listed_at >= self.drain.since.max(disk.since)
    }

    fn reports_no_chunks(&self) -> bool {
        self.node.has_chunks == Some(false) && self.node.last > Some(self.drain.since)
    }
}
