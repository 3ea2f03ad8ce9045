//! A filter of the keys that may exist.
//!
//! Most ids of chunks and files that are looked up are new. In a large table, each unsuccessful lookup would read a page
//! that is not in memory.

use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use fastbloom::AtomicBloomFilter;

/// Hash of a key, so that it is computed once for several filters.
#[derive(Clone, Copy)]
pub(super) struct KeyHash(pub(super) u64);

impl KeyHash {
    pub(super) fn of(key: &[u8]) -> Self {
        // Filters are not stored, and a collision only costs a read.
        Self(foldhash::quality::FixedState::default().hash_one(key))
    }
}

/// One percent of the missing keys pass a filter with this many bits for each key.
pub(super) const BITS_PER_KEY: usize = 10;

/// Capacity for new keys.
const MIN_NEW_KEYS: usize = if cfg!(test) { 20 } else { 1_000_000 };

/// Contains all keys of some tables, and deleted ones. Keys are added concurrently.
pub(super) struct KeyFilter {
    filter: AtomicBloomFilter,
    /// Number of keys to add until a larger filter is worth its memory.
    room: AtomicUsize,
    is_filling: AtomicBool,
    is_complete: AtomicBool,
}

impl KeyFilter {
    /// Creates a filter for tables with a number of keys, which are to be added before it is complete. At `max_bytes`, it lets
    /// more missing keys pass instead of growing.
    pub(super) fn for_existing(keys: usize, max_bytes: usize) -> Self {
        let room = MIN_NEW_KEYS.max(keys);
        let bits = ((keys + room) * BITS_PER_KEY)
            .min(max_bytes.saturating_mul(8))
            .max(64);
        Self {
            filter: AtomicBloomFilter::with_num_bits(bits)
                .seed(&0)
                .expected_items(keys + room),
            room: AtomicUsize::new(room),
            is_filling: AtomicBool::new(keys == 0),
            is_complete: AtomicBool::new(keys == 0),
        }
    }

    /// Adds a key that existed when the filter was created.
    pub(super) fn add_existing(&self, key: KeyHash) {
        self.filter.insert_hash(key.0);
    }

    /// Adds a key that is written now.
    pub(super) fn add(&self, key: KeyHash) {
        self.filter.insert_hash(key.0);
        // Without room, the filter lets more missing keys pass. Only one thread writes keys.
        let room = self.room.load(Ordering::Relaxed);
        self.room.store(room.saturating_sub(1), Ordering::Relaxed);
    }

    pub(super) fn is_full(&self) -> bool {
        self.room.load(Ordering::Relaxed) == 0
    }

    /// Returns true for the first caller, who must add the existing keys.
    pub(super) fn begin_filling(&self) -> bool {
        !self.is_filling.swap(true, Ordering::Relaxed)
    }

    /// All existing keys are added.
    pub(super) fn complete(&self) {
        self.is_complete.store(true, Ordering::Release);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    /// Returns false if the key does not exist.
    pub(super) fn may_contain(&self, key: KeyHash) -> bool {
        !self.is_complete() || self.filter.contains_hash(key.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{KeyFilter, KeyHash};

    #[test]
    fn filter_of_many_keys_keeps_its_size_and_all_keys() {
        let filter = KeyFilter::for_existing(1_000_000_000, 1_024);
        assert_eq!(filter.filter.num_bits(), 8 * 1_024);
        let keys = (0..1_000_u32).map(|key| KeyHash::of(&key.to_le_bytes()));
        keys.clone().for_each(|key| filter.add_existing(key));
        filter.complete();
        assert!(keys.into_iter().all(|key| filter.may_contain(key)));
    }
}
