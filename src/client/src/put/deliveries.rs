//! Remembers where the chunks of one call have arrived, so that equal chunks of several files are sent once.
//!
//! This only saves transfers. The coordinator still counts the copies of each file at its commit.

use std::collections::HashMap;
use std::sync::Arc;

use blake3::Hash;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use zephyrfs_proto::coordinator::ChunkTargets;

use crate::content::chunking::Chunk;

/// Limits the memory. The plans of later files list a forgotten chunk as stored, so its nodes only confirm it.
const MAX_CHUNKS: usize = 50_000;

/// The last complete upload of a chunk. The default has reached no node.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    /// Ids of the nodes that have confirmed it.
    pub(crate) nodes: Vec<String>,
    /// Number of copies that its file should have.
    pub(crate) wanted_copies: usize,
    /// A receipt names the caller and the chunk, so it serves for any file.
    pub(crate) receipt: Option<String>,
}

impl Delivery {
    /// Returns the number of copies that it gives another file with these targets.
    pub(crate) fn copies_for(&self, targets: &ChunkTargets, wanted_copies: usize) -> usize {
        let lacks_receipt = targets.needs_receipt && self.receipt.is_none();
        if lacks_receipt || wanted_copies > self.wanted_copies {
            return 0;
        }
        let is_target = |node: &&String| targets.stored.contains(node) || targets.assigned.contains(node);
        self.nodes.iter().filter(is_target).count()
    }
}

/// The deliveries of one call, by the hash of their chunk.
#[derive(Debug, Default)]
pub(crate) struct Deliveries(Mutex<HashMap<Hash, Arc<tokio::sync::Mutex<Delivery>>>>);

impl Deliveries {
    /// Waits until no other file is sending this chunk. Others wait in turn until the result is dropped.
    pub(crate) async fn turn(&self, chunk: Hash) -> OwnedMutexGuard<Delivery> {
        let delivery = {
            let mut deliveries = self.0.lock();
            if deliveries.len() >= MAX_CHUNKS {
                deliveries.retain(|_, delivery| Arc::strong_count(delivery) > 1);
            }
            Arc::clone(deliveries.entry(chunk).or_default())
        };
        delivery.lock_owned().await
    }

    /// Has these chunks sent again, because the coordinator does not accept their copies or receipts.
    pub(crate) fn forget(&self, chunks: &[Chunk]) {
        let mut deliveries = self.0.lock();
        for chunk in chunks {
            deliveries.remove(&chunk.hash);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkTargets, Delivery};

    #[test]
    fn delivery_counts_only_for_the_same_nodes_and_demands() {
        let mut delivery = Delivery {
            nodes: ["a", "b", "c"].map(str::to_owned).into(),
            wanted_copies: 3,
            receipt: None,
        };
        let mut targets = ChunkTargets {
            stored: vec!["a".to_owned()],
            assigned: vec!["b".to_owned(), "d".to_owned()],
            ..ChunkTargets::default()
        };
        assert_eq!(delivery.copies_for(&targets, 3), 2);
        assert_eq!(delivery.copies_for(&targets, 4), 0);
        targets.needs_receipt = true;
        assert_eq!(delivery.copies_for(&targets, 3), 0);
        delivery.receipt = Some("receipt".to_owned());
        assert_eq!(delivery.copies_for(&targets, 3), 2);
    }
}
