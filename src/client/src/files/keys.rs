//! The encryption keys of a client.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use zephyrfs_cipher::{EncryptionKey, key_id_of};
use zephyrfs_proto::coordinator::FileSummary;

use super::chunking::Chunk;
use super::folders::all_below;
use super::{Files, Transfer, TransferError};
use crate::StatusCode;

#[derive(Clone, Default)]
pub(super) struct Keys {
    all: Vec<EncryptionKey>,
    allows_plain: bool,
}

impl Files {
    /// Encrypts new files with the first key, and reads files with any of them.
    ///
    /// Files without encryption are then refused, because any writer could have stored them.
    #[must_use]
    pub fn with_encryption(mut self, keys: Vec<EncryptionKey>) -> Self {
        self.keys.all = keys;
        self
    }

    /// Reads files without encryption even [with keys](Self::with_encryption).
    #[must_use]
    pub const fn with_unencrypted(mut self, is_allowed: bool) -> Self {
        self.keys.allows_plain = is_allowed;
        self
    }
}

impl Keys {
    pub(super) fn for_writing(&self) -> Option<&EncryptionKey> {
        self.all.first()
    }

    /// Returns the key of a file with this hash; `None` if it needs none.
    pub(super) fn for_reading(&self, file_hash: &str) -> Result<Option<&EncryptionKey>, TransferError> {
        match key_id_of(file_hash) {
None if self.all.is_empty() || self.allows_plain => Ok(None),
None => Err("the file is not encrypted, so any writer may have stored it; add --allow-unencrypted to read it".to_owned()),
Some(id) => self.all.iter().find(|key| key.id() == id).map(Some).ok_or_else(|| format!("the file is encrypted; --encryption-key must name the file whose key starts with zfk1_{id}")),
}.map_err(TransferError::Unsupported)
    }
}

/// Refuses to replace an encrypted file without a key.
pub(super) fn require_plain(file: &FileSummary) -> Result<(), TransferError> {
    key_id_of(&file.file_hash).map_or(Ok(()), |_| Err(TransferError::Rejected(format!(
"{} is encrypted, so nothing was stored; add --encryption-key, or --allow-unencrypted to store plain content", file.file_id))))
}

impl Transfer {
    /// Applies [`require_plain`] to the file with an id, if there is one.
    pub(super) async fn require_plain(&self, id: &str) -> Result<(), TransferError> {
        let mut result = Ok(());
        let check = |file: FileSummary| {
            if file.file_id == id {
                result = require_plain(&file);
            }
            false
        };
        match self.visit_by(all_below(id), 1, check).await {
            // The upload explains what is wrong with the id.
            Err(error) if error.is_forbidden() || error.status() == Some(StatusCode::BAD_REQUEST) => {}
            listed => listed?,
        }
        result
    }
}

/// Returns the bytes of content in a stored chunk.
pub(super) const fn content_size(key: Option<&EncryptionKey>, stored: u64) -> u64 {
    if key.is_some() {
        zephyrfs_cipher::content_size(stored)
    } else {
        stored
    }
}

/// Returns the hash under which a file is stored. `plain` is that of its content.
pub(super) fn file_hash<'c>(
    key: Option<&EncryptionKey>,
    plain: blake3::Hash,
    chunks: impl IntoIterator<Item = &'c Chunk>,
) -> String {
    key.map_or_else(
        || plain.to_string(),
        |key| key.seal(chunks.into_iter().map(|chunk| (chunk.hash.into(), chunk.size))),
    )
}

/// Reads a file from `coordinator key create`.
///
/// # Errors
/// `Io` or `Invalid`. Their texts contain no secret.
pub fn read_key(path: &Path) -> Result<EncryptionKey, TransferError> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(4 << 10).read_to_end(&mut bytes)?;
        zephyrfs_runtime::text::decode(&bytes)
            .unwrap_or_default()
            .parse()
            .map_err(io::Error::other)
    };
    read().map_err(|error| {
        if path.to_string_lossy().contains("zfk1_") {
            TransferError::Invalid("the option takes the name of a file, not the key".to_owned())
        } else {
            TransferError::io(format!("read the key in {}", path.display()), error)
        }
    })
}
