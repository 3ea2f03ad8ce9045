//! The last steps for a file whose chunks have all arrived.

use std::path::PathBuf;
use std::sync::Arc;

use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::FileAttributes;
use zephyrfs_runtime::files::OpenFile;
use zephyrfs_runtime::shared_syncs::{NewFile, Syncs};

use super::marks;
use super::partial::{Partial, cannot_write};
use crate::get::layout::Layout;

/// A file whose chunks are all verified.
pub(super) struct ReceivedFile {
    pub(super) partial: Partial,
    pub(super) layout: Arc<Layout>,
    /// The whole content of a small file. That of others is written already.
    pub(super) unwritten: Vec<u8>,
    pub(super) attributes: Option<FileAttributes>,
    /// For errors.
    pub(super) path: PathBuf,
    pub(super) may_replace: bool,
    pub(super) takes_mode: bool,
}

impl ReceivedFile {
    fn write(self) -> Result<Self, ClientError> {
        let failed = |error| cannot_write(&self.path, error);
        self.partial
            .file
            .write_all_at(&self.unwritten, 0)
            .map_err(failed)?;
        self.layout.check_id(&self.partial.file)?;
        // While the file is still writable.
        marks::mark_file(&self.partial.file, &self.path, &self.layout);
        self.partial
            .set_attributes(self.attributes.as_ref(), self.takes_mode)
            .map_err(failed)?;
        Ok(self)
    }
}

impl NewFile for ReceivedFile {
    type Output = Result<(), ClientError>;

    fn file(&self) -> &dyn OpenFile {
        &self.partial.file
    }

    fn finish_all(files: Vec<Self>, syncs: &Syncs) -> Vec<Self::Output> {
        let written: Vec<_> = files.into_iter().map(Self::write).collect();
        let shared = syncs.sync();
        let finish = |file: Self| {
            let finished = file.partial.finish(file.may_replace, &shared);
            finished.map_err(|error| cannot_write(&file.path, error))
        };
        written.into_iter().map(|file| finish(file?)).collect()
    }
}
