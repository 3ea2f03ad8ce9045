//! The size of a chunk. Authors declare it and nodes measure it, and any of them may be wrong.

use super::{ChunkRow, CopyState};
use crate::id::NodeId;
use crate::units::ByteSize;

impl ChunkRow {
    /// Returns the size of each stored copy. A node that has reported none agrees with the row.
    fn sizes(&self) -> impl Iterator<Item = (&NodeId, ByteSize)> {
        self.nodes_in(CopyState::Stored).map(|node| {
            let other = self.other_sizes.iter().find(|(other, _)| other == node);
            (node, other.map_or(self.size, |(_, size)| *size))
        })
    }

    fn copies_of_size(&self, size: ByteSize) -> usize {
        self.sizes().filter(|(_, other)| *other == size).count()
    }

    /// Returns true if at least two copies have this size, and most of them.
    pub(crate) fn is_agreed_size(&self, size: ByteSize) -> bool {
        let copies = self.copies_of_size(size);
        copies >= 2 && copies * 2 > self.sizes().count()
    }

    /// Returns the size that most copies have. The declared one wins a tie, so one node cannot refuse what another confirms.
    pub(crate) fn measured_size(&self, declared: ByteSize) -> ByteSize {
        let sizes = self.sizes().map(|(_, size)| size);
        sizes
            .max_by_key(|size| (self.copies_of_size(*size), *size == declared))
            .unwrap_or(declared)
    }

    /// Records the size of a stored copy. Only a node that has checked the hash can correct the row: two disks may have
    /// truncated their copies alike.
    pub(crate) fn record_size(&mut self, node: &NodeId, size: ByteSize, is_verified: bool) {
        self.other_sizes.retain(|(other, _)| other != node);
        self.other_sizes.push((node.clone(), size));
        let is_proven = is_verified && self.is_agreed_size(size);
        self.resize(if is_proven { size } else { self.size });
    }

    /// Changes the size, and keeps what the nodes have measured.
    pub(crate) fn resize(&mut self, size: ByteSize) {
        let others = self.sizes().filter(|(_, other)| *other != size);
        self.other_sizes = others.map(|(node, other)| (node.clone(), other)).collect();
        self.size = size;
    }
}

#[cfg(test)]
mod tests {
    use crate::command::LocationChange;
    use crate::testing::{NewFile, World, locations};
    use crate::units::ByteSize;

    #[test]
    fn only_a_verified_read_that_agrees_with_another_node_corrects_the_size() {
        let nodes = ["n1", "n2", "n3"];
        let mut world = World::with_nodes(nodes);
        world.apply(NewFile::new("f", ["a"]).on(nodes)).unwrap();
        world.apply(locations("a", LocationChange::Add, nodes)).unwrap();
        let mut row = world.chunk("a").unwrap();
        let (declared, other) = (row.size, ByteSize::new(7));
        for (node, is_verified, stored, measured) in [
            ("n1", true, declared, declared),
            ("n1", true, declared, declared),
            ("n2", false, declared, other),
            ("n2", true, other, other),
        ] {
            row.record_size(&node.into(), other, is_verified);
            assert_eq!(
                (row.size, row.measured_size(declared)),
                (stored, measured),
                "{node}"
            );
        }
        assert_eq!(row.other_sizes, [("n3".into(), declared)]);
    }
}
