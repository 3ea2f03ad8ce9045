//! Remembers what `get` has written, so that the next one can update it unless it has been changed.
//!
//! A mark is a digest of the id and the content. It is an extended attribute of the file. For links, and on file systems
//! without such attributes, it is a file in the user's state directory. Without a mark, a file is protected.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use blake3::{Hash, Hasher};
use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};

use super::partial::open_without_following;
use crate::get::layout::{Layout, read_slices};

const ATTRIBUTE: &str = "user.zephyrfs";

/// The size of the parts that were hashed, and the start of the digest. This fits into the inode.
type Mark = [u8; 32];

/// Marks a verified file, which has or will get this path.
pub(super) fn mark_file(file: &File, path: &Path, layout: &Layout) {
    let part = layout.chunks.first().map_or(1, |chunk| chunk.size);
    // The hashes of plain chunks of one size can be computed from the local file later. Then it need not be read now.
    let is_regular = (0..).zip(&layout.chunks).all(|(at, chunk)| {
        chunk.key.is_none() && chunk.offset == at * part && (1..=part).contains(&chunk.size)
    });
    let mark = if is_regular {
        let hashes = layout.chunks.iter().map(|chunk| Ok(chunk.hash));
        digest(&layout.id, part, hashes)
    } else {
        of_file(&layout.id, file, u64::MAX)
    };
    let attach = |mark: Mark| {
        fsetxattr(file, ATTRIBUTE, &mark, XattrFlags::empty()).or_else(|_| write_separately(path, &mark))
    };
    log_failure(path, mark.and_then(attach));
}

/// Marks a link.
pub(super) fn mark_link(path: &Path, id: &str) {
    let written = of_link(id, path).and_then(|mark| write_separately(path, &mark));
    log_failure(path, written);
}

/// Returns true if a path has what a `get` of this id wrote there.
pub(super) fn is_as_written(path: &Path, id: &str) -> bool {
    let file = open_without_following(File::options().read(true), path).ok();
    let file = file.as_ref();
    let mut mark = Mark::default();
    let attached = file
        .and_then(|file| fgetxattr(file, ATTRIBUTE, &mut mark[..]).ok())
        .map(|_| mark);
    let separate = || Mark::try_from(fs::read(separate_path(path).ok()?).ok()?).ok();
    attached.or_else(separate).is_some_and(|mark| {
        let part = mark.first_chunk().map_or(0, |part| u64::from_le_bytes(*part));
        let current = match file {
            Some(file) => of_file(id, file, part.max(1)),
            None => of_link(id, path),
        };
        current.is_ok_and(|current| current == mark)
    })
}

fn of_file(id: &str, file: &File, part: u64) -> io::Result<Mark> {
    let size = file.metadata()?.len();
    let hashes = (0..size.div_ceil(part)).map(|at| {
        let mut hasher = Hasher::new();
        read_slices(file, at * part, part.min(size - at * part), |bytes| {
            hasher.update(bytes);
        })?;
        Ok(hasher.finalize())
    });
    digest(id, part, hashes)
}

fn of_link(id: &str, path: &Path) -> io::Result<Mark> {
    let target = path.read_link()?;
    let hash = blake3::hash(target.as_os_str().as_encoded_bytes());
    digest(id, 0, [Ok(hash)])
}

fn digest(id: &str, part: u64, hashes: impl IntoIterator<Item = io::Result<Hash>>) -> io::Result<Mark> {
    let mut digest = Hasher::new_keyed(blake3::hash(id.as_bytes()).as_bytes());
    for hash in hashes {
        digest.update(hash?.as_bytes());
    }
    let mut mark = *digest.finalize().as_bytes();
    mark[..8].copy_from_slice(&part.to_le_bytes());
    Ok(mark)
}

fn separate_path(path: &Path) -> io::Result<PathBuf> {
    let directory = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let state = directory("XDG_STATE_HOME").or_else(|| Some(directory("HOME")?.join(".local/state")));
    let folder = std::path::absolute(path)?.with_file_name("").canonicalize()?;
    let name = blake3::hash(
        folder
            .join(path.file_name().unwrap_or_default())
            .as_os_str()
            .as_encoded_bytes(),
    );
    Ok(state
        .ok_or(io::ErrorKind::NotFound)?
        .join("zephyrfs/written")
        .join(&name.to_hex()[..32]))
}

fn write_separately(path: &Path, mark: &Mark) -> io::Result<()> {
    let path = separate_path(path)?;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path.with_file_name(""))?;
    fs::write(path, mark)
}

fn log_failure(path: &Path, result: io::Result<()>) {
    if let Err(error) = result {
        tracing::debug!(%error, path = %path.display(), "Cannot mark a file; updating it will need --overwrite");
    }
}
