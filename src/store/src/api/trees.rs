//! Remembers the hash trees of recent chunks, so that a further range does not read the whole chunk again.
//!
//! A tree depends only on the id, so it never becomes stale. It says nothing about the file, whose leaves are checked at each read.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use zephyrfs_api_client::proofs::Tree;

use crate::chunk_id::ChunkId;

/// Enough for 8 GiB of chunks.
const MAX_BYTES: usize = 16 << 20;

/// Memory of an entry besides its hashes.
const ENTRY_BYTES: usize = 200;

#[derive(Debug, Default)]
pub(super) struct Trees {
    by_id: HashMap<ChunkId, Arc<Tree>>,
    /// The oldest one is first.
    order: VecDeque<ChunkId>,
    bytes: usize,
}

impl Trees {
    pub(super) fn get(&self, id: ChunkId) -> Option<Arc<Tree>> {
        self.by_id.get(&id).cloned()
    }

    pub(super) fn insert(&mut self, id: ChunkId, tree: Arc<Tree>) {
        if self.by_id.contains_key(&id) {
            return;
        }
        self.bytes += tree.memory() + ENTRY_BYTES;
        self.by_id.insert(id, tree);
        self.order.push_back(id);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.order.pop_front().and_then(|id| self.by_id.remove(&id))
        {
            self.bytes -= oldest.memory() + ENTRY_BYTES;
        }
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_api_client::proofs::TreeBuilder;

    use super::{Arc, ChunkId, ENTRY_BYTES, MAX_BYTES, Trees};

    #[test]
    fn oldest_trees_give_way_to_new_ones() {
        let mut builder = TreeBuilder::new(1 << 20);
        builder.update(&vec![0; 1 << 20]);
        let tree = Arc::new(builder.finish());
        let fitting = MAX_BYTES / (tree.memory() + ENTRY_BYTES);
        let id = |number: usize| -> ChunkId { format!("{number:064x}").parse().unwrap() };
        let mut trees = Trees::default();
        for number in (0..=fitting).chain([fitting]) {
            trees.insert(id(number), Arc::clone(&tree));
        }
        assert_eq!(
            [0, 1, fitting].map(|number| trees.get(id(number)).is_some()),
            [false, true, true]
        );
    }
}
