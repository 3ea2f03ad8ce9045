//! The replicas, CAs and backup that a storage node has reported.

use serde::{Deserialize, Serialize};

use super::NodeRow;
use super::capability::{FOLLOWS, FOLLOWS_CHANGES};
use crate::units::{ByteSize, Timestamp};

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

    /// Returns true if the node can also append each change to its backup.
    pub fn follows_changes(&self) -> bool {
        self.follows_cluster() && self.capabilities.contains_key(FOLLOWS_CHANGES)
    }

    /// Returns [`Knowledge::newer_backup_of`] from the last report of the node.
    pub fn newer_backup_of(&self) -> Option<u64> {
        self.knowledge.as_ref()?.newer_backup_of
    }

    /// Returns the backup in the last report of the node.
    pub fn kept_backup(&self) -> Option<KeptBackup> {
        self.knowledge.as_ref()?.backup
    }

    /// Replaces the report of a node that follows the cluster.
    pub(crate) fn set_knowledge(&mut self, knowledge: Option<Box<Knowledge>>) {
        if self.follows_cluster() {
            self.forget_knowledge_texts();
            self.knowledge = knowledge;
        }
    }
}
