//! Limits the conversions in progress, so that chunks are finished before others begin.
//!
//! A conversion takes extra space until its last step, and gains nothing before. Task slots do not bound that: the first steps of
//! new chunks would take every slot that comes free.

use std::collections::BTreeMap;

use super::{Progress, Workload};
use crate::copies::NodeLookup;
use crate::id::{ChunkId, NodeId, digest};
use crate::placement::Topology;
use crate::row::ChunkRow;
use crate::units::{ByteSize, Millis, Timestamp};

/// Conversions in which a node takes part at once. Each of their steps waits for a heartbeat, so fewer would leave fast nodes idle.
const MAX_PER_NODE: usize = 64;

/// They may need this fraction of the space that the node has left, because uploads go on meanwhile.
const SPACE_DIVISOR: u64 = 2;

/// A conversion without a task for this long gives up its place, so that one that is stuck does not stop the others.
const MAX_IDLE: Millis = Millis::from_seconds(30);

/// Maximum number of deferred conversions to remember. One is enough to keep new ones from beginning.
const MAX_DEFERRED: usize = 10_000;

/// The conversions in progress. A new leader learns them from the rows of the chunks, in its first pass.
#[derive(Debug, Default)]
pub struct Conversions {
    open: BTreeMap<ChunkId, Conversion>,
    loads: BTreeMap<NodeId, Load>,
    /// Conversions that have begun and found no place, with the time of their last attempt.
    deferred: BTreeMap<u64, Timestamp>,
    /// The leader has not seen all chunks yet.
    may_lack_some: bool,
    /// Last time at which a limit on bandwidth or on tasks was reached. Waiting for it is not being stuck.
    throttled_at: Timestamp,
}

#[derive(Debug)]
struct Conversion {
    nodes: Vec<NodeId>,
    size: ByteSize,
    active_at: Timestamp,
}

#[derive(Debug, Clone, Copy, Default)]
struct Load {
    chunks: usize,
    size: ByteSize,
}

impl Conversions {
    /// Forgets idle conversions. Until the leader `has_seen_all_chunks`, no new one begins.
    pub fn start_round(&mut self, workload: &Workload, has_seen_all_chunks: bool, now: Timestamp) {
        self.may_lack_some = !has_seen_all_chunks;
        self.deferred
            .retain(|_, tried_at| now.since(*tried_at) < MAX_IDLE);
        let mut idle = Vec::new();
        for (id, conversion) in &mut self.open {
            if workload.is_converting(id) {
                conversion.active_at = now;
            } else if now.since(conversion.active_at.max(self.throttled_at)) >= MAX_IDLE {
                idle.push(id.clone());
            }
        }
        for id in &idle {
            self.leave(id);
        }
    }

    pub(super) fn is_open(&self, id: &ChunkId) -> bool {
        self.open.contains_key(id)
    }

    pub(super) const fn may_lack_some(&self) -> bool {
        self.may_lack_some
    }

    /// Returns true unless conversions that have begun may be waiting for a place.
    pub(super) fn may_begin_new(&self) -> bool {
        !self.may_lack_some && self.deferred.is_empty()
    }

    /// Returns true if a node can take part in one more conversion. One at a time is always allowed.
    pub(super) fn has_place_on(
        &self,
        id: &NodeId,
        size: ByteSize,
        progress: Progress,
        (nodes, topology): (&impl NodeLookup, &Topology),
    ) -> bool {
        let Some((load, node)) = self.loads.get(id).zip(nodes.node(id)) else {
            return true;
        };
        let total = load.size.plus(size);
        let line_time = node
            .terms
            .time_to_send(total)
            .max(node.terms.time_to_receive(total));
        // A node that takes no chunks needs no space. A lost one stays in the rows of its chunks until it is removed.
        let room = topology.room_for_shards(id);
        load.chunks < MAX_PER_NODE
            && room.is_none_or(|room| total.get() <= room.get() / SPACE_DIVISOR)
            && total <= progress.capacity_of(node)
            && line_time <= Workload::LINE_TIME
    }

    /// Gives a conversion its place, or renews that. `target` is a node that has just been chosen for it.
    pub(super) fn enter(&mut self, id: &ChunkId, row: &ChunkRow, target: Option<&NodeId>, now: Timestamp) {
        self.deferred.remove(&digest(id));
        let conversion = self.open.entry(id.clone()).or_insert_with(|| Conversion {
            nodes: Vec::new(),
            size: row.size,
            active_at: now,
        });
        conversion.active_at = now;
        for node in row.replicas.iter().map(|copy| &copy.node).chain(target) {
            if !conversion.nodes.contains(node) {
                conversion.nodes.push(node.clone());
                let load = self.loads.entry(node.clone()).or_default();
                load.chunks += 1;
                load.size = load.size.plus(conversion.size);
            }
        }
    }

    /// Records whether a conversion that has begun waits for a place.
    pub(super) fn set_deferred(&mut self, id: &ChunkId, is_deferred: bool, now: Timestamp) {
        self.deferred.remove(&digest(id));
        if is_deferred && self.deferred.len() < MAX_DEFERRED {
            self.deferred.insert(digest(id), now);
        }
    }

    pub(super) const fn note_throttled(&mut self, now: Timestamp) {
        self.throttled_at = now;
    }

    /// Frees the place of a conversion that has ended, or cannot go on.
    pub(super) fn leave(&mut self, id: &ChunkId) {
        if !self.deferred.is_empty() {
            self.deferred.remove(&digest(id));
        }
        let Some(conversion) = self.open.remove(id) else {
            return;
        };
        for node in conversion.nodes {
            let mut load = self.loads.remove(&node).unwrap_or_default();
            if load.chunks > 1 {
                load.chunks -= 1;
                load.size = load.size.minus(conversion.size);
                self.loads.insert(node, load);
            }
        }
    }
}
