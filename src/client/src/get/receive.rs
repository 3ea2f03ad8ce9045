//! Receives one chunk from one node after another, and passes it through a verifier into a buffer.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;
use zephyrfs_api_client::proofs::ProvenRange;
use zephyrfs_api_client::{ChunkPart, ClientError};
use zephyrfs_runtime::panics::blocking;

use super::layout::StoredChunk;
use super::paced::{Interruption, PacedDownload};
use super::range_verifier::{RangeVerifier, stored_bytes};
use super::verifier::{Damaged, Stretch, Verifier};
use crate::content::budget::SPOOL_UNIT;
use crate::transfer::window::IN_MEMORY;

/// Up to this size, verifying a chunk costs less than changing threads.
pub(crate) const SMALL_CHUNK: u64 = 16 << 10;

/// The same for a range. Its content fits in one block of a spool.
const SHORT_RANGE: u64 = SPOOL_UNIT;

/// Proven content is passed on after this time, or when there is this much of it. Each time costs a change of threads.
const RELEASE_INTERVAL: Duration = Duration::from_millis(50);
const RELEASE_BYTES: u64 = 1 << 20;

/// The place for the content of one chunk.
pub(crate) trait ChunkBuffer: Send + 'static {
    /// A whole chunk with at most this much content is verified in memory, and then written at once. A larger one is written
    /// in stretches before it is verified.
    const VERIFIED_IN_MEMORY: u64;

    /// True if even the write of a small chunk may wait for a disk.
    const ALWAYS_BLOCKS: bool;

    /// Takes the next stretch of a whole copy. It counts only after that copy was received without a fault.
    fn write(&mut self, stretch: Stretch<'_>) -> Result<(), ClientError>;

    /// Takes the next stretch of content that is proven already.
    fn write_proven(&mut self, stretch: Stretch<'_>) -> Result<(), ClientError> {
        self.write(stretch)
    }

    /// Returns true if a consumer waits for the first bytes.
    fn is_urgent(&self) -> bool {
        false
    }

    /// Drops the stretches of a copy that was abandoned. Returns the content that the buffer still lacks, or `None` if it takes
    /// only whole copies, each from offset 0.
    fn rewind(&mut self) -> Option<Range<u64>> {
        None
    }
}

/// The reason why a node has not completed the chunk.
pub(crate) enum CopyFault {
    Interrupted(Interruption),
    Damaged,
    /// The content is wrong, but several nodes have sent parts of it.
    DamagedByAny,
}

/// The progress of one chunk. It moves to another thread for hashing and writing.
pub(crate) struct Receiver<B> {
    buffer: B,
    /// The start of a whole copy whose node was overtaken. Another node can continue it.
    unfinished: Option<Box<Verifier>>,
}

/// A receiver after a transfer. Without a fault, its buffer has the verified content.
pub(crate) type Received<B> = (Receiver<B>, Option<CopyFault>);

impl<B: ChunkBuffer> Receiver<B> {
    pub(crate) const fn new(buffer: B) -> Self {
        Self {
            buffer,
            unfinished: None,
        }
    }

    pub(crate) fn into_buffer(self) -> B {
        self.buffer
    }

    /// Returns true if the buffer wants only a short range of a larger chunk.
    pub(crate) fn wants_little(&mut self, chunk: &StoredChunk) -> bool {
        let lacking = self.buffer.rewind().map(|lacking| lacking.end - lacking.start);
        lacking.is_some_and(|length| length <= SHORT_RANGE && length < chunk.size)
    }

    /// Decides which part of a copy the next node is asked for.
    ///
    /// A proof makes the node read the chunk twice. So a buffer that wants all of it gets one only if it is urgent, and the
    /// transfer `is_slow`.
    pub(crate) fn next_part(&mut self, chunk: &StoredChunk, is_slow: impl FnOnce() -> bool) -> ChunkPart {
        if let Some(verifier) = &self.unfinished {
            return ChunkPart::From(verifier.received());
        }
        let lacking = self.buffer.rewind();
        let range =
            lacking.and_then(|lacking| ProvenRange::around(stored_bytes(chunk, lacking), chunk.stored_size));
        match range {
            Some(range)
                if range.bytes() != (0..chunk.stored_size) || self.buffer.is_urgent() && is_slow() =>
            {
                ChunkPart::Proven(range)
            }
            Some(_) | None => ChunkPart::Whole,
        }
    }

    /// Takes all stored bytes of the chunk, whose hash was checked already, and returns the filled buffer.
    ///
    /// # Errors
    /// Local ones, or if the content cannot be decrypted.
    pub(crate) async fn accept_verified(
        mut self,
        mut bytes: Vec<u8>,
        chunk: &StoredChunk,
    ) -> Result<B, ClientError> {
        let key = chunk.key.clone();
        let filling = blocking(move || {
            if let Some(key) = key {
                key.decrypt(&mut bytes)
                    .map_err(|error| ClientError::Unsupported(error.to_string()))?;
            }
            self.buffer.rewind();
            self.buffer.write(Stretch {
                offset: 0,
                bytes: &mut bytes,
            })?;
            Ok(self.buffer)
        });
        filling.await?
    }

    /// Reads a response to its end, or to its first fault.
    ///
    /// # Errors
    /// Only local ones, for which another node would not help.
    pub(crate) async fn receive(
        mut self,
        source: PacedDownload,
        chunk: &StoredChunk,
    ) -> Result<Received<B>, ClientError> {
        let unfinished = self.unfinished.take();
        // Nodes that cannot prove ranges send the whole chunk, whatever they were asked for.
        match (source.download.part().clone(), unfinished) {
            (ChunkPart::From(_), Some(verifier)) => self.receive_whole(source, chunk, verifier).await,
            (ChunkPart::Proven(range), _) => {
                let lacking = self.buffer.rewind().unwrap_or(0..chunk.size);
                let needed = stored_bytes(chunk, lacking);
                let is_quick = needed.end - needed.start <= SHORT_RANGE && !B::ALWAYS_BLOCKS;
                let verifier = RangeVerifier::new(chunk, &range, needed);
                self.receive_proven(source, Box::new(verifier), is_quick).await
            }
            _ => {
                self.buffer.rewind();
                let verifier = Verifier::new(chunk, max_pending::<B>(chunk));
                self.receive_whole(source, chunk, Box::new(verifier)).await
            }
        }
    }

    async fn receive_whole(
        mut self,
        mut source: PacedDownload,
        chunk: &StoredChunk,
        mut verifier: Box<Verifier>,
    ) -> Result<Received<B>, ClientError> {
        let damage = if verifier.received() == 0 {
            CopyFault::Damaged
        } else {
            CopyFault::DamagedByAny
        };
        loop {
            let bytes = match source.next().await {
                Ok(Some(bytes)) => bytes,
                Ok(None) => break,
                Err(interruption) => {
                    // A node closes the connection instead of sending the end of a damaged chunk, so its start is suspect.
                    let is_overtaken = matches!(interruption, Interruption::Overtaken(_));
                    self.unfinished = (is_overtaken && verifier.received() > 0).then_some(verifier);
                    return Ok((self, Some(CopyFault::Interrupted(interruption))));
                }
            };
            if !verifier.accepts(bytes.len()) {
                return Ok((self, Some(CopyFault::Damaged)));
            }
            if verifier.pending() + bytes.len() > max_pending::<B>(chunk) {
                let released;
                (self, verifier, released) = blocking(move || {
                    let released = verifier.release_unverified(|stretch| self.buffer.write(stretch));
                    (self, verifier, released)
                })
                .await?;
                match released {
                    Ok(written) => written?,
                    Err(Damaged) => return Ok((self, Some(damage))),
                }
            }
            verifier.add(&bytes);
        }
        // The time that follows is not that of the node.
        drop(source);
        let finish = move || match verifier.finish(|stretch| self.buffer.write(stretch)) {
            Ok(written) => written.map(|()| (self, None)),
            Err(Damaged) => Ok((self, Some(damage))),
        };
        if chunk.stored_size <= SMALL_CHUNK && !B::ALWAYS_BLOCKS {
            finish()
        } else {
            blocking(finish).await?
        }
    }

    async fn receive_proven(
        mut self,
        mut source: PacedDownload,
        mut verifier: Box<RangeVerifier>,
        is_quick: bool,
    ) -> Result<Received<B>, ClientError> {
        let mut next_release = Instant::now();
        loop {
            let (has_ended, fault) = match source.next().await {
                Ok(Some(bytes)) if verifier.add(&bytes).is_err() => {
                    return Ok((self, Some(CopyFault::Damaged)));
                }
                Ok(Some(_)) => (false, None),
                Ok(None) | Err(_) if verifier.is_complete() => (true, None),
                Ok(None) => (true, Some(CopyFault::Damaged)),
                Err(interruption) => (true, Some(CopyFault::Interrupted(interruption))),
            };
            let releasable = verifier.releasable();
            let is_due = has_ended || releasable >= RELEASE_BYTES || Instant::now() >= next_release;
            if releasable > 0 && is_due {
                let release = move || {
                    let released = verifier.release(|stretch| self.buffer.write_proven(stretch));
                    (self, verifier, released)
                };
                let released;
                (self, verifier, released) = if is_quick {
                    release()
                } else {
                    blocking(release).await?
                };
                match released {
                    Ok(written) => written?,
                    Err(Damaged) => return Ok((self, Some(CopyFault::Damaged))),
                }
                next_release = Instant::now() + RELEASE_INTERVAL;
            }
            if has_ended {
                return Ok((self, fault));
            }
        }
    }
}

/// Returns the number of bytes of a whole copy that may wait in memory.
const fn max_pending<B: ChunkBuffer>(chunk: &StoredChunk) -> usize {
    if chunk.size <= B::VERIFIED_IN_MEMORY {
        chunk.stored_size as usize
    } else {
        IN_MEMORY as usize
    }
}
