//! Errors of disks.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::chunk_id::ChunkId;

/// Failure to use a disk.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    /// The disk has too little space.
    #[error("no disk has enough space, or those with space have failed")]
    Full,
    /// The chunk would exceed `--max-size`.
    #[error("the node has reached its --max-size")]
    Limit,
    /// The node has just started.
    #[error("the disks are not ready yet; try again")]
    NotReady,
    /// An operation has missed its deadline.
    #[error("a disk does not answer")]
    Hung,
    /// The directory no longer leads to its disk.
    #[error("the disk of {0} is missing; mount it. For a new disk, run `sudo store join` with its mount point, or create the file {0}/new-disk to use the directory as it is", path.display())]
    Missing {
        /// The directory.
        path: PathBuf,
    },
    /// The content does not belong to the id.
    #[error("the content has the hash {found}, not {chunk}")]
    WrongContent {
        /// Id of the chunk.
        chunk: ChunkId,
        /// Hash of the content.
        found: blake3::Hash,
    },
    /// Another process uses the directory.
    #[error("{} is in use by another process; choose another --data directory", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// A chunk, or its directory, is a symbolic link or a mount point.
    #[error("{} is a symbolic link or a mount point, and its target does not count as a copy; replace it with the real files", path.display())]
    Link {
        /// The link.
        path: PathBuf,
    },
    /// Files cannot be moved within the data directory.
    #[error("{} is on a different file system from its data directory; mount or link the disk as the whole directory", path.display())]
    OtherFileSystem {
        /// The target of the move.
        path: PathBuf,
    },
    /// A file identifies the directory, but cannot be understood.
    #[error("{} is damaged: {reason}; restore it, or delete it and restart with --id: the chunks are kept", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// Another version of the program created the directory.
    #[error("{} has format {found}, which this binary does not support; start a newer one", path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
    },
    /// The directory belongs to another node.
    #[error("{} belongs to node {owner}, not {node}; use another directory or --id {owner}. If that node never registered, delete store.json there", path.display())]
    ForeignDisk {
        /// The directory.
        path: PathBuf,
        /// Node that it belongs to.
        owner: String,
        /// This node.
        node: String,
    },
    /// An operation of the file system failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
}

impl DiskError {
    /// Returns true if `--data` or `--id` is wrong, and not the disk.
    pub(crate) const fn is_wrong_setting(&self) -> bool {
        matches!(
            self,
            Self::InUse { .. } | Self::Format { .. } | Self::ForeignDisk { .. }
        )
    }

    /// Returns true if this is an I/O error of this kind.
    pub(super) fn is(&self, kind: io::ErrorKind) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == kind)
    }

    /// Returns true if the chunk may be intact, but the node must not use it until an operator has acted.
    pub(super) fn is_forbidden(&self) -> bool {
        matches!(self, Self::Link { .. }) || self.is(io::ErrorKind::PermissionDenied)
    }

    /// Returns true if a write may have failed for lack of space. FUSE reports a direct write that fits only partly as `EIO`.
    pub(super) fn may_be_full(&self) -> bool {
        match self {
            Self::Io { source, .. } => Errno::from_io_error(source) == Some(Errno::IO),
            error => matches!(error, Self::Full),
        }
    }

    /// Returns true if the process lacks descriptors or memory, or a disk hangs. That says nothing about what is on the disk.
    pub(crate) fn is_inconclusive(&self) -> bool {
        matches!(self, Self::Hung)
            || matches!(self, Self::Io { source, .. } if matches!(Errno::from_io_error(source), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)))
    }

    /// Returns what converts an I/O error at `path`.
    pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        |source| match Errno::from_io_error(&source) {
            Some(Errno::NOSPC | Errno::DQUOT) => Self::Full,
            Some(Errno::XDEV) => Self::OtherFileSystem {
                path: path.to_owned(),
            },
            _ if source.kind() == io::ErrorKind::TimedOut => Self::Hung,
            _ => Self::Io {
                path: path.to_owned(),
                source,
            },
        }
    }
}
