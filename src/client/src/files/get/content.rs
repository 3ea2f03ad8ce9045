//! The expected content of a file, and its verification.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use blake3::{Hash, Hasher};
use ring::digest::{Context, SHA256};
use zephyrfs_cipher::{EncryptionKey, FRAME, key_id_of};
use zephyrfs_proto::coordinator::{ChunkRecord, FileRecord};
use zephyrfs_runtime::panics::{Panicked, blocking};

use crate::MAX_CHUNK;
use crate::TransferError;
use crate::files::keys::{Keys, content_size};

/// Local files are read in parts of this size, in bytes.
const PART: u64 = FRAME as u64;

/// A chunk at its place in the file.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) file_id: Arc<str>,
    pub(super) info: ChunkRecord,
    pub(super) key: Option<EncryptionKey>,
    /// Bytes of content. `info` and `hash` describe the stored bytes.
    pub(super) size: u64,
    pub(super) hash: Hash,
    pub(super) offset: u64,
}

/// The content of a file, as far as it can be verified.
#[derive(Debug)]
pub(super) struct Content {
    pub(super) id: Arc<str>,
    pub(super) size: u64,
    pub(super) chunks: Vec<Chunk>,
    /// Hash that the id names. Unlike the registered hashes, another user cannot replace it.
    id_hash: Option<Hash>,
}

/// Hashes a whole file if its id is a hash.
pub struct IdCheck {
    expected: Option<Hash>,
    blake3: Hasher,
    sha256: Option<Context>,
}

impl Content {
    pub(super) fn of(mut file: FileRecord, is_id_opaque: bool, keys: &Keys) -> Result<Self, TransferError> {
        let key = keys.for_reading(&file.file_hash)?;
        let unsupported = |reason: &str| TransferError::Unsupported(reason.to_owned());
        file.chunks.sort_by_key(|chunk| chunk.index);
        let (file_id, mut size, mut chunks) = (Arc::from(file.file_id.as_str()), 0, Vec::new());
        for info in file.chunks {
            let hash = Hash::from_hex(&info.hash).map_err(|_| {
                unsupported("the file was not stored with `file put`, so its content cannot be checked")
            })?;
            let length = content_size(key, info.size.cast_unsigned());
            if length > MAX_CHUNK {
                return Err(unsupported(
                    "the file has chunks of more than 1 GiB; read them one by one",
                ));
            }
            let offset = size;
            size += length;
            chunks.push(Chunk {
                file_id: Arc::clone(&file_id),
                key: key.cloned(),
                info,
                size: length,
                hash,
                offset,
            });
        }
        if size != file.file_size.cast_unsigned() {
            return Err(TransferError::Unsupported(format!(
                "the chunks of the file have {size} bytes instead of {}; was it stored with `file put`?",
                file.file_size
            )));
        }
        if let Some(key) = key {
            // Without a name, the id of an encrypted file is its seal.
            let seal = if key_id_of(&file.file_id).is_some()
                && file.file_id.len() == file.file_hash.len()
                && !is_id_opaque
            {
                &file.file_id
            } else {
                &file.file_hash
            };
            key.check(
                seal,
                chunks
                    .iter()
                    .map(|chunk| (chunk.hash.into(), chunk.stored_size())),
            )
            .map_err(|error| unsupported(&error.to_string()))?;
        }
        let id_hash = Hash::from_hex(&file.file_id).ok().filter(|_| !is_id_opaque);
        Ok(Self {
            id: file_id,
            size,
            chunks,
            id_hash,
        })
    }

    /// Returns true if a local file consists of these chunks.
    pub(super) fn is_in(&self, file: &File) -> bool {
        file.metadata().is_ok_and(|found| found.len() == self.size)
            && self.chunks.iter().all(|chunk| chunk.is_in(file))
    }

    /// Returns the hash of a chunk of zeros, if the file may have many. They need no transfer.
    pub(super) async fn zeros(&self) -> Result<Option<Hash>, Panicked> {
        let mut seen = HashSet::new();
        let Some(size) = self
            .chunks
            .iter()
            .find(|chunk| !seen.insert(chunk.hash))
            .map(|chunk| chunk.size)
        else {
            return Ok(None);
        };
        // Reading zeros cannot fail.
        let hash = blocking(move || {
            Hasher::new()
                .update_reader(io::repeat(0).take(size))
                .ok()
                .map(|hasher| hasher.finalize())
        });
        let is_exact = |hash: &Hash| {
            self.chunks
                .iter()
                .all(|chunk| chunk.hash != *hash || chunk.size == size)
        };
        Ok(hash.await?.filter(is_exact))
    }

    pub(super) fn id_check(&self, is_whole: bool) -> IdCheck {
        IdCheck::new(self.id_hash.filter(|_| is_whole))
    }

    /// Checks a complete local file against the id.
    pub(super) fn check_id(&self, file: &File) -> Result<(), TransferError> {
        let run = |mut check: IdCheck| {
            let read = read_parts(file, 0, self.size, |part| check.update(part));
            read.map_err(|error| TransferError::io("verify the file", error))?;
            check.finish()
        };
        if self.id_hash.is_none() {
            return Ok(());
        }
        // SHA-256 is rare and slower.
        run(IdCheck {
            sha256: None,
            ..self.id_check(true)
        })
        .or_else(|_| run(self.id_check(true)))
    }
}

impl Chunk {
    pub(super) const fn stored_size(&self) -> u64 {
        self.info.size.cast_unsigned()
    }

    /// Returns true if a local file has this chunk at its place.
    pub(super) fn is_in(&self, file: &File) -> bool {
        self.read_from(file, |_, _| {})
    }

    /// Like [`Self::is_in`]. Passes each part to `take`, with its offset in the chunk.
    pub(super) fn read_from(&self, file: &File, mut take: impl FnMut(u64, &[u8])) -> bool {
        let (mut hasher, mut done) = (Hasher::new(), 0);
        let read = read_parts(file, self.offset, self.size, |part| {
            take(done, part);
            done += part.len() as u64;
            // After a failure, the hash differs.
            match &self.key {
                Some(key) => hasher.update(&key.encrypt(part).unwrap_or_default()),
                None => hasher.update(part),
            };
        });
        read.is_ok() && hasher.finalize() == self.hash
    }
}

impl IdCheck {
    fn new(expected: Option<Hash>) -> Self {
        Self {
            expected,
            blake3: Hasher::new(),
            sha256: Some(Context::new(&SHA256)),
        }
    }

    /// Returns `None` if the id is no hash.
    pub fn of(id: &str) -> Option<Self> {
        Some(Self::new(Some(Hash::from_hex(id).ok()?)))
    }

    /// Adds content.
    pub fn update(&mut self, part: &[u8]) {
        if self.expected.is_some() {
            self.blake3.update(part);
            self.sha256.iter_mut().for_each(|sha256| sha256.update(part));
        }
    }

    /// Compares the content with the id.
    pub fn finish(&self) -> Result<(), TransferError> {
        let found = self.blake3.finalize();
        let is_sha256 = |id: Hash| {
            self.sha256
                .clone()
                .is_some_and(|sha256| id == *sha256.finish().as_ref())
        };
        if self.expected.is_none_or(|id| id == found || is_sha256(id)) {
            return Ok(());
        }
        Err(TransferError::IdMismatch(found))
    }
}

pub(super) fn read_parts(file: &File, start: u64, size: u64, mut take: impl FnMut(&[u8])) -> io::Result<()> {
    let mut buffer = vec![0; size.min(PART) as usize];
    for done in (0..size).step_by(PART as usize) {
        let part = &mut buffer[..(size - done).min(PART) as usize];
        file.read_exact_at(part, start + done)?;
        take(part);
    }
    Ok(())
}

pub(super) fn read_part(file: &File, start: u64, size: u64) -> io::Result<Vec<u8>> {
    let mut part = vec![0; size as usize];
    file.read_exact_at(&mut part, start).map(|()| part)
}
