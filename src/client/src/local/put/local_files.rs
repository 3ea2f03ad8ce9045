//! Finds the local files to store, and gives them ids.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use walkdir::WalkDir;
use zephyrfs_api_client::ClientError;

use super::exclusions::Exclusions;
use crate::catalog::folders::prefix_of;
use crate::content::attributes::Kind;
use crate::content::budget::{Budget, BudgetSizes};
use crate::content::chunking;
use crate::content::names::escape;
use crate::content::spool::Spool;
use crate::local::get::partial::is_partial;
use crate::put::source::{LocalFile, Source};

/// Bytes that one read of a stream asks for.
const READ_SIZE: usize = 256 << 10;

/// A folder that the user has named.
#[derive(Debug)]
pub(super) struct LocalFolder {
    pub(super) path: PathBuf,
    /// Start of the ids in it.
    pub(super) prefix: String,
    pub(super) exclusions: Exclusions,
    /// Ids of the entries that cannot be stored.
    pub(super) skipped: Vec<String>,
    /// Ids of the subfolders that are on another file system than their parents.
    pub(super) mount_points: Vec<String>,
}

impl LocalFolder {
    /// Returns true if a mirror must keep a stored entry that it has not found here.
    pub(super) fn spares(&self, id: &str) -> bool {
        let is_skipped = |other: &String| {
            id.strip_prefix(other.trim_end_matches('/'))
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.exclusions
            .contains(id.get(self.prefix.len()..).unwrap_or_default())
            || self.skipped.iter().any(is_skipped)
    }
}

/// Local files and folders.
#[derive(Debug, Default)]
pub struct LocalFiles {
    pub(super) folders: Vec<LocalFolder>,
    pub(super) files: Vec<LocalFile>,
    /// Entries of folders that could not be read.
    pub(super) failures: Vec<(String, ClientError)>,
    /// Devices, pipes, sockets and incomplete downloads, which are not stored.
    pub skipped: Vec<PathBuf>,
    /// See [`Self::with_literal_id`].
    pub(super) has_literal_id: bool,
}

impl LocalFiles {
    pub(super) fn in_memory(id: &str, content: Bytes) -> Self {
        Self::single(
            id.as_ref(),
            Some(id.to_owned()),
            content.len() as u64,
            Source::Memory(content),
        )
        .with_literal_id()
    }

    fn single(path: &Path, id: Option<String>, size: u64, source: Source) -> Self {
        let path = path.to_owned();
        Self {
            files: vec![LocalFile {
                path,
                source,
                id,
                size,
            }],
            ..Self::default()
        }
    }

    /// Reads a stream to its end, and blocks while it does so. The content waits in a temporary file, because an upload begins
    /// with its hashes. The id is by default its BLAKE3 hash.
    ///
    /// # Errors
    /// `Io`.
    pub fn from_reader(reader: impl Read, id: Option<&str>) -> Result<Self, ClientError> {
        let mut content = Spool::new(&Budget::new(BudgetSizes::COMMAND), u64::MAX);
        if let Err(error) = io::copy(&mut BufReader::with_capacity(READ_SIZE, reader), &mut content) {
            let action = format!("copy the input to {} (TMPDIR)", std::env::temp_dir().display());
            return Err(ClientError::io(action, error));
        }
        Ok(Self::spooled(content, id))
    }

    pub(super) fn spooled(content: Spool, id: Option<&str>) -> Self {
        let name = id.unwrap_or("stdin");
        let size = content.size();
        Self::single(
            name.as_ref(),
            id.map(str::to_owned),
            size,
            Source::Spool(Arc::new(content)),
        )
    }

    /// Finds the files at `path`, and blocks while it does so. `id` is the id of a single file (by default its BLAKE3 hash),
    /// or the start of the ids in a folder (by default its name).
    ///
    /// # Errors
    /// `Io` or `UnnamedFolder`. Entries of a folder that cannot be read fail when it is stored.
    pub fn find(path: &Path, id: Option<&str>) -> Result<Self, ClientError> {
        Self::find_except(path, id, &Exclusions::default()).map(Self::with_literal_id)
    }

    /// Like [`Self::find`], but the file or folder keeps its name in a stored folder.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub fn find_for(path: &Path, folder: &str, exclusions: &Exclusions) -> Result<Self, ClientError> {
        Self::find_except(path, Some(&format!("{folder}{}", own_name(path)?)), exclusions)
    }

    /// Like [`Self::find`], without some entries of a folder.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub fn find_except(path: &Path, id: Option<&str>, exclusions: &Exclusions) -> Result<Self, ClientError> {
        let metadata = fs::metadata(path).map_err(|error| chunking::cannot_read(path, error))?;
        if !metadata.is_dir() {
            return Ok(Self::single(
                path,
                id.map(str::to_owned),
                metadata.len(),
                Source::FileSystem(Kind::File),
            ));
        }
        // A pattern for all of the folder, such as `data/**`, is meant for an inner one with the same name.
        let root = path
            .file_name()
            .map(escape)
            .filter(|root| !path.as_os_str().as_encoded_bytes().ends_with(b"/") && !exclusions.empties(root));
        let exclusions = &exclusions.below(root);
        let mut folder = LocalFolder {
            prefix: prefix_of(&id.map_or_else(|| own_name(path), |id| Ok(id.to_owned()))?),
            exclusions: exclusions.clone(),
            path: path.to_owned(),
            skipped: Vec::new(),
            mount_points: Vec::new(),
        };
        let mut found = Self::single(
            path,
            Some(folder.prefix.clone()),
            0,
            Source::FileSystem(Kind::Folder),
        );
        let below = |entry: &walkdir::DirEntry| {
            let name = escape(
                entry
                    .path()
                    .strip_prefix(path)
                    .unwrap_or(entry.path())
                    .as_os_str(),
            );
            if entry.file_type().is_dir() {
                name + "/"
            } else {
                name
            }
        };
        // The devices of the folders on the way to the latest entry.
        let mut devices = vec![metadata.dev()];
        let walk = WalkDir::new(path).min_depth(1).sort_by_file_name().into_iter();
        for entry in walk.filter_entry(|entry| !exclusions.contains(&below(entry))) {
            match entry.and_then(|entry| Ok((entry.metadata()?, entry))) {
                Ok((metadata, entry)) => {
                    let id = format!("{}{}", folder.prefix, below(&entry));
                    if metadata.is_dir() {
                        devices.truncate(entry.depth());
                        if devices.last() != Some(&metadata.dev()) {
                            folder.mount_points.push(id.clone());
                        }
                        devices.push(metadata.dev());
                    }
                    let (kind, size) = match metadata.file_type() {
                        kind if kind.is_dir() => (Kind::Folder, 0),
                        kind if kind.is_symlink() => (Kind::Link, 0),
                        kind if kind.is_file() && !is_partial(entry.file_name()) => {
                            (Kind::File, metadata.len())
                        }
                        _ => {
                            folder.skipped.push(id);
                            found.skipped.push(entry.into_path());
                            continue;
                        }
                    };
                    found.files.push(LocalFile {
                        path: entry.into_path(),
                        source: Source::FileSystem(kind),
                        id: Some(id),
                        size,
                    });
                }
                Err(error) => {
                    let failed = error.path().unwrap_or(path).to_owned();
                    let name = escape(failed.strip_prefix(path).unwrap_or(&failed).as_os_str());
                    folder.skipped.push(format!("{}{name}", folder.prefix));
                    let cause = error
                        .into_io_error()
                        .unwrap_or_else(|| io::Error::other("the folder contains itself"));
                    found.failures.push((
                        failed.display().to_string(),
                        chunking::cannot_read(&failed, cause),
                    ));
                }
            }
        }
        found.folders.push(folder);
        Ok(found)
    }

    /// Lets a single file have its id even if, as a path, it would clash with a stored file or folder.
    #[must_use]
    pub fn with_literal_id(self) -> Self {
        Self {
            has_literal_id: self.folders.is_empty(),
            ..self
        }
    }

    /// Combines the results of several searches. One that has failed is reported when the others are stored.
    ///
    /// # Errors
    /// `Invalid` if two of them would be stored under the same id.
    pub fn combine(
        all: impl IntoIterator<Item = (PathBuf, Result<Self, ClientError>)>,
    ) -> Result<Self, ClientError> {
        let mut combined = Self::default();
        let mut ids = BTreeSet::new();
        for (path, found) in all {
            let found = found.unwrap_or_else(|error| Self {
                failures: vec![(path.display().to_string(), error)],
                ..Self::default()
            });
            if let Some(id) = found.files.first().and_then(|top| top.id.as_deref())
                && !ids.insert(prefix_of(id))
            {
                return Err(ClientError::Invalid(format!(
                    "{} and an earlier path would both be stored as {id}; store them separately",
                    path.display()
                )));
            }
            combined.folders.extend(found.folders);
            combined.files.extend(found.files);
            combined.failures.extend(found.failures);
            combined.skipped.extend(found.skipped);
        }
        Ok(combined)
    }

    /// Returns the ids of the folders that were named, without a slash at the end.
    pub fn folders(&self) -> impl Iterator<Item = &str> {
        self.folders
            .iter()
            .map(|folder| folder.prefix.trim_end_matches('/'))
    }
}

fn own_name(path: &Path) -> Result<String, ClientError> {
    name_of(path, Path::new(&std::env::var_os("PWD").unwrap_or_default()))
}

/// Returns the name by which the user knows a folder. `current` is the working directory as the shell shows it.
///
/// A link keeps its own name, because that of its target could be the name of another stored folder.
fn name_of(folder: &Path, current: &Path) -> Result<String, ClientError> {
    let real = fs::canonicalize(folder).map_err(|error| chunking::cannot_read(folder, error))?;
    let typed = current.join(folder);
    // For `.` and `..`: the nearest path that is the same folder. So a wrong `current` does no harm.
    let is_same = |path: &&Path| fs::canonicalize(path).is_ok_and(|path| path == real);
    let known = || typed.ancestors().filter(is_same).find_map(Path::file_name);
    let name = folder.file_name().or_else(known).or(real.file_name());
    let name = name.map(escape);
    name.ok_or_else(|| ClientError::UnnamedFolder(folder.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{LocalFiles, name_of};

    #[test]
    fn files_of_a_folder_are_named_by_their_path() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("a/b")).unwrap();
        for name in ["top", "a/one", "a/b/ü"] {
            fs::write(folder.path().join(name), name).unwrap();
        }
        std::os::unix::fs::symlink("top", folder.path().join("link")).unwrap();
        std::os::unix::net::UnixListener::bind(folder.path().join("socket")).unwrap();
        let found = LocalFiles::find(folder.path(), Some("photos/")).unwrap();
        let ids: Vec<_> = found.files.iter().filter_map(|file| file.id.as_deref()).collect();
        assert_eq!(
            ids,
            [
                "photos/",
                "photos/a/",
                "photos/a/b/",
                "photos/a/b/ü",
                "photos/a/one",
                "photos/link",
                "photos/top"
            ]
        );
        assert_eq!(found.skipped, [folder.path().join("socket")]);
        let name = folder.path().file_name().unwrap().to_str();
        assert_eq!(
            LocalFiles::find(folder.path(), None).unwrap().folders[0]
                .prefix
                .strip_suffix('/'),
            name
        );
        assert!(LocalFiles::find(&folder.path().join("missing"), None).is_err());
    }

    #[test]
    fn link_to_a_folder_is_stored_under_its_own_name() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("data/sub")).unwrap();
        fs::write(folder.path().join("data/db"), "").unwrap();
        std::os::unix::fs::symlink("data", folder.path().join("photos")).unwrap();
        for (path, id) in [
            ("photos", "photos/db"),
            ("photos/", "photos/db"),
            ("data/sub/..", "data/db"),
            ("photos/sub/..", "photos/db"),
        ] {
            let found = LocalFiles::find(&folder.path().join(path), None).unwrap();
            let ids: Vec<_> = found.files.iter().filter_map(|file| file.id.as_deref()).collect();
            assert_eq!((ids[1], found.skipped.len()), (id, 0), "{path}");
        }
    }

    #[test]
    fn working_directory_has_the_name_that_the_shell_shows() {
        let folder = tempfile::tempdir().unwrap();
        let here = std::env::current_dir().unwrap();
        let link = folder.path().join("photos");
        std::os::unix::fs::symlink(&here, &link).unwrap();
        assert_eq!(name_of(".".as_ref(), &link).unwrap(), "photos");
        for outdated in [folder.path(), "".as_ref()] {
            assert_eq!(
                *name_of(".".as_ref(), outdated).unwrap(),
                *here.file_name().unwrap()
            );
        }
    }
}
