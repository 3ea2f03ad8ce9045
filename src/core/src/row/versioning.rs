//! The settings of a policy for versioning and locks.

use serde::{Deserialize, Serialize};

use super::{LockMode, Policies};
use crate::units::Millis;

/// Malware could otherwise fill the network with data that no one can remove for decades.
const DEFAULT_MAX_LOCK: Millis = Millis::from_seconds(366 * 86_400);

/// How far a folder takes part in S3's versioning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Versioning {
    /// New files have the id `null`.
    #[default]
    Off,
    /// The same, and deletions leave markers.
    Suspended,
    /// Each write has an id, and earlier versions are listed.
    On,
    /// Clients may also lock them.
    Lockable,
}

/// For each setting that is `None`, a shorter prefix decides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionSettings {
    /// The state of versioning.
    pub versioning: Option<Versioning>,
    /// Time after its end for which a version stays listed. By default it stays for ever.
    pub keep_versions: Option<Millis>,
    /// Time for which each new version is locked.
    pub lock_for: Option<Millis>,
    /// Mode of that lock.
    pub lock_mode: Option<LockMode>,
    /// Longest lock that a client may ask for.
    pub max_lock: Option<Millis>,
}

/// A change of [`VersionSettings`]. For each one, `None` keeps it and `Some(None)` clears it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the settings explain the fields")]
pub struct VersionChange {
    pub versioning: Option<Option<Versioning>>,
    pub keep_versions: Option<Option<Millis>>,
    pub lock_for: Option<Option<Millis>>,
    pub lock_mode: Option<Option<LockMode>>,
    pub max_lock: Option<Option<Millis>>,
}

impl Versioning {
    /// Returns the state with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Off, Self::Suspended, Self::On, Self::Lockable]
            .into_iter()
            .find(|state| state.as_str() == name)
    }

    /// Returns its name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Suspended => "suspended",
            Self::On => "on",
            Self::Lockable => "lockable",
        }
    }
}

impl VersionSettings {
    /// Returns the state of versioning.
    pub fn state(&self) -> Versioning {
        self.versioning.unwrap_or_default()
    }

    /// Returns the lock that each new version gets.
    pub fn default_lock(&self) -> Option<(LockMode, Millis)> {
        let span = self.lock_for.filter(|span| span.get() > 0)?;
        Some((self.lock_mode.unwrap_or_default(), span))
    }

    /// Returns the longest lock that a client may ask for.
    pub fn longest_lock(&self) -> Millis {
        self.max_lock
            .unwrap_or(DEFAULT_MAX_LOCK.max(self.lock_for.unwrap_or_default()))
    }

    /// Returns the settings after a change.
    #[must_use]
    pub fn changed(self, change: VersionChange) -> Self {
        Self {
            versioning: change.versioning.unwrap_or(self.versioning),
            keep_versions: change.keep_versions.unwrap_or(self.keep_versions),
            lock_for: change.lock_for.unwrap_or(self.lock_for),
            lock_mode: change.lock_mode.unwrap_or(self.lock_mode),
            max_lock: change.max_lock.unwrap_or(self.max_lock),
        }
    }

    fn or(self, outer: Self) -> Self {
        Self {
            versioning: self.versioning.or(outer.versioning),
            keep_versions: self.keep_versions.or(outer.keep_versions),
            lock_for: self.lock_for.or(outer.lock_for),
            lock_mode: self.lock_mode.or(outer.lock_mode),
            max_lock: self.max_lock.or(outer.max_lock),
        }
    }
}

impl Policies {
    /// Returns the settings in effect for a public id or a prefix.
    pub fn version_settings(&self, id: &str) -> VersionSettings {
        self.above(id)
            .map(|(_, row)| row.settings.versions)
            .fold(VersionSettings::default(), VersionSettings::or)
    }
}
