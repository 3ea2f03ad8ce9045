//! The keys of the stored files that a mirror compares with local ones.
//!
//! A stored file may be plain, or have an earlier key of its folder. Only hashing the local file in the same way shows if they are equal.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::{EncryptionKey, cluster_key_id_of, own_key_id_of};
use zephyrfs_proto::coordinator::FileSummary;

use crate::put::writer::Writer;

/// The encryption of a stored file that has no own key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyName {
    Plain,
    /// The id of the key.
    OfCluster(String),
}

/// The keys of some stored files, by the sizes of those.
type BySize = HashMap<u64, BTreeSet<KeyName>>;

/// Collects the keys in a listing.
#[derive(Default)]
pub(super) struct StoredKeys {
    /// The id and the hash of a file for each key of the cluster.
    examples: BTreeMap<String, (String, String)>,
    private: BySize,
    extra: BySize,
}

/// The keys with which a writer can recognize stored content. A writer with an own key has none, because it replaces all such files.
#[derive(Default)]
pub(super) struct OtherKeys {
    /// Without those that the coordinator has refused.
    pub(super) keys: BTreeMap<KeyName, Option<EncryptionKey>>,
    private: BySize,
    extra: BySize,
}

impl StoredKeys {
    /// Returns the key of a file; `None` for a user's own.
    pub(super) fn add(&mut self, file: &FileSummary) -> Option<KeyName> {
        let Some(key_id) = cluster_key_id_of(&file.file_hash) else {
            return own_key_id_of(&file.file_hash).is_none().then_some(KeyName::Plain);
        };
        if !self.examples.contains_key(key_id) {
            let example = (file.file_id.clone(), file.file_hash.clone());
            self.examples.insert(key_id.to_owned(), example);
        }
        Some(KeyName::OfCluster(key_id.to_owned()))
    }

    /// Notes a file whose content must not become public.
    pub(super) fn add_private(&mut self, size: u64, key: Option<KeyName>) {
        self.private.entry(size).or_default().extend(key);
    }

    /// Notes a file that has no local counterpart, and may have been moved.
    pub(super) fn add_extra(&mut self, size: u64, key: Option<KeyName>) {
        self.extra.entry(size).or_default().extend(key);
    }

    /// Gets the keys. That costs a request only if some file has an earlier key of its folder.
    pub(super) async fn fetch(self, writer: &Writer, seeks_extra: bool) -> Result<OtherKeys, ClientError> {
        if writer.own_key().is_some() {
            return Ok(OtherKeys::default());
        }
        let examples = self.examples.values();
        let files: Vec<_> = examples.map(|(id, hash)| (id.as_str(), hash.as_str())).collect();
        let found = writer.transfer.keys_to_read(&files).await?;
        let mut keys = BTreeMap::from([(KeyName::Plain, None)]);
        for key in files.iter().filter_map(|(_, hash)| found.of(hash)) {
            keys.insert(KeyName::OfCluster(key.id().to_owned()), Some(key.clone()));
        }
        Ok(OtherKeys {
            keys,
            private: self.private,
            extra: if seeks_extra { self.extra } else { BySize::new() },
        })
    }
}

impl OtherKeys {
    /// Returns the keys of the stored files of this size that a new file may be a renamed copy of.
    pub(super) fn of_size(&self, size: u64, with_private: bool) -> Vec<Option<&EncryptionKey>> {
        let private = self.private.get(&size).filter(|_| with_private);
        let names: BTreeSet<_> = private
            .into_iter()
            .chain(self.extra.get(&size))
            .flatten()
            .collect();
        let keys = names.into_iter().filter_map(|name| self.keys.get(name));
        keys.map(Option::as_ref).collect()
    }
}
