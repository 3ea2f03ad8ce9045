//! Attributes of files: read from the file system, and written back.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_OMIT};
use zephyrfs_proto::coordinator::FileAttributes;

/// Kind of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    File,
    Folder,
    Link,
}

impl Kind {
    pub(crate) fn of(attributes: Option<&FileAttributes>) -> Self {
        match attributes.map(|attributes| attributes.kind.as_str()) {
            Some("folder") => Self::Folder,
            Some("link") => Self::Link,
            _ => Self::File,
        }
    }

    /// Returns the attributes of a local entry of this kind.
    pub(crate) fn attributes(self, metadata: &Metadata, link_target: String) -> FileAttributes {
        let kind = match self {
            Self::File => "file",
            Self::Folder => "folder",
            Self::Link => "link",
        };
        FileAttributes {
            kind: kind.to_owned(),
            mode: metadata.mode() & 0o7777,
            modified_at: metadata.mtime(),
            modified_nanos: u32::try_from(metadata.mtime_nsec()).unwrap_or_default(),
            link_target,
        }
    }
}

/// Returns the mode to restore. Another user may have stored the file, so it must not run with the rights of this one.
pub(crate) fn safe_mode(attributes: &FileAttributes) -> u32 {
    let is_folder = Kind::of(Some(attributes)) == Kind::Folder;
    let permitted = if is_folder { 0o3777 } else { 0o777 };
    attributes.mode & permitted
}

/// Sets the mode of a file or folder. File systems with one mode for all files refuse any attempt, so none is made needlessly.
pub(crate) fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    if file.metadata()?.mode() & 0o7777 == mode {
        return Ok(());
    }
    file.set_permissions(Permissions::from_mode(mode))
}

/// Sets the time of a file or folder, and optionally its mode.
pub(crate) fn restore(file: &File, attributes: &FileAttributes, with_mode: bool) -> io::Result<()> {
    if with_mode {
        if_possible(set_mode(file, safe_mode(attributes)))?;
    }
    if_possible(rustix::fs::futimens(file, &times(attributes)).map_err(Into::into))
}

/// Sets the time of a link itself.
pub(crate) fn restore_link(path: &Path, attributes: &FileAttributes) -> io::Result<()> {
    if_possible(
        rustix::fs::utimensat(CWD, path, &times(attributes), AtFlags::SYMLINK_NOFOLLOW).map_err(Into::into),
    )
}

fn times(attributes: &FileAttributes) -> Timestamps {
    Timestamps {
        last_access: Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_OMIT,
        },
        last_modification: Timespec {
            tv_sec: attributes.modified_at,
            tv_nsec: attributes.modified_nanos.min(999_999_999).into(),
        },
    }
}

/// The content is still wanted on a file system without attributes, and in a shared folder of another user.
pub(crate) fn if_possible(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported) => Ok(()),
        result => result,
    }
}
