//! The key with which a writer encrypts each file.

use std::collections::HashMap;

use parking_lot::Mutex;
use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::{EncryptionKey, SEAL_PREFIX, key_folder_of};

use super::writer::Writer;

/// The source of a writer's keys.
pub(crate) enum WriterKeys {
    /// All files get this key, or stay plain.
    Fixed(Option<EncryptionKey>),
    /// The cluster's keys by top-level name. Unlike those in the cache, they stay for the whole call.
    OfCluster(Mutex<HashMap<String, EncryptionKey>>),
}

impl WriterKeys {
    pub(super) fn new(own_key: Option<&EncryptionKey>) -> Self {
        match own_key {
            Some(key) => Self::Fixed(Some(key.clone())),
            None => Self::OfCluster(Mutex::default()),
        }
    }

    pub(super) fn has_any(&self) -> bool {
        match self {
            Self::Fixed(key) => key.is_some(),
            Self::OfCluster(keys) => !keys.lock().is_empty(),
        }
    }
}

/// Returns the id for which the key of a file is requested. A file without one is named after its hash.
pub(crate) fn id_for_key(id: Option<&str>) -> &str {
    id.unwrap_or(SEAL_PREFIX)
}

pub(crate) fn is_same_key(one: Option<&EncryptionKey>, other: Option<&EncryptionKey>) -> bool {
    one.map(EncryptionKey::id) == other.map(EncryptionKey::id)
}

impl Writer {
    /// Returns the user's own key. The rules about forgotten and wrong keys know only that.
    pub(crate) fn own_key(&self) -> Option<&EncryptionKey> {
        self.transfer.files.keys.for_writing()
    }

    /// Gets the keys for these ids, unless the writer has them.
    pub(crate) async fn fetch_keys(&self, ids: &[&str]) -> Result<(), ClientError> {
        let WriterKeys::OfCluster(keys) = &self.keys else {
            return Ok(());
        };
        let mut ids = ids.to_vec();
        ids.retain(|id| self.key_of(id).is_none());
        let fetched = self.transfer.keys_to_write(&ids).await?;
        keys.lock().extend(fetched);
        Ok(())
    }

    /// Returns the key for an id, as it was [fetched](Self::fetch_keys).
    pub(crate) fn key_of(&self, id: &str) -> Option<EncryptionKey> {
        match &self.keys {
            WriterKeys::Fixed(key) => key.clone(),
            WriterKeys::OfCluster(keys) => keys.lock().get(key_folder_of(id)).cloned(),
        }
    }

    /// Asks again after the coordinator has refused a key, or plain content. Returns true if the id has another key now.
    pub(crate) async fn renew_key(
        &self,
        id: &str,
        refused: Option<&EncryptionKey>,
    ) -> Result<bool, ClientError> {
        let WriterKeys::OfCluster(keys) = &self.keys else {
            return Ok(false);
        };
        // Another file may have renewed it already.
        if is_same_key(self.key_of(id).as_ref(), refused)
            && let Some(key) = self.transfer.fresh_key_to_write(id).await?
        {
            keys.lock().insert(key_folder_of(id).to_owned(), key);
        }
        Ok(!is_same_key(self.key_of(id).as_ref(), refused))
    }
}
