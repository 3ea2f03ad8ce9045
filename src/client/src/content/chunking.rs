//! Hashes a file in chunks of a given size. Memory usage depends on the number of chunks, not on the file size.
//!
//! The hash of a chunk is the BLAKE3 hash of its content. The id of a chunk is its hash, too. Ids must be unique within
//! a file, so if content repeats, the ids of the later chunks are derived from the hash and the number of the
//! repetition.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek as _};
use std::path::Path;
use std::time::SystemTime;

use blake3::{Hash, Hasher};
use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::{EncryptionKey, FRAME};

use super::boundaries::{Boundaries, CONTENT_DEFINED_SIZES};

/// The highest limit that a coordinator can be configured with (`limits.max_chunks_per_file`).
const MAX_CHUNKS: u64 = 1 << 20;
const BUFFER_BYTES: usize = 128 << 10;
/// Clearing the full buffer would take longer than hashing a small file.
const FIRST_BUFFER_BYTES: usize = 8 << 10;
/// Key derivation context. It prevents collisions between ids of repeated chunks and hashes of other content.
const REPEATED_CHUNK_CONTEXT: &str =
    "zephyrfs-coordinator: id of a chunk whose content repeats within its file";

/// Description of a file's content.
#[derive(Debug, PartialEq, Eq)]
pub struct ChunkedFile {
    /// Bytes.
    pub size: u64,
    /// Hash of the complete content.
    pub hash: Hash,
    /// Chunks in file order. Empty for an empty file.
    pub chunks: Vec<Chunk>,
}

/// Description of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chunk {
    /// Unique within the file.
    pub id: Hash,
    /// Hash of its content.
    pub hash: Hash,
    /// Bytes. From [`read`], only the last chunk may be smaller than the chunk size.
    pub size: u64,
}

/// Reads the file at `path`. Calls `progress` with the number of bytes read and the file size.
///
/// # Errors
/// `Io`, `NotARegularFile`, `TooManyChunks` or `Changed`.
pub fn read(
    path: &Path,
    chunk_size: u64,
    progress: impl FnMut(u64, u64),
) -> Result<ChunkedFile, ClientError> {
    let metadata = fs::metadata(path).map_err(|source| cannot_read(path, source))?;
    let format = ChunkFormat::fixed(chunk_size, None);
    read_known(path, &metadata, format, Appends::Refuse, progress)
}

/// The form in which content is stored.
#[derive(Clone, Copy)]
pub(crate) struct ChunkFormat<'k> {
    /// Bytes of content in each chunk but the last, or else in the largest one.
    pub(crate) chunk_size: u64,
    /// The user wants boundaries that follow the content.
    pub(crate) is_content_defined: bool,
    pub(crate) key: Option<&'k EncryptionKey>,
}

impl<'k> ChunkFormat<'k> {
    pub(crate) const fn fixed(chunk_size: u64, key: Option<&'k EncryptionKey>) -> Self {
        Self {
            chunk_size,
            is_content_defined: false,
            key,
        }
    }

    /// The chunks of very large files have a fixed size nevertheless.
    pub(crate) fn follows_content(self) -> bool {
        self.is_content_defined && CONTENT_DEFINED_SIZES.contains(&self.chunk_size)
    }
}

/// The treatment of bytes that another process appends while a file is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Appends {
    Refuse,
    LeaveOut,
}

/// Like [`read`], for a file that was just looked up.
pub(crate) fn read_known(
    path: &Path,
    metadata: &Metadata,
    format: ChunkFormat<'_>,
    appends: Appends,
    mut progress: impl FnMut(u64, u64),
) -> Result<ChunkedFile, ClientError> {
    let unreadable = |source| cannot_read(path, source);
    // Check the type before opening: opening a pipe would block until there is a writer.
    require_regular(path, metadata)?;
    let mut file = File::open(path).map_err(unreadable)?;
    let before = file.metadata().map_err(unreadable)?;
    require_regular(path, &before)?;
    let format = checked(path, before.len(), format)?;
    let limited = (&mut file).take(before.len());
    let content = hash_chunks(limited, format, |read| progress(read, before.len())).map_err(unreadable)?;
    // The files of some file systems are longer than they claim.
    let excess = file.read(&mut [0]).map_err(unreadable)? as u64;
    let after = file.metadata().map_err(unreadable)?;
    let Some(change) = difference(&before, &after, content.size + excess) else {
        return Ok(content);
    };
    if appends == Appends::LeaveOut && content.size == before.len() {
        // Only a second pass can tell appending from other changes.
        file.rewind().map_err(unreadable)?;
        let again = hash_chunks((&mut file).take(content.size), format, |_| {}).map_err(unreadable)?;
        if again == content && file.metadata().map_err(unreadable)?.len() > content.size {
            return Ok(content);
        }
    }
    Err(ClientError::Changed {
        path: path.to_owned(),
        step: "read",
        change,
    })
}

/// Splits content that cannot change. `name` stands for it in errors.
pub(crate) fn of_reader(
    name: &Path,
    content: impl Read,
    size: u64,
    format: ChunkFormat<'_>,
) -> Result<ChunkedFile, ClientError> {
    let format = checked(name, size, format)?;
    hash_chunks(content, format, |_| {}).map_err(|error| cannot_read(name, error))
}

/// Like [`of_reader`], for a stretch of a stream. Unless the format has a key, it adds the content to `stream` in the same pass,
/// and the hash of the result is that of the stream so far.
pub(crate) fn of_segment(
    name: &Path,
    content: impl Read,
    size: u64,
    format: ChunkFormat<'_>,
    stream: &mut Hasher,
) -> Result<ChunkedFile, ClientError> {
    let format = checked(name, size, format)?;
    hash_chunks_into(content, format, stream, |_| {}).map_err(|error| cannot_read(name, error))
}

pub(crate) fn cannot_read(path: &Path, error: io::Error) -> ClientError {
    ClientError::io(format!("read {}", path.display()), error)
}

/// Refuses a format with which content of this size would have more chunks than any coordinator accepts.
fn checked<'k>(path: &Path, size: u64, format: ChunkFormat<'k>) -> Result<ChunkFormat<'k>, ClientError> {
    let chunk_size = format.chunk_size.max(1);
    let min_chunk_size = size.div_ceil(MAX_CHUNKS);
    if chunk_size < min_chunk_size {
        let path = path.to_owned();
        return Err(ClientError::TooManyChunks { path, min_chunk_size });
    }
    Ok(ChunkFormat { chunk_size, ..format })
}

fn require_regular(path: &Path, metadata: &Metadata) -> Result<(), ClientError> {
    if metadata.is_file() {
        return Ok(());
    }
    Err(ClientError::NotARegularFile {
        path: path.to_owned(),
        kind: if metadata.is_dir() {
            "a directory"
        } else {
            "a device, a pipe or a socket"
        },
    })
}

fn difference(before: &Metadata, after: &Metadata, read: u64) -> Option<String> {
    let modified = |metadata: &Metadata| metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH);
    if before.len() != after.len() {
        Some(format!(
            "its size was {} bytes and is now {}",
            before.len(),
            after.len()
        ))
    } else if before.len() != read {
        Some(format!("it has {} bytes, but {read} were read", before.len()))
    } else if modified(before) != modified(after) {
        Some("it was modified".to_owned())
    } else {
        None
    }
}

fn hash_chunks(
    reader: impl Read,
    format: ChunkFormat<'_>,
    progress: impl FnMut(u64),
) -> io::Result<ChunkedFile> {
    hash_chunks_into(reader, format, &mut Hasher::new(), progress)
}

fn hash_chunks_into(
    reader: impl Read,
    format: ChunkFormat<'_>,
    file_hasher: &mut Hasher,
    progress: impl FnMut(u64),
) -> io::Result<ChunkedFile> {
    let reader = Boundaries::new(reader, format);
    match format.key {
        Some(key) => split_encrypted(reader, key),
        None => split(reader, file_hasher, progress),
    }
}

/// Describes the encrypted chunks. The hash of the whole stays zero, because such a file has a seal instead.
fn split_encrypted(mut reader: Boundaries<impl Read>, key: &EncryptionKey) -> io::Result<ChunkedFile> {
    let mut file = ChunkedFile {
        size: 0,
        hash: [0; 32].into(),
        chunks: Vec::new(),
    };
    let mut frame = Vec::new();
    loop {
        let mut hasher = Hasher::new();
        let chunk_size = reader.next_size()?;
        let mut chunk = (&mut reader).take(chunk_size);
        loop {
            frame.clear();
            file.size += (&mut chunk).take(FRAME as u64).read_to_end(&mut frame)? as u64;
            hasher.update(&key.encrypt(&frame).map_err(io::Error::other)?);
            if frame.len() < FRAME {
                break;
            }
        }
        let size = hasher.count();
        if size > 0 {
            let hash = hasher.finalize();
            file.chunks.push(Chunk { id: hash, hash, size });
        }
        // The content has ended within this chunk.
        if chunk.limit() > 0 {
            return Ok(file);
        }
    }
}

fn split(
    mut reader: Boundaries<impl Read>,
    file_hasher: &mut Hasher,
    mut progress: impl FnMut(u64),
) -> io::Result<ChunkedFile> {
    let mut buffer = Vec::new();
    let mut chunks = Vec::new();
    let mut occurrences = HashMap::new();
    let mut size = 0_u64;
    loop {
        let mut hasher = Hasher::new();
        let chunk_size = reader.next_size()?;
        let is_first = file_hasher.count() == 0;
        let mut filled = 0;
        while filled < chunk_size {
            // Doubling keeps the parts aligned, which BLAKE3 needs for its full speed.
            buffer.resize(
                size.clamp(FIRST_BUFFER_BYTES as u64, BUFFER_BYTES as u64) as usize,
                0,
            );
            let room = (chunk_size - filled).min(buffer.len() as u64) as usize;
            let read = match reader.read(&mut buffer[..room]) {
                Ok(0) => break,
                Ok(read) => read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            hasher.update(&buffer[..read]);
            if !is_first {
                file_hasher.update(&buffer[..read]);
            }
            filled += read as u64;
            size += read as u64;
            progress(size);
        }
        if is_first {
            // The first chunk is the start of the file, so it is hashed only once.
            file_hasher.clone_from(&hasher);
        }
        if filled > 0 {
            let hash = hasher.finalize();
            let earlier: &mut u64 = occurrences.entry(hash).or_default();
            chunks.push(Chunk {
                id: id(hash, *earlier),
                hash,
                size: filled,
            });
            *earlier += 1;
        }
        if filled < chunk_size {
            return Ok(ChunkedFile {
                size,
                hash: file_hasher.finalize(),
                chunks,
            });
        }
    }
}

/// Returns the id of a chunk whose content occurs `earlier` times before it in the file.
fn id(hash: Hash, earlier: u64) -> Hash {
    if earlier == 0 {
        return hash;
    }
    let mut hasher = Hasher::new_derive_key(REPEATED_CHUNK_CONTEXT);
    hasher.update(hash.as_bytes());
    hasher.update(&earlier.to_le_bytes());
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::fs::OpenOptions;
    use std::io::{self, Read, Write};
    use std::time::{Duration, SystemTime};

    use super::{Appends, ChunkFormat, ChunkedFile, ClientError, hash_chunks, read, read_known};

    fn sizes(content: &ChunkedFile) -> Vec<u64> {
        content.chunks.iter().map(|chunk| chunk.size).collect()
    }

    /// Returns bytes without repeated blocks.
    fn bytes(length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        bytes
    }

    #[test]
    fn chunk_sizes_are_correct_around_multiples_of_the_chunk_size() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        for (length, expected) in [
            (0, vec![]),
            (1, vec![1]),
            (999, vec![999]),
            (1000, vec![1000]),
            (1001, vec![1000, 1]),
            (2000, vec![1000, 1000]),
            (2999, vec![1000, 1000, 999]),
        ] {
            let bytes = bytes(length);
            std::fs::write(&path, &bytes).unwrap();
            let content = read(&path, 1000, |_, _| {}).unwrap();
            assert_eq!(sizes(&content), expected, "{length}");
            assert_eq!(content.size, length as u64);
            assert_eq!(content.hash, blake3::hash(&bytes));
            for (chunk, part) in content.chunks.iter().zip(bytes.chunks(1000)) {
                assert_eq!(chunk.hash, blake3::hash(part));
                assert_eq!(chunk.id, chunk.hash);
            }
        }
    }

    #[test]
    fn chunks_can_be_larger_than_the_buffer() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let bytes = bytes((5 << 20) + 3);
        std::fs::write(&path, &bytes).unwrap();
        let mut last = (0, 0);
        let content = read(&path, (2 << 20) + 1, |read, total| last = (read, total)).unwrap();
        assert_eq!(sizes(&content), [(2 << 20) + 1, (2 << 20) + 1, (1 << 20) + 1]);
        assert_eq!(
            content.chunks[1].hash,
            blake3::hash(&bytes[(2 << 20) + 1..(4 << 20) + 2])
        );
        assert_eq!(last, (bytes.len() as u64, bytes.len() as u64));
    }

    #[test]
    fn short_and_interrupted_reads_do_not_change_the_result() {
        struct SlowReader<'b>(&'b [u8], bool);
        impl Read for SlowReader<'_> {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                self.1 = !self.1;
                if self.1 {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                let length = buffer.len().min(7);
                self.0.read(&mut buffer[..length])
            }
        }
        let bytes = bytes(1000);
        let expected = hash_chunks(bytes.as_slice(), ChunkFormat::fixed(64, None), |_| {}).unwrap();
        assert_eq!(
            hash_chunks(SlowReader(&bytes, false), ChunkFormat::fixed(64, None), |_| {}).unwrap(),
            expected
        );
    }

    #[test]
    fn repeated_chunks_have_the_same_hash_but_unique_ids() {
        let content = hash_chunks([b'x'; 1000].as_slice(), ChunkFormat::fixed(100, None), |_| {}).unwrap();
        let ids: HashSet<_> = content.chunks.iter().map(|chunk| chunk.id).collect();
        assert_eq!(ids.len(), 10);
        let hash = blake3::hash(&[b'x'; 100]);
        assert!(content.chunks.iter().all(|chunk| chunk.hash == hash));
        assert_eq!(content.chunks[0].id, hash);
        assert_eq!(
            hash_chunks([b'x'; 1000].as_slice(), ChunkFormat::fixed(100, None), |_| {}).unwrap(),
            content
        );
    }

    #[test]
    fn file_that_changes_while_it_is_read_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let write = |text: &[u8]| std::fs::write(&path, text).unwrap();
        let grow = || {
            let mut file = OpenOptions::new().append(true).open(&path).unwrap();
            file.write_all(b"more").unwrap();
        };
        let rewrite = || {
            write(b"9876543210");
            let file = OpenOptions::new().write(true).open(&path).unwrap();
            file.set_modified(SystemTime::now() + Duration::from_secs(10))
                .unwrap();
        };
        let shrink = || write(b"0");
        let changes: [(&dyn Fn(), &str); 3] = [
            (&grow, "its size was 10 bytes and is now 14"),
            (&shrink, "its size was 10 bytes and is now 1"),
            (&rewrite, "it was modified"),
        ];
        for (change, expected) in changes {
            write(b"0123456789");
            let mut changed = false;
            let error = read(&path, 4, |_, _| {
                if !changed {
                    changed = true;
                    change();
                }
            })
            .unwrap_err();
            assert!(
                matches!(&error, ClientError::Changed { change, .. } if change == expected),
                "{error}"
            );
        }
    }

    #[test]
    fn only_regular_files_are_accepted() {
        let directory = tempfile::tempdir().unwrap();
        let error = read(directory.path(), 4, |_, _| {}).unwrap_err();
        assert!(error.to_string().contains("is a directory"), "{error}");
        let error = read("/dev/zero".as_ref(), 4, |_, _| {}).unwrap_err();
        assert!(matches!(error, ClientError::NotARegularFile { .. }), "{error}");
        let error = read(&directory.path().join("none"), 4, |_, _| {}).unwrap_err();
        assert!(matches!(error, ClientError::Io { .. }), "{error}");
    }

    #[test]
    fn too_many_chunks_are_rejected_before_the_file_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = std::fs::File::create(&path).unwrap();
        file.set_len((4 << 20) + 1).unwrap();
        let never = |_, _| panic!("the file was read");
        let error = read(&path, 4, never).unwrap_err();
        assert!(
            matches!(
                error,
                ClientError::TooManyChunks {
                    min_chunk_size: 5,
                    ..
                }
            ),
            "{error}"
        );
    }

    #[test]
    fn growing_file_is_read_up_to_its_first_length_unless_that_part_changes() {
        use std::os::unix::fs::FileExt as _;
        for (offset, is_appended) in [(4, true), (3, false)] {
            let log = tempfile::NamedTempFile::new().unwrap();
            log.as_file().write_all_at(b"line", 0).unwrap();
            let write = |_, _| log.as_file().write_all_at(b"more", offset).unwrap();
            let metadata = log.as_file().metadata().unwrap();
            let format = ChunkFormat::fixed(100, None);
            let read = read_known(log.path(), &metadata, format, Appends::LeaveOut, write);
            assert_eq!(
                read.ok().map(|content| content.hash),
                is_appended.then(|| blake3::hash(b"line"))
            );
        }
    }
}
