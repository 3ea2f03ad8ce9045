//! Derives the keys of top-level names, and finds the owner of a key.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Instant;

use zephyrfs_cipher::{EncryptionKey, MasterSecret};
use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::row::{Fingerprint, FolderKey, FolderKeys};
use zephyrfs_core::units::AppliedIndex;

use super::Keys;
use crate::base::{Base, ServiceError, local_at};

/// The search for a key follows renames to at most this many names.
const MAX_NAMES: usize = 1_000;

/// A key with the top-level name that owns it.
#[derive(Debug, Clone)]
pub struct IssuedKey {
    /// The key.
    pub key: EncryptionKey,
    /// The name.
    pub folder: String,
}

/// The reason why a caller does not get the key of one file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyRefusal {
    /// The request for it is invalid, or the caller lacks the right.
    #[error(transparent)]
    Refused(#[from] ServiceError),
    /// The file's folder never had a key with this id.
    #[error("the cluster has no key {key_id:.64} for {file}; the file may come from another cluster")]
    Unknown {
        /// Id of the file.
        file: String,
        /// Id of the key.
        key_id: String,
    },
}

/// The keys of the cluster, for one request.
pub(crate) struct Keyring<'b> {
    base: &'b Base,
    master: MasterSecret,
    index: AppliedIndex,
    deadline: Option<Instant>,
    /// The names that were read, each with its row if it has one.
    folders: BTreeMap<String, Option<FolderKeys>>,
}

impl Keys {
    /// Reads the keys of some names; `None` if the cluster stores plain content.
    pub(crate) async fn keyring(
        &self,
        names: &BTreeSet<&str>,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<Option<Keyring<'_>>>, ServiceError> {
        let rows = Vec::from_iter(names.iter().map(|name| FolderKeys::id_of(name)));
        let At { index, value: view } = self.current_keys(&rows, freshness, deadline).await?;
        let Some(stored) = view.master_secret() else {
            return Ok(At { index, value: None });
        };
        let with_row = |name: &&str| ((*name).to_owned(), view.folder_keys(name).cloned());
        let keyring = Keyring {
            base: &self.base,
            master: self.open(stored)?,
            index,
            deadline,
            folders: names.iter().map(with_row).collect(),
        };
        Ok(At {
            index,
            value: Some(keyring),
        })
    }
}

impl Keyring<'_> {
    fn describe(&self, seed: Fingerprint) -> FolderKey {
        let id = self.master.key(seed.as_bytes()).id().to_owned();
        FolderKey { id, seed }
    }

    pub(super) fn new_key(&self) -> FolderKey {
        self.describe(Fingerprint::from_bytes(rand::random()))
    }

    /// Returns the keys that a name has as long as it has no row.
    pub(super) fn first_keys(&self, name: &str) -> FolderKeys {
        FolderKeys {
            name: name.to_owned(),
            keys: vec![self.describe(FolderKeys::first_seed(name))],
            handed_over: Vec::new(),
        }
    }

    pub(super) async fn keys_of(&mut self, name: &str) -> Result<FolderKeys, ServiceError> {
        if !self.folders.contains_key(name) {
            let reads = ReadSet {
                named: vec![FolderKeys::id_of(name)],
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the keys", reads, local_at(self.index), self.deadline)
                .await?;
            self.folders
                .insert(name.to_owned(), view.value.folder_keys(name).cloned());
        }
        let stored = self.folders.get(name).cloned().flatten();
        Ok(stored.unwrap_or_else(|| self.first_keys(name)))
    }

    /// Returns the key of a name with this id, wherever renames have taken it. Without an id, returns the key for writing.
    pub(crate) async fn find(
        &mut self,
        name: &str,
        id: Option<&str>,
    ) -> Result<Option<IssuedKey>, ServiceError> {
        let mut pending = vec![name.to_owned()];
        let mut seen = HashSet::new();
        while let Some(name) = pending.pop().filter(|_| seen.len() < MAX_NAMES) {
            if !seen.insert(name.clone()) {
                continue;
            }
            let folder = self.keys_of(&name).await?;
            let own = id.map_or_else(|| folder.keys.first(), |id| folder.key(id));
            if let Some(own) = own {
                return Ok(Some(IssuedKey {
                    key: self.master.key(own.seed.as_bytes()),
                    folder: folder.name,
                }));
            }
            match id.and_then(|id| folder.heir_of(id)) {
                Some(heir) => pending.push(heir.to_owned()),
                // `key rotate` gives the versions from before a rename a key that the new name has got later.
                None => pending.extend(folder.handed_over.iter().map(|hand_over| hand_over.to.clone())),
            }
        }
        Ok(None)
    }
}
