//! Encrypts one file or version, a segment at a time, and has the coordinator swap its chunks.

use std::sync::Arc;

use tokio::sync::Semaphore;
use zephyrfs_api_client::api::FileVersion;
use zephyrfs_api_client::{ClientError, Moment, StatusCode};
use zephyrfs_cipher::key_id_of;
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::EncryptInPlaceRequest;
use zephyrfs_runtime::panics::blocking;

use super::plan::Task;
use crate::content::budget::SEGMENT_IN_MEMORY;
use crate::content::digests::{self, DIGESTS};
use crate::get::layout::Layout;
use crate::get::reader::{ChunkOwner, Reader};
use crate::get::segments::Segments;
use crate::put::content::{HashedFile, content_id_of};
use crate::put::options::StoreOptions;
use crate::put::parts::Parts;
use crate::put::source::Source;
use crate::put::stream::{Ending, Product};
use crate::put::writer::{Writer, for_content};
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// Files run side by side while they have at most this many MiB together. A larger one runs alone.
const MIB_AT_ONCE: u32 = 16;
pub(super) const FILES_AT_ONCE: usize = MIB_AT_ONCE as usize;

/// Limits the request that begins a segment of small chunks.
const MAX_CHUNKS_PER_SEGMENT: usize = 256;

pub(super) enum Swapped {
    Done,
    /// It was replaced, moved or deleted meanwhile, or has expired.
    Changed,
}

/// The state that the swaps of one call share.
pub(super) struct Swapper {
    /// Reports the progress.
    transfer: Transfer,
    reader: Reader,
    pub(super) writer: Writer,
    /// Bytes of content.
    max_chunk_size: u64,
    free_mib: Semaphore,
}

impl Swapper {
    pub(super) async fn new(files: &Files) -> Result<Self, ClientError> {
        let silent = files.clone().with_encryption(Vec::new()).with_progress(|_, _| {});
        let mut writer = Writer::new(&silent, &StoreOptions::default())?;
        let limits = writer.fetch_limits(None).await?;
        writer.is_in_place = true;
        Ok(Self {
            writer,
            max_chunk_size: for_content(limits, true).max_chunk_size.unsigned_abs(),
            transfer: Transfer::new(files),
            reader: Reader::new(&silent, ChunkOwner::EarlierVersion),
            free_mib: Semaphore::new(MIB_AT_ONCE as usize),
        })
    }

    /// Adds tasks to the total of the progress.
    pub(super) fn expect(&self, tasks: &[Task]) {
        let sizes = tasks.iter().map(|task| task.file.file_size);
        self.transfer.add_total(sizes.fold(0, u64::saturating_add));
    }

    pub(super) async fn swap(&self, task: &Task) -> Result<Swapped, ClientError> {
        let writer = &self.writer;
        let mib = task.file.file_size.div_ceil(1 << 20).clamp(1, MIB_AT_ONCE.into());
        let memory = self.free_mib.acquire_many(mib as u32).await;
        let _memory = memory.map_err(|_closed| ClientError::Aborted)?;

        let has_listed_key = |file: &FileRecord| key_id_of(&file.file_hash).unwrap_or("") == task.file.key_id;
        let found = self.look_up(task).await?;
        let Some(file) = found.filter(|file| has_listed_key(file) && !file.chunks.is_empty()) else {
            return Ok(Swapped::Changed);
        };
        let part = writer.random_name();
        let mut parts = Parts::new(writer, &task.upload_to);
        let error = match Box::pin(self.store(task, &file, &mut parts, &part)).await {
            Ok(()) => match self.request_swap(task, &file, &part).await {
                Ok(()) => return Ok(Swapped::Done),
                Err(error) => {
                    writer
                        .request_abort(&task.upload_to, &format!("part-{part}"))
                        .await;
                    error
                }
            },
            Err(error) => {
                parts.abort().await;
                error
            }
        };
        if error.status() == Some(StatusCode::PRECONDITION_FAILED) {
            return Ok(Swapped::Changed);
        }
        // Content that is gone cannot be read or swapped, and needs no key any more.
        match self.look_up(task).await {
            Ok(now) if now.as_ref().is_none_or(|now| now.file_hash != file.file_hash) => Ok(Swapped::Changed),
            _ => Err(error),
        }
    }

    async fn look_up(&self, task: &Task) -> Result<Option<FileRecord>, ClientError> {
        let (api, id) = (&self.transfer.api, &task.file.file_id);
        if task.file.version.is_empty() {
            return api.file(id).await;
        }
        let moment = Moment::Version(task.file.version.clone());
        let found = api.file_version(id, FileVersion::At(&moment)).optional().await?;
        Ok(found.and_then(|found| found.file_info))
    }

    /// Stores the encrypted content as a part with this name.
    async fn store(
        &self,
        task: &Task,
        file: &FileRecord,
        parts: &mut Parts<'_>,
        part: &str,
    ) -> Result<(), ClientError> {
        let layout = Layout::with_key(file.clone(), true, task.old_key.as_ref())?;
        let sizes = layout.chunks.iter().map(|chunk| chunk.size);
        let mut segments = segments_of(sizes, self.max_chunk_size).into_iter().peekable();
        let mut content = Segments::of(&self.reader, Arc::new(layout), None);
        while let Some(sizes) = segments.next() {
            let size = sizes.iter().sum();
            let reading = async {
                let spool = content.take(size).await?;
                let (id, key) = (task.upload_to.clone(), task.new_key.clone());
                blocking(move || {
                    let segment = HashedFile::of_chunks(&id, &spool, &sizes, &key)?;
                    Ok::<_, ClientError>(segment.with_source(Source::Spool(Arc::new(spool))))
                })
                .await?
            };
            let segment = parts.keep_alive(reading).await??;
            if segments.peek().is_some() {
                Box::pin(parts.append(segment)).await?;
            } else {
                let ending = Ending {
                    product: Product::Part(part.to_owned()),
                    digests: Some(digests::for_other_hash(file, task.old_key.as_ref())),
                    ..Ending::default()
                };
                // The hash of an encrypted file is made from its chunks, not from its content.
                let unused_hash = blake3::Hash::from_bytes([0; 32]);
                Box::pin(parts.finish(segment, unused_hash, ending)).await?;
            }
            self.transfer.advance(size);
        }
        Ok(())
    }

    async fn request_swap(&self, task: &Task, file: &FileRecord, part: &str) -> Result<(), ClientError> {
        let chunk_ids = Vec::from_iter(file.chunks.iter().map(|chunk| chunk.chunk_id.as_str()));
        let request = EncryptInPlaceRequest {
            file_id: task.file.file_id.clone(),
            version: task.file.version.clone(),
            content_id: content_id_of(&chunk_ids),
            file_hash: file.file_hash.clone(),
            digests: file.metadata.get(DIGESTS).cloned().unwrap_or_default(),
            part_of: task.upload_to.clone(),
            part: part.to_owned(),
        };
        self.transfer.api.encrypt_in_place(&request).await.map(drop)
    }
}

/// Groups the sizes of a file's chunks into segments.
///
/// The chunks keep their boundaries, so that versions go on sharing them, and the next `put` finds its file unchanged. Only a chunk
/// that encryption would make too large is split.
fn segments_of(sizes: impl Iterator<Item = u64>, max_chunk_size: u64) -> Vec<Vec<u64>> {
    let mut segments = Vec::<Vec<u64>>::new();
    for mut rest in sizes {
        while rest > 0 {
            let size = rest.min(max_chunk_size.max(1));
            rest -= size;
            let has_room = |segment: &&mut Vec<u64>| {
                segment.len() < MAX_CHUNKS_PER_SEGMENT
                    && segment.iter().sum::<u64>() + size <= SEGMENT_IN_MEMORY
            };
            match segments.last_mut().filter(has_room) {
                Some(segment) => segment.push(size),
                None => segments.push(vec![size]),
            }
        }
    }
    segments
}

#[cfg(test)]
mod tests {
    use super::segments_of;

    #[test]
    fn chunks_keep_their_sizes_unless_they_would_be_too_large() {
        const MIB: u64 = 1 << 20;
        let sizes = [3, 9 * MIB, 8 * MIB, 33 * MIB, 5];
        let segments = segments_of(sizes.into_iter(), 32 * MIB);
        assert_eq!(
            segments,
            [vec![3, 9 * MIB], vec![8 * MIB], vec![32 * MIB], vec![MIB, 5]]
        );
    }
}
