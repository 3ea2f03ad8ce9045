//! Decides whether nodes can spare the monthly traffic for conversions and rebalancing.

use std::collections::BTreeMap;

use super::{CodingObstacle, can_take_shards};
use crate::NodeMap;
use crate::copies::{Layout, NodeLookup};
use crate::id::NodeId;
use crate::placement::{PlacementPolicy, Topology};
use crate::row::{ChunkRow, Form, NodeRow};
use crate::units::ByteSize;

/// The busiest node of a conversion or a move sends and receives about this many times the size of the chunk.
const COST_FACTOR: u64 = 4;

/// The state of background work on a chunk. Work that has begun may use more of a node's traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// Some of its steps are done or running.
    Begun,
    /// It has caused no traffic yet.
    New,
}

/// Returns the progress of a conversion as the row shows it: a chunk at rest has only whole copies, or only shards.
pub fn progress_of(row: &ChunkRow) -> Progress {
    let forms = || {
        row.replicas
            .iter()
            .filter(|copy| copy.state.counts())
            .map(|copy| copy.form)
    };
    if forms().all(|form| form == Form::Whole) || forms().all(|form| matches!(form, Form::Shard(_))) {
        Progress::New
    } else {
        Progress::Begun
    }
}

impl Progress {
    /// Returns the total size of the chunks for whose background work a node has the traffic.
    pub(super) fn capacity_of(self, node: &NodeRow) -> ByteSize {
        if node.terms.is_in_reserve() || node.terms.exhausted_since().is_some() {
            return ByteSize::ZERO;
        }
        let left = node.monthly_traffic().map_or(u64::MAX, |month| match self {
            Self::Begun => month.left_for_finishing(),
            Self::New => month.left_for_background(),
        });
        ByteSize::new(left / COST_FACTOR)
    }

    /// Returns true if a node has the traffic for background work on chunks of this total size.
    pub(super) fn is_affordable(self, id: &NodeId, size: ByteSize, nodes: &impl NodeLookup) -> bool {
        nodes.node(id).is_none_or(|node| size <= self.capacity_of(node))
    }

    /// Checks that the holders of a chunk, and enough further nodes, have the traffic to convert it.
    ///
    /// # Errors
    /// [`CodingObstacle::ShortOfTraffic`].
    pub fn check_traffic(
        self,
        (size, holders): (ByteSize, &[NodeId]),
        target: Layout,
        (nodes, topology): (&impl NodeLookup, &Topology),
        placement: PlacementPolicy,
    ) -> Result<(), CodingObstacle> {
        let is_short = |id: &NodeId| !self.is_affordable(id, size, nodes);
        if let Some(holder) = holders.iter().find(|id| is_short(id)) {
            return Err(CodingObstacle::ShortOfTraffic(holder.clone()));
        }
        if !target.is_coded() || holders.len() >= target.nodes() {
            return Ok(());
        }
        let is_usable = |id: &NodeId, has_space: bool| {
            holders.contains(id) || has_space && nodes.node(id).is_some_and(can_take_shards)
        };
        let has_traffic = |id: &NodeId, has_space: bool| is_usable(id, has_space) && !is_short(id);
        // If the nodes would not suffice anyway, traffic is not the obstacle.
        if target.check_nodes(topology, placement, has_traffic).is_ok()
            || target.check_nodes(topology, placement, is_usable).is_err()
        {
            return Ok(());
        }
        let short = topology
            .nodes_with_space()
            .find(|(id, has_space)| is_usable(id, *has_space) && is_short(id));
        short.map_or(Ok(()), |(id, _)| Err(CodingObstacle::ShortOfTraffic(id.clone())))
    }
}

/// Returns true if a change of a node's row may let conversions go on that have waited for its traffic.
pub(super) fn has_more_traffic(old: &NodeRow, new: &NodeRow) -> bool {
    Progress::Begun.capacity_of(new) > Progress::Begun.capacity_of(old)
}

/// Predicts which conversions begin this month, for a dry run.
#[derive(Debug)]
pub struct TrafficForecast<'a> {
    nodes: &'a NodeMap,
    /// Nodes that can take shards, and may still have traffic.
    takers: Vec<&'a NodeId>,
    /// Position in `takers` of the node that gets the next shard.
    next: usize,
    /// Traffic of the conversions so far, by node.
    spent: BTreeMap<NodeId, u64>,
}

impl<'a> TrafficForecast<'a> {
    /// Starts with the traffic that the nodes have left now.
    pub fn new(nodes: &'a NodeMap) -> Self {
        let takers = nodes
            .topology
            .nodes_with_space()
            .filter(|(id, has_space)| *has_space && nodes.node(id).is_some_and(can_take_shards));
        Self {
            nodes,
            takers: takers.map(|(id, _)| id).collect(),
            next: 0,
            spent: BTreeMap::new(),
        }
    }

    /// Returns true if the nodes have the traffic to convert one more chunk, and then counts it.
    pub fn admit(&mut self, size: ByteSize, holders: &[NodeId], from: Layout, to: Layout) -> bool {
        if !holders.iter().all(|id| self.can_afford(id, size)) {
            return false;
        }
        let mut involved: Vec<&NodeId> = holders.iter().collect();
        let mut untried = self.takers.len();
        while to.is_coded() && involved.len() < to.nodes() {
            if untried == 0 {
                return false;
            }
            untried -= 1;
            self.next = (self.next + 1) % self.takers.len();
            let taker = self.takers[self.next];
            if !holders.contains(taker) && self.can_afford(taker, size) {
                involved.push(taker);
            }
        }
        // Each byte counts at both ends, and protocols add about a twelfth.
        let total = from.traffic_to(to, size).get().saturating_mul(13) / 6;
        let share = total.checked_div(involved.len() as u64).unwrap_or(0);
        for id in involved {
            let spent = self.spent.entry(id.clone()).or_default();
            *spent = spent.saturating_add(share);
        }
        true
    }

    fn can_afford(&self, id: &NodeId, size: ByteSize) -> bool {
        let spent = self.spent.get(id).map_or(0, |bytes| bytes / COST_FACTOR);
        Progress::New.is_affordable(id, size.plus(ByteSize::new(spent)), self.nodes)
    }
}
