//! Strength: the number of nodes that must fail to make a chunk unreadable. Every rule about a chunk's safety uses this measure.
//!
//! It is the number of whole copies, plus one for a sufficient set of shards and one for each further shard of that set.
//! A node counts with one shard. If the chunk can only be restored with further shards of the same nodes, its strength is one.

use super::{ChunkCopy, ChunkRow, CopyState, Form, MAX_DATA_SHARDS, Shard, ShardSet};
use crate::id::NodeId;

/// Returns the strength of copies on different nodes. `None` is a whole copy.
pub fn strength_of(copies: impl IntoIterator<Item = Option<Shard>>) -> usize {
    // One bit for each index, so that a shard on two nodes counts once.
    let mut whole = 0;
    let mut sets = [0_u16; MAX_DATA_SHARDS as usize + 1];
    for copy in copies {
        match copy {
            None => whole += 1,
            Some(shard) if shard.is_valid() => sets[usize::from(shard.data)] |= 1 << shard.index,
            Some(_) => {}
        }
    }
    let sets = sets.iter().enumerate().filter(|(_, indexes)| **indexes != 0);
    let of_sets = sets.map(|(data, indexes)| (indexes.count_ones() as usize + 1).saturating_sub(data));
    whole + of_sets.sum::<usize>()
}

/// Like [`strength_of`], for copies with their further shards.
fn strength_with_further(copies: impl Iterator<Item = (Option<Shard>, ShardSet)>) -> usize {
    let mut held = ShardSet::EMPTY;
    let counted = strength_of(copies.map(|(shard, further)| {
        held = shard.into_iter().fold(held.union(further), ShardSet::with);
        shard
    }));
    if counted > 0 {
        counted
    } else {
        strength_of(held.iter().map(Some)).min(1)
    }
}

impl ChunkRow {
    /// Returns the strength of the copies that match `filter`. It sees each copy once, in their order.
    pub fn strength(&self, mut filter: impl FnMut(&ChunkCopy) -> bool) -> usize {
        let copies = self.replicas.iter().filter(|copy| filter(copy));
        strength_with_further(copies.map(|copy| (copy.form.shard(), copy.further)))
    }

    /// Like [`Self::strength`], without further shards. A verification reads none of them.
    pub(crate) fn counted_strength(&self, mut filter: impl FnMut(&ChunkCopy) -> bool) -> usize {
        let copies = self.replicas.iter().filter(|copy| filter(copy));
        strength_of(copies.map(|copy| copy.form.shard()))
    }

    /// Like [`Self::strength`], once the shards that are growing have become whole copies.
    pub fn planned_strength(&self, mut filter: impl FnMut(&ChunkCopy) -> bool) -> usize {
        let copies = self.replicas.iter().filter(|copy| filter(copy));
        strength_with_further(copies.map(|copy| (copy.planned_shard(), copy.further)))
    }

    /// Returns the strength of the copies on these nodes.
    pub fn strength_on(&self, nodes: &[NodeId]) -> usize {
        self.strength(|copy| nodes.contains(&copy.node))
    }

    /// Returns the strength of the stored copies, whatever the state of their nodes.
    pub fn stored_strength(&self) -> usize {
        self.strength(|copy| copy.state == CopyState::Stored)
    }
}

impl ChunkCopy {
    /// Returns the shard that the copy will be when its task is done; `None` for a whole copy.
    pub const fn planned_shard(&self) -> Option<Shard> {
        match self.form {
            Form::Growing(_) => None,
            form => form.shard(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Shard, strength_of};

    fn shards(data: u8, indexes: &[u8]) -> Vec<Option<Shard>> {
        indexes.iter().map(|&index| Some(Shard { data, index })).collect()
    }

    #[test]
    fn strength_is_the_number_of_failures_that_lose_the_chunk() {
        assert_eq!(strength_of([None; 3]), 3);
        assert_eq!(strength_of(shards(4, &[0, 1, 2, 3, 4, 5])), 3);
        assert_eq!(strength_of(shards(4, &[0, 5, 9, 11])), 1);
        assert_eq!(strength_of([vec![None; 3], shards(4, &[0, 1, 2])].concat()), 3);
    }

    #[test]
    fn only_distinct_shards_of_one_layout_add_up() {
        assert_eq!(strength_of(shards(4, &[0, 1, 2, 2, 2, 2])), 0);
        assert_eq!(strength_of([shards(4, &[0, 1, 2]), shards(2, &[3])].concat()), 0);
        assert_eq!(
            strength_of([shards(4, &[0, 1, 2, 3]), shards(2, &[3, 4])].concat()),
            2
        );
        assert_eq!(strength_of([shards(2, &[0, 200]), shards(200, &[0])].concat()), 0);
    }
}
