//! Verifies and decrypts the bytes of a whole copy as they arrive. It does no I/O.

use blake3::{Hash, Hasher};
use zephyrfs_cipher::{EncryptionKey, FRAME, TAG};

use super::layout::StoredChunk;
use crate::content::keys::content_size;

/// The bytes of a copy are not those of the chunk.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Damaged;

/// A stretch of a chunk's content.
#[derive(Debug)]
pub(crate) struct Stretch<'v> {
    /// Counted from the start of the chunk.
    pub(crate) offset: u64,
    /// The receiver may take the buffer.
    pub(crate) bytes: &'v mut Vec<u8>,
}

pub(crate) struct Verifier {
    expected: Hash,
    stored_size: u64,
    key: Option<EncryptionKey>,
    /// Has seen everything before `pending`.
    hasher: Hasher,
    pending: Vec<u8>,
}

impl Verifier {
    /// `capacity` is the number of bytes that the caller will let accumulate.
    pub(crate) fn new(chunk: &StoredChunk, capacity: usize) -> Self {
        Self {
            expected: chunk.hash,
            stored_size: chunk.stored_size,
            key: chunk.key.clone(),
            hasher: Hasher::new(),
            pending: Vec::with_capacity(capacity),
        }
    }

    /// Returns the number of bytes that have been added, but not released.
    pub(crate) const fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the number of bytes that have been added.
    pub(crate) fn received(&self) -> u64 {
        self.hasher.count() + self.pending.len() as u64
    }

    /// Returns false if this many further bytes would make the copy too long.
    pub(crate) fn accepts(&self, length: usize) -> bool {
        self.received() + length as u64 <= self.stored_size
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
    }

    /// Passes the pending content to `write` before it can be verified. Only complete frames are decrypted; the rest stays.
    pub(crate) fn release_unverified<T>(
        &mut self,
        write: impl FnOnce(Stretch<'_>) -> T,
    ) -> Result<T, Damaged> {
        let open_frame = match self.key {
            Some(_) => self.pending.len() % (FRAME + TAG),
            None => 0,
        };
        let rest = self.pending.split_off(self.pending.len() - open_frame);
        let offset = self.hash_pending();
        let written = self.release(offset, write)?;
        self.pending.extend(rest);
        Ok(written)
    }

    /// Verifies the whole copy, and only then passes the pending content to `write`.
    pub(crate) fn finish<T>(&mut self, write: impl FnOnce(Stretch<'_>) -> T) -> Result<T, Damaged> {
        let offset = self.hash_pending();
        if self.hasher.count() != self.stored_size || self.hasher.finalize() != self.expected {
            return Err(Damaged);
        }
        self.release(offset, write)
    }

    /// Returns the offset of the pending bytes in the content.
    fn hash_pending(&mut self) -> u64 {
        let offset = content_size(self.key.as_ref(), self.hasher.count());
        self.hasher.update(&self.pending);
        offset
    }

    fn release<T>(&mut self, offset: u64, write: impl FnOnce(Stretch<'_>) -> T) -> Result<T, Damaged> {
        if let Some(key) = &self.key {
            key.decrypt(&mut self.pending).map_err(|_forged| Damaged)?;
        }
        let bytes = &mut self.pending;
        let written = write(Stretch { offset, bytes });
        self.pending.clear();
        Ok(written)
    }
}

#[cfg(test)]
mod tests {
    use super::{Damaged, EncryptionKey, FRAME, StoredChunk, Stretch, Verifier};

    fn chunk(stored: &[u8], key: Option<&EncryptionKey>) -> StoredChunk {
        StoredChunk {
            file_id: "f".into(),
            id: "c".to_owned(),
            index: 0,
            hash: blake3::hash(stored),
            stored_size: stored.len() as u64,
            holders: Vec::new(),
            key: key.cloned(),
            offset: 0,
            size: 0,
            shards: std::collections::BTreeMap::new(),
        }
    }

    /// Adds a copy in two parts, and releases the first one early. Returns the content that was released.
    fn verify(chunk: &StoredChunk, copy: &[u8], split: usize) -> Result<Vec<u8>, Damaged> {
        let mut content = Vec::new();
        let mut write = |stretch: Stretch<'_>| {
            assert_eq!(stretch.offset, content.len() as u64);
            content.extend_from_slice(stretch.bytes);
        };
        let mut verifier = Verifier::new(chunk, 0);
        verifier.add(&copy[..split]);
        verifier.release_unverified(&mut write)?;
        verifier.add(&copy[split..]);
        verifier.finish(&mut write)?;
        Ok(content)
    }

    #[test]
    fn only_the_exact_copy_passes_wherever_it_is_released() {
        let key: EncryptionKey = EncryptionKey::generate().unwrap().parse().unwrap();
        let content: Vec<u8> = (0..FRAME + 100).map(|at| (at % 251) as u8).collect();
        for key in [None, Some(&key)] {
            let stored = key.map_or_else(|| content.clone(), |key| key.encrypt(&content).unwrap());
            let chunk = chunk(&stored, key);
            for split in [0, 5, FRAME + 16, FRAME + 50] {
                assert!(verify(&chunk, &stored, split).unwrap() == content, "{split}");
                let short = &stored[..stored.len() - 1];
                assert_eq!(verify(&chunk, short, split).err(), Some(Damaged));
                for position in [0, stored.len() - 1] {
                    let mut flipped = stored.clone();
                    flipped[position] ^= 1;
                    assert_eq!(verify(&chunk, &flipped, split).err(), Some(Damaged));
                }
            }
        }
    }

    #[test]
    fn copy_cannot_be_longer_than_its_chunk() {
        let mut verifier = Verifier::new(&chunk(b"abcd", None), 0);
        verifier.add(b"ab");
        verifier.release_unverified(|_| {}).unwrap();
        verifier.add(b"c");
        assert!(verifier.accepts(1));
        assert!(!verifier.accepts(2));
    }

    #[test]
    fn content_under_another_key_is_damaged_although_its_hash_matches() {
        let [key, other] = [(); 2].map(|()| {
            EncryptionKey::generate()
                .unwrap()
                .parse::<EncryptionKey>()
                .unwrap()
        });
        let stored = other.encrypt(b"content").unwrap();
        assert_eq!(verify(&chunk(&stored, Some(&key)), &stored, 0), Err(Damaged));
    }
}
