//! Writes the content of a file. It gets its name only when all chunks are verified.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_proto::coordinator::{FileAttributes, FileRecord};
use zephyrfs_runtime::panics::blocking;
use zephyrfs_runtime::shared_syncs::finish_alone;

use super::Downloads;
use super::content::{Chunk, Content, read_part};
use super::destination::{Destination, Target, is_race};
use super::fetch::SMALL_CHUNK;
use super::marks;
use super::partial::{Partial, cannot_write};
use super::place::Place;
use super::received::ReceivedFile;
use crate::TransferError;
use crate::files::attributes;
use crate::files::window::IN_MEMORY;

/// Chunks of one file that are read at the same time. The window limits them further.
const CHUNKS: usize = 16;

/// Bytes that are read ahead of a pipe. A larger chunk waits in a temporary file until it is verified.
const AHEAD: u64 = 32 << 20;

impl Downloads {
    /// Writes a file.
    pub(super) async fn read(
        &self,
        mut file: FileRecord,
        destination: Destination,
    ) -> Result<(), TransferError> {
        let attributes = file.attributes.take();
        let content = Arc::new(Content::of(
            file,
            self.options.opaque_id,
            &self.transfer.files.keys,
        )?);
        match self
            .write(Arc::clone(&content), attributes.clone(), destination.clone())
            .await
        {
            Err(TransferError::Io { source, .. }) if is_race(&source) => {
                self.write(content, attributes, destination).await
            }
            written => written,
        }
    }

    async fn write(
        &self,
        content: Arc<Content>,
        attributes: Option<FileAttributes>,
        destination: Destination,
    ) -> Result<(), TransferError> {
        let (path, may_replace, takes_mode) = (
            destination.path(),
            destination.may_replace,
            destination.takes_mode,
        );
        let (shared, has_mode) = (Arc::clone(&content), attributes.is_some());
        match blocking(move || destination.open(&shared, has_mode)).await?? {
            Target::Unchanged(file) => {
                self.transfer.advance(content.size);
                blocking(move || {
                    content.check_id(&file)?;
                    // Otherwise another user could take over a file by storing its content first.
                    if may_replace {
                        marks::mark_file(&file, &path, &content);
                    }
                    let restored =
                        attributes.map_or(Ok(()), |stored| attributes::restore(&file, &stored, takes_mode));
                    restored.map_err(|error| cannot_write(&path, error))
                })
                .await?
            }
            Target::Occupied => Err(TransferError::Exists(path)),
            Target::Stream(file) => self.write_in_order(&content, file, &path).await,
            Target::Partial(partial, old) => {
                let filled = match content.chunks.as_slice() {
                    [only] if only.size <= SMALL_CHUNK && partial.resumed == 0 && old.is_none() => {
                        self.fetch_small(only).await
                    }
                    _ => self
                        .fill(&content, &partial, old, path.as_path().into())
                        .await
                        .map(|()| Vec::new()),
                };
                let unwritten = match filled {
                    Ok(unwritten) => unwritten,
                    // After a local error, the disk may be full.
                    Err(error @ (TransferError::Io { .. } | TransferError::Aborted)) => return Err(error),
                    Err(error) => {
                        partial.keep();
                        return Err(error);
                    }
                };
                let is_in_memory = unwritten.len() as u64 == content.size;
                let file = ReceivedFile {
                    partial,
                    content,
                    unwritten,
                    attributes,
                    path,
                    may_replace,
                    takes_mode,
                };
                if is_in_memory {
                    self.batches.finish(file).await?
                } else {
                    finish_alone(file).await?
                }
            }
        }
    }

    /// Returns the content of a small file, so that one thread can write, sync and rename it.
    async fn fetch_small(&self, chunk: &Chunk) -> Result<Vec<u8>, TransferError> {
        let _slot = self.transfer.window.slot().await?;
        let share = self.transfer.window.share(chunk.size).await?;
        let bytes = self.fetch(chunk, None).await?;
        share.finish();
        self.transfer.advance(chunk.size);
        Ok(bytes)
    }

    /// Writes the chunks that a file does not have yet, in any order. `old` is the file that it will replace.
    async fn fill(
        &self,
        content: &Arc<Content>,
        Partial { file, resumed, .. }: &Partial,
        old: Option<File>,
        path: Arc<Path>,
    ) -> Result<(), TransferError> {
        let failed = |error| cannot_write(&path, error);
        let (file, old, path) = (
            &Arc::new(file.try_clone().map_err(failed)?),
            &old.map(Arc::new),
            &path,
        );
        let zeros = content.zeros().await?;
        let fill_chunk = |at: usize| async move {
            let (chunk, _slot) = (&content.chunks[at], self.transfer.window.slot().await?);
            let used = resumed.saturating_sub(chunk.offset);
            let mut missing = Some(Place {
                file: Arc::clone(file),
                path: Arc::clone(path),
                offset: chunk.offset,
                used,
                is_spool: false,
            });
            if used == 0 && zeros == Some(chunk.hash) {
                missing = None;
            } else if let Some(place) = missing.take_if(|_| used > 0 || old.is_some()) {
                let (content, old) = (Arc::clone(content), old.clone());
                missing = blocking(move || reuse(&content.chunks[at], place, old.as_deref())).await??;
            }
            if missing.is_some() {
                let share = self.transfer.window.share(chunk.size).await?;
                self.fetch(chunk, missing).await?;
                share.finish();
            }
            self.transfer.advance(chunk.size);
            Ok::<_, TransferError>(())
        };
        stream::iter(0..content.chunks.len())
            .map(Ok)
            .try_for_each_concurrent(CHUNKS, fill_chunk)
            .await?;
        // The file may end with a hole.
        file.set_len(content.size).map_err(failed)
    }

    /// Passes a range to `write` in order. If that is the whole content, its last part is held back unless the id matches.
    pub(super) async fn read_in_order<W: Future<Output = Result<(), TransferError>>>(
        &self,
        content: &Content,
        range: Range<u64>,
        mut write: impl FnMut(Vec<u8>) -> W,
    ) -> Result<(), TransferError> {
        let first = content
            .chunks
            .partition_point(|chunk| chunk.offset + chunk.size <= range.start);
        let count =
            content.chunks[first..].partition_point(|chunk| chunk.offset < range.end && !range.is_empty());
        let touched = &content.chunks[first..first + count];
        let largest = touched.iter().map(|chunk| chunk.size).fold(1, u64::max);
        let ahead = ((AHEAD / 2 / largest) as usize).clamp(1, CHUNKS);
        let mut chunks = stream::iter(touched)
            .map(|chunk| self.fetch_for_stream(chunk))
            .buffered(ahead)
            .boxed();
        let mut left = range.end - range.start;
        let mut check = content.id_check(left == content.size);
        for chunk in touched {
            let (mut bytes, spool) = chunks.try_next().await?.ok_or(TransferError::Aborted)?;
            let (mut done, size) = (
                range.start.saturating_sub(chunk.offset),
                chunk.size.min(range.end - chunk.offset),
            );
            if spool.is_none() {
                bytes.truncate(size as usize);
                bytes.drain(..done as usize);
            }
            while done < size {
                if let Some(spool) = spool.clone() {
                    let length = (size - done).min(IN_MEMORY.into());
                    bytes = blocking(move || read_part(&spool, done, length))
                        .await?
                        .map_err(no_spool)?;
                }
                let length = bytes.len() as u64;
                check.update(&bytes);
                (done, left) = (done + length, left - length);
                if left == 0 {
                    check.finish()?;
                }
                self.transfer.advance(length);
                write(std::mem::take(&mut bytes)).await?;
            }
        }
        check.finish()
    }

    /// Returns the content of a chunk or a temporary file with it.
    async fn fetch_for_stream(&self, chunk: &Chunk) -> Result<(Vec<u8>, Option<Arc<File>>), TransferError> {
        if chunk.size <= AHEAD {
            return Ok((self.fetch(chunk, None).await?, None));
        }
        let file = Arc::new(tempfile::tempfile().map_err(no_spool)?);
        file.set_len(chunk.size).map_err(no_spool)?;
        let place = Place {
            file: Arc::clone(&file),
            path: std::env::temp_dir().into(),
            offset: 0,
            used: 0,
            is_spool: true,
        };
        self.fetch(chunk, Some(place)).await?;
        Ok((Vec::new(), Some(file)))
    }

    /// Writes to a pipe or device.
    async fn write_in_order(&self, content: &Content, file: File, path: &Path) -> Result<(), TransferError> {
        let file = Arc::new(file);
        let write = |bytes: Vec<u8>| {
            let file = Arc::clone(&file);
            let written = blocking(move || (&*file).write_all(&bytes));
            async move { written.await?.map_err(|error| cannot_write(path, error)) }
        };
        self.read_in_order(content, 0..content.size, write).await?;
        // A block device reports write errors only now. Pipes and most other devices cannot be synced.
        let is_disk = file
            .metadata()
            .is_ok_and(|found| std::os::unix::fs::FileTypeExt::is_block_device(&found.file_type()));
        if is_disk {
            blocking(move || file.sync_all())
                .await?
                .map_err(|error| cannot_write(path, error))?;
        }
        Ok(())
    }
}

/// Returns the place unless it already has the chunk, or that could be copied from the same place in the `old` file.
fn reuse(chunk: &Chunk, mut place: Place, old: Option<&File>) -> Result<Option<Place>, TransferError> {
    if place.used > 0 && chunk.is_in(&place.file) {
        return Ok(None);
    }
    let Some(old) = old.filter(|old| chunk.is_in(old)) else {
        return Ok(Some(place));
    };
    let mut written = Ok(());
    // The old file may change at any moment, so the copied bytes are verified again.
    let is_copied = chunk.read_from(old, |at, part| {
        if written.is_ok() {
            written = place.write(at, part);
        }
    });
    written.map(|()| Some(place).filter(|_| !is_copied))
}

fn no_spool(error: io::Error) -> TransferError {
    TransferError::io(
        format!(
            "keep a large chunk in {} (TMPDIR)",
            std::env::temp_dir().display()
        ),
        error,
    )
}
