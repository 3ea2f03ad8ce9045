//! The file systems of this machine.

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub use zephyrfs_runtime::files::{FileSystem, Lock, OpenFile, Space};

use super::mount;
use super::pools::Pools;

/// Turns the error for a missing file into `None`.
pub(super) fn optional<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The file systems of this machine.
#[derive(Debug, Default)]
pub(crate) struct LocalFileSystem {
    pools: Pools,
}

fn create(path: &Path) -> io::Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
}

impl FileSystem for LocalFileSystem {
    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        // Opening a pipe would block.
        self.size(path)?;
        Ok(Box::new(File::open(path)?))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        // NFS locks only files that are open for writing, which a read-only disk refuses.
        let file = create(path).or_else(|error| File::open(path).map_err(|_| error))?;
        file.try_lock()?;
        Ok(Box::new(LockedFile {
            path: path.to_owned(),
            locked: file.metadata()?,
            _file: file,
        }))
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        let found = fs::metadata(path)?;
        found
            .is_file()
            .then_some(found.len())
            .ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn revision(&self, path: &Path) -> io::Result<u64> {
        // Uses ctime, because `cp -p` can preserve mtime.
        let found = fs::metadata(path)?;
        let revision = (found.ino(), found.len(), found.ctime(), found.ctime_nsec());
        Ok(BuildHasherDefault::<DefaultHasher>::default().hash_one(revision))
    }

    fn is_link(&self, path: &Path) -> bool {
        // A bind mount has the device number of its source, so only this attribute shows it.
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{AtFlags, CWD, FileType, StatxAttributes, StatxFlags, statx};

            if let Ok(found) = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::TYPE) {
                return FileType::from_raw_mode(found.stx_mode.into()) == FileType::Symlink
                    || found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
            }
        }
        path.is_symlink()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path).or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(directory)?
            .map(|entry| Ok(entry?.file_name()))
            .collect()
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let mut space = Space::of(path)?;
        space.file_system = self.pools.id_of(path, space.file_system);
        Ok(space)
    }

    fn mount_level(&self, path: &Path) -> io::Result<usize> {
        mount::level(path)
    }
}

#[derive(Debug)]
struct LockedFile {
    path: PathBuf,
    locked: Metadata,
    _file: File,
}

impl Lock for LockedFile {
    fn is_in_place(&self) -> bool {
        fs::metadata(&self.path)
            .is_ok_and(|found| (found.dev(), found.ino()) == (self.locked.dev(), self.locked.ino()))
    }
}
