//! The directory that a volunteer names, and the node's folder in it.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use zephyrfs_server::systemd::{Account, quote};

use super::SetupError;
use crate::disk::{LOCK, NEW_DISK, mount_point, node_id_on};
use crate::join;

const FOLDER: &str = "zephyrfs";

/// Returns the data directory for a directory that the owner has named.
pub(crate) fn data_directory(named: &Path) -> PathBuf {
    if named.ends_with(FOLDER) || node_id_on(named).is_some() {
        named.to_owned()
    } else {
        named.join(FOLDER)
    }
}

pub(super) struct Disk {
    /// The data directory, without symbolic links.
    pub(super) directory: PathBuf,
    pub(super) mount_point: PathBuf,
    /// The node that has used it.
    pub(super) node_id: Option<String>,
}

impl Disk {
    /// Changes nothing.
    pub(super) fn examine(named: &Path, accepts_system_disk: bool) -> Result<Self, SetupError> {
        let resolved = named.canonicalize().ok().filter(|path| path.is_dir());
        let resolved = resolved.ok_or_else(|| SetupError::NoDirectory(named.to_owned()))?;
        let directory = data_directory(&resolved);
        quote::word(&directory)?;
        if directory.to_string_lossy().contains(',') {
            return Err(SetupError::Comma(directory));
        }
        let node_id = node_id_on(&directory);
        if directory.is_symlink() || node_id.is_none() && has_other_files(&directory)? {
            return Err(SetupError::Occupied(directory));
        }
        let mount_point = mount_point(&directory).map_err(SetupError::at(&directory))?;
        // An empty mount point looks like any other directory.
        if mount_point == Path::new("/") && node_id.is_none() && !accepts_system_disk {
            return Err(SetupError::SystemDisk(resolved));
        }
        Ok(Self {
            directory,
            mount_point,
            node_id,
        })
    }

    /// Returns false if the folder exists already.
    pub(super) fn create(&self) -> Result<bool, SetupError> {
        match fs::DirBuilder::new().mode(0o700).create(&self.directory) {
            Ok(()) => Ok(true),
            Err(_) if self.directory.is_dir() => Ok(false),
            Err(error) => Err(SetupError::at(&self.directory)(error)),
        }
    }

    /// Makes the folder writable for the service. It may come from another installation, where the user had another id.
    pub(super) fn give_to(&self, account: Account) -> Result<(), SetupError> {
        let path = &self.directory;
        let is_writable = || {
            let found = path.metadata().map_err(SetupError::at(path))?;
            Ok::<_, SetupError>(found.uid() == account.uid || found.mode() & 0o007 == 0o007)
        };
        if is_writable()? {
            return Ok(());
        }
        let lock = File::open(path.join(LOCK)).map(|file| file.try_lock());
        if matches!(lock, Ok(Err(TryLockError::WouldBlock))) {
            return Err(SetupError::InUse(path.clone()));
        }
        if !path.ends_with(FOLDER) {
            return Err(SetupError::OtherOwner { path: path.clone() });
        }
        // It follows no links, and changes the folder itself last, so an interrupted change is repeated.
        let mut chown = Command::new("chown");
        chown.args(["-hR", &format!("{}:{}", account.uid, account.gid)]);
        // Some file systems refuse the change, and others ignore it. So only its effect counts.
        chown.arg(path).output().map_err(SetupError::at(path))?;
        if is_writable()? {
            return Ok(());
        }
        Err(SetupError::NoOwners {
            path: self.mount_point.clone(),
            uid: account.uid,
            gid: account.gid,
        })
    }

    /// Tells the node that an empty folder is meant, and is no missing disk.
    pub(super) fn mark_if_new(&self) -> Result<(), SetupError> {
        let path = self.directory.join(NEW_DISK);
        if self.node_id.is_none() && !path.exists() {
            File::create_new(&path).map_err(SetupError::at(&path))?;
        }
        Ok(())
    }
}

/// Returns true if a directory has more than an unfinished first start leaves behind.
fn has_other_files(directory: &Path) -> Result<bool, SetupError> {
    if directory.join("chunks").is_dir() || !directory.exists() {
        return Ok(false);
    }
    for entry in fs::read_dir(directory).map_err(SetupError::at(directory))? {
        let name = entry.map_err(SetupError::at(directory))?.file_name();
        if ![NEW_DISK, LOCK, join::FOLDER, "incoming", "lost+found"]
            .iter()
            .any(|known| name == *known)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
