//! The named rows of the keys that the cluster keeps. None of them contains a secret in the clear.

use serde::{Deserialize, Serialize};

use super::Fingerprint;
use crate::units::Timestamp;

/// A named row about keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRow {
    /// Its content.
    pub record: Box<KeyRecord>,
    /// Time of its last change.
    pub written_at: Timestamp,
    /// Only notes end.
    pub expires_at: Option<Timestamp>,
}

/// The content of a [`KeyRow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRecord {
    /// The master secret. The cluster encrypts if it has this row.
    Master(WrappedSecret),
    /// The keys of a top-level name, once they were replaced or handed over.
    Folder(FolderKeys),
    /// A fact that one replica tells the others.
    Note(KeyNote),
    /// The keys of which the operator has a copy.
    #[serde(rename = "Saved@18")]
    Saved(SavedKeys),
}

/// The keys that the operator has entered from their own copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedKeys {
    /// Id of the recovery key.
    pub recovery_key: String,
    /// Id of the CA's key, if the copy is a hub's kit.
    pub ca: Option<String>,
}

impl SavedKeys {
    /// Id of the only such row.
    pub const ID: &str = "keys-saved";

    /// Returns true if the copy recovers a cluster with these keys.
    pub fn fit(&self, recovery_key: &str, ca: &str) -> bool {
        self.recovery_key == recovery_key && self.ca.as_ref().is_none_or(|own| own == ca)
    }
}

/// A fact about encryption that one replica tells the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyNote {
    /// Written only by release 0.20, which watched for old callers from the time of this row.
    Watching,
    /// Written only by release 0.20, for a caller that could not read encrypted files.
    OldCaller(String),
    /// The replica with this name cannot open the master secret.
    Locked(String),
}

/// The master secret, encrypted with each key that may open it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedSecret {
    /// Id of the secret.
    pub id: String,
    /// In ascending order. At least one is under a recovery key.
    pub wraps: Vec<Wrap>,
}

/// The master secret, encrypted with one key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Wrap {
    /// Name of the replica that has the key.
    pub replica: String,
    /// The other purpose of the key.
    pub kind: WrapKind,
    /// Id of the key.
    pub key_id: String,
    /// The encrypted secret.
    pub sealed: Vec<u8>,
}

/// The kinds of keys that wrap the master secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WrapKind {
    /// `backup.recovery_key_file`.
    Recovery,
    /// `tls.node_ca_key_file`.
    NodeCa,
    /// `tls.key_file`.
    Tls,
}

/// The keys that a top-level name owns, and the way to those that it once had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderKeys {
    /// The name.
    pub name: String,
    /// The first one encrypts new files. The others only read.
    pub keys: Vec<FolderKey>,
    /// The latest one is last.
    pub handed_over: Vec<HandOver>,
}

/// A key, without its secret. That follows from the seed and the master secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderKey {
    /// The id that the hashes of its files contain.
    pub id: String,
    /// It is not secret.
    pub seed: Fingerprint,
}

/// Keys that went to another name, which may have handed them on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// That name.
    pub to: String,
    /// Ids of the keys.
    pub key_ids: Vec<String>,
}

impl WrappedSecret {
    /// Id of the only such row.
    pub const ID: &str = "keys-master";

    /// Returns the ids of the recovery keys that open the secret.
    pub fn recovery_keys(&self) -> Vec<&str> {
        let wraps = self.wraps.iter().filter(|wrap| wrap.kind == WrapKind::Recovery);
        let mut ids = Vec::from_iter(wraps.map(|wrap| wrap.key_id.as_str()));
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// Returns the row with the current wraps of a replica, and without those of the other replicas that `is_gone` names.
    ///
    /// The last wraps under a recovery key stay in any case, because a recovery may have no other key.
    #[must_use]
    pub fn rewrapped(&self, replica: &str, own: Vec<Wrap>, is_gone: impl Fn(&str) -> bool) -> Self {
        let is_recovery = |wrap: &Wrap| wrap.kind == WrapKind::Recovery;
        let (mut wraps, dropped): (Vec<Wrap>, Vec<Wrap>) = self
            .wraps
            .iter()
            .cloned()
            .partition(|wrap| wrap.replica != replica && !is_gone(&wrap.replica));
        wraps.extend(own);
        if !wraps.iter().any(is_recovery) {
            wraps.extend(dropped.into_iter().filter(is_recovery));
        }
        wraps.sort();
        Self {
            id: self.id.clone(),
            wraps,
        }
    }
}

impl FolderKeys {
    /// Returns the id of the row of a top-level name. The name itself could be too long for an index of PostgreSQL.
    pub fn id_of(name: &str) -> String {
        format!("data-keys-{}", blake3::hash(name.as_bytes()).to_hex())
    }

    /// Returns the seed of the only key of a name that has no row.
    pub fn first_seed(name: &str) -> Fingerprint {
        Fingerprint::from_bytes(blake3::derive_key(
            "zephyrfs first key of a folder",
            name.as_bytes(),
        ))
    }

    /// Returns the key with this id, if the name owns it.
    pub fn key(&self, id: &str) -> Option<&FolderKey> {
        self.keys.iter().find(|key| key.id == id)
    }

    /// Returns the name to which a key was handed.
    pub fn heir_of(&self, id: &str) -> Option<&str> {
        let has_key = |handed: &&HandOver| handed.key_ids.iter().any(|other| other == id);
        Some(&self.handed_over.iter().find(has_key)?.to)
    }
}

#[cfg(test)]
mod tests {
    use super::WrapKind::{Recovery, Tls};
    use super::{Wrap, WrapKind, WrappedSecret};

    fn wrap(replica: &str, kind: WrapKind, key_id: &str) -> Wrap {
        Wrap {
            replica: replica.to_owned(),
            kind,
            key_id: key_id.to_owned(),
            sealed: Vec::new(),
        }
    }

    fn of_two_replicas() -> WrappedSecret {
        WrappedSecret {
            id: "m".to_owned(),
            wraps: vec![
                wrap("a", Recovery, "old"),
                wrap("a", Tls, "t"),
                wrap("b", Recovery, "old"),
            ],
        }
    }

    #[test]
    fn old_recovery_key_is_dropped_when_its_last_replica_has_changed_or_left() {
        let new = |replica| vec![wrap(replica, Recovery, "new")];
        let half = of_two_replicas().rewrapped("a", new("a"), |_| false);
        assert_eq!(half.recovery_keys(), ["new", "old"]);
        assert_eq!(half.rewrapped("a", new("a"), |_| false), half);
        assert_eq!(half.rewrapped("b", new("b"), |_| false).recovery_keys(), ["new"]);
        assert_eq!(
            half.rewrapped("a", new("a"), |name| name == "b").recovery_keys(),
            ["new"]
        );
    }

    #[test]
    fn last_recovery_key_stays_when_no_replica_has_one() {
        let own = || vec![wrap("a", Tls, "t")];
        let row = of_two_replicas().rewrapped("a", own(), |_| true);
        assert_eq!(row.recovery_keys(), ["old"]);
        assert_eq!(row.rewrapped("a", own(), |_| true), row);
    }
}
