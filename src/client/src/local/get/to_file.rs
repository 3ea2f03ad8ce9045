//! The sinks for local files: each chunk is written at its place, as soon as it has arrived.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use blake3::Hash;
use futures::TryStreamExt as _;
use zephyrfs_api_client::ClientError;
use zephyrfs_runtime::panics::blocking;

use super::partial::{Partial, cannot_write};
use super::place::Place;
use crate::get::layout::{Layout, Piece, StoredChunk};
use crate::get::reader::{Pace, Reader, Sink};
use crate::get::receive::{ChunkBuffer, SMALL_CHUNK};
use crate::get::verifier::Stretch;
use crate::transfer::window::{CHUNKS_PER_FILE, IN_MEMORY};

impl Reader {
    /// Gets the content of an incomplete file. `old` is the file that it will replace.
    ///
    /// The content of a small file is returned instead of written, so that one thread can write, sync and rename that file.
    pub(super) async fn fill(
        &self,
        layout: &Arc<Layout>,
        partial: &Partial,
        old: Option<File>,
        path: &Path,
    ) -> Result<Vec<u8>, ClientError> {
        let whole = 0..layout.size;
        let is_small = layout.chunks.len() == 1 && layout.size <= SMALL_CHUNK;
        if is_small && partial.resumed == 0 && old.is_none() {
            let content = self
                .read(Arc::clone(layout), whole, MemorySink)
                .try_next()
                .await?;
            return Ok(content.unwrap_or_default());
        }
        let failed = |error| cannot_write(path, error);
        let sink = FileSink {
            file: Arc::new(partial.file.try_clone().map_err(failed)?),
            path: path.into(),
            resumed: partial.resumed,
            old: old.map(Arc::new),
            hash_of_zeros: layout.hash_of_zeros().await?,
        };
        self.read(Arc::clone(layout), whole, sink)
            .try_collect::<()>()
            .await?;
        // The file may end with a hole.
        partial.file.set_len(layout.size).map_err(failed)?;
        Ok(Vec::new())
    }

    /// Fetches a chunk once the window has room for its bytes.
    async fn fetch_within_window<B: ChunkBuffer>(
        &self,
        chunk: &StoredChunk,
        buffer: B,
    ) -> Result<B, ClientError> {
        let share = self.transfer.window.share(chunk.memory_to_fetch()).await?;
        let buffer = self.fetch(chunk, buffer).await?;
        share.finish();
        Ok(buffer)
    }
}

/// Returns the only chunk of a small file.
struct MemorySink;

impl Sink for MemorySink {
    type Output = Vec<u8>;

    fn pace(&self, _largest_chunk: u64) -> Pace {
        Pace::AnyOrder(1)
    }

    async fn take(&self, reader: &Reader, piece: Piece) -> Result<Vec<u8>, ClientError> {
        let _slot = reader.transfer.window.slot().await?;
        let content = reader.fetch_within_window(piece.chunk(), Vec::new()).await?;
        reader.transfer.advance(piece.chunk().size);
        Ok(content)
    }
}

impl ChunkBuffer for Vec<u8> {
    const VERIFIED_IN_MEMORY: u64 = u64::MAX;
    const ALWAYS_BLOCKS: bool = false;

    fn write(&mut self, stretch: Stretch<'_>) -> Result<(), ClientError> {
        *self = std::mem::take(stretch.bytes);
        Ok(())
    }
}

/// Writes the chunks that an incomplete file does not have yet.
struct FileSink {
    file: Arc<File>,
    /// The final path, for errors.
    path: Arc<Path>,
    /// Length of the content that an interrupted command has left.
    resumed: u64,
    old: Option<Arc<File>>,
    hash_of_zeros: Option<Hash>,
}

impl Sink for FileSink {
    type Output = ();

    fn pace(&self, _largest_chunk: u64) -> Pace {
        Pace::AnyOrder(CHUNKS_PER_FILE)
    }

    async fn take(&self, reader: &Reader, piece: Piece) -> Result<(), ClientError> {
        let _slot = reader.transfer.window.slot().await?;
        if let Some(place) = self.place_to_fill(&piece).await? {
            reader.fetch_within_window(piece.chunk(), place).await?;
        }
        reader.transfer.advance(piece.chunk().size);
        Ok(())
    }
}

impl FileSink {
    /// Returns the place of a chunk, unless the chunk needs no transfer.
    async fn place_to_fill(&self, piece: &Piece) -> Result<Option<Place>, ClientError> {
        let chunk = piece.chunk();
        let place = Place {
            file: Arc::clone(&self.file),
            path: Arc::clone(&self.path),
            offset: chunk.offset,
            used: self.resumed.saturating_sub(chunk.offset),
        };
        let is_untouched = place.used == 0;
        if is_untouched && self.hash_of_zeros == Some(chunk.hash) {
            return Ok(None);
        }
        if is_untouched && self.old.is_none() {
            return Ok(Some(place));
        }
        let piece = piece.clone();
        let old = self.old.clone();
        blocking(move || reuse(piece.chunk(), place, old.as_deref())).await?
    }
}

/// Returns the place unless it already has the chunk, or that could be copied from the same place in the `old` file.
fn reuse(chunk: &StoredChunk, mut place: Place, old: Option<&File>) -> Result<Option<Place>, ClientError> {
    if place.used > 0 && chunk.is_in(&place.file) {
        return Ok(None);
    }
    let Some(old) = old.filter(|old| chunk.is_in(old)) else {
        return Ok(Some(place));
    };
    let mut written = Ok(());
    // The old file may change at any moment, so the copied bytes are verified again.
    let is_copied = chunk.read_from(old, |offset, slice| {
        if written.is_ok() {
            written = place.write_at(offset, slice);
        }
    });
    written?;
    if is_copied { Ok(None) } else { Ok(Some(place)) }
}

/// A large chunk is written before it is verified. That is safe, because the file has no name until all chunks are.
impl ChunkBuffer for Place {
    const VERIFIED_IN_MEMORY: u64 = IN_MEMORY as u64;
    const ALWAYS_BLOCKS: bool = true;

    fn write(&mut self, stretch: Stretch<'_>) -> Result<(), ClientError> {
        self.write_at(stretch.offset, stretch.bytes)
    }
}
