//! Keeps one stored file from replacing another on a file system that takes their names for the same.
//!
//! exFAT, NTFS and APFS ignore case. Some also ignore the form of accents, or dots and spaces at the end. Inode numbers do not
//! reveal that, because FUSE gives each spelling its own. Only the listing of the folder does.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use unicode_normalization::UnicodeNormalization as _;
use zephyrfs_api_client::ClientError;
use zephyrfs_runtime::panics::blocking;

use super::partial::cannot_write;

/// Paths that differ only in their spelling, in the order of their claims.
type SimilarPaths = Vec<PathBuf>;

/// The local paths of the files of one call, by the hash of their folded form.
#[derive(Debug, Default)]
pub(super) struct ClaimedPaths(Mutex<HashMap<blake3::Hash, Arc<tokio::sync::Mutex<SimilarPaths>>>>);

impl ClaimedPaths {
    /// Fails if an earlier file of this call has the same place. Files with similar paths wait until the result is dropped.
    pub(super) async fn claim(&self, path: PathBuf) -> Result<OwnedMutexGuard<SimilarPaths>, ClientError> {
        let key = blake3::hash(folded(&path).as_bytes());
        let similar = Arc::clone(self.0.lock().entry(key).or_default());
        let mut similar = similar.lock_owned().await;
        if similar.is_empty() {
            *similar = vec![path];
            return Ok(similar);
        }
        blocking(move || {
            let mut listings = Listings::default();
            for earlier in similar.iter().filter(|earlier| **earlier != path) {
                refuse_same_place(&path, earlier, &mut listings)
                    .map_err(|error| cannot_write(&path, error))?;
            }
            similar.push(path);
            Ok(similar)
        })
        .await?
    }
}

/// Returns a text that is equal for all paths that some file system takes for the same.
fn folded(path: &Path) -> String {
    let text: String = path
        .to_string_lossy()
        .to_uppercase()
        .to_lowercase()
        .nfd()
        .collect();
    let names: Vec<_> = text
        .split('/')
        .map(|name| name.trim_end_matches(['.', ' ']))
        .collect();
    names.join("/")
}

/// Fails if two similar paths lead to one existing entry.
fn refuse_same_place(path: &Path, earlier: &Path, listings: &mut Listings) -> io::Result<()> {
    if path.symlink_metadata().is_err() || earlier.symlink_metadata().is_err() {
        return Ok(());
    }
    for (own, other) in path.ancestors().zip(earlier.ancestors()) {
        if own.file_name() != other.file_name() && listings.has(own)? && listings.has(other)? {
            return Ok(());
        }
    }
    Err(same_name(&earlier.display().to_string()))
}

/// Fails if the entry at a path has another spelling, so that it may belong to another stored file.
pub(super) fn refuse_other_spelling(path: &Path) -> io::Result<()> {
    if Listings::default().has(path)? {
        return Ok(());
    }
    Err(same_name("that of an existing entry"))
}

/// The names in the folders that were read so far.
#[derive(Default)]
struct Listings(HashMap<PathBuf, HashSet<OsString>>);

impl Listings {
    /// Returns true if the folder of a path has an entry with exactly its name.
    fn has(&mut self, path: &Path) -> io::Result<bool> {
        let folder = std::path::absolute(path)?.with_file_name("");
        let names = match self.0.entry(folder) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let names = new.key().read_dir()?.map(|entry| Ok(entry?.file_name()));
                let names = names.collect::<io::Result<_>>()?;
                new.insert(names)
            }
        };
        Ok(path.file_name().is_some_and(|name| names.contains(name)))
    }
}

fn same_name(other: &str) -> io::Error {
    io::Error::other(format!(
        "this file system does not tell its name from {other}; rename one of the stored files, or get it by itself under \
         another name"
    ))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::folded;

    #[test]
    fn spellings_of_one_name_have_the_same_folded_form() {
        let fold = |path| folded(Path::new(path));
        for (one, other) in [("Docs/a", "docs/A"), ("\u{c9}", "e\u{301}"), ("a./b ", "a/b")] {
            assert_eq!(fold(one), fold(other));
        }
        assert_ne!(fold("a/b"), fold("ab"));
        assert_ne!(fold("\u{e9}"), fold("e"));
    }
}
