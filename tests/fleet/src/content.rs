//! Generates the requests that register files with random content. Generation is cheap, because it shares the machine's
//! cores with the coordinator under load.

use bytesize::ByteSize;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use zephyrfs_proto::coordinator::{ChunkMetadata, RegisterFileRequest};

use crate::chunk_id::ChunkId;

/// Number and size of the chunks in new files.
#[derive(Clone, Copy, Debug)]
pub struct FileShape {
    /// Chunks per file.
    pub chunks: usize,
    /// Size of each chunk.
    pub chunk_size: ByteSize,
}

/// Generates unique files. Their hashes are random numbers: the content is never read, so it does not exist.
#[derive(Debug)]
pub struct FileFactory {
    rng: SmallRng,
    shape: FileShape,
}

impl FileFactory {
    /// Creates a factory for files of this shape. The same seed and stream number produce the same files in the same
    /// order.
    #[must_use]
    pub fn new(shape: FileShape, seed: u64, stream: u64) -> Self {
        // The odd multiplier gives the streams of neighbouring seeds different random numbers.
        let mixed = seed ^ (stream + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        FileFactory {
            rng: SmallRng::seed_from_u64(mixed),
            shape,
        }
    }

    /// Generates the next file, owned by `owner`.
    pub fn file(&mut self, owner: &str) -> RegisterFileRequest {
        self.file_with_chunks(self.shape.chunks, owner)
    }

    /// Generates the next file with `chunks` chunks instead of the default number.
    pub fn file_with_chunks(&mut self, chunks: usize, owner: &str) -> RegisterFileRequest {
        let size = i64::try_from(self.shape.chunk_size.as_u64()).unwrap_or(i64::MAX);
        let file_hash = self.hash();
        let file_id = format!("{:032x}", self.rng.random::<u128>());
        RegisterFileRequest {
            file_name: format!("{file_id}.bin"),
            file_id,
            file_size: size.saturating_mul(i64::try_from(chunks).unwrap_or(i64::MAX)),
            file_hash,
            chunks: (0..chunks).map(|index| self.chunk(index, size)).collect(),
            owner_node_id: owner.to_owned(),
            replaces: None,
            required_capability: String::new(),
        }
    }

    /// Returns a random number below `bound`, which must be above 0.
    pub fn pick(&mut self, bound: usize) -> usize {
        self.rng.random_range(0..bound)
    }

    fn chunk(&mut self, index: usize, size: i64) -> ChunkMetadata {
        let chunk_id = self.hash();
        let index = i32::try_from(index).unwrap_or(i32::MAX);
        ChunkMetadata {
            hash: chunk_id.clone(),
            chunk_id,
            size,
            index,
        }
    }

    fn hash(&mut self) -> String {
        ChunkId::from_digest(self.rng.random()).to_string()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use bytesize::ByteSize;

    use super::{FileFactory, FileShape};

    const SHAPE: FileShape = FileShape {
        chunks: 3,
        chunk_size: ByteSize::kib(4),
    };

    #[test]
    fn file_sizes_and_chunks_are_consistent() {
        let file = FileFactory::new(SHAPE, 1, 0).file("owner");
        assert_eq!(file.file_size, 3 * 4096);
        assert_eq!(file.owner_node_id, "owner");
        assert_eq!(
            file.chunks.iter().map(|chunk| chunk.index).collect::<Vec<_>>(),
            [0, 1, 2]
        );
        for chunk in &file.chunks {
            assert_eq!(chunk.size, 4096);
            assert_eq!(chunk.hash, chunk.chunk_id);
            assert_eq!(chunk.chunk_id.len(), 64);
        }
    }

    #[test]
    fn file_and_chunk_ids_are_unique_over_all_streams() {
        let mut ids = HashSet::new();
        for stream in 0..8 {
            let mut factory = FileFactory::new(SHAPE, 1, stream);
            for _ in 0..50 {
                let file = factory.file("owner");
                assert!(ids.insert(file.file_id));
                assert!(file.chunks.into_iter().all(|chunk| ids.insert(chunk.chunk_id)));
            }
        }
    }

    #[test]
    fn same_seed_and_stream_produce_the_same_file() {
        let first = |seed, stream| FileFactory::new(SHAPE, seed, stream).file("owner");
        assert_eq!(first(1, 2), first(1, 2));
        assert_ne!(first(1, 2), first(2, 2));
        assert_ne!(first(1, 2), first(1, 3));
    }
}
