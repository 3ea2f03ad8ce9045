//! Receives one copy of a chunk from one node, and passes it through the verifier into a buffer.

use zephyrfs_runtime::panics::blocking;

use super::layout::StoredChunk;
use super::verifier::{Damaged, Stretch, Verifier};
use crate::files::DetailedError;
use crate::files::window::IN_MEMORY;
use crate::{Download, NodeError};

/// Up to this size, verifying a chunk costs less than changing threads.
pub(super) const SMALL_CHUNK: u64 = 16 << 10;

/// The place for the content of one chunk. Its content counts only after the chunk was received without a fault.
pub(super) trait ChunkBuffer: Send + 'static {
    /// A chunk with at most this much content is verified in memory, and then written at once. A larger one is written in
    /// stretches before it is verified.
    const VERIFIED_IN_MEMORY: u64;

    /// True if even the write of a small chunk may wait for a disk.
    const ALWAYS_BLOCKS: bool;

    /// Takes the next stretch. After a fault, the copy of another node begins at offset 0 again.
    fn write(&mut self, stretch: Stretch<'_>) -> Result<(), DetailedError>;
}

/// The reason why a node has not delivered a good copy.
pub(super) enum CopyFault {
    Interrupted(NodeError),
    Damaged,
}

pub(super) struct Received<B> {
    pub(super) buffer: B,
    /// `None` if the buffer has the verified content.
    pub(super) fault: Option<CopyFault>,
}

/// The state that moves to another thread for hashing and writing.
struct Receiver<B> {
    verifier: Verifier,
    buffer: B,
    is_damaged: bool,
}

/// Reads a copy to its end, or to its first fault.
///
/// # Errors
/// Only local ones, for which another node would not help.
pub(super) async fn receive<B: ChunkBuffer>(
    mut download: Download,
    chunk: &StoredChunk,
    buffer: B,
) -> Result<Received<B>, DetailedError> {
    let max_pending = if chunk.size <= B::VERIFIED_IN_MEMORY {
        chunk.stored_size as usize
    } else {
        IN_MEMORY as usize
    };
    let mut receiver = Box::new(Receiver {
        verifier: Verifier::new(chunk, max_pending),
        buffer,
        is_damaged: false,
    });
    loop {
        let bytes = match download.next().await {
            Ok(Some(bytes)) => bytes,
            Ok(None) => break,
            Err(error) => return Ok(receiver.fail(CopyFault::Interrupted(error))),
        };
        if !receiver.verifier.accepts(bytes.len()) {
            return Ok(receiver.fail(CopyFault::Damaged));
        }
        if receiver.verifier.pending() + bytes.len() > max_pending {
            receiver = blocking(move || receiver.write_unverified()).await??;
            if receiver.is_damaged {
                return Ok(receiver.fail(CopyFault::Damaged));
            }
        }
        receiver.verifier.add(&bytes);
    }
    if chunk.stored_size <= SMALL_CHUNK && !B::ALWAYS_BLOCKS {
        receiver.finish()
    } else {
        blocking(move || receiver.finish()).await?
    }
}

impl<B: ChunkBuffer> Receiver<B> {
    fn write_unverified(mut self: Box<Self>) -> Result<Box<Self>, DetailedError> {
        match self
            .verifier
            .release_unverified(|stretch| self.buffer.write(stretch))
        {
            Ok(written) => written?,
            Err(Damaged) => self.is_damaged = true,
        }
        Ok(self)
    }

    fn finish(mut self) -> Result<Received<B>, DetailedError> {
        match self.verifier.finish(|stretch| self.buffer.write(stretch)) {
            Ok(written) => written?,
            Err(Damaged) => return Ok(self.fail(CopyFault::Damaged)),
        }
        Ok(Received {
            buffer: self.buffer,
            fault: None,
        })
    }

    fn fail(self, fault: CopyFault) -> Received<B> {
        Received {
            buffer: self.buffer,
            fault: Some(fault),
        }
    }
}
