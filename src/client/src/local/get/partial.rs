//! Incomplete local files. They get their final name when they are complete.

use std::ffi::OsStr;
use std::fs::{File, Metadata, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use rustix::io::Errno;
use tempfile::TempPath;
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::FileAttributes;
use zephyrfs_runtime::shared_syncs::SharedSync;

use super::durable_names::sync_folder;
use crate::content::attributes::{self, if_possible, safe_mode, set_mode};

/// Start of the names of incomplete files.
pub(super) const PREFIX: &str = ".zephyrfs-get-";

const PRIVATE: u32 = 0o600;

/// Returns true if this is the name of an incomplete file.
pub(crate) fn is_partial(name: &OsStr) -> bool {
    let digits = name.as_encoded_bytes().strip_prefix(PREFIX.as_bytes());
    digits.is_some_and(|digits| digits.len() == 32 && digits.iter().all(u8::is_ascii_hexdigit))
}

/// An incomplete file. It is deleted when it is dropped.
#[derive(Debug)]
pub(super) struct Partial {
    /// Before `file`, so that it is deleted while it is locked.
    temporary: TempPath,
    pub(super) file: File,
    path: PathBuf,
    replaced: Option<Box<Metadata>>,
    /// The next command would find it.
    is_resumable: bool,
    /// Length of the content that an interrupted command has left.
    pub(super) resumed: u64,
}

impl Partial {
    /// Opens the incomplete file for `path`. It may have content from an interrupted command. A file that `has_mode`
    /// of its own is private until it is complete.
    pub(super) fn open(
        path: &Path,
        size: u64,
        replaced: Option<Metadata>,
        may_resume: bool,
        has_mode: bool,
    ) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        let named = |digest: &[u8; 32]| {
            path.with_file_name(format!("{PREFIX}{}", &blake3::Hash::from(*digest).to_hex()[..32]))
        };
        // With the inode of the folder, the name differs from those that were copied here from elsewhere.
        let mut name = blake3::Hasher::new();
        name.update(&path.with_file_name("").metadata()?.ino().to_le_bytes());
        name.update(path.file_name().unwrap_or_default().as_encoded_bytes());
        let mut temporary = named(name.finalize().as_bytes());
        let is_private = replaced.as_ref().is_some_and(Metadata::is_file);
        let mut options = File::options();
        options
            .read(true)
            .write(true)
            .mode(if is_private || has_mode { PRIVATE } else { 0o666 });
        let resumable = if may_resume {
            claim(&options, &temporary)
        } else {
            None
        };
        let is_resumable = resumable.is_some();
        let file = match resumable {
            Some(file) => file,
            None => {
                temporary = named(&rand::random());
                options.create_new(true).open(&temporary)?
            }
        };
        let mut partial = Self {
            temporary: TempPath::try_from_path(temporary)?,
            file,
            path,
            replaced: replaced.map(Box::new),
            is_resumable,
            resumed: 0,
        };
        let found = partial.file.metadata()?;
        if is_private
            && let Some(replaced) = &partial.replaced
            && found.mode() & !replaced.mode() & 0o077 != 0
        {
            set_mode(&partial.file, PRIVATE)?;
        }
        if found.len() > size {
            partial.file.set_len(size)?;
        }
        partial.resumed = found.len().min(size);
        Ok(partial)
    }

    /// Keeps the content for the next command, if there is any.
    pub(super) fn keep(mut self) {
        let has_content = self.file.metadata().is_ok_and(|found| found.len() > 0);
        self.temporary.disable_cleanup(self.is_resumable && has_content);
    }

    /// Gives the complete file its owner, mode and time. With `takes_mode`, the stored mode also applies instead of that of
    /// a replaced file.
    pub(super) fn set_attributes(&self, stored: Option<&FileAttributes>, takes_mode: bool) -> io::Result<()> {
        let replaced = self.replaced.as_ref().filter(|replaced| replaced.is_file());
        if let Some(replaced) = replaced {
            let mode = match stored {
                Some(stored) if takes_mode => safe_mode(stored),
                _ => replaced.mode(),
            };
            let group = Some(replaced.gid());
            let owned =
                fchown(&self.file, Some(replaced.uid()), group).or_else(|_| fchown(&self.file, None, group));
            let has_group = owned.is_ok() || self.file.metadata()?.gid() == replaced.gid();
            // Another group gets no more than all users had, and new content does not inherit setuid.
            let allowed = if has_group {
                0o777
            } else {
                0o707 | (mode & 0o7) << 3
            };
            #[cfg(target_os = "linux")]
            copy_acl(&self.path, &self.file)?;
            // Without modes, the file has the same permissions as the one that it replaces.
            if_possible(set_mode(&self.file, mode & allowed))?;
        }
        if let Some(stored) = stored {
            attributes::restore(&self.file, stored, replaced.is_none())?;
        }
        Ok(())
    }

    /// Gives the complete file its name. Fails if a file has appeared or changed there in the meantime, unless `may_replace`.
    pub(super) fn finish(self, may_replace: bool, shared: &SharedSync) -> io::Result<()> {
        shared.or_own(|| self.file.sync_all())?;
        let stamp = |found: &Metadata| (found.ino(), found.len(), found.ctime(), found.ctime_nsec());
        let is_as_found = |old: &Metadata| {
            self.path
                .symlink_metadata()
                .is_ok_and(|now| stamp(&now) == stamp(old))
        };
        if !may_replace && !self.replaced.as_deref().is_some_and(is_as_found) {
            return rename_unless_taken(self.temporary, &self.path);
        }
        // Without a journal, the disk may still have the old entry when another file gets its inode. An open file keeps it.
        let old = self
            .replaced
            .filter(|replaced| replaced.is_file())
            .map(|_| open_without_following(File::options().read(true), &self.path));
        self.temporary.persist(&self.path)?;
        if old.is_some() {
            sync_folder(&self.path.with_file_name(""))?;
        }
        Ok(())
    }
}

/// Renames a file. Fails with `AlreadyExists` if the name is taken.
fn rename_unless_taken(temporary: TempPath, path: &Path) -> io::Result<()> {
    let temporary = match temporary.persist_noclobber(path) {
        Err(failed) if is_unsupported(&failed.error) => failed.path,
        renamed => return Ok(renamed?),
    };
    // Without `RENAME_NOREPLACE` and hard links, this takes two steps, as in `mv -n`. Reserving the name with an empty file
    // would leave that behind after a crash.
    match path.symlink_metadata() {
        Ok(_) => Err(ErrorKind::AlreadyExists.into()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(temporary.persist(path)?),
        Err(error) => Err(error),
    }
}

/// Returns true if an attempt to create a link shows that the file system has no links of this kind.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    errno.is_some_and(|errno| [Errno::PERM, Errno::NOSYS, Errno::NOTSUP, Errno::OPNOTSUPP].contains(&errno))
}

#[cfg(target_os = "linux")]
const ACL: &str = "system.posix_acl_access";

/// With an ACL, the group bits of the mode are only its mask. Without it, they would let the whole group in.
#[cfg(target_os = "linux")]
fn copy_acl(from: &Path, to: &File) -> io::Result<()> {
    use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, lgetxattr};

    let mut acl = vec![0; 64 << 10];
    let copied = match lgetxattr(from, ACL, &mut acl[..]) {
        Ok(length) => return Ok(fsetxattr(to, ACL, &acl[..length], XattrFlags::empty())?),
        // The new file may have inherited one from its folder.
        Err(Errno::NODATA) => fremovexattr(to, ACL),
        Err(error) => Err(error),
    };
    match copied {
        Ok(()) | Err(Errno::NODATA | Errno::NOTSUP | Errno::NOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Creates and locks a file, or one that an interrupted command of this user has left. `None` if anything else has the name.
fn claim(options: &OpenOptions, path: &Path) -> Option<File> {
    let created = options.clone().create_new(true).open(path);
    let is_new = created.is_ok();
    let file = created
        .or_else(|_| open_without_following(&mut options.clone(), path))
        .ok()?;
    let is_exclusive = match file.try_lock() {
        Ok(()) => true,
        Err(TryLockError::WouldBlock) => false,
        // Without locks, no other command takes it over.
        Err(TryLockError::Error(_)) => is_new,
    };
    let found = file.metadata().ok()?;
    let is_own = is_new
        || (found.is_file() && found.nlink() == 1 && found.uid() == rustix::process::geteuid().as_raw());
    if !is_exclusive || !is_own {
        return None;
    }
    // Another command may have completed it before the lock.
    let still_has_name = is_same_file(&found, &path.symlink_metadata().ok()?);
    if still_has_name { Some(file) } else { None }
}

/// Opens a file unless it is a link, and without waiting if it is a pipe.
pub(super) fn open_without_following(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    options
        .custom_flags((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed())
        .open(path)
}

pub(super) fn is_same_file(one: &Metadata, other: &Metadata) -> bool {
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

pub(super) fn cannot_write(path: &Path, mut error: io::Error) -> ClientError {
    // The file systems of Windows refuse a name with errors that do not mention it.
    let may_be_name = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput);
    let is_reserved = |character: &char| character.is_ascii_control() || r#""*:<>?\|"#.contains(*character);
    if may_be_name && let Some(character) = path.to_string_lossy().chars().find(is_reserved) {
        let reason = format!("{error}; file systems such as exFAT do not allow {character:?} in a name");
        error = io::Error::new(error.kind(), reason);
    }
    ClientError::io(format!("write {}", path.display()), error)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write as _;
    use std::path::Path;

    use super::{Partial, SharedSync};

    fn written(path: &Path, content: &str) -> Partial {
        let mut partial = Partial::open(path, content.len() as u64, None, true, false).unwrap();
        partial.file.write_all(content.as_bytes()).unwrap();
        partial
    }

    #[test]
    fn interrupted_file_is_continued_and_shortened() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x".repeat(255));
        written(&path, "abcdef").keep();
        Partial::open(&path, 4, None, true, false)
            .unwrap()
            .finish(false, &SharedSync::default())
            .unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"abcd");
        assert_eq!(folder.path().read_dir().unwrap().count(), 1);
    }

    #[test]
    fn concurrent_commands_neither_mix_nor_replace_their_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let first = written(&path, "first");
        let second = written(&path, "2nd");
        first.finish(false, &SharedSync::default()).unwrap();
        second.finish(false, &SharedSync::default()).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"first");
        assert_eq!(folder.path().read_dir().unwrap().count(), 1);
    }

    #[test]
    fn link_with_the_temporary_name_is_left_alone() {
        for is_hard in [false, true] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("file");
            let own = folder.path().join("own");
            fs::write(&own, "mine").unwrap();
            let name = written(&path, "").temporary.to_path_buf();
            let link = if is_hard {
                fs::hard_link
            } else {
                std::os::unix::fs::symlink
            };
            link(&own, &name).unwrap();
            written(&path, "other")
                .finish(false, &SharedSync::default())
                .unwrap();
            assert_eq!(fs::read(&name).unwrap(), b"mine");
            assert_eq!(fs::read(&path).unwrap(), b"other");
        }
    }
}
