//! Writes one file to its local destination. A regular file gets its name only when all its chunks are verified.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::Arc;

use futures::TryStreamExt as _;
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::{FileAttributes, FileRecord};
use zephyrfs_runtime::panics::blocking;
use zephyrfs_runtime::shared_syncs::finish_alone;

use super::destination::{Destination, Opened, is_race};
use super::partial::{Partial, cannot_write};
use super::received::ReceivedFile;
use super::{Downloads, marks};
use crate::content::attributes;
use crate::content::budget::{Budget, BudgetSizes};
use crate::get::layout::Layout;

/// A stored file and its local place.
#[derive(Clone)]
struct Job {
    layout: Arc<Layout>,
    attributes: Option<FileAttributes>,
    destination: Destination,
}

impl Downloads {
    pub(super) async fn write_file(
        &self,
        mut file: FileRecord,
        destination: Destination,
    ) -> Result<(), ClientError> {
        let attributes = file.attributes.take();
        let layout = self.transfer().layout(file, self.options.opaque_id).await?;
        let _claim = self.paths.claim(destination.path()).await?;
        let job = Job {
            layout: Arc::new(layout),
            attributes,
            destination,
        };
        match self.try_write(job.clone()).await {
            Err(ClientError::Io { source, .. }) if is_race(&source) => self.try_write(job).await,
            written => written,
        }
    }

    async fn try_write(&self, job: Job) -> Result<(), ClientError> {
        let open = move || {
            let opened = job.destination.open(&job.layout, job.attributes.is_some());
            (job, opened)
        };
        let (job, opened) = blocking(open).await?;
        match opened? {
            Opened::Unchanged(file) => {
                self.transfer().advance(job.layout.size);
                blocking(move || adopt(&job, &file)).await?
            }
            Opened::Occupied => Err(ClientError::Exists(job.destination.path())),
            Opened::Stream(file) => {
                self.write_to_stream(job.layout, file, &job.destination.path())
                    .await
            }
            Opened::Partial { partial, old } => self.complete(job, partial, old).await,
        }
    }

    /// Fills an incomplete file, and gives it its name.
    async fn complete(&self, job: Job, partial: Partial, old: Option<File>) -> Result<(), ClientError> {
        let path = job.destination.path();
        let unwritten = match self.reader.fill(&job.layout, &partial, old, &path).await {
            Ok(unwritten) => unwritten,
            // After a local error, the disk may be full.
            Err(error @ (ClientError::Io { .. } | ClientError::Aborted)) => return Err(error),
            Err(error) => {
                partial.keep();
                return Err(error);
            }
        };
        let is_in_memory = unwritten.len() as u64 == job.layout.size;
        let file = ReceivedFile {
            partial,
            layout: job.layout,
            unwritten,
            attributes: job.attributes,
            path,
            may_replace: job.destination.may_replace,
            takes_mode: job.destination.takes_mode,
        };
        if is_in_memory {
            self.batches.finish(file).await?
        } else {
            finish_alone(file).await?
        }
    }

    /// Writes to a pipe or device.
    async fn write_to_stream(&self, layout: Arc<Layout>, file: File, path: &Path) -> Result<(), ClientError> {
        let failed = |error| cannot_write(path, error);
        let file = Arc::new(file);
        let whole = 0..layout.size;
        let mut content = self
            .reader
            .stream(layout, whole, &Budget::new(BudgetSizes::PIPE_OUTPUT));
        while let Some(bytes) = content.try_next().await? {
            let file = Arc::clone(&file);
            blocking(move || (&*file).write_all(&bytes))
                .await?
                .map_err(failed)?;
        }
        // A block device reports write errors only now. Pipes and most other devices cannot be synced.
        if file
            .metadata()
            .is_ok_and(|found| found.file_type().is_block_device())
        {
            blocking(move || file.sync_all()).await?.map_err(failed)?;
        }
        Ok(())
    }
}

/// Treats a local file that already has the content as if it had been written now.
fn adopt(job: &Job, file: &File) -> Result<(), ClientError> {
    let path = job.destination.path();
    job.layout.check_id(file)?;
    // Otherwise another user could take over a file by storing its content first.
    if job.destination.may_replace {
        marks::mark_file(file, &path, &job.layout);
    }
    if let Some(stored) = &job.attributes {
        attributes::restore(file, stored, job.destination.takes_mode)
            .map_err(|error| cannot_write(&path, error))?;
    }
    Ok(())
}
