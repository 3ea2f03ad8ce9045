//! The versions that S3 shows, and their locks.

mod list;
mod locks;
mod withdraw;

use zephyrfs_core::command::PAGE;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Stamp, Standing, VersionId};
use zephyrfs_core::stack::{Entry, Stack};
use zephyrfs_core::units::AppliedIndex;

use super::History;
use crate::base::validate::invalid;
use crate::base::{RequestContext, ServiceError, local_at};

pub use list::ListedVersions;
pub(crate) use locks::new_version;

/// Reads of a file whose versions return while they are read.
const READ_ATTEMPTS: usize = 3;
/// A version usually ends with the first row after its own time.
const ROWS_AFTER_SEEK: usize = 8;

fn version_id(field: &str, text: &str) -> Result<VersionId, ServiceError> {
    VersionId::parse(text).map_or_else(
        || invalid(field, "must be an id from a list of versions, or null"),
        Ok,
    )
}

impl History {
    async fn current_entry(
        &self,
        file: &FileId,
        context: &RequestContext,
    ) -> Result<(Option<Entry>, AppliedIndex), ServiceError> {
        let At { index, value } = self.base.view_of_files(&[file], context).await?;
        let current = value.files.into_iter().next();
        Ok((current.map(|(id, row)| Entry::new(id, row)), index))
    }

    /// Reads all rows of a file. See [`Stack::new`] for the parameters.
    async fn read_stack(
        &self,
        file: &FileId,
        before: Option<Stamp>,
        limit: usize,
        context: &RequestContext,
    ) -> Result<At<Stack>, ServiceError> {
        let prefix = file.staged_prefix();
        let mut attempt = 1;
        loop {
            let (current, index) = self.current_entry(file, context).await?;
            let mut stack = Stack::new(current, before, limit);
            let mut scan = self
                .base
                .scan_files((Stage::Deleted, &prefix), local_at(index), context.deadline);
            while let Some(page) = scan.next_page().await? {
                for (id, row) in page {
                    stack.add(id, row);
                }
            }
            if !stack.may_be_incomplete() || attempt == READ_ATTEMPTS {
                return Ok(At { index, value: stack });
            }
            attempt += 1;
        }
    }

    /// Returns the current file or the listed row with an id. Unlike in a list, a marker is never the latest.
    async fn find_version(
        &self,
        file: &FileId,
        version: VersionId,
        context: &RequestContext,
    ) -> Result<At<Option<Entry>>, ServiceError> {
        let (current, index) = self.current_entry(file, context).await?;
        if let Some(current) = current.filter(|current| current.row.version_id() == version) {
            let value = Some(current);
            return Ok(At { index, value });
        }
        let VersionId::Of(stamp) = version else {
            let At { index, value: stack } = self.read_stack(file, None, 0, context).await?;
            let value = stack.null().cloned();
            return Ok(At { index, value });
        };
        let prefix = file.staged_prefix();
        let mut after = Some(file.versions_from(stamp.at));
        let mut rows = ROWS_AFTER_SEEK;
        let mut has_returned = false;
        while after.is_some() {
            let below = (Stage::Deleted, prefix.as_str());
            let reading = self
                .base
                .files_below(below, after, rows, local_at(index), context.deadline);
            let page = reading.await?.value;
            let of_version = page
                .items
                .into_iter()
                .filter(|(_, row)| row.version_id() == version);
            for (id, row) in of_version {
                has_returned |= row.standing() == Standing::Continued;
                if row.is_listed() {
                    let value = Some(Entry::new(id, row));
                    return Ok(At { index, value });
                }
            }
            after = page.next;
            rows = (rows * 4).min(PAGE);
        }
        if !has_returned {
            return Ok(At { index, value: None });
        }
        let (current, index) = self.current_entry(file, context).await?;
        let value = current.filter(|current| current.row.version_id() == version);
        Ok(At { index, value })
    }
}
