//! Sets of shards of one chunk.

use serde::{Deserialize, Serialize};

use super::{MAX_DATA_SHARDS, PARITY_SHARDS, Shard};

/// Shards of one chunk, of any layouts. There is one bit for each of the 60 shards that can exist, in their order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ShardSet(u64);

impl ShardSet {
    /// The set without shards.
    pub const EMPTY: Self = Self(0);

    /// Returns true if it has no shard.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns true if it has this shard.
    pub fn contains(self, shard: Shard) -> bool {
        self.0 & bit_of(shard) != 0
    }

    /// Returns the shards of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the set with this shard.
    #[must_use]
    pub fn with(self, shard: Shard) -> Self {
        Self(self.0 | bit_of(shard))
    }

    /// Returns the set without this shard.
    #[must_use]
    pub fn without(self, shard: Shard) -> Self {
        Self(self.0 & !bit_of(shard))
    }

    /// Returns the shards in their order.
    pub fn iter(self) -> impl Iterator<Item = Shard> {
        let layouts = (2..=MAX_DATA_SHARDS).take_while(move |_| !self.is_empty());
        layouts
            .flat_map(|data| (0..data + PARITY_SHARDS).map(move |index| Shard { data, index }))
            .filter(move |shard| self.contains(*shard))
    }
}

impl FromIterator<Shard> for ShardSet {
    fn from_iter<I: IntoIterator<Item = Shard>>(shards: I) -> Self {
        shards.into_iter().fold(Self::EMPTY, Self::with)
    }
}

/// Returns 0 for a shard that cannot exist.
fn bit_of(shard: Shard) -> u64 {
    if !shard.is_valid() {
        return 0;
    }
    let of_narrower_layouts: u8 = (2..shard.data).map(|data| data + PARITY_SHARDS).sum();
    1 << (of_narrower_layouts + shard.index)
}

#[cfg(test)]
mod tests {
    use super::{Shard, ShardSet};

    #[test]
    fn each_valid_shard_has_its_own_place() {
        let named = (0..9).flat_map(|data| (0..20).map(move |index| Shard { data, index }));
        let all: ShardSet = named.clone().collect();
        assert!(all.iter().eq(named.filter(|shard| shard.is_valid())));
        assert!(all.iter().all(|shard| all.without(shard).iter().count() == 59));
    }
}
