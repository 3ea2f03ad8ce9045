//! The replicas, CAs and backup that a storage node has reported.
//!
//! They are stored among its capabilities, so both engines and `node show` handle them without knowing them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::NodeRow;
use super::capability::FOLLOWS;
use crate::units::{ByteSize, Timestamp};

const REPLICAS: &str = "known-replicas";
const AUTHORITIES: &str = "known-cas";
const ISSUER: &str = "certificate-ca";
const BACKUP: &str = "kept-backup";
const NEWER_BACKUP: &str = "newer-backup-of";

/// A node's knowledge of its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Knowledge {
    /// Ids of the listed replicas that it has reached.
    pub replicas: Vec<String>,
    /// Ids of the CAs that it trusts.
    pub authorities: Vec<String>,
    /// Id of the CA that has issued its certificate; empty if that is none of the cluster's.
    pub issuer: String,
    /// Its newest backup of this cluster.
    pub backup: Option<KeptBackup>,
    /// The lost cluster, if the node has a newer backup of it than the one from which this cluster was recovered.
    pub newer_backup_of: Option<u64>,
}

/// A backup on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptBackup {
    /// Time of the backup.
    pub created_at: Timestamp,
    /// Last time at which the cluster still had the same files, policies and credentials.
    pub current_at: Timestamp,
    /// Size of the encrypted file.
    pub size: ByteSize,
    /// Digest of the id of the recovery key that reads it.
    pub key: u64,
}

impl NodeRow {
    /// Returns true if the node learns the replicas and the CAs, and keeps backups.
    pub fn follows_cluster(&self) -> bool {
        self.capabilities.contains_key(FOLLOWS)
    }

    /// Returns the last report of the node; `None` if it has sent none.
    pub fn knowledge(&self) -> Option<Knowledge> {
        let list = |key| {
            Some(
                self.recorded(key)?
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect(),
            )
        };
        Some(Knowledge {
            replicas: list(REPLICAS)?,
            authorities: list(AUTHORITIES)?,
            issuer: self.recorded(ISSUER)?.to_owned(),
            backup: self.kept_backup(),
            newer_backup_of: self.newer_backup_of(),
        })
    }

    /// Returns [`Knowledge::newer_backup_of`] from the last report of the node.
    pub fn newer_backup_of(&self) -> Option<u64> {
        self.recorded(NEWER_BACKUP)?.parse().ok()
    }

    /// Returns the backup in the last report of the node.
    pub fn kept_backup(&self) -> Option<KeptBackup> {
        let mut numbers = self
            .recorded(BACKUP)?
            .split(' ')
            .map(|number| number.parse().ok());
        Some(KeptBackup {
            created_at: Timestamp::from_millis(numbers.next()??),
            current_at: Timestamp::from_millis(numbers.next()??),
            size: ByteSize::new(numbers.next()??),
            key: numbers.next()??,
        })
    }

    /// Other nodes may use the same keys for their own purposes.
    fn recorded(&self, key: &str) -> Option<&str> {
        if !self.follows_cluster() {
            return None;
        }
        self.capabilities.get(key).map(String::as_str)
    }

    /// Replaces the report of a node that follows the cluster.
    pub(crate) fn set_knowledge(&mut self, knowledge: Option<&Knowledge>) {
        if !self.follows_cluster() {
            return;
        }
        for key in [REPLICAS, AUTHORITIES, ISSUER, BACKUP, NEWER_BACKUP] {
            self.capabilities.remove(key);
        }
        if let Some(knowledge) = knowledge {
            knowledge.write(&mut self.capabilities);
        }
    }
}

impl Knowledge {
    fn write(&self, capabilities: &mut BTreeMap<String, String>) {
        capabilities.insert(REPLICAS.to_owned(), self.replicas.join(" "));
        capabilities.insert(AUTHORITIES.to_owned(), self.authorities.join(" "));
        capabilities.insert(ISSUER.to_owned(), self.issuer.clone());
        if let Some(cluster) = self.newer_backup_of {
            capabilities.insert(NEWER_BACKUP.to_owned(), cluster.to_string());
        }
        if let Some(KeptBackup {
            created_at,
            current_at,
            size,
            key,
        }) = self.backup
        {
            let text = format!(
                "{} {} {} {key}",
                created_at.as_millis(),
                current_at.as_millis(),
                size.get()
            );
            capabilities.insert(BACKUP.to_owned(), text);
        }
    }
}
