//! Finds out whether the shards of a node can leave it, by playing its drain with the rules of repair.
//!
//! The size of the shards says little. Each needs a node that has no other shard of its chunk, or else whole copies take its place.

use std::collections::BTreeMap;

use super::remedy::Network;
use crate::copies::{Layout, NodeLookup};
use crate::drains::Shortfall;
use crate::id::{ChunkId, NodeId, digest};
use crate::placement::{Candidate, CopyRequest, PlacementPolicy, Purpose, Topology};
use crate::repair::{ChunkHealth, CodingRules, RepairPolicy, assess};
use crate::row::{ChunkRow, CopyState, Form, NodeRow};
use crate::units::{ByteSize, Timestamp};

/// The space that the rehearsal asks for, in percent of what it needs. The drain itself makes other random choices.
const MARGIN_PERCENT: u128 = 105;

/// More space than any node has.
const ALL_SPACE: ByteSize = ByteSize::new(1 << 62);

/// The drain of a node, before it begins.
pub struct DrainRehearsal<'a, N> {
    /// The node to drain.
    pub node: &'a NodeId,
    /// Size of all its copies.
    pub used: ByteSize,
    /// Rows of all nodes.
    pub nodes: &'a N,
    /// All other nodes.
    pub others: &'a [Candidate],
    /// Repair settings.
    pub policy: &'a RepairPolicy,
    /// Placement settings.
    pub placement: PlacementPolicy,
    /// Settings that decide which chunks are coded.
    pub coding: CodingRules,
    /// Current time.
    pub now: Timestamp,
}

impl<N: NodeLookup> DrainRehearsal<'_, N> {
    /// Plays the drain with a sample of the node's chunks, which stand for all of them.
    ///
    /// # Errors
    /// [`Shortfall::NoRoomForShards`] or [`Shortfall::NoTrafficForShards`] if a chunk with shards would not get its strength back.
    pub fn check(&self, sample: &[(ChunkId, ChunkRow)]) -> Result<(), Shortfall> {
        let stored = || {
            let all = sample.iter();
            all.filter(|(_, row)| row.state_on(self.node) == Some(CopyState::Stored))
        };
        if !stored().any(|(_, row)| row.has_shards()) {
            return Ok(());
        }
        let size_here = |row: &ChunkRow| row.form_on(self.node).size(row.size);
        let sampled = stored().fold(ByteSize::ZERO, |sum, (_, row)| sum.plus(size_here(row)));
        let mut stage = Stage {
            drain: self,
            topology: Topology::new(self.others.iter().cloned()),
            promised: BTreeMap::new(),
            downloaded: BTreeMap::new(),
            out_of_traffic: None,
            sampled,
        };
        let mut stuck = ByteSize::ZERO;
        let mut first_layout = None;
        for (id, row) in stored() {
            let mut health = assess(row, self.nodes, self.now, self.policy);
            if !row.is_referenced() || !health.has_source {
                continue;
            }
            health.counted.retain(|node| node != self.node);
            let mut shards = row.replicas.iter().filter_map(|copy| copy.form.named_shard());
            let Some(shard) = shards.next() else {
                stage.move_whole_copy(id, row, health);
                continue;
            };
            let layout = Layout::new(health.wanted, shard.data);
            if !stage.restore_strength(id, row.clone(), health) {
                stuck = stuck.plus(size_here(row));
                first_layout.get_or_insert(layout);
            }
        }
        let Some(layout) = first_layout else {
            return Ok(());
        };
        let stuck = stage.scaled(stuck, 100);
        Err(match stage.out_of_traffic {
            Some(node) => Shortfall::NoTrafficForShards { node, stuck },
            None => Shortfall::NoRoomForShards { layout, stuck },
        })
    }
}

/// The other nodes while the drain is played.
struct Stage<'a, N> {
    drain: &'a DrainRehearsal<'a, N>,
    topology: Topology,
    promised: BTreeMap<NodeId, ByteSize>,
    downloaded: BTreeMap<NodeId, ByteSize>,
    /// The first node that has reached the reserve of its monthly traffic.
    out_of_traffic: Option<NodeId>,
    /// Size of the sample's copies on the node.
    sampled: ByteSize,
}

impl<N: NodeLookup> Stage<'_, N> {
    /// Takes the space for the whole copies that a chunk lacks, as far as there is any.
    fn move_whole_copy(&mut self, id: &ChunkId, row: &ChunkRow, health: ChunkHealth) {
        let request = CopyRequest {
            size: row.size,
            missing: health.wanted.saturating_sub(health.counted.len()),
            kept: health.counted,
            excluded: Vec::new(),
        };
        for node in self.choose(id, request, Purpose::Repair, &|_| true) {
            self.take(&node, row.size);
            self.download(&node, row.size);
        }
    }

    /// Takes the space for one remedy after another. Returns false if they end before the chunk has its strength.
    fn restore_strength(&mut self, id: &ChunkId, mut row: ChunkRow, mut health: ChunkHealth) -> bool {
        let drain = self.drain;
        let target = drain.coding.target(id, &row, &self.topology, drain.policy);
        loop {
            let strength = row.planned_strength(|copy| health.counted.contains(&copy.node));
            health.missing = health.wanted.saturating_sub(strength);
            if health.missing == 0 {
                break;
            }
            let network = Network {
                nodes: drain.nodes,
                topology: &self.topology,
                placement: drain.placement,
                promised: &self.promised,
            };
            let Ok(remedy) = network.remedy((id, &row), &health, target, true) else {
                return false;
            };
            let piece = remedy.piece;
            let request = CopyRequest {
                size: piece.room(&row, remedy.purpose),
                kept: remedy.kept.clone(),
                excluded: Vec::new(),
                missing: remedy.missing,
            };
            let targets = self.choose(id, request, remedy.purpose, &|node| network.suits(&remedy, node));
            if targets.is_empty() {
                return false;
            }
            for node in targets {
                let counts = |node: &NodeId| health.counted.contains(node);
                let form = match piece.data_shards() {
                    Some(data) => row.free_shard(data, |copy| counts(&copy.node)).map(Form::Shard),
                    None => Some(Form::Whole),
                };
                let Some(form) = form else { return false };
                self.take(&node, form.size(row.size));
                // Even a shard is made from the whole content.
                self.download(&node, row.size);
                if counts(&node) {
                    self.release(&node, row.form_on(&node).size(row.size));
                } else {
                    health.counted.push(node.clone());
                }
                row.set_copy(&node, CopyState::Stored, form);
            }
        }
        // Enough whole copies make the remaining shards surplus.
        let is_shard = |node: &&NodeId| row.form_on(node).shard().is_some();
        let shards: Vec<_> = health.counted.iter().filter(is_shard).collect();
        if health.counted.len() - shards.len() >= health.wanted {
            for node in shards {
                self.release(node, row.form_on(node).size(row.size));
            }
        }
        true
    }

    fn choose(
        &self,
        id: &ChunkId,
        request: CopyRequest,
        purpose: Purpose,
        is_eligible: &dyn Fn(&NodeId) -> bool,
    ) -> Vec<NodeId> {
        let placement = self.drain.placement;
        let plans = self.topology.plan_copies(
            &[request],
            purpose,
            placement,
            digest(id),
            &self.promised,
            is_eligible,
        );
        plans.into_iter().flatten().collect()
    }

    fn take(&mut self, node: &NodeId, bytes: ByteSize) {
        let bytes = self.scaled(bytes, MARGIN_PERCENT);
        let taken = self.promised.entry(node.clone()).or_default();
        *taken = taken.plus(bytes);
    }

    /// Counts a download. A node that has only its reserve left takes no more copies, as if it were full.
    fn download(&mut self, node: &NodeId, bytes: ByteSize) {
        let row = self.drain.nodes.node(node);
        let Some(month) = row.and_then(NodeRow::monthly_traffic) else {
            return;
        };
        let bytes = self.scaled(bytes, MARGIN_PERCENT);
        let downloaded = self.downloaded.entry(node.clone()).or_default();
        *downloaded = downloaded.plus(bytes);
        if downloaded.get() >= month.left_before_reserve() {
            self.promised.insert(node.clone(), ALL_SPACE);
            self.out_of_traffic.get_or_insert_with(|| node.clone());
        }
    }

    fn release(&mut self, node: &NodeId, bytes: ByteSize) {
        let bytes = self.scaled(bytes, MARGIN_PERCENT);
        if let Some(taken) = self.promised.get_mut(node) {
            *taken = taken.minus(bytes);
        }
    }

    /// Returns a percentage of what these bytes of the sample stand for.
    fn scaled(&self, bytes: ByteSize, percent: u128) -> ByteSize {
        let all = u128::from(self.drain.used.max(self.sampled).get());
        let share = u128::from(bytes.get()) * all / u128::from(self.sampled.get().max(1));
        ByteSize::new(u64::try_from(share.saturating_mul(percent) / 100).unwrap_or(u64::MAX))
    }
}
