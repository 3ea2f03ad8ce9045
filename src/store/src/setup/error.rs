//! Reasons why `store join` fails, and its exit codes.

use std::io;
use std::path::{Path, PathBuf};

use zephyrfs_server::systemd::SystemdError;

use crate::join::JoinError;

const LOCAL_PROBLEM: u8 = 1;
const REFUSED: u8 = 2;
const UNREACHABLE: u8 = 3;
pub(super) const NO_COORDINATOR: u8 = 4;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error(
        "installing the service needs root; repeat the command with sudo, or add --foreground to run the node in this terminal"
    )]
    NotRoot,
    #[error(
        "systemd does not run on this machine; add --foreground, and have the machine run that command at each start"
    )]
    NoSystemd,
    #[error("give the invitation and then a directory, as in `sudo store join INVITATION /mnt/disk`")]
    Incomplete,
    #[error("{} is not a directory; mount the disk, and name its mount point", .0.display())]
    NoDirectory(PathBuf),
    #[error(
        "{} is on the disk of the operating system; mount the other disk there first. If you mean this one, add --system-disk, and limit its use with --max-size",
        .0.display()
    )]
    SystemDisk(PathBuf),
    #[error("{} has a comma, which separates directories in the settings; mount the disk elsewhere", .0.display())]
    Comma(PathBuf),
    #[error("{} exists, and is not the folder of a storage node; rename it, or choose another directory", .0.display())]
    Occupied(PathBuf),
    #[error("a node that is not this service uses {}; stop it first", .0.display())]
    InUse(PathBuf),
    #[error("{0} belongs to another user; if it has only the node's files, run `sudo chown -R zephyrfs-store: {0}`, and repeat this command", path.display())]
    OtherOwner { path: PathBuf },
    #[error(
        "the service cannot write to {}, because its file system is read-only, or has no owners, like exFAT and NTFS. Mount it with the options rw,uid={uid},gid={gid},nofail in /etc/fstab, and repeat this command",
        path.display()
    )]
    NoOwners { path: PathBuf, uid: u32, gid: u32 },
    #[error("{} is not among the node's disks, or the node needs it for this command", .0.display())]
    UnknownDisk(PathBuf),
    #[error("{} still has the node's chunks; --forget is for a disk that is gone", .0.display())]
    StillThere(PathBuf),
    #[error("{} was not written by this command; remove it, or set STORE_JOIN in it yourself", .0.display())]
    ForeignUnit(PathBuf),
    #[error("cannot use {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Systemd(#[from] SystemdError),
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The process that joins has failed.
    #[error("{message}")]
    Joining { message: String, code: u8 },
    #[error("{problem}. The end of the service's log:\n{log}")]
    Service { problem: &'static str, log: String },
    #[error("the node runs and keeps trying, but {0}")]
    Unreachable(String),
    #[error("the node runs and keeps trying, but is not registered: {0}")]
    NotRegistered(String),
    #[error("interrupted; repeat the command to finish")]
    Interrupted,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl SetupError {
    pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        |source| Self::File { path, source }
    }

    pub(crate) const fn code(&self) -> u8 {
        match self {
            Self::Joining { code, .. } => *code,
            Self::Join(error) if error.is_refusal() => REFUSED,
            Self::Incomplete => REFUSED,
            Self::Unreachable(_) => UNREACHABLE,
            Self::Join(JoinError::Unavailable(_)) | Self::NotRegistered(_) => NO_COORDINATOR,
            _ => LOCAL_PROBLEM,
        }
    }
}
