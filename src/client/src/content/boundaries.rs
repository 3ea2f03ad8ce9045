//! Finds the end of each chunk: after a fixed size, or where the content has a certain pattern (FastCDC).
//!
//! Boundaries that follow the content move with it. So an insertion changes one or two chunks instead of all later ones.

use std::io::{self, Read};
use std::ops::RangeInclusive;

use fastcdc::v2020::{Normalization, cut_gear, get_gear_with_seed, select_masks};
use zephyrfs_cipher::EncryptionKey;

use super::chunking::ChunkFormat;

/// The largest sizes for which boundaries can follow the content. One such chunk is held in memory.
pub(crate) const CONTENT_DEFINED_SIZES: RangeInclusive<u64> = 4 << 10..=32 << 20;

/// The largest chunk is this many times as large as the average one, and that as the smallest.
pub(crate) const SPREAD: u64 = 4;

/// Reads content, and tells the size of each chunk before its first byte.
pub(crate) struct Boundaries<R> {
    reader: R,
    max_size: u64,
    pattern: Option<Pattern>,
    /// Content that was read ahead to find a boundary. The caller has had its first `consumed` bytes.
    ahead: Vec<u8>,
    consumed: usize,
}

/// The tables of the rolling hash.
struct Pattern {
    gear: Vec<u64>,
    shifted_gear: Vec<u64>,
}

impl Pattern {
    /// With a key, the sizes of the chunks do not tell a node which known file they belong to.
    fn new(key: Option<&EncryptionKey>) -> Self {
        let gear: Vec<u64> = match key {
            Some(key) => {
                let mut bytes = [0; 256 * 8];
                blake3::Hasher::new_keyed(key.boundary_secret())
                    .finalize_xof()
                    .fill(&mut bytes);
                let (words, _) = bytes.as_chunks();
                words.iter().copied().map(u64::from_le_bytes).collect()
            }
            None => get_gear_with_seed(0).0.into_owned(),
        };
        let shifted_gear = gear.iter().map(|entry| entry << 1).collect();
        Self { gear, shifted_gear }
    }

    /// Returns the size of the first chunk of some content.
    fn first_chunk(&self, content: &[u8], max_size: u64) -> usize {
        // The crate needs even sizes.
        let min = (max_size / (SPREAD * SPREAD)) as usize & !1;
        let average = min * SPREAD as usize;
        let (strict, loose) = select_masks(average, Normalization::Level1);
        let (_, size) = cut_gear(
            content,
            min,
            average,
            average * SPREAD as usize,
            strict,
            loose,
            strict << 1,
            loose << 1,
            &self.gear,
            &self.shifted_gear,
        );
        size
    }
}

impl<R: Read> Boundaries<R> {
    pub(crate) fn new(reader: R, format: ChunkFormat<'_>) -> Self {
        Self {
            reader,
            max_size: format.chunk_size,
            pattern: format.follows_content().then(|| Pattern::new(format.key)),
            ahead: Vec::new(),
            consumed: 0,
        }
    }

    /// Returns the size of the chunk that begins at the current position, unless the content ends earlier. It is never zero.
    pub(crate) fn next_size(&mut self) -> io::Result<u64> {
        let Some(pattern) = &self.pattern else {
            return Ok(self.max_size);
        };
        self.ahead.drain(..self.consumed);
        self.consumed = 0;
        let missing = self.max_size - self.ahead.len() as u64;
        (&mut self.reader).take(missing).read_to_end(&mut self.ahead)?;
        let size = pattern.first_chunk(&self.ahead, self.max_size);
        Ok(if size == self.ahead.len() {
            self.max_size
        } else {
            size as u64
        })
    }
}

impl<R: Read> Read for Boundaries<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.pattern.is_none() {
            return self.reader.read(buffer);
        }
        let length = (&self.ahead[self.consumed..]).read(buffer)?;
        self.consumed += length;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::{ChunkFormat, EncryptionKey};
    use crate::content::chunking::{Chunk, of_reader};

    const MAX_SIZE: u64 = 16 << 10;

    fn content() -> Vec<u8> {
        let mut content = vec![0; 400_000];
        blake3::Hasher::new().finalize_xof().fill(&mut content);
        content
    }

    fn chunks(content: &[u8], key: Option<&EncryptionKey>) -> Vec<Chunk> {
        let format = ChunkFormat {
            chunk_size: MAX_SIZE,
            is_content_defined: true,
            key,
        };
        let file = of_reader("f".as_ref(), content, content.len() as u64, format).unwrap();
        assert_eq!(file.size, content.len() as u64);
        assert!(key.is_some() || file.hash == blake3::hash(content));
        file.chunks
    }

    fn sizes(chunks: &[Chunk]) -> Vec<u64> {
        chunks.iter().map(|chunk| chunk.size).collect()
    }

    fn new_key() -> EncryptionKey {
        EncryptionKey::generate().unwrap().parse().unwrap()
    }

    #[test]
    fn removed_bytes_change_only_the_chunks_around_them() {
        let mut changed = content();
        changed.drain(10_000..10_033);
        for key in [None, Some(&new_key())] {
            let before: HashSet<_> = chunks(&content(), key).iter().map(|chunk| chunk.hash).collect();
            let after = chunks(&changed, key);
            let new = after.iter().filter(|chunk| !before.contains(&chunk.hash)).count();
            assert!(new * 4 < after.len(), "{new} of {}", after.len());
        }
    }

    #[test]
    fn boundaries_depend_on_the_key() {
        let [one, other] = [new_key(), new_key()].map(|key| sizes(&chunks(&content(), Some(&key))));
        assert_ne!(one, other);
    }

    /// Other boundaries would make every user send all files again.
    #[test]
    fn boundaries_are_pinned() {
        assert_eq!(
            sizes(&chunks(&content(), None))[..4],
            [3_591, 5_446, 14_249, 2_288]
        );
        let key = format!("zfk1_c11dd8bf8fcb37f1_{}", "0".repeat(64))
            .parse()
            .unwrap();
        assert_eq!(
            sizes(&chunks(&content(), Some(&key)))[..4],
            [4_125, 4_745, 4_422, 5_489]
        );
        assert_eq!(sizes(&chunks(&[0; 40_000], None)), [MAX_SIZE, MAX_SIZE, 7_232]);
        assert_eq!(sizes(&chunks(&[0; MAX_SIZE as usize], None)), [MAX_SIZE]);
        assert_eq!(sizes(&chunks(b"x", None)), [1]);
        assert_eq!(chunks(b"", None), []);
    }
}
