//! Small rows with a text as their id: credentials, links, and what replicas tell each other.

use serde::{Deserialize, Serialize};

use super::stored::StoredNamedRow;
use super::{
    AnnouncementRow, ClusterRow, KeyRecord, KeyRow, LinkRow, MonitoringRow, Predecessor, TokenRow, UserRow,
};
use crate::changed_rows::ChangeMark;
use crate::id::NodeId;
use crate::units::Timestamp;

/// A row that is looked up by its id, and removed when it expires. The engines keep all kinds in one table, so each kind has
/// ids with a start of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredNamedRow", into = "StoredNamedRow")]
pub enum NamedRow {
    /// A credential, or the revocation of one.
    Token(TokenRow),
    /// A link of a gateway.
    Link(LinkRow),
    /// The addresses and certificates of a replica.
    Announcement(AnnouncementRow),
    /// A replica's report that a certificate expires soon.
    CertificateWarning(CertificateWarningRow),
    /// The mark of a recovery.
    Recovery(RecoveryRow),
    /// A part of the keys that the cluster keeps.
    Keys(KeyRow),
    /// A user.
    User(UserRow),
    /// A receiver of messages, or something that the cluster watches.
    Monitoring(MonitoringRow),
}

/// A replica's report that a certificate expires soon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateWarningRow {
    /// The text for operators.
    pub text: String,
    /// Time of the report.
    pub created_at: Timestamp,
    /// Time at which it ends, unless the replica repeats it.
    pub expires_at: Timestamp,
}

/// Marks a state that was recovered from a node, until an operator decides about deletions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryRow {
    /// Nodes that called during the recovery, but were not in the backup.
    pub later_nodes: Vec<NodeId>,
    /// The number that stands for the lost cluster in the labels of its backups.
    pub lost_cluster: u64,
    /// Time of the backup.
    pub backup_at: Timestamp,
    /// Its last change; `None` if the node has kept only whole backups.
    pub through: Option<ChangeMark>,
    /// The row of the lost cluster, if the backup has every acknowledged change. Deletions then need no hold.
    pub complete_state: Option<Box<ClusterRow>>,
}

impl RecoveryRow {
    /// Id of the only such row.
    pub const ID: &str = "recovery";

    /// Describes the lost cluster for the one that has taken over at a time.
    pub fn predecessor(&self, replaced_at: Timestamp) -> Predecessor {
        let whole_backup = ChangeMark {
            at: self.backup_at,
            ..ChangeMark::default()
        };
        Predecessor {
            cluster: self.lost_cluster,
            through: self.through.unwrap_or(whole_backup),
            replaced_at,
        }
    }
}

impl NamedRow {
    /// Returns the text that stands for the row in logs and reports.
    pub fn label(&self) -> &str {
        match self {
            Self::Token(token) => &token.name,
            Self::Link(_) => "link",
            Self::Announcement(row) => &row.replica,
            Self::CertificateWarning(warning) => &warning.text,
            Self::Recovery(_) => RecoveryRow::ID,
            Self::Keys(_) => "keys",
            Self::Monitoring(_) => "monitoring",
            Self::User(row) => &row.user.name,
        }
    }

    /// Returns true if files would be lost without the row.
    pub(crate) fn is_irreplaceable(&self) -> bool {
        matches!(self, Self::Keys(row) if matches!(*row.record, KeyRecord::Master(_) | KeyRecord::Folder(_)))
    }

    /// Returns true if the row is no longer valid.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at().is_some_and(|end| end <= now)
    }

    pub(crate) const fn created_at(&self) -> Timestamp {
        match self {
            Self::Token(token) => token.created_at,
            Self::Link(row) => row.created_at,
            Self::Announcement(row) => row.created_at,
            Self::CertificateWarning(warning) => warning.created_at,
            Self::Recovery(recovery) => recovery.backup_at,
            Self::Keys(row) => row.written_at,
            Self::Monitoring(row) => row.written_at,
            Self::User(row) => row.created_at,
        }
    }

    pub(super) const fn expires_at(&self) -> Option<Timestamp> {
        match self {
            Self::Token(token) => token.expires_at,
            Self::Link(row) => Some(row.expires_at),
            Self::CertificateWarning(warning) => Some(warning.expires_at),
            Self::Keys(row) => row.expires_at,
            Self::Monitoring(_) | Self::Announcement(_) | Self::Recovery(_) | Self::User(_) => None,
        }
    }
}
