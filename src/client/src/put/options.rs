//! The options of a write.

use std::collections::BTreeMap;
use std::path::PathBuf;

/// Options of [`Files::store`](crate::Files::store).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StoreOptions {
    /// As in [`PutOptions`](crate::PutOptions). By default 2, or 1 if the policy of a file asks for only one copy.
    pub durability: Option<usize>,
    /// As in [`PutOptions`](crate::PutOptions).
    pub chunk_size: Option<u64>,
    /// End chunks where the content has a certain pattern, so that a file with an insertion shares most chunks with its
    /// earlier version. The chunk size is then that of the largest chunk, and must be 4 KiB to 32 MiB.
    pub content_defined_chunks: bool,
    /// Delete the stored files that the local folders lack, unless they are excluded or anything fails.
    pub mirror: bool,
    /// Change nothing, and report what would happen.
    pub dry_run: bool,
    /// Refuse a mirror that would delete more files and links than this. Up to this number, it needs no confirmation, and also
    /// deletes the files of local subfolders that have become empty.
    pub max_delete: Option<usize>,
    /// Let an empty [stream](crate::Files::put_stream) replace a file that has content.
    pub allow_empty: bool,
    /// Read all files of a folder, and let the nodes read their copies of unchanged ones even if the coordinator lists them as healthy.
    pub verify: bool,
    /// Directory in which calls remember the files of folders, so that they need not read unchanged ones again. See
    /// [`Self::default_cache`].
    pub cache: Option<PathBuf>,
    /// Without a key, change nothing if an encrypted file would be replaced, or if plain files would join or succeed it.
    /// With a key, change nothing if files would join or replace some whose key the writer lacks.
    pub keep_encrypted: bool,
    /// Report a notice about such another key instead.
    pub allow_other_key: bool,
    /// Let a folder publish content that its stored files have only in private ones.
    pub allow_weaker_policy: bool,
    /// Change nothing if a single file would get the name of a stored folder, even if its id is [literal](crate::LocalFiles::with_literal_id).
    pub refuse_name_of_folder: bool,
    /// Refuse a [stream](crate::Files::put_stream) whose file would have the name of a stored folder, or be below a stored file.
    pub refuse_name_clash: bool,
    /// Media type of the files.
    pub content_type: Option<String>,
    /// Values to store with each file.
    pub metadata: BTreeMap<String, String>,
}

impl StoreOptions {
    /// Returns the cache of the command line: `zephyrfs` in the user's cache directory. `None` if the user has none.
    pub fn default_cache() -> Option<PathBuf> {
        let directory = |name| {
            let path = PathBuf::from(std::env::var_os(name)?);
            path.is_absolute().then_some(path)
        };
        let caches = directory("XDG_CACHE_HOME").or_else(|| Some(directory("HOME")?.join(".cache")));
        Some(caches?.join("zephyrfs"))
    }

    pub(crate) fn has_metadata(&self) -> bool {
        self.content_type.is_some() || !self.metadata.is_empty()
    }
}
