//! Makes the names of written files durable, with one sync for each folder.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use zephyrfs_api_client::ClientError;

use super::partial::cannot_write;

/// The folders above some entries. Any of them may be new.
#[derive(Debug, Default)]
pub(super) struct Parents(BTreeSet<PathBuf>);

impl Parents {
    pub(super) fn add(&mut self, entry: &Path) {
        for folder in Path::new(".").join(entry).ancestors().skip(1) {
            if folder.as_os_str().is_empty() || !self.0.insert(folder.to_owned()) {
                break;
            }
        }
    }

    pub(super) fn sync(&self) -> Result<(), ClientError> {
        let sync = |folder: &PathBuf| sync_folder(folder).map_err(|error| cannot_write(folder, error));
        self.0.iter().rev().try_for_each(sync)
    }
}

/// Syncs a folder, unless the user may not read it or its file system has no such operation.
pub(super) fn sync_folder(folder: &Path) -> io::Result<()> {
    let flags = OFlags::DIRECTORY.bits().cast_signed();
    let opened = File::options().read(true).custom_flags(flags).open(folder);
    opened
        .and_then(|folder| folder.sync_all())
        .or_else(|error| match error.kind() {
            ErrorKind::PermissionDenied
            | ErrorKind::InvalidInput
            | ErrorKind::Unsupported
            | ErrorKind::ReadOnlyFilesystem => {
                tracing::debug!(%error, folder = %folder.display(), "Cannot sync a folder");
                Ok(())
            }
            _ => Err(error),
        })
}
