//! Verifies and decrypts a part of a chunk as it arrives, with the proof that its node sends along. It does no I/O.

use std::ops::Range;

use zephyrfs_api_client::proofs::{Mismatch, ProofCheck, ProvenRange};
use zephyrfs_cipher::{EncryptionKey, FRAME, TAG};

use super::layout::StoredChunk;
use super::verifier::{Damaged, Stretch};
use crate::content::keys::content_size;

const STORED_FRAME: u64 = (FRAME + TAG) as u64;

/// Returns the stored bytes that are needed for a stretch of a chunk's content. Only whole frames can be decrypted.
pub(crate) fn stored_bytes(chunk: &StoredChunk, wanted: Range<u64>) -> Range<u64> {
    if chunk.key.is_none() {
        return wanted;
    }
    let start = wanted.start / FRAME as u64 * STORED_FRAME;
    let end = wanted.end.div_ceil(FRAME as u64) * STORED_FRAME;
    start..end.min(chunk.stored_size)
}

pub(crate) struct RangeVerifier {
    check: ProofCheck,
    key: Option<EncryptionKey>,
    /// The stored bytes that are wanted, and have not been released yet.
    needed: Range<u64>,
    /// Offset of the next byte that arrives.
    position: u64,
    /// The start of `needed`.
    pending: Vec<u8>,
}

impl RangeVerifier {
    /// `needed` comes from [`stored_bytes`], and lies within `range`.
    pub(crate) fn new(chunk: &StoredChunk, range: &ProvenRange, needed: Range<u64>) -> Self {
        Self {
            check: ProofCheck::new(range.clone(), chunk.hash),
            key: chunk.key.clone(),
            needed,
            position: range.bytes().start,
            pending: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) -> Result<(), Damaged> {
        let content = self.check.accept(bytes).map_err(|Mismatch| Damaged)?;
        let end = self
            .needed
            .end
            .saturating_sub(self.position)
            .min(content.len() as u64);
        let start = self.needed.start.saturating_sub(self.position).min(end);
        self.pending
            .extend_from_slice(&content[start as usize..end as usize]);
        self.position += content.len() as u64;
        Ok(())
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.check.is_complete()
    }

    /// Returns the number of stored bytes that [`Self::release`] would pass on.
    pub(crate) fn releasable(&self) -> u64 {
        let verified_until = self.check.verified_until().min(self.needed.end);
        let verified = verified_until.saturating_sub(self.needed.start);
        if self.key.is_some() && verified_until < self.needed.end {
            return verified - verified % STORED_FRAME;
        }
        verified
    }

    /// Passes the verified content to `write`. The rest stays.
    pub(crate) fn release<T>(&mut self, write: impl FnOnce(Stretch<'_>) -> T) -> Result<T, Damaged> {
        let length = self.releasable();
        let rest = self.pending.split_off(length as usize);
        let bytes = &mut std::mem::replace(&mut self.pending, rest);
        let offset = content_size(self.key.as_ref(), self.needed.start);
        self.needed.start += length;
        if let Some(key) = &self.key {
            key.decrypt(bytes).map_err(|_forged| Damaged)?;
        }
        Ok(write(Stretch { offset, bytes }))
    }
}
