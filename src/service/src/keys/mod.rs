//! The keys that the cluster keeps: the master secret, the keys of top-level names, and who gets them.

mod beginning;
mod changes;
mod keyring;
mod master;
mod notes;
mod rights;
mod writes;

use std::sync::Arc;

use parking_lot::RwLock;
use zephyrfs_cipher::{EncryptionKey, MasterSecret, WrappingKey};
use zephyrfs_core::health::KeyFacts;
use zephyrfs_core::row::WrapKind;

use crate::base::{Base, ServiceError};

pub(crate) use keyring::Keyring;
pub use keyring::{IssuedKey, KeyRefusal};
pub(crate) use rights::Rights;

/// The master secret, and the keys that follow from it.
pub struct Keys {
    base: Arc<Base>,
    /// Name of this replica.
    replica: String,
    /// The keys of this replica that wrap the master secret.
    wrapping_keys: RwLock<Vec<(WrapKind, WrappingKey)>>,
    /// The master secret, once this process has opened it.
    opened: RwLock<Option<MasterSecret>>,
    facts: RwLock<KeyFacts>,
}

impl Keys {
    pub(crate) fn new(base: &Arc<Base>, replica: String, recovery_key: Option<&EncryptionKey>) -> Arc<Self> {
        let recovery_key = recovery_key.map(|key| (WrapKind::Recovery, WrappingKey::of_recovery_key(key)));
        Arc::new(Self {
            base: Arc::clone(base),
            replica,
            wrapping_keys: RwLock::new(Vec::from_iter(recovery_key)),
            opened: RwLock::default(),
            facts: RwLock::default(),
        })
    }

    /// Begins to encrypt if that is due, keeps the wraps of this replica current, and exchanges notes with the others.
    ///
    /// # Errors
    /// [`ServiceError`]; the next call repeats the work.
    pub async fn refresh(&self) -> Result<(), ServiceError> {
        let notes = self.read_notes().await?;
        match &notes.master {
            Some((secret, written_at)) => self.tend_secret(secret, *written_at, &notes).await,
            None => self.prepare_beginning().await,
        }
    }

    /// Returns true if the cluster encrypts, or could begin to. Otherwise, writes need no look at the keys.
    pub fn are_relevant(&self) -> bool {
        self.base.configured.is_enforced || self.is_encrypting()
    }

    pub(crate) fn is_encrypting(&self) -> bool {
        matches!(*self.facts.read(), KeyFacts::Encrypting { .. })
    }

    /// Returns the state of the keys, as this replica last read it.
    pub(crate) fn facts(&self) -> KeyFacts {
        self.facts.read().clone()
    }
}
