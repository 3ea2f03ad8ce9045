//! The chunks that wait for their first confirmation.
//!
//! There can be millions: nodes of the previous server confirm nothing, and a leader falls behind during a saturating upload. So each
//! takes only eight bytes, a third of what a tree needs.

/// The upper bits of a key choose its bucket. With millions of chunks, an insertion moves a few kilobytes.
const BUCKET_BITS: u32 = 12;

/// The lowest bits of an entry are flags. The others are those of its key.
const IN_FILE: u64 = 1;
const IN_DOUBT: u64 = 2;
const FLAGS: u64 = IN_FILE | IN_DOUBT;

/// Memory of an entry, with its share of the spare capacity.
pub(super) const ENTRY_BYTES: usize = 10;

/// A set of hashed chunk ids.
#[derive(Debug)]
pub(super) struct UnconfirmedChunks {
    /// Each is sorted.
    buckets: Vec<Vec<u64>>,
    len: usize,
    in_files: usize,
}

impl Default for UnconfirmedChunks {
    fn default() -> Self {
        Self {
            buckets: vec![Vec::new(); 1 << BUCKET_BITS],
            len: 0,
            in_files: 0,
        }
    }
}

impl UnconfirmedChunks {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of those that belong to current files.
    pub(super) const fn in_files(&self) -> usize {
        self.in_files
    }

    /// Adds a chunk, or replaces what is known of it.
    pub(super) fn insert(&mut self, key: u64, is_in_file: bool) {
        let entry = key & !FLAGS | if is_in_file { IN_FILE } else { 0 };
        let bucket = &mut self.buckets[bucket_of(key)];
        match find(bucket, key) {
            Ok(position) => {
                let before = std::mem::replace(&mut bucket[position], entry);
                self.in_files -= usize::from(before & IN_FILE != 0);
            }
            Err(position) => {
                if bucket.len() == bucket.capacity() {
                    // Doubling would waste half of the memory.
                    bucket.reserve_exact(bucket.len() / 4 + 4);
                }
                bucket.insert(position, entry);
                self.len += 1;
            }
        }
        self.in_files += usize::from(is_in_file);
    }

    pub(super) fn remove(&mut self, key: u64) {
        let bucket = &mut self.buckets[bucket_of(key)];
        let Ok(position) = find(bucket, key) else { return };
        let entry = bucket.remove(position);
        release_spare_memory(bucket);
        self.len -= 1;
        self.in_files -= usize::from(entry & IN_FILE != 0);
    }

    /// Marks all chunks for [`Self::remove_doubted`], unless they are inserted again first.
    pub(super) fn doubt_all(&mut self) {
        for entry in self.buckets.iter_mut().flatten() {
            *entry |= IN_DOUBT;
        }
    }

    pub(super) fn remove_doubted(&mut self) {
        if self.len == 0 {
            return;
        }
        for bucket in &mut self.buckets {
            for entry in bucket.extract_if(.., |entry| *entry & IN_DOUBT != 0) {
                self.len -= 1;
                self.in_files -= usize::from(entry & IN_FILE != 0);
            }
            release_spare_memory(bucket);
        }
    }
}

const fn bucket_of(key: u64) -> usize {
    (key >> (u64::BITS - BUCKET_BITS)) as usize
}

fn find(bucket: &[u64], key: u64) -> Result<usize, usize> {
    bucket.binary_search_by_key(&(key & !FLAGS), |entry| entry & !FLAGS)
}

fn release_spare_memory(bucket: &mut Vec<u64>) {
    if bucket.capacity() > bucket.len() * 2 + 8 {
        bucket.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::{ENTRY_BYTES, UnconfirmedChunks};

    fn keys(count: u64) -> impl Iterator<Item = u64> {
        (0..count).map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    fn allocated_bytes(chunks: &UnconfirmedChunks) -> usize {
        let buckets = chunks.buckets.iter();
        buckets.map(|bucket| bucket.capacity() * size_of::<u64>()).sum()
    }

    #[test]
    fn chunks_fit_their_estimate_and_return_their_memory() {
        let mut chunks = UnconfirmedChunks::default();
        keys(500_000).for_each(|key| chunks.insert(key, true));
        assert_eq!((chunks.len(), chunks.in_files()), (500_000, 500_000));
        assert!(allocated_bytes(&chunks) <= 500_000 * ENTRY_BYTES);

        keys(500_000).for_each(|key| chunks.remove(key));
        assert_eq!((chunks.len(), chunks.in_files()), (0, 0));
        assert!(allocated_bytes(&chunks) < 500_000);
    }

    #[test]
    fn doubted_chunks_stay_only_if_they_are_seen_again() {
        let mut chunks = UnconfirmedChunks::default();
        keys(10).for_each(|key| chunks.insert(key, true));
        chunks.doubt_all();
        keys(4).for_each(|key| chunks.insert(key, false));
        keys(1).for_each(|key| chunks.insert(key, true));
        assert_eq!((chunks.len(), chunks.in_files()), (10, 7));
        chunks.remove_doubted();
        assert_eq!((chunks.len(), chunks.in_files()), (4, 1));
    }
}
