//! The chunks of a stored file, and the stretches of them that a range needs.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use blake3::{Hash, Hasher};
use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::{EncryptionKey, FRAME, key_id_of};
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_runtime::panics::{Panicked, blocking};

use super::coded::{Shards, shards_by_node};
use super::id_check::IdCheck;
use crate::content::MAX_CHUNK;
use crate::content::keys::{Keys, content_size};
use crate::transfer::Transfer;

/// Local files are read in slices of this size, in bytes. Each slice can be encrypted by itself.
const SLICE: u64 = FRAME as u64;

/// A chunk at its place in a file.
#[derive(Debug)]
pub(crate) struct StoredChunk {
    pub(crate) file_id: Arc<str>,
    pub(crate) id: String,
    /// Its number in the file's record, for errors.
    pub(crate) index: u64,
    /// Hash and length of the bytes on the nodes, which may be encrypted.
    pub(crate) hash: Hash,
    pub(crate) stored_size: u64,
    /// Ids of the nodes that had it when the file was looked up.
    pub(crate) holders: Vec<String>,
    /// The shards of those that have no whole copy.
    pub(crate) shards: Shards,
    pub(crate) key: Option<EncryptionKey>,
    /// Position and length of its content in the file.
    pub(crate) offset: u64,
    pub(crate) size: u64,
}

/// The chunks of a file. If it is encrypted, their order has been verified. A layout grants no access, so callers can share it.
#[derive(Debug)]
pub struct Layout {
    pub(crate) id: Arc<str>,
    pub(crate) size: u64,
    pub(crate) chunks: Vec<StoredChunk>,
    key: Option<EncryptionKey>,
    /// The hash that the id names. Unlike the registered hashes, another user cannot replace it.
    id_hash: Option<Hash>,
}

/// The stretch of one chunk that a read wants.
#[derive(Debug, Clone)]
pub(crate) struct Piece {
    layout: Arc<Layout>,
    position: usize,
    /// Counted from the start of the chunk's content.
    pub(crate) wanted: Range<u64>,
}

impl Piece {
    pub(crate) fn chunk(&self) -> &StoredChunk {
        &self.layout.chunks[self.position]
    }
}

impl Transfer {
    /// Checks that a file can be read and verified. Its key is fetched if the cluster keeps it.
    pub(crate) async fn layout(&self, file: FileRecord, is_id_opaque: bool) -> Result<Layout, ClientError> {
        let key = Box::pin(self.key_to_read(&file.file_id, &file.file_hash)).await?;
        Layout::with_key(file, is_id_opaque, key.as_ref())
    }
}

impl Layout {
    /// Checks that a file can be read and verified with a user's own keys.
    pub(crate) fn of(file: FileRecord, is_id_opaque: bool, keys: &Keys) -> Result<Self, ClientError> {
        let key = keys.for_reading(&file.file_hash)?;
        Self::with_key(file, is_id_opaque, key)
    }

    pub(crate) fn with_key(
        mut file: FileRecord,
        is_id_opaque: bool,
        key: Option<&EncryptionKey>,
    ) -> Result<Self, ClientError> {
        let unsupported = |reason: &str| ClientError::Unsupported(reason.to_owned());
        let id: Arc<str> = file.file_id.as_str().into();
        let mut chunks = Vec::with_capacity(file.chunks.len());
        let mut offset = 0;
        file.chunks.sort_by_key(|chunk| chunk.index);
        for record in std::mem::take(&mut file.chunks) {
            let Ok(hash) = Hash::from_hex(&record.hash) else {
                let reason = "the file was not stored with `file put`, so its content cannot be checked";
                return Err(unsupported(reason));
            };
            let stored_size = record.size.cast_unsigned();
            let size = content_size(key, stored_size);
            if size > MAX_CHUNK {
                let reason = "the file has chunks of more than 1 GiB; read them one by one";
                return Err(unsupported(reason));
            }
            chunks.push(StoredChunk {
                file_id: Arc::clone(&id),
                id: record.chunk_id,
                index: record.index.unsigned_abs().into(),
                hash,
                stored_size,
                shards: shards_by_node(&record.stored_at_nodes, &record.shards),
                holders: record.stored_at_nodes,
                key: key.cloned(),
                offset,
                size,
            });
            offset += size;
        }
        if offset != file.file_size.cast_unsigned() {
            return Err(ClientError::Unsupported(format!(
                "the chunks of the file have {offset} bytes instead of {}; was it stored with `file put`?",
                file.file_size
            )));
        }

        let id_hash = if is_id_opaque {
            None
        } else {
            Hash::from_hex(&file.file_id).ok()
        };
        let layout = Self {
            id,
            size: offset,
            chunks,
            key: key.cloned(),
            id_hash,
        };
        if let Some(key) = key {
            // Without a name, the id of an encrypted file is its seal.
            let looks_like_seal =
                key_id_of(&file.file_id).is_some() && file.file_id.len() == file.file_hash.len();
            let seal = if looks_like_seal && !is_id_opaque {
                &file.file_id
            } else {
                &file.file_hash
            };
            key.check(seal, layout.stored_chunks())
                .map_err(|error| unsupported(&error.to_string()))?;
        }
        Ok(layout)
    }

    /// Returns the key of the file; `None` if it is plain.
    pub const fn key(&self) -> Option<&EncryptionKey> {
        self.key.as_ref()
    }

    /// Returns the hashes and sizes that a [seal](crate::EncryptionKey::seal) covers.
    pub fn stored_chunks(&self) -> impl Iterator<Item = ([u8; 32], u64)> {
        self.chunks
            .iter()
            .map(|chunk| (chunk.hash.into(), chunk.stored_size))
    }

    /// Returns the positions of the chunks that have bytes of a range.
    fn positions(&self, range: &Range<u64>) -> Range<usize> {
        if range.is_empty() {
            return 0..0;
        }
        let first = self
            .chunks
            .partition_point(|chunk| chunk.offset + chunk.size <= range.start);
        let end = self.chunks.partition_point(|chunk| chunk.offset < range.end);
        first..end
    }

    /// Returns the size of the largest chunk that has bytes of a range.
    pub(crate) fn largest_chunk(&self, range: &Range<u64>) -> u64 {
        let touched = &self.chunks[self.positions(range)];
        touched.iter().map(|chunk| chunk.size).max().unwrap_or(0)
    }

    /// Divides a range of the file among its chunks.
    pub(crate) fn pieces(self: Arc<Self>, range: Range<u64>) -> impl Iterator<Item = Piece> + Send {
        self.positions(&range).map(move |position| {
            let chunk = &self.chunks[position];
            let start = range.start.saturating_sub(chunk.offset);
            let end = chunk.size.min(range.end - chunk.offset);
            Piece {
                layout: Arc::clone(&self),
                position,
                wanted: start..end,
            }
        })
    }

    /// Returns the check of the whole content against the id, if that is a hash.
    pub(crate) fn id_check(&self) -> Option<IdCheck> {
        self.id_hash.map(IdCheck::new)
    }

    /// Checks a complete local file against the id.
    pub(crate) fn check_id(&self, file: &File) -> Result<(), ClientError> {
        let Some(expected) = self.id_hash else {
            return Ok(());
        };
        let run = |mut check: IdCheck| {
            let read = read_slices(file, 0, self.size, |slice| check.update(slice));
            read.map_err(|error| ClientError::io("verify the file", error))?;
            check.finish()
        };
        // SHA-256 is rare and slower, so it gets a second pass only when needed.
        run(IdCheck::only_blake3(expected)).or_else(|_| run(IdCheck::new(expected)))
    }

    /// Returns true if a local file consists of these chunks.
    pub(crate) fn is_in(&self, file: &File) -> bool {
        file.metadata().is_ok_and(|found| found.len() == self.size)
            && self.chunks.iter().all(|chunk| chunk.is_in(file))
    }

    /// Returns the hash of a chunk of zeros, if the file may have many. They need no transfer.
    pub(crate) async fn hash_of_zeros(&self) -> Result<Option<Hash>, Panicked> {
        let mut seen = HashSet::new();
        let Some(repeated) = self.chunks.iter().find(|chunk| !seen.insert(chunk.hash)) else {
            return Ok(None);
        };
        let size = repeated.size;
        let hash = blocking(move || {
            let mut hasher = Hasher::new();
            // Reading zeros cannot fail.
            let hashed = hasher.update_reader(io::repeat(0).take(size));
            hashed.ok().map(|hasher| hasher.finalize())
        });
        // A record could give this hash to a chunk of another size.
        let is_exact = |hash: &Hash| {
            self.chunks
                .iter()
                .all(|chunk| chunk.hash != *hash || chunk.size == size)
        };
        Ok(hash.await?.filter(is_exact))
    }
}

impl StoredChunk {
    /// Returns true if a local file has this chunk at its place.
    pub(crate) fn is_in(&self, file: &File) -> bool {
        self.read_from(file, |_, _| {})
    }

    /// Like [`Self::is_in`]. Passes each slice to `take`, with its offset in the chunk.
    pub(crate) fn read_from(&self, file: &File, mut take: impl FnMut(u64, &[u8])) -> bool {
        let mut hasher = Hasher::new();
        let mut done = 0;
        let read = read_slices(file, self.offset, self.size, |slice| {
            take(done, slice);
            done += slice.len() as u64;
            // After a failure, the hash differs.
            match &self.key {
                Some(key) => hasher.update(&key.encrypt(slice).unwrap_or_default()),
                None => hasher.update(slice),
            };
        });
        read.is_ok() && hasher.finalize() == self.hash
    }
}

/// Passes a stretch of a local file to `take`.
pub(crate) fn read_slices(file: &File, start: u64, size: u64, mut take: impl FnMut(&[u8])) -> io::Result<()> {
    let mut buffer = vec![0; size.min(SLICE) as usize];
    for done in (0..size).step_by(SLICE as usize) {
        let slice = &mut buffer[..(size - done).min(SLICE) as usize];
        file.read_exact_at(slice, start + done)?;
        take(slice);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zephyrfs_proto::coordinator::ChunkRecord;

    use super::{FileRecord, Keys, Layout};

    #[test]
    fn range_is_divided_among_the_chunks_that_it_touches() {
        let chunks = (0..).zip([10, 20, 5]).map(|(index, size)| ChunkRecord {
            index,
            size,
            hash: "0".repeat(64),
            ..ChunkRecord::default()
        });
        let record = FileRecord {
            file_size: 35,
            chunks: chunks.collect(),
            ..FileRecord::default()
        };
        let layout = Arc::new(Layout::of(record, false, &Keys::default()).unwrap());
        for (range, largest, expected) in [
            (0..35, 20, vec![(0, 0..10), (1, 0..20), (2, 0..5)]),
            (0..10, 10, vec![(0, 0..10)]),
            (9..11, 20, vec![(0, 9..10), (1, 0..1)]),
            (10..30, 20, vec![(1, 0..20)]),
            (12..14, 20, vec![(1, 2..4)]),
            (34..35, 5, vec![(2, 4..5)]),
            (12..12, 0, vec![]),
            (35..35, 0, vec![]),
        ] {
            assert_eq!(layout.largest_chunk(&range), largest, "{range:?}");
            let pieces = Arc::clone(&layout).pieces(range.clone());
            let pieces: Vec<_> = pieces.map(|piece| (piece.chunk().index, piece.wanted)).collect();
            assert_eq!(pieces, expected, "{range:?}");
        }
    }
}
