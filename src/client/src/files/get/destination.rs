//! Chooses the local path of a file, and decides what may be replaced there. Names come from other users.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use super::content::Content;
use super::partial::{Partial, cannot_write, is_same_file, open_without_following};
use crate::TransferError;

/// The local place of a file.
#[derive(Debug, Clone)]
pub(super) struct Destination {
    /// The path that the user named. Links in it are followed.
    base: PathBuf,
    /// The names below it. They are never followed through links.
    below: Vec<String>,
    pub(super) may_replace: bool,
    pub(super) may_resume: bool,
}

/// An open destination.
pub(super) enum Target {
    /// A file that has all chunks already.
    Unchanged(File),
    /// A file with other content that may not be replaced.
    Occupied,
    Partial(Partial),
    /// A pipe, a device, or a descriptor of the caller.
    Stream(File),
}

impl Destination {
    /// Returns the place of a single file. In a folder, it keeps its name.
    pub(super) fn of_file(to: &Path, name: &str, id: &str) -> Result<Self, TransferError> {
        if !to.is_dir() && !to.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Ok(Self {
                base: to.to_owned(),
                below: Vec::new(),
                may_replace: true,
                may_resume: true,
            });
        }
        let name = if name.is_empty() { id } else { name };
        let found = Self::below(to, name).filter(|found| found.below.len() == 1);
        let found = found.ok_or_else(|| TransferError::UnnamedFile(to.to_owned()))?;
        // Then the user has typed the name.
        Ok(Self {
            may_replace: id.rsplit('/').next() == Some(name),
            ..found
        })
    }

    /// Returns the place of a file of a folder.
    pub(super) fn in_folder(to: &Path, folder: &str, id: &str) -> Result<Self, TransferError> {
        let name = id
            .strip_prefix(folder.trim_end_matches('/'))
            .and_then(|rest| rest.strip_prefix('/'));
        name.and_then(|name| Self::below(to, name))
            .ok_or_else(|| TransferError::Invalid("its id is no valid path".to_owned()))
    }

    /// Returns `None` if a name leaves its folder, or is another spelling of a path.
    fn below(base: &Path, name: &str) -> Option<Self> {
        let below = name
            .split('/')
            .map(|part| (!matches!(part, "" | "." | "..")).then(|| part.to_owned()));
        Some(Self {
            base: base.to_owned(),
            below: below.collect::<Option<_>>()?,
            may_replace: false,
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
        is_same_file(&stdout.metadata().ok()?, &self.base.metadata().ok()?).then_some(stdout)
    }

    pub(super) fn open(&self, content: &Content) -> Result<Target, TransferError> {
        let opened = match self.below.split_last() {
            None => self.open_base(content),
            Some((_, folders)) => self
                .create_folders(folders)
                .and_then(|()| self.open_file(&self.path(), content)),
        };
        opened.map_err(|error| cannot_write(&self.path(), error))
    }

    fn open_base(&self, content: &Content) -> io::Result<Target> {
        let path = &self.base;
        if let Some(stdout) = self.stdout() {
            return Ok(Target::Stream(stdout));
        }
        if existing(path)?.is_none() {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            return self.open_file(path, content);
        }
        let is_file = path.metadata()?.is_file();
        if is_file
            && !["/dev/fd", "/dev/stderr", "/proc"]
                .iter()
                .any(|descriptors| path.starts_with(descriptors))
        {
            return self.open_file(&path.canonicalize()?, content);
        }
        File::options()
            .write(true)
            .append(is_file)
            .open(path)
            .map(Target::Stream)
    }

    fn create_folders(&self, names: &[String]) -> io::Result<()> {
        let mut path = self.base.clone();
        fs::create_dir_all(&path)?;
        for name in names {
            path.push(name);
            match fs::create_dir(&path) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                Err(_) if !path.symlink_metadata()?.is_dir() => {
                    return Err(io::Error::other(format!(
                        "{name} is a link or a file instead of a folder; move it away"
                    )));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    fn open_file(&self, path: &Path, content: &Content) -> io::Result<Target> {
        let found = existing(path)?;
        if let Some(found) = &found {
            if !found.is_file() && !found.is_symlink() {
                return Err(io::Error::other(
                    "it exists and is not a regular file; move it away",
                ));
            }
            if let Ok(file) = open_without_following(File::options().read(true), path)
                && content.is_in(&file)
            {
                return Ok(Target::Unchanged(file));
            }
            if !self.may_replace {
                return Ok(Target::Occupied);
            }
        }
        Partial::open(path, content.size, found, self.may_resume).map(Target::Partial)
    }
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
        let in_folder = |id| Destination::in_folder(Path::new("/to"), "a", id);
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
        let of_file = |to: &str, name| Destination::of_file(&folder.path().join(to), name, "i");
        for (to, name, path, may_replace) in [
            ("", "n", "n", false),
            ("", "", "i", true),
            ("new/", "i", "new/i", true),
            ("new", "../n", "new", true),
        ] {
            let found = of_file(to, name).unwrap();
            assert_eq!(
                (found.path(), found.may_replace),
                (folder.path().join(path), may_replace)
            );
        }
        for name in ["../n", "/etc/passwd", "a/b", ".."] {
            assert!(of_file("", name).is_err(), "{name}");
        }
    }
}
