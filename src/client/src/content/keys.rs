//! A user's own encryption keys.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::{EncryptionKey, cluster_key_id_of, key_id_of};

use super::chunking::Chunk;

const NOT_ENCRYPTED: &str =
    "the file is not encrypted, so any writer may have stored it; add --allow-unencrypted to read it";

const NOT_OWN_KEY: &str = "the file is encrypted with a key of the cluster instead of yours, so any writer may have stored it; \
                           add --allow-unencrypted to read it";

#[derive(Clone, Default)]
pub(crate) struct Keys {
    pub(crate) all: Vec<EncryptionKey>,
    pub(crate) allows_plain: bool,
}

impl Keys {
    pub(crate) fn for_writing(&self) -> Option<&EncryptionKey> {
        self.all.first()
    }

    pub(crate) fn ids(&self) -> Vec<String> {
        self.all.iter().map(|key| key.id().to_owned()).collect()
    }

    pub(crate) fn with_id(&self, id: &str) -> Option<&EncryptionKey> {
        self.all.iter().find(|key| key.id() == id)
    }

    /// Returns the id of the key of a file with this hash, if the cluster keeps that key and this reader accepts such files.
    pub(crate) fn needed_from_cluster<'h>(&self, file_hash: &'h str) -> Option<&'h str> {
        let accepts = self.all.is_empty() || self.allows_plain;
        cluster_key_id_of(file_hash).filter(|id| accepts && self.with_id(id).is_none())
    }

    /// Returns the own key of a file with this hash; `None` if it needs no key.
    pub(crate) fn for_reading(&self, file_hash: &str) -> Result<Option<&EncryptionKey>, ClientError> {
        let Some(id) = key_id_of(file_hash) else {
            if self.all.is_empty() || self.allows_plain {
                return Ok(None);
            }
            return Err(ClientError::Unsupported(NOT_ENCRYPTED.to_owned()));
        };
        match self.with_id(id) {
            Some(key) => Ok(Some(key)),
            None if cluster_key_id_of(file_hash).is_some() => {
                Err(ClientError::Unsupported(NOT_OWN_KEY.to_owned()))
            }
            None => Err(ClientError::Unsupported(format!(
                "the file is encrypted; --encryption-key must name the file whose key starts with zfk1_{id}"
            ))),
        }
    }
}

/// Returns the bytes of content in a stored chunk.
pub(crate) const fn content_size(key: Option<&EncryptionKey>, stored: u64) -> u64 {
    if key.is_some() {
        zephyrfs_cipher::content_size(stored)
    } else {
        stored
    }
}

/// Returns the hash under which a file is stored. `plain` is that of its content.
pub(crate) fn file_hash<'c>(
    key: Option<&EncryptionKey>,
    plain: blake3::Hash,
    chunks: impl IntoIterator<Item = &'c Chunk>,
) -> String {
    match key {
        Some(key) => key.seal(chunks.into_iter().map(|chunk| (chunk.hash.into(), chunk.size))),
        None => plain.to_string(),
    }
}

/// Reads a file from `coordinator key create`.
///
/// # Errors
/// `Io` or `Invalid`. Their texts contain no secret.
pub fn read_key(path: &Path) -> Result<EncryptionKey, ClientError> {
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
            ClientError::Invalid("the option takes the name of a file, not the key".to_owned())
        } else {
            ClientError::io(format!("read the key in {}", path.display()), error)
        }
    })
}
