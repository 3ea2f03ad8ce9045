//! Chooses the local path of a file, and decides what may be replaced there. Names come from other users.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use tempfile::TempPath;
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::FileAttributes;

use super::marks;
use super::partial::{PREFIX, Partial, cannot_write, is_same_file, is_unsupported, open_without_following};
use super::spelling::refuse_other_spelling;
use crate::content::attributes::{self, if_possible, safe_mode, set_mode};
use crate::content::names::unescape;
use crate::get::layout::Layout;

/// Mode that lets this program fill a folder.
const WRITABLE: u32 = 0o700;

/// Returns true if another command may have created an entry just now. It may be the wanted one, so a second look is due.
pub(super) fn is_race(error: &io::Error) -> bool {
    error.kind() == ErrorKind::AlreadyExists
}

/// The local place of a file.
#[derive(Debug, Clone)]
pub(super) struct Destination {
    /// The path that the user named. Links in it are followed.
    base: PathBuf,
    /// The names below it. They are never followed through links.
    below: Vec<OsString>,
    pub(super) may_replace: bool,
    /// The stored mode applies even if there is a file or folder already.
    pub(super) takes_mode: bool,
    pub(super) may_resume: bool,
}

/// An open destination.
pub(super) enum Opened {
    /// A file that has all chunks already.
    Unchanged(File),
    /// A file with other content that may not be replaced.
    Occupied,
    /// An incomplete file to fill.
    Partial {
        partial: Partial,
        /// The file that it will replace, if that can be read.
        old: Option<File>,
    },
    /// A pipe, a device, or a descriptor of the caller.
    Stream(File),
}

impl Destination {
    /// Returns the place that the user has named.
    pub(super) fn base(to: &Path, takes_mode: bool) -> Self {
        Self {
            base: to.to_owned(),
            below: Vec::new(),
            may_replace: true,
            takes_mode,
            may_resume: true,
        }
    }

    /// Returns the place of a single file. In a folder, it keeps its name. Only files with attributes have escaped names.
    pub(super) fn of_file(to: &Path, name: &str, id: &str, is_escaped: bool) -> Result<Self, ClientError> {
        if !to.is_dir() && !to.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Ok(Self::base(to, false));
        }
        let name = if name.is_empty() { id } else { name };
        let name = name.rsplit('/').next().unwrap_or(name);
        let found = Self::below(to, name, is_escaped).filter(|found| found.below.len() == 1);
        let found = found.ok_or_else(|| ClientError::UnnamedFile(to.to_owned()))?;
        // Then the user has typed the name.
        Ok(Self {
            may_replace: id.rsplit('/').next() == Some(name),
            ..found
        })
    }

    /// Returns the place of a file of a folder.
    pub(super) fn in_folder(
        to: &Path,
        folder: &str,
        id: &str,
        is_escaped: bool,
    ) -> Result<Self, ClientError> {
        let name = id
            .strip_prefix(folder.trim_end_matches('/'))
            .and_then(|rest| rest.strip_prefix('/'));
        name.and_then(|name| Self::below(to, name, is_escaped))
            .ok_or_else(|| ClientError::Invalid("its id is no valid path".to_owned()))
    }

    /// Returns `None` if a name leaves its folder, or is another spelling of a path.
    fn below(base: &Path, name: &str, is_escaped: bool) -> Option<Self> {
        let local = |part: &str| if is_escaped { unescape(part) } else { part.into() };
        if name.split('/').any(|part| matches!(part, "" | "." | "..")) {
            return None;
        }
        Some(Self {
            base: base.to_owned(),
            below: name.split('/').map(local).collect(),
            may_replace: false,
            takes_mode: false,
            may_resume: true,
        })
    }

    pub(super) fn path(&self) -> PathBuf {
        self.below
            .iter()
            .fold(self.base.clone(), |path, name| path.join(name))
    }

    /// Returns the standard output if that is the destination.
    pub(super) fn stdout(&self) -> Option<File> {
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned().ok()?);
        let is_destination = is_same_file(&stdout.metadata().ok()?, &self.base.metadata().ok()?);
        if is_destination { Some(stdout) } else { None }
    }

    /// Opens the place of a regular file.
    pub(super) fn open(&self, layout: &Layout, has_mode: bool) -> Result<Opened, ClientError> {
        let opened = if self.below.is_empty() {
            self.open_base(layout, has_mode)
        } else {
            self.create_parents()
                .and_then(|()| self.open_file(&self.path(), layout, has_mode))
        };
        opened.map_err(|error| cannot_write(&self.path(), error))
    }

    /// Creates a folder that can be filled, and decides whether it gets the stored mode afterwards.
    pub(super) fn create_folder(mut self, stored: &FileAttributes) -> Result<Self, ClientError> {
        let path = self.path();
        let mode = safe_mode(stored);
        let mut create = || {
            self.create_parents()?;
            let found = if self.below.is_empty() {
                path.metadata().ok()
            } else {
                existing(&path)?
            };
            let Some(found) = found.filter(Metadata::is_dir) else {
                if self.may_replace && !self.below.is_empty() && existing(&path)?.is_some() {
                    fs::remove_file(&path)?;
                }
                self.takes_mode = true;
                return DirBuilder::new()
                    .mode(mode | WRITABLE)
                    .create(&path)
                    .and_then(|()| if_possible(set_mode(&self.open_folder()?, mode | WRITABLE)));
            };
            // A folder with other content, or a more private one, belongs to the user. One with this mode is from an earlier command.
            let has_stored_mode = found.mode() & 0o3777 | WRITABLE == mode | WRITABLE;
            let is_more_private = mode & !found.mode() & 0o077 != 0;
            let is_empty = || path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
            self.takes_mode = self.takes_mode || has_stored_mode || (!is_more_private && is_empty());
            if self.takes_mode {
                if_possible(fs::set_permissions(
                    &path,
                    Permissions::from_mode(mode | WRITABLE),
                ))?;
            }
            Ok(())
        };
        match create().or_else(|error| if is_race(&error) { create() } else { Err(error) }) {
            Ok(()) => Ok(self),
            Err(error) if error.kind() == ErrorKind::AlreadyExists && !self.below.is_empty() => {
                Err(ClientError::Exists(path))
            }
            Err(error) => Err(cannot_write(&path, error)),
        }
    }

    pub(super) fn finish_folder(&self, stored: &FileAttributes) -> Result<(), ClientError> {
        let restored = self
            .open_folder()
            .and_then(|folder| attributes::restore(&folder, stored, self.takes_mode));
        if_possible(restored).map_err(|error| cannot_write(&self.path(), error))
    }

    fn open_folder(&self) -> io::Result<File> {
        if self.below.is_empty() {
            return File::open(&self.base);
        }
        self.create_parents()?;
        open_without_following(File::options().read(true), &self.path())
    }

    pub(super) fn create_link(&self, id: &str, stored: &FileAttributes) -> Result<(), ClientError> {
        let path = self.path();
        let target = PathBuf::from(unescape(&stored.link_target));
        let create = || {
            self.create_parents()?;
            let mut is_ours = true;
            match existing(&path)? {
                None => make_link(&target, &path)?,
                Some(found) if found.is_symlink() && path.read_link()?.as_os_str() == target.as_os_str() => {
                    is_ours = self.may_replace
                }
                Some(found)
                    if self.below.is_empty()
                        && (self.stdout().is_some() || !found.is_file() && !found.is_symlink()) =>
                {
                    return Err(io::Error::other(format!(
                        "the stored file is a link to {}",
                        target.display()
                    )));
                }
                Some(_) if !self.may_replace && !marks::is_as_written(&path, id) => return Ok(false),
                Some(found) => {
                    // A link such as `readme -> README` must not replace its own target.
                    if !self.below.is_empty() {
                        refuse_other_spelling(&path)?;
                    }
                    self.make_way(&path, &found)?;
                    let temporary = path.with_file_name(format!("{PREFIX}{:032x}", rand::random::<u128>()));
                    make_link(&target, &temporary)?;
                    TempPath::try_from_path(temporary)?.persist(&path)?;
                }
            }
            if is_ours {
                marks::mark_link(&path, id);
            }
            attributes::restore_link(&path, stored).map(|()| true)
        };
        let created = create().or_else(|error| if is_race(&error) { create() } else { Err(error) });
        let is_created = created.map_err(|error| cannot_write(&path, error))?;
        if is_created {
            Ok(())
        } else {
            Err(ClientError::Exists(path))
        }
    }

    /// Checks that a file or link can take the place of what is there. Of folders, only an empty one gives way.
    fn make_way(&self, path: &Path, found: &Metadata) -> io::Result<()> {
        if found.is_dir() && !self.below.is_empty() {
            refuse_other_spelling(path)?;
        }
        if found.is_file()
            || found.is_symlink()
            || found.is_dir() && self.takes_mode && fs::remove_dir(path).is_ok()
        {
            return Ok(());
        }
        Err(io::Error::other(
            "it exists and is not a regular file; move it away",
        ))
    }

    fn open_base(&self, layout: &Layout, has_mode: bool) -> io::Result<Opened> {
        let path = &self.base;
        if let Some(stdout) = self.stdout() {
            return Ok(Opened::Stream(stdout));
        }
        if existing(path)?.is_none() {
            self.create_parents()?;
            return self.open_file(path, layout, has_mode);
        }
        let is_file = path.metadata()?.is_file();
        if is_file
            && !["/dev/fd", "/dev/stderr", "/proc"]
                .iter()
                .any(|descriptors| path.starts_with(descriptors))
        {
            return self.open_file(&path.canonicalize()?, layout, has_mode);
        }
        File::options()
            .write(true)
            .append(is_file)
            .open(path)
            .map(Opened::Stream)
    }

    fn create_parents(&self) -> io::Result<()> {
        let Some((_, names)) = self.below.split_last() else {
            return self.base.parent().map_or(Ok(()), fs::create_dir_all);
        };
        let mut path = self.base.clone();
        // Even a futile attempt to create a folder locks its parent.
        if !path.is_dir() {
            fs::create_dir_all(&path)?;
        }
        for name in names {
            path.push(name);
            if path.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                continue;
            }
            match fs::create_dir(&path) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                Err(_) if !path.symlink_metadata()?.is_dir() => {
                    return Err(io::Error::other(format!(
                        "{} is a link or a file instead of a folder; move it away",
                        name.display()
                    )));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    fn open_file(&self, path: &Path, layout: &Layout, has_mode: bool) -> io::Result<Opened> {
        let found = existing(path)?;
        let mut old = None;
        if let Some(found) = &found {
            self.make_way(path, found)?;
            old = match open_without_following(File::options().read(true), path) {
                Err(error) if found.is_file() && !self.may_replace => return Err(error),
                opened => opened.ok(),
            };
            if let Some(file) = old.take_if(|file| layout.is_in(file)) {
                return Ok(Opened::Unchanged(file));
            }
            if !self.may_replace && !marks::is_as_written(path, &layout.id) {
                return Ok(Opened::Occupied);
            }
        }
        let partial = Partial::open(path, layout.size, found, self.may_resume, has_mode)?;
        Ok(Opened::Partial { partial, old })
    }
}

fn make_link(target: &Path, path: &Path) -> io::Result<()> {
    symlink(target, path).map_err(|error| {
        if !is_unsupported(&error) {
            return error;
        }
        let reason = format!(
            "this file system cannot store a symbolic link (to {})",
            target.display()
        );
        io::Error::new(ErrorKind::Unsupported, reason)
    })
}

fn existing(path: &Path) -> io::Result<Option<Metadata>> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::Destination;

    #[test]
    fn names_of_others_cannot_leave_the_folder() {
        let in_folder = |id| Destination::in_folder(Path::new("/to"), "a", id, true);
        assert_eq!(in_folder("a/b/c").unwrap().path(), Path::new("/to/b/c"));
        for id in [
            "a/../x",
            "a//etc/passwd",
            "a/b/../../../x",
            "a/b/./c",
            "a/b//c",
            "a/",
            "b/c",
            "a",
        ] {
            assert!(in_folder(id).is_err(), "{id}");
        }
        let folder = tempfile::tempdir().unwrap();
        let of_file = |to: &str, name| Destination::of_file(&folder.path().join(to), name, "i", true);
        for (to, name, path, may_replace) in [
            ("", "n", "n", false),
            ("", "", "i", true),
            ("new/", "i", "new/i", true),
            ("new", "../n", "new", true),
            ("", "../n", "n", false),
            ("", "/etc/passwd", "passwd", false),
            ("", "a/i", "i", true),
        ] {
            let found = of_file(to, name).unwrap();
            assert_eq!(
                (found.path(), found.may_replace),
                (folder.path().join(path), may_replace)
            );
        }
        for name in ["..", "a/..", "a/"] {
            assert!(of_file("", name).is_err(), "{name}");
        }
    }
}
