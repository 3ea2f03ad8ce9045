//! Local files to store.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use walkdir::WalkDir;
use zephyrfs_runtime::panics::blocking;

use crate::MAX_CHUNK;
use crate::TransferError;
use crate::files::chunking;

/// Size of chunks, unless the file would have more than [`MANY_CHUNKS`].
const CHUNK_SIZE: u64 = 4 << 20;
const MANY_CHUNKS: u64 = 8_192;

/// A file to store.
#[derive(Debug, Clone)]
pub(super) struct LocalFile {
    pub(super) path: PathBuf,
    /// Content in memory. With it, `path` is only a name.
    bytes: Option<Bytes>,
    /// `None` for the hash of the content.
    id: Option<String>,
    pub(super) size: u64,
}

/// A local file, or the files of a folder.
#[derive(Debug)]
pub struct LocalFiles {
    /// Start of the ids, if it is a folder.
    pub(super) folder: Option<String>,
    pub(super) files: Vec<LocalFile>,
    /// Links, devices and others that cannot be stored.
    pub skipped: Vec<PathBuf>,
}

/// A file whose content is known.
#[derive(Debug, Clone)]
pub(super) struct HashedFile {
    pub(super) path: PathBuf,
    /// Content in memory. With it, `path` is only a name.
    bytes: Option<Bytes>,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) size: u64,
    pub(super) hash: String,
    pub(super) chunks: Arc<[LocalChunk]>,
}

/// A part of a local file.
#[derive(Debug, Clone)]
pub(super) struct LocalChunk {
    /// Id and hash.
    pub(super) hash: String,
    pub(super) offset: u64,
    pub(super) size: u64,
}

impl HashedFile {
    /// Returns a file with the same content, which keeps the chunks until they replace those of this file. Its id depends
    /// only on that of this file, so an interrupted command leaves at most one.
    pub(super) fn temporary(&self) -> Self {
        Self {
            id: format!("put-{}", &blake3::hash(self.id.as_bytes()).to_hex()[..32]),
            name: format!("{} (being replaced)", self.name),
            ..self.clone()
        }
    }
}

impl LocalFiles {
    pub(super) fn in_memory(id: &str, content: Bytes) -> Self {
        Self::single(id.as_ref(), Some(id), content.len() as u64, Some(content))
    }

    fn single(path: &Path, id: Option<&str>, size: u64, bytes: Option<Bytes>) -> Self {
        let (path, id) = (path.to_owned(), id.map(str::to_owned));
        Self {
            folder: None,
            files: vec![LocalFile {
                path,
                bytes,
                id,
                size,
            }],
            skipped: Vec::new(),
        }
    }

    /// Finds the files at `path`, and blocks while it does so. `id` is the id of a single file (by default its BLAKE3 hash),
    /// or the start of the ids in a folder (by default its name).
    ///
    /// # Errors
    /// `Io`, `UnnamedFolder`, or `Invalid` for a name that is not UTF-8.
    pub fn find(path: &Path, id: Option<&str>) -> Result<Self, TransferError> {
        let unreadable = |error| chunking::cannot_read(path, error);
        let metadata = fs::metadata(path).map_err(unreadable)?;
        if !metadata.is_dir() {
            return Ok(Self::single(path, id, metadata.len(), None));
        }
        let folder = match id {
            Some(id) => id.trim_end_matches('/').to_owned(),
            None => name_of(path, Path::new(&std::env::var_os("PWD").unwrap_or_default()))?,
        };
        let (mut files, mut skipped) = (Vec::new(), Vec::new());
        for entry in WalkDir::new(path).min_depth(1).sort_by_file_name() {
            let entry = entry.map_err(|error| unreadable(error.into()))?;
            if entry.file_type().is_dir() {
                continue;
            }
            if !entry.file_type().is_file() {
                skipped.push(entry.into_path());
                continue;
            }
            let size = entry.metadata().map_err(|error| unreadable(error.into()))?.len();
            let below = relative(path, entry.path())?;
            files.push(LocalFile {
                id: Some(format!("{folder}/{below}")),
                path: entry.into_path(),
                bytes: None,
                size,
            });
        }
        Ok(Self {
            folder: Some(folder),
            files,
            skipped,
        })
    }
}

/// Returns the name by which the user knows a folder. `current` is the working directory as the shell shows it.
///
/// A link keeps its own name, because that of its target could be the name of another stored folder.
fn name_of(folder: &Path, current: &Path) -> Result<String, TransferError> {
    let real = fs::canonicalize(folder).map_err(|error| chunking::cannot_read(folder, error))?;
    let typed = current.join(folder);
    // For `.` and `..`: the nearest path that is the same folder. So a wrong `current` does no harm.
    let is_same = |path: &&Path| fs::canonicalize(path).is_ok_and(|path| path == real);
    let known = || typed.ancestors().filter(is_same).find_map(Path::file_name);
    let name = folder.file_name().or_else(known).or(real.file_name());
    let name = name.and_then(|name| name.to_str()).map(str::to_owned);
    name.ok_or_else(|| TransferError::UnnamedFolder(folder.to_owned()))
}

/// Returns the path below a folder, with slashes.
fn relative(folder: &Path, path: &Path) -> Result<String, TransferError> {
    let below = path.strip_prefix(folder).unwrap_or(path);
    let names = below.components().map(|component| match component {
        Component::Normal(name) => name.to_str(),
        _ => None,
    });
    let names: Option<Vec<&str>> = names.collect();
    names.map(|names| names.join("/")).ok_or_else(|| {
        TransferError::Invalid(format!("{} has no valid UTF-8 name; rename it", path.display()))
    })
}

/// Reads a file and hashes its chunks.
pub(super) async fn hash(file: LocalFile, chunk_size: Option<u64>) -> Result<HashedFile, TransferError> {
    let hashed = blocking(move || {
        let chunk_size = chunk_size.unwrap_or_else(|| chunk_size_for(file.size));
        let content = match &file.bytes {
            Some(bytes) => chunking::of_bytes(&file.path, bytes, chunk_size)?,
            None => chunking::read(&file.path, chunk_size, |_, _| {})?,
        };
        let chunks = content.chunks.iter().zip(0..).map(|(chunk, index)| LocalChunk {
            hash: chunk.hash.to_string(),
            offset: index * chunk_size,
            size: chunk.size,
        });
        let name = file
            .path
            .file_name()
            .map(|name| name.to_string_lossy().into_owned());
        let hash = content.hash.to_string();
        Ok(HashedFile {
            id: file.id.unwrap_or_else(|| hash.clone()),
            name: name.unwrap_or_default(),
            size: content.size,
            chunks: chunks.collect(),
            path: file.path,
            bytes: file.bytes,
            hash,
        })
    });
    hashed.await?
}

/// Returns the usual size, or a larger one that keeps the number of chunks low.
fn chunk_size_for(size: u64) -> u64 {
    let mut chunk_size = CHUNK_SIZE;
    while size / chunk_size > MANY_CHUNKS && chunk_size < MAX_CHUNK {
        chunk_size *= 2;
    }
    chunk_size
}

/// Reads a chunk again.
pub(super) async fn read(file: &HashedFile, chunk: &LocalChunk) -> Result<Bytes, TransferError> {
    let (path, offset, size) = (file.path.clone(), chunk.offset, chunk.size);
    if let Some(bytes) = &file.bytes {
        return Ok(bytes.slice(offset as usize..(offset + size) as usize));
    }
    let content = blocking(move || {
        let mut content = vec![0; usize::try_from(size).unwrap_or_default()];
        let read = fs::File::open(&path).and_then(|file| file.read_exact_at(&mut content, offset));
        let problem = |error| TransferError::io(format!("read {} again", path.display()), error);
        read.map(|()| Bytes::from(content)).map_err(problem)
    });
    content.await?
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{CHUNK_SIZE, LocalFiles, chunk_size_for, name_of};

    #[test]
    fn files_of_a_folder_are_named_by_their_path() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("a/b")).unwrap();
        for name in ["top", "a/one", "a/b/ü"] {
            fs::write(folder.path().join(name), name).unwrap();
        }
        std::os::unix::fs::symlink("top", folder.path().join("link")).unwrap();
        let found = LocalFiles::find(folder.path(), Some("photos/")).unwrap();
        let ids: Vec<_> = found.files.iter().filter_map(|file| file.id.as_deref()).collect();
        assert_eq!(ids, ["photos/a/b/ü", "photos/a/one", "photos/top"]);
        assert_eq!(found.skipped, [folder.path().join("link")]);
        let name = folder.path().file_name().unwrap().to_str();
        assert_eq!(
            LocalFiles::find(folder.path(), None).unwrap().folder.as_deref(),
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
            assert_eq!((ids, found.skipped.len()), (vec![id], 0), "{path}");
        }
    }

    #[test]
    fn working_directory_has_the_name_that_the_shell_shows() {
        let folder = tempfile::tempdir().unwrap();
        let (here, link) = (std::env::current_dir().unwrap(), folder.path().join("photos"));
        std::os::unix::fs::symlink(&here, &link).unwrap();
        assert_eq!(name_of(".".as_ref(), &link).unwrap(), "photos");
        for outdated in [folder.path(), "".as_ref()] {
            assert_eq!(
                *name_of(".".as_ref(), outdated).unwrap(),
                *here.file_name().unwrap()
            );
        }
    }

    #[test]
    fn large_files_have_larger_chunks() {
        assert_eq!(chunk_size_for(0), CHUNK_SIZE);
        assert_eq!(chunk_size_for(1 << 30), CHUNK_SIZE);
        assert_eq!(chunk_size_for(40 << 30), 2 * CHUNK_SIZE);
        assert_eq!(chunk_size_for(1 << 50), 8 * CHUNK_SIZE);
    }
}
