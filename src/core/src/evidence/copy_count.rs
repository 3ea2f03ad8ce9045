//! Proof that a restarted node has not lost any copy, from the number of chunks that it reports.

use std::collections::BTreeSet;

use crate::id::{ChunkId, NodeId};
use crate::row::{ChunkRow, CopyState, DiskEvidence, HeartbeatRow, NodeRow};
use crate::units::Timestamp;

/// Counts all copies that may be on the disk of a node in doubt, and compares them with its last heartbeat.
///
/// Copies that are being deleted and copies of unreferenced chunks count too. They are on the disk, so without them the
/// same number of lost copies would not be noticed. Copies that the node deletes between its heartbeat and the
/// start of the count are not included, so they can still hide the loss of as many others.
#[derive(Debug)]
pub struct CopyCount {
    node: NodeId,
    heartbeat: HeartbeatRow,
    copies: u64,
    /// Counted in advance, since they may be gone before the scan reaches them.
    deletions: BTreeSet<ChunkId>,
}

impl CopyCount {
    /// Creates a count if the node is in doubt and has sent a heartbeat since its last start. Its deletions must be read
    /// afterwards, and then its chunks.
    pub fn new(id: &NodeId, node: &NodeRow, heartbeat: Option<&HeartbeatRow>) -> Option<Self> {
        let heartbeat = *heartbeat.filter(|heartbeat| heartbeat.at > node.disk.since)?;
        let is_in_doubt = node.disk.evidence == DiskEvidence::Missing
            && node.disk.shared_at.is_none()
            && !node.kind().verifies()
            && node.serves_reads();
        is_in_doubt.then(|| Self {
            node: id.clone(),
            heartbeat,
            copies: 0,
            deletions: BTreeSet::new(),
        })
    }

    /// Counts a chunk that the node has a task to delete.
    pub fn add_deletion(&mut self, id: ChunkId) {
        self.deletions.insert(id);
    }

    /// Counts the copy of a chunk. A chunk that was registered after the heartbeat is not part of the reported number.
    pub fn add(&mut self, id: &ChunkId, chunk: &ChunkRow) {
        let has_copy = chunk
            .state_on(&self.node)
            .is_some_and(|state| state != CopyState::Missing);
        self.copies +=
            u64::from(has_copy && chunk.created_at <= self.heartbeat.at && !self.deletions.contains(id));
    }

    /// Returns the time of the heartbeat if it reported all copies counted so far.
    pub fn complete_at(&self) -> Option<Timestamp> {
        (self.heartbeat.stats.chunks_stored >= self.copies + self.deletions.len() as u64)
            .then_some(self.heartbeat.at)
    }
}

#[cfg(test)]
mod tests {
    use super::CopyCount;
    use crate::command::{Command, LocationChange::Add};
    use crate::id::NodeId;
    use crate::row::NodeStats;
    use crate::testing::{NewFile, World, beats, delete, locations, register};
    use crate::units::Millis;

    /// Restarts a node that stored two chunks, of which one is unreferenced. It then reports `chunks_stored`.
    fn is_complete(chunks_stored: u64) -> bool {
        let mut world = World::with_nodes(["n1"]);
        for (file, chunk) in [("f", "a"), ("g", "b")] {
            world.apply(NewFile::new(file, [chunk]).on(["n1"])).unwrap();
            world.apply(locations(chunk, Add, ["n1"])).unwrap();
        }
        world.apply(delete("g")).unwrap();
        let heartbeat = |world: &mut World, chunks_stored| -> Command {
            world.advance(Millis::new(1));
            let stats = NodeStats {
                chunks_stored,
                ..NodeStats::default()
            };
            beats([("n1", Millis::new(0), stats)])
        };
        let before = heartbeat(&mut world, 2);
        world.apply(before).unwrap();
        world.apply(register("n1")).unwrap();
        let after = heartbeat(&mut world, chunks_stored);
        world.apply(after).unwrap();
        let node = NodeId::from("n1");
        let (row, beat) = (world.node("n1"), world.beat("n1"));
        let mut count = CopyCount::new(&node, &row, Some(&beat)).unwrap();
        for chunk in ["a", "b"] {
            count.add(&chunk.into(), &world.chunk(chunk).unwrap());
        }
        count.complete_at().is_some()
    }

    #[test]
    fn unreferenced_chunk_does_not_hide_a_lost_one() {
        assert!(is_complete(2));
        assert!(!is_complete(1), "one of two chunks is lost");
    }
}
