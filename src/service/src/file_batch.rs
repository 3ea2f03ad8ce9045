//! Requests with several files.
//!
//! The files are processed concurrently, so that the engine writes many of them to the log together.

use futures::{StreamExt as _, stream};
use zephyrfs_core::engine::At;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_runtime::clock;

use crate::deadline::DEFAULT_TIMEOUT;
use crate::error::ServiceError;
use crate::registration::RegisteredFile;
use crate::request::{FileRegistration, RequestContext};
use crate::state::Service;
use crate::validate;

/// Maximum number of files of one request that are processed at the same time. With more, a few requests would exhaust
/// `limits.max_pending_writes`.
const MAX_CONCURRENT_FILES: usize = 256;

/// Results of a request with several files.
#[derive(Debug)]
pub struct FileResults<T> {
    /// One result for each file, in the order of the request.
    pub results: Vec<Result<At<T>, ServiceError>>,
}

/// Results of the registration of several files.
pub type RegisteredFiles = FileResults<RegisteredFile>;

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

impl Service {
    /// Registers files like [`Self::register_file`]. Each has its own result. Files that the caller has rejected keep their
    /// position, because the idempotency keys depend on it.
    ///
    /// # Errors
    /// [`ServiceError`] if the number of files or the idempotency key is invalid. Then no file was registered.
    pub async fn register_files(
        &self,
        registrations: Vec<Result<FileRegistration, ServiceError>>,
        context: RequestContext,
    ) -> Result<RegisteredFiles, ServiceError> {
        let register = |registration: Result<_, _>, context| async move {
            self.register_file(registration?, context).await
        };
        self.for_each_file("files", registrations, context, register)
            .await
    }

    /// Processes the files in a field of a request, each with a context of its own.
    pub(crate) async fn for_each_file<I, T, W: Future<Output = Result<At<T>, ServiceError>>>(
        &self,
        field: &str,
        files: Vec<I>,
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
        let start = |(position, file): (usize, I)| {
            let context = RequestContext {
                idempotency_key: key.as_ref().map(|key| format!("{key}/{position}")),
                freshness,
                deadline: Some(deadline),
                scope: scope.clone(),
                process: None,
            };
            process(file, context)
        };
        // More concurrent writes than the limit allows would be rejected.
        let concurrent = self.limits.max_pending_writes.clamp(1, MAX_CONCURRENT_FILES);
        let results = stream::iter(files.into_iter().enumerate())
            .map(start)
            .buffered(concurrent)
            .collect()
            .await;
        Ok(FileResults { results })
    }
}
