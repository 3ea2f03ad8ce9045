//! Recognizes the usual, healthy chunk from its nodes alone, so that a scan needs neither its row nor a plan.

use std::sync::Arc;

use smallvec::SmallVec;

use super::{Access, NodeLookup, Standing};
use crate::id::NodeId;
use crate::placement::Topology;
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form};

/// Finds *settled* chunks: they have exactly the wanted whole copies, all of them available and spread as well as possible. Other chunks
/// may be healthy too, which only their assessment shows.
#[derive(Debug, Clone)]
pub struct Sieve {
    topology: Arc<Topology>,
    /// By leaf: even the oldest stored copy on the node is readable and available.
    is_working: Arc<[bool]>,
}

impl Sieve {
    /// Assesses each node once.
    pub fn new(nodes: &impl NodeLookup, topology: Arc<Topology>) -> Self {
        let copies = topology
            .ids()
            .map(|id| Standing::at_worst(CopyState::Stored, nodes.node(id)));
        let is_working = copies
            .map(|copy| copy.is_available() && copy.access == Access::Readable)
            .collect();
        Self { topology, is_working }
    }

    /// Returns true if a chunk belongs to a file, and is settled with the replication `factor`.
    pub fn is_settled(&self, chunk: &ChunkRow, factor: usize) -> bool {
        chunk.is_referenced()
            && chunk.codings.is_empty()
            && chunk.wanted(factor) == factor
            && self.are_settled(&chunk.replicas, factor)
    }

    /// Returns true if a chunk with these copies is settled.
    pub fn are_settled(&self, copies: &[ChunkCopy], wanted: usize) -> bool {
        self.is_settled_on(
            copies.iter().map(|copy| {
                (copy.state == CopyState::Stored && copy.form == Form::Whole).then_some(&copy.node)
            }),
            wanted,
        )
    }

    /// The same for the node of each copy, or `None` for a copy that is not stored, or not plainly whole.
    pub fn is_settled_on<'n>(
        &self,
        holders: impl Iterator<Item = Option<&'n NodeId>>,
        wanted: usize,
    ) -> bool {
        let mut leaves = SmallVec::<[u32; 8]>::new();
        for holder in holders {
            match holder.and_then(|id| self.topology.leaf_of(id)) {
                Some(leaf) if self.is_working[leaf as usize] => leaves.push(leaf),
                _ => return false,
            }
        }
        leaves.sort_unstable();
        leaves.len() == wanted
            && self.topology.is_well_spread(&leaves)
            && self.topology.missing_extra_copies_on(&leaves, wanted) == 0
    }
}
