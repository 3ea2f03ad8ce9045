//! Space that a node can still take, with thresholds for new chunks and for repair.

use crate::units::ByteSize;

/// Used share, in permille, from which a node is chosen only as a last resort.
const LAST_RESORT_PERMILLE: u64 = 850;
/// Used share, in permille, from which a node takes no new chunks.
const FULL_PERMILLE: u64 = 900;

/// Used share, in permille, from which a node takes no copies for repair either.
const FULL_FOR_REPAIR_PERMILLE: u64 = 950;

/// Used share, in permille, from which a node takes no shards. The rest is for those beside its own whole copies.
const FULL_FOR_SHARDS_PERMILLE: u64 = 990;

/// Used share, in permille, up to which whole copies replace shards while a chunk can still lose a node. Uploads keep their room.
const GROWTH_PERMILLE: u64 = 800;

/// Purpose of placing a chunk on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// A new chunk.
    New,
    /// A further copy of an under-replicated chunk. May fill nodes more, because the alternative is data loss.
    Repair,
    /// A further copy of a chunk that has only one. A node that is held down is better than none.
    LastCopy,
    /// A shard for repair or for a conversion. May fill nodes most, because the alternative is whole copies.
    Shard,
    /// The same for a chunk that can lose no further node. A node that is held down is better than none.
    LastShard,
    /// A whole copy of a chunk that should have shards. It must leave room for uploads, and for the way back to shards.
    Growth,
    /// The same for a drain, or for a chunk that can lose no further node. It leaves room only for the way back.
    UrgentGrowth,
}

impl Purpose {
    /// Returns the used share, in permille, at which a node is full for this purpose.
    pub const fn limit_permille(self) -> u64 {
        match self {
            Self::Growth => GROWTH_PERMILLE,
            Self::New | Self::UrgentGrowth => FULL_PERMILLE,
            Self::Repair | Self::LastCopy => FULL_FOR_REPAIR_PERMILLE,
            Self::Shard | Self::LastShard => FULL_FOR_SHARDS_PERMILLE,
        }
    }
}

/// Space that a node can still take, in bytes, relative to the time at which this was computed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Headroom {
    /// Free space.
    free: u64,
    /// Bytes after which the node is a last resort.
    last_resort_after: u64,
    /// Bytes after which the node is full for new chunks.
    full_after: u64,
    /// Bytes after which the node is full for repair.
    full_for_repair_after: u64,
    /// The same for shards, and for the two kinds of growth.
    full_for_shards_after: u64,
    full_for_growth_after: u64,
    full_for_urgent_growth_after: u64,
    /// The node is held down: a last resort at any fill level, and excluded from the repair of all but last copies.
    is_held: bool,
}

/// Result of checking a chunk against the headroom of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    Good,
    LastResort,
    No,
}

impl Headroom {
    /// Headroom of a node that can take nothing.
    pub(super) const NONE: Self = Self {
        free: 0,
        last_resort_after: 0,
        full_after: 0,
        full_for_repair_after: 0,
        full_for_shards_after: 0,
        full_for_growth_after: 0,
        full_for_urgent_growth_after: 0,
        is_held: false,
    };

    /// Computes the headroom of a node. `free` can be less than `total - used`, so both limits apply.
    pub(super) fn new(total: ByteSize, used: ByteSize, free: ByteSize) -> Self {
        let until_share_of = |total: ByteSize, permille: u64| {
            let limit = (u128::from(total.get()) * u128::from(permille)).div_ceil(1_000);
            // A fraction of a u64 fits into a u64.
            (limit as u64).saturating_sub(used.get())
        };
        let until = |permille| until_share_of(total, permille);
        // The room for the way back must exist even if other data fill a part of the disk.
        let usable = total.min(used.plus(free));
        Self {
            free: free.get(),
            last_resort_after: until(LAST_RESORT_PERMILLE),
            full_after: until(FULL_PERMILLE),
            full_for_repair_after: until(FULL_FOR_REPAIR_PERMILLE),
            full_for_shards_after: until_share_of(usable, FULL_FOR_SHARDS_PERMILLE),
            full_for_growth_after: until_share_of(usable, GROWTH_PERMILLE),
            full_for_urgent_growth_after: until_share_of(usable, FULL_PERMILLE),
            is_held: false,
        }
    }

    /// Marks the node as held down.
    pub(super) const fn held(self) -> Self {
        Self {
            is_held: true,
            ..self
        }
    }

    /// Makes the node a last resort at any fill level.
    pub(super) const fn last_resort(self) -> Self {
        Self {
            last_resort_after: 0,
            ..self
        }
    }

    /// Initial free space.
    pub(super) const fn free(&self) -> u64 {
        self.free
    }

    /// Free space after `taken` bytes.
    pub(super) const fn left(&self, taken: u64) -> u64 {
        self.free.saturating_sub(taken)
    }

    /// Bytes that the node can take until it is full for this purpose or has no free space.
    pub(super) fn until_full(&self, purpose: Purpose) -> u64 {
        self.full_after(purpose).min(self.free)
    }

    const fn full_after(&self, purpose: Purpose) -> u64 {
        match purpose {
            Purpose::New => self.full_after,
            Purpose::Repair | Purpose::LastCopy => self.full_for_repair_after,
            Purpose::Shard | Purpose::LastShard => self.full_for_shards_after,
            Purpose::Growth => self.full_for_growth_after,
            Purpose::UrgentGrowth => self.full_for_urgent_growth_after,
        }
    }

    /// Checks whether a chunk of `size` bytes fits after `taken` bytes.
    pub(super) const fn fit(&self, taken: u64, size: u64, purpose: Purpose) -> Fit {
        let is_excluded =
            self.is_held && matches!(purpose, Purpose::Repair | Purpose::Shard | Purpose::Growth);
        let end = taken.saturating_add(size);
        let is_full = match purpose {
            // On a small disk, one chunk beyond the limit could take all the room that the limit keeps free.
            Purpose::Growth | Purpose::UrgentGrowth => end > self.full_after(purpose),
            _ => taken >= self.full_after(purpose),
        };
        if is_excluded || is_full || self.free < end {
            Fit::No
        } else if self.is_held || taken >= self.last_resort_after {
            Fit::LastResort
        } else {
            Fit::Good
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Fit, Headroom, Purpose};
    use crate::units::ByteSize;

    fn headroom(total: u64, used: u64, free: u64) -> Headroom {
        Headroom::new(ByteSize::new(total), ByteSize::new(used), ByteSize::new(free))
    }

    #[test]
    fn new_chunks_avoid_nodes_from_85_percent_and_stop_at_90() {
        for (used, fit) in [
            (0, Fit::Good),
            (849, Fit::Good),
            (850, Fit::LastResort),
            (899, Fit::LastResort),
            (900, Fit::No),
            (2_000, Fit::No),
        ] {
            assert_eq!(headroom(1_000, used, 500).fit(0, 1, Purpose::New), fit, "{used}");
            assert_eq!(
                headroom(1_000, 0, 10_000).fit(used, 1, Purpose::New),
                fit,
                "{used} taken"
            );
        }
    }

    #[test]
    fn growth_ends_below_its_share_of_the_space_that_the_node_really_has() {
        for total in [1_000, 50_000] {
            let node = headroom(total, 700, 300);
            for (purpose, room) in [(Purpose::Growth, 100), (Purpose::UrgentGrowth, 200)] {
                assert_ne!(node.fit(0, room, purpose), Fit::No, "{total} {purpose:?}");
                assert_eq!(node.fit(1, room, purpose), Fit::No, "{total} {purpose:?}");
            }
        }
    }

    #[test]
    fn chunk_fits_exactly_into_free_space() {
        assert_eq!(headroom(1_000, 0, 100).fit(40, 60, Purpose::New), Fit::Good);
        assert_eq!(headroom(1_000, 0, 100).fit(40, 61, Purpose::New), Fit::No);
        assert_eq!(
            headroom(1_000, 0, 100).fit(101, 0, Purpose::New),
            Fit::No,
            "more was taken than was free"
        );
        assert_eq!(
            headroom(1_000, 0, 100).fit(u64::MAX, u64::MAX, Purpose::New),
            Fit::No
        );
    }

    #[test]
    fn largest_sizes_do_not_overflow() {
        let all = i64::MAX as u64;
        assert_eq!(headroom(all, 0, all).fit(0, all, Purpose::New), Fit::Good);
        assert_eq!(
            headroom(0, 0, 0).fit(0, 0, Purpose::New),
            Fit::No,
            "a node without capacity is full"
        );
    }
}
