//! Registration of several files in one request.
//!
//! The files are registered concurrently, so that the engine writes many of them to the log together.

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

/// Maximum number of files of one request that are registered at the same time. With more, a few requests would exhaust
/// `limits.max_pending_writes`.
const MAX_CONCURRENT_FILES: usize = 256;

/// Results of a request with several files.
#[derive(Debug)]
pub struct RegisteredFiles {
    /// One result for each file, in the order of the request.
    pub results: Vec<Result<At<RegisteredFile>, ServiceError>>,
}

impl RegisteredFiles {
    /// Returns the highest index of the results. A state at this index includes all registered files.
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
        validate::file_count(&self.limits, registrations.len())?;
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
        let register = |(position, registration): (usize, Result<_, _>)| {
            let context = RequestContext {
                idempotency_key: key.as_ref().map(|key| format!("{key}/{position}")),
                freshness,
                deadline: Some(deadline),
                scope: scope.clone(),
                process: None,
            };
            async move { self.register_file(registration?, context).await }
        };
        // More concurrent writes than the limit allows would be rejected.
        let concurrent = self.limits.max_pending_writes.clamp(1, MAX_CONCURRENT_FILES);
        let results = stream::iter(registrations.into_iter().enumerate())
            .map(register)
            .buffered(concurrent)
            .collect()
            .await;
        Ok(RegisteredFiles { results })
    }
}
