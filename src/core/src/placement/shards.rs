//! How many failure domains a chunk with shards can lose.

use std::cmp::Reverse;

use super::PlacementPolicy;
use super::domain::{LEVEL_NAMES, LEVELS};
use super::headroom::{Fit, Purpose};
use super::tolerance::Spread;
use super::topology::{Leaf, Topology};
use crate::id::NodeId;
use crate::row::{ChunkRow, Shard};
use crate::units::ByteSize;

impl Leaf {
    fn has_space_for_shards(&self) -> bool {
        self.headroom.fit(0, 1, Purpose::Shard) != Fit::No
    }
}

impl Topology {
    /// Returns for each level the number of domains that must fail to make a chunk unreadable, if it has only its copies on these nodes.
    ///
    /// Those with a whole copy must all fail. Of the others, the fullest ones fail first, until too few shards are left.
    pub fn spread_of_copies(&self, row: &ChunkRow, nodes: &[NodeId]) -> Spread {
        if !row.has_shards() {
            return self.spread_of(nodes);
        }
        let mut whole = Vec::new();
        let mut shards = Vec::<(Shard, u32)>::new();
        for (id, leaf) in nodes.iter().filter_map(|id| Some((id, self.leaf_of(id)?))) {
            match row.form_on(id).shard() {
                None => whole.push(leaf),
                Some(shard) if shards.iter().all(|(other, _)| *other != shard) => shards.push((shard, leaf)),
                Some(_) => {}
            }
        }
        // Further shards on a node keep the chunk readable, but it cannot lose any node then.
        let least = usize::from(
            row.strength(|copy| nodes.contains(&copy.node) && self.leaf_of(&copy.node).is_some()) > 0,
        );
        whole.sort_unstable();
        shards.sort_unstable_by_key(|(shard, leaf)| (shard.data, *leaf));
        Spread(std::array::from_fn(|level| {
            let is_apart = |leaf: &u32| {
                !whole
                    .iter()
                    .any(|other| self.domain(*other, level).contains(leaf))
            };
            let of_set = |set: &[(Shard, u32)]| {
                let leaves: Vec<_> = set.iter().map(|(_, leaf)| *leaf).filter(is_apart).collect();
                domains_to_fail(
                    self.by_domain(&leaves, level).map(<[u32]>::len).collect(),
                    set[0].0.data,
                )
            };
            let sets = shards.chunk_by(|one, other| one.0.data == other.0.data);
            let domains = self.by_domain(&whole, level).count() + sets.map(of_set).max().unwrap_or_default();
            u8::try_from(domains.max(least)).unwrap_or(u8::MAX)
        }))
    }

    /// Returns the spread of this many shards if they were dealt out evenly to the domains with nodes in service.
    pub fn best_spread_of_shards(&self, shards: usize, data: u8) -> Spread {
        Spread(self.widest.0.map(|domains| {
            let domains = usize::from(domains);
            let counts = (0..domains).map(|domain| shards.saturating_sub(domain).div_ceil(domains));
            u8::try_from(domains_to_fail(counts.collect(), data)).unwrap_or(u8::MAX)
        }))
    }

    /// Returns all nodes, each with true if it has space for a small shard.
    pub fn nodes_with_space(&self) -> impl Iterator<Item = (&NodeId, bool)> {
        self.all_leaves()
            .map(|leaf| (&self.leaf(leaf).id, self.leaf(leaf).has_space_for_shards()))
    }

    /// Returns true if a node can take `size` bytes for a purpose, after `taken` bytes.
    pub fn fits(&self, id: &NodeId, taken: ByteSize, size: ByteSize, purpose: Purpose) -> bool {
        let fit = |leaf| self.leaf(leaf).headroom.fit(taken.get(), size.get(), purpose);
        self.leaf_of(id).is_some_and(|leaf| fit(leaf) != Fit::No)
    }

    /// Returns true if a node can write a shard beside its whole copy, after `taken` bytes. That may use its last byte, because the cut
    /// frees more.
    pub fn has_room_to_split(&self, id: &NodeId, taken: ByteSize, shard_size: ByteSize) -> bool {
        let left = |leaf| self.leaf(leaf).headroom.left(taken.get());
        self.leaf_of(id)
            .is_some_and(|leaf| left(leaf) >= shard_size.get())
    }

    /// Returns the space that a node takes before it is full for shards; `None` if it takes no chunks at all.
    pub fn room_for_shards(&self, id: &NodeId) -> Option<ByteSize> {
        let leaf = self.leaf(self.leaf_of(id)?);
        (!leaf.is_unfit).then(|| ByteSize::new(leaf.headroom.until_full(Purpose::Shard)))
    }

    /// Like [`Self::shared_domain`], for the copies of a chunk on these nodes. Its shards are also poorly spread if one domain takes
    /// too many of them with it, although whole copies could survive that. `factor` is the replication factor.
    pub fn shared_domain_of(
        &self,
        row: &ChunkRow,
        nodes: &[NodeId],
        factor: usize,
        policy: PlacementPolicy,
    ) -> Option<&'static str> {
        let wanted = row.wanted_nodes(factor);
        let is_coded = row.stored_data_shards() > 1 && nodes.len() >= wanted && policy.geographic_spread;
        let crowded =
            is_coded.then(|| self.crowded_level(row.wanted(factor), wanted, |id, _| nodes.contains(id)));
        crowded
            .flatten()
            .or_else(|| self.shared_domain(nodes, wanted, policy))
    }

    /// Returns the widest level at which whole copies with this strength can survive a failure, but this many shards on the usable
    /// nodes cannot.
    pub fn crowded_level(
        &self,
        strength: usize,
        shards: usize,
        is_usable: impl Fn(&NodeId, bool) -> bool,
    ) -> Option<&'static str> {
        let spread = self.best_spread(strength);
        let per_domain = strength.saturating_sub(1);
        let is_crowded = |level: &usize| {
            let mut room = 0;
            let mut next = 0;
            while room < shards && next < self.all_leaves().end {
                let domain = self.domain(next, *level);
                next = domain.end;
                let usable = domain
                    .map(|leaf| self.leaf(leaf))
                    .filter(|leaf| is_usable(&leaf.id, leaf.has_space_for_shards()));
                room += usable.take(per_domain).count();
            }
            room < shards
        };
        let mut tolerant = (0..LEVELS).filter(|level| spread.0[*level] > 1);
        tolerant.find(is_crowded).map(|level| LEVEL_NAMES[level])
    }
}

/// Returns the number of domains with these numbers of shards that must fail, the fullest first, to leave fewer than `data`.
fn domains_to_fail(mut counts: Vec<usize>, data: u8) -> usize {
    counts.sort_unstable_by_key(|count| Reverse(*count));
    let mut left: usize = counts.iter().sum();
    let mut failed: usize = 0;
    for count in counts {
        if left < usize::from(data) {
            break;
        }
        left -= count;
        failed += 1;
    }
    failed
}
