//! Local files to store.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use bytesize::ByteSize;
use tokio::task::spawn_blocking;
use walkdir::WalkDir;

use super::super::chunking;
use super::super::network::MAX_CHUNK;
use crate::exit::CliError;

/// Size of chunks, unless the file would have more than [`MANY_CHUNKS`].
const CHUNK_SIZE: u64 = 4 << 20;
const MANY_CHUNKS: u64 = 8_192;

/// A file to store.
#[derive(Debug, Clone)]
pub(super) struct LocalFile {
    pub(super) path: PathBuf,
    /// `None` for the hash of the content.
    id: Option<String>,
    pub(super) size: u64,
}

/// Files that were found.
#[derive(Debug)]
pub(super) struct FoundFiles {
    /// Start of the ids, if it is a folder.
    pub(super) folder: Option<String>,
    pub(super) files: Vec<LocalFile>,
    /// Links, devices and others that cannot be stored.
    pub(super) skipped: Vec<PathBuf>,
}

/// A file whose content is known.
#[derive(Debug, Clone)]
pub(super) struct HashedFile {
    pub(super) path: PathBuf,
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

/// Finds the files at `path`. `id` is the id of a single file, or the start of the ids in a folder.
pub(super) fn find(path: &Path, id: Option<&str>) -> Result<FoundFiles, CliError> {
    let local = |error: &dyn ToString| {
        CliError::Local(format!("cannot read {}: {}", path.display(), error.to_string()))
    };
    let metadata = fs::metadata(path).map_err(|error| local(&error))?;
    if !metadata.is_dir() {
        return Ok(FoundFiles {
            folder: None,
            files: vec![LocalFile {
                path: path.to_owned(),
                id: id.map(str::to_owned),
                size: metadata.len(),
            }],
            skipped: Vec::new(),
        });
    }
    let folder = match id {
        Some(id) => id.trim_end_matches('/').to_owned(),
        None => {
            let whole = fs::canonicalize(path).map_err(|error| local(&error))?;
            let name = whole
                .file_name()
                .and_then(|name| name.to_str())
                .map(str::to_owned);
            name.ok_or_else(|| {
                CliError::Local(format!("{} has no name; choose one with --id", path.display()))
            })?
        }
    };
    let (mut files, mut skipped) = (Vec::new(), Vec::new());
    for entry in WalkDir::new(path).sort_by_file_name() {
        let entry = entry.map_err(|error| local(&error))?;
        if entry.file_type().is_dir() {
            continue;
        }
        if !entry.file_type().is_file() {
            skipped.push(entry.into_path());
            continue;
        }
        let size = entry.metadata().map_err(|error| local(&error))?.len();
        let below = relative(path, entry.path())?;
        files.push(LocalFile {
            id: Some(format!("{folder}/{below}")),
            path: entry.into_path(),
            size,
        });
    }
    Ok(FoundFiles {
        folder: Some(folder),
        files,
        skipped,
    })
}

/// Returns the path below a folder, with slashes.
fn relative(folder: &Path, path: &Path) -> Result<String, CliError> {
    let below = path.strip_prefix(folder).unwrap_or(path);
    let names = below.components().map(|component| match component {
        Component::Normal(name) => name.to_str(),
        _ => None,
    });
    let names: Option<Vec<&str>> = names.collect();
    names
        .map(|names| names.join("/"))
        .ok_or_else(|| CliError::Local(format!("{} has no valid UTF-8 name; rename it", path.display())))
}

/// Reads a file and hashes its chunks.
pub(super) async fn hash(file: LocalFile, chunk_size: Option<ByteSize>) -> Result<HashedFile, CliError> {
    let hashed = spawn_blocking(move || {
        let chunk_size = chunk_size.unwrap_or_else(|| ByteSize::b(chunk_size_for(file.size)));
        let content = chunking::read(&file.path, chunk_size, |_, _| {});
        let content = content.map_err(|error| CliError::Local(error.to_string()))?;
        let chunks = content.chunks.iter().zip(0..).map(|(chunk, index)| LocalChunk {
            hash: chunk.hash.to_string(),
            offset: index * chunk_size.as_u64(),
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
            hash,
        })
    });
    hashed.await.map_err(|error| CliError::Local(error.to_string()))?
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
pub(super) async fn read(path: &Path, chunk: &LocalChunk) -> Result<Bytes, CliError> {
    let (path, offset, size) = (path.to_owned(), chunk.offset, chunk.size);
    let content = spawn_blocking(move || {
        let mut content = vec![0; usize::try_from(size).unwrap_or_default()];
        let read = fs::File::open(&path).and_then(|file| file.read_exact_at(&mut content, offset));
        let problem = |error| CliError::Local(format!("cannot read {} again: {error}", path.display()));
        read.map(|()| Bytes::from(content)).map_err(problem)
    });
    content
        .await
        .map_err(|error| CliError::Local(error.to_string()))?
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{CHUNK_SIZE, chunk_size_for, find};

    #[test]
    fn files_of_a_folder_are_named_by_their_path() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("a/b")).unwrap();
        for name in ["top", "a/one", "a/b/ü"] {
            fs::write(folder.path().join(name), name).unwrap();
        }
        std::os::unix::fs::symlink("top", folder.path().join("link")).unwrap();
        let found = find(folder.path(), Some("photos/")).unwrap();
        let ids: Vec<_> = found.files.iter().filter_map(|file| file.id.as_deref()).collect();
        assert_eq!(ids, ["photos/a/b/ü", "photos/a/one", "photos/top"]);
        assert_eq!(found.skipped, [folder.path().join("link")]);
        let name = folder.path().file_name().unwrap().to_str();
        assert_eq!(find(folder.path(), None).unwrap().folder.as_deref(), name);
        assert!(find(&folder.path().join("missing"), None).is_err());
    }

    #[test]
    fn large_files_have_larger_chunks() {
        assert_eq!(chunk_size_for(0), CHUNK_SIZE);
        assert_eq!(chunk_size_for(1 << 30), CHUNK_SIZE);
        assert_eq!(chunk_size_for(40 << 30), 2 * CHUNK_SIZE);
        assert_eq!(chunk_size_for(1 << 50), 8 * CHUNK_SIZE);
    }
}
