//! Requests with several files.
//!
//! The files are processed concurrently, so that the engine writes many of them to the log together.

use std::sync::Arc;
use std::time::Instant;

use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zephyrfs_core::engine::At;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_runtime::clock;

use super::Base;
use super::turns::Turn;
use crate::base::{DEFAULT_TIMEOUT, RequestContext, ServiceError, missed_before_write, validate, wait_until};

/// Maximum number of files of one request that are processed at the same time.
const MAX_CONCURRENT_FILES: usize = 256;

/// A file takes one slot for each group of this many chunks.
const CHUNKS_PER_SLOT: usize = 32;

/// Limits the files that all requests together process at the same time. A file in progress takes far more
/// memory than its part of the request, so the budget for bodies does not limit them.
pub(crate) struct FileSlots {
    free: Arc<Semaphore>,
    total: u32,
}

impl FileSlots {
    /// Leaves half of the pending writes to other requests.
    pub(crate) fn new(max_pending_writes: usize) -> Self {
        let total = u16::try_from(max_pending_writes / 2).unwrap_or(u16::MAX).max(1);
        Self {
            free: Arc::new(Semaphore::new(total.into())),
            total: total.into(),
        }
    }

    /// Returns the number of files that can be in progress.
    pub(crate) const fn total(&self) -> usize {
        self.total as usize
    }

    /// Acquires a slot for each of several small files.
    pub(crate) async fn take_for_files(
        &self,
        files: usize,
        deadline: Instant,
    ) -> Option<OwnedSemaphorePermit> {
        self.take(files * CHUNKS_PER_SLOT, Some(deadline)).await
    }

    /// Acquires the slots of a file with this many chunks; `None` if they were not free before the deadline.
    async fn take(&self, chunks: usize, deadline: Option<Instant>) -> Option<OwnedSemaphorePermit> {
        let slots = u32::try_from(chunks.div_ceil(CHUNKS_PER_SLOT))
            .map_or(self.total, |slots| slots.clamp(1, self.total));
        wait_until(deadline, Arc::clone(&self.free).acquire_many_owned(slots))
            .await?
            .ok()
    }
}

/// Results of a request with several files.
#[derive(Debug)]
pub struct FileResults<T> {
    /// One result for each file, in the order of the request.
    pub results: Vec<Result<At<T>, ServiceError>>,
}

impl<T> FileResults<T> {
    /// Returns the highest index of the results. A state at this index includes all their changes.
    pub fn index(&self) -> Option<AppliedIndex> {
        let index = |result: &Result<At<_>, ServiceError>| match result {
            Ok(registered) => Some(registered.index),
            Err(error) => error.applied_index(),
        };
        self.results.iter().filter_map(index).max()
    }
}

impl Base {
    /// Admits files with these numbers of chunks. It waits for one at a time, so requests take turns.
    fn one_by_one<'s>(
        &'s self,
        chunks: Vec<usize>,
        context: &'s RequestContext,
    ) -> BoxStream<'s, Option<(Turn, OwnedSemaphorePermit)>> {
        let admit = move |chunks| async move {
            Some((
                self.turns.take(chunks, context).await.ok()?,
                self.file_slots.take(chunks, context.deadline).await?,
            ))
        };
        stream::iter(chunks).then(admit).boxed()
    }

    /// Processes the files in a field of a request, each with a context of its own. `chunks_of` counts the chunks that
    /// the request lists for a file.
    pub(crate) async fn for_each_file<I, T, W: Future<Output = Result<At<T>, ServiceError>>>(
        &self,
        field: &str,
        files: Vec<I>,
        chunks_of: fn(&I) -> usize,
        context: RequestContext,
        process: impl Fn(I, RequestContext) -> W,
    ) -> Result<FileResults<T>, ServiceError> {
        validate::file_count(&self.limits, field, files.len())?;
        let RequestContext {
            process: _,
            idempotency_key,
            freshness,
            deadline,
            scope,
        } = context;
        let key = idempotency_key
            .map(|key| validate::batch_key(&self.limits, key))
            .transpose()?;
        // Without a common deadline, each file would have the default timeout for itself.
        let deadline = deadline.unwrap_or_else(|| clock::now() + DEFAULT_TIMEOUT);
        let common = RequestContext {
            idempotency_key: None,
            freshness,
            deadline: Some(deadline),
            scope,
            process: None,
        };
        let slots = self.one_by_one(files.iter().map(chunks_of).collect(), &common);
        let process = &process;
        let start = |((position, file), slot): ((usize, I), Option<(Turn, OwnedSemaphorePermit)>)| {
            let context = RequestContext {
                idempotency_key: key.as_ref().map(|key| format!("{key}/{position}")),
                ..common.clone()
            };
            async move {
                let _slot = slot.ok_or_else(missed_before_write)?;
                // Boxed, so that a file without a slot stays small.
                Box::pin(process(file, context)).await
            }
        };
        let results = stream::iter(files.into_iter().enumerate())
            .zip(slots)
            .map(start)
            .buffered(MAX_CONCURRENT_FILES)
            .collect()
            .await;
        Ok(FileResults { results })
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};
    use zephyrfs_runtime::clock;

    use super::{CHUNKS_PER_SLOT, DEFAULT_TIMEOUT, FileSlots};

    #[tokio::test]
    async fn large_files_take_more_slots_but_never_more_than_there_are() {
        let files = vec![0, 3 * CHUNKS_PER_SLOT, usize::MAX];
        let all = FileSlots::new(8);
        let mut slots = futures::stream::iter(files)
            .then(|chunks| all.take(chunks, Some(clock::now() + DEFAULT_TIMEOUT)))
            .boxed();
        let held = [
            slots.next().await.flatten().unwrap(),
            slots.next().await.flatten().unwrap(),
        ];
        assert_eq!(
            held.each_ref()
                .map(tokio::sync::OwnedSemaphorePermit::num_permits),
            [1, 3]
        );
        assert!(slots.next().now_or_never().is_none());
        drop(held);
        assert_eq!(slots.next().await.flatten().unwrap().num_permits(), 4);
    }
}
