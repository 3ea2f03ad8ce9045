//! The stored form of named rows. All have the fields of a token; the other kinds leave most of them empty.

#![expect(missing_docs, reason = "the types of the rows describe the fields")]

use serde::{Deserialize, Serialize};

use crate::changed_rows::ChangeMark;
use crate::id::NodeId;
use crate::row::{
    Announcement, AnnouncementRow, CertificateWarningRow, ClusterRow, Fingerprint, KeyNote, KeyRecord,
    KeyRow, Link, LinkRow, MonitoringRecord, MonitoringRow, NamedRow, Ownership, RecoveryRow, SavedKeys,
    TokenDraft, TokenKind, TokenRow, User, UserRow,
};
use crate::units::{Millis, Timestamp};

const NO_DIGEST: Fingerprint = Fingerprint::from_bytes([0; 32]);

/// The stored form of a [`NamedRow`].
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredNamedRow {
    name: String,
    role: String,
    digest: Fingerprint,
    created_at: Timestamp,
    expires_at: Option<Timestamp>,
    node: Option<NodeId>,
    #[serde(default, rename = "prefixes@11")]
    prefixes: Vec<String>,
    #[serde(default, rename = "kind@11")]
    kind: StoredKind,
    #[serde(default, rename = "assigned_at@11")]
    assigned_at: Option<Timestamp>,
}

/// A [`NamedRow`] to create, as the log has it. The decision adds the times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRow {
    name: String,
    role: String,
    digest: Fingerprint,
    valid_for: Option<Millis>,
    node: Option<NodeId>,
    #[serde(default, rename = "prefixes@11")]
    prefixes: Vec<String>,
    #[serde(default, rename = "kind@11")]
    kind: StoredKind,
}

/// The kinds of tokens, and the content of the other named rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredKind {
    #[default]
    Token,
    TicketKey,
    RevokedCertificate,
    #[serde(rename = "Invitation@15")]
    Invitation {
        uses: u32,
        zone: Option<String>,
        #[serde(default, rename = "away_for@16")]
        away_for: Option<Millis>,
    },
    #[serde(rename = "JoinedNode@15")]
    JoinedNode {
        zone: Option<String>,
        #[serde(default, rename = "away_for@16")]
        away_for: Option<Millis>,
    },
    #[serde(rename = "ExpiringCertificate@15")]
    CertificateWarning,
    #[serde(rename = "Replica@16")]
    Announcement(Box<Announcement>),
    #[serde(rename = "Recovery@16")]
    Recovery {
        later_nodes: Vec<NodeId>,
        lost_cluster: u64,
        #[serde(default, rename = "through@18")]
        through: Option<ChangeMark>,
        #[serde(default, rename = "complete_state@18")]
        complete_state: Option<Box<ClusterRow>>,
    },
    #[serde(rename = "Link@16")]
    Link(Box<Link>),
    #[serde(rename = "Keys@17")]
    Keys(Box<KeyRecord>),
    #[serde(rename = "User@17")]
    User(Box<User>),
    #[serde(rename = "OfUser@17")]
    OfUser(Box<Ownership>),
    #[serde(rename = "Monitoring@17")]
    Monitoring(Box<MonitoringRecord>),
}

impl NewRow {
    /// Returns a new link.
    pub fn link(link: Link, valid_for: Millis) -> Self {
        Self::without_secret(
            "link".to_owned(),
            StoredKind::Link(Box::new(link)),
            Some(valid_for),
        )
    }

    /// Returns a new announcement of a replica.
    pub fn announcement(replica: String, announcement: Announcement) -> Self {
        Self::without_secret(replica, StoredKind::Announcement(Box::new(announcement)), None)
    }

    /// Returns a new report that a certificate expires soon.
    pub fn certificate_warning(text: String, valid_for: Millis) -> Self {
        Self::without_secret(text, StoredKind::CertificateWarning, Some(valid_for))
    }

    /// Returns a new note about encryption.
    pub fn key_note(note: KeyNote, valid_for: Option<Millis>) -> Self {
        let kind = StoredKind::Keys(Box::new(KeyRecord::Note(note)));
        Self::without_secret("keys".to_owned(), kind, valid_for)
    }

    /// Returns a new record that the operator has entered their copy of these keys.
    pub fn saved_keys(saved: SavedKeys) -> Self {
        let kind = StoredKind::Keys(Box::new(KeyRecord::Saved(saved)));
        Self::without_secret("keys".to_owned(), kind, None)
    }

    /// Returns a new record of monitoring.
    pub fn monitoring(record: MonitoringRecord) -> Self {
        let kind = StoredKind::Monitoring(Box::new(record));
        Self::without_secret("monitoring".to_owned(), kind, None)
    }

    /// Returns a new row of any kind but a token.
    pub const fn without_secret(name: String, kind: StoredKind, valid_for: Option<Millis>) -> Self {
        Self {
            name,
            role: String::new(),
            digest: NO_DIGEST,
            valid_for,
            node: None,
            prefixes: Vec::new(),
            kind,
        }
    }

    /// Returns true if the row is a link.
    pub(crate) const fn is_link(&self) -> bool {
        matches!(self.kind, StoredKind::Link(_))
    }

    /// Returns true if the row is a scheduled mirror.
    pub(crate) const fn is_mirror(&self) -> bool {
        matches!(&self.kind, StoredKind::Monitoring(record) if matches!(**record, MonitoringRecord::Mirror(_)))
    }

    /// Returns true if the replicas write the row without a request.
    pub(crate) const fn is_written_by_cluster(&self) -> bool {
        match &self.kind {
            StoredKind::TicketKey | StoredKind::CertificateWarning | StoredKind::Announcement(_) => true,
            StoredKind::Keys(record) => matches!(**record, KeyRecord::Note(_)),
            StoredKind::Monitoring(record) => matches!(
                **record,
                MonitoringRecord::Ledger(_) | MonitoringRecord::UsedSpace(_)
            ),
            _ => false,
        }
    }

    /// Returns the row that is created at `now`.
    pub(crate) fn created_at(self, now: Timestamp) -> NamedRow {
        NamedRow::from(StoredNamedRow {
            name: self.name,
            role: self.role,
            digest: self.digest,
            created_at: now,
            expires_at: self.valid_for.map(|valid_for| now.plus(valid_for)),
            node: self.node,
            prefixes: self.prefixes,
            kind: self.kind,
            assigned_at: None,
        })
    }
}

impl From<TokenDraft> for NewRow {
    fn from(draft: TokenDraft) -> Self {
        Self {
            name: draft.name,
            role: draft.role,
            digest: draft.digest,
            valid_for: draft.valid_for,
            node: draft.node,
            prefixes: draft.prefixes,
            kind: draft.kind.into(),
        }
    }
}

impl From<TokenKind> for StoredKind {
    fn from(kind: TokenKind) -> Self {
        match kind {
            TokenKind::Token => Self::Token,
            TokenKind::OfUser(ownership) => Self::OfUser(ownership),
            TokenKind::TicketKey => Self::TicketKey,
            TokenKind::RevokedCertificate => Self::RevokedCertificate,
            TokenKind::Invitation { uses, zone, away_for } => Self::Invitation { uses, zone, away_for },
            TokenKind::JoinedNode { zone, away_for } => Self::JoinedNode { zone, away_for },
        }
    }
}

impl From<TokenRow> for StoredNamedRow {
    fn from(token: TokenRow) -> Self {
        Self {
            name: token.name,
            role: token.role,
            digest: token.digest,
            created_at: token.created_at,
            expires_at: token.expires_at,
            node: token.node,
            prefixes: token.prefixes,
            kind: token.kind.into(),
            assigned_at: token.assigned_at,
        }
    }
}

impl From<NamedRow> for StoredNamedRow {
    fn from(row: NamedRow) -> Self {
        let name = row.label().to_owned();
        let created_at = row.created_at();
        let expires_at = row.expires_at();
        let kind = match row {
            NamedRow::Token(token) => return token.into(),
            NamedRow::Link(row) => StoredKind::Link(Box::new(row.link)),
            NamedRow::Announcement(row) => StoredKind::Announcement(row.announcement),
            NamedRow::Keys(row) => StoredKind::Keys(row.record),
            NamedRow::Monitoring(row) => StoredKind::Monitoring(row.record),
            NamedRow::User(row) => StoredKind::User(row.user),
            NamedRow::CertificateWarning(_) => StoredKind::CertificateWarning,
            NamedRow::Recovery(recovery) => StoredKind::Recovery {
                later_nodes: recovery.later_nodes,
                lost_cluster: recovery.lost_cluster,
                through: recovery.through,
                complete_state: recovery.complete_state,
            },
        };
        Self {
            name,
            role: String::new(),
            digest: NO_DIGEST,
            created_at,
            expires_at,
            node: None,
            prefixes: Vec::new(),
            kind,
            assigned_at: None,
        }
    }
}

impl From<StoredNamedRow> for NamedRow {
    fn from(stored: StoredNamedRow) -> Self {
        let StoredNamedRow { name, created_at, .. } = stored;
        // Links and warnings were always written with an end.
        let expires_at = stored.expires_at.unwrap_or(created_at);
        let kind = match stored.kind {
            StoredKind::Token => TokenKind::Token,
            StoredKind::TicketKey => TokenKind::TicketKey,
            StoredKind::RevokedCertificate => TokenKind::RevokedCertificate,
            StoredKind::Invitation { uses, zone, away_for } => TokenKind::Invitation { uses, zone, away_for },
            StoredKind::JoinedNode { zone, away_for } => TokenKind::JoinedNode { zone, away_for },
            StoredKind::OfUser(ownership) => TokenKind::OfUser(ownership),
            StoredKind::User(user) => return Self::User(UserRow { user, created_at }),
            StoredKind::CertificateWarning => {
                return Self::CertificateWarning(CertificateWarningRow {
                    text: name,
                    created_at,
                    expires_at,
                });
            }
            StoredKind::Announcement(announcement) => {
                return Self::Announcement(AnnouncementRow {
                    replica: name,
                    announcement,
                    created_at,
                });
            }
            StoredKind::Recovery {
                later_nodes,
                lost_cluster,
                through,
                complete_state,
            } => {
                return Self::Recovery(RecoveryRow {
                    later_nodes,
                    lost_cluster,
                    backup_at: created_at,
                    through,
                    complete_state,
                });
            }
            StoredKind::Keys(record) => {
                return Self::Keys(KeyRow {
                    record,
                    written_at: created_at,
                    expires_at: stored.expires_at,
                });
            }
            StoredKind::Monitoring(record) => {
                return Self::Monitoring(MonitoringRow {
                    record,
                    written_at: created_at,
                });
            }
            StoredKind::Link(link) => {
                return Self::Link(LinkRow {
                    link: *link,
                    created_at,
                    expires_at,
                });
            }
        };
        Self::Token(TokenRow {
            name,
            role: stored.role,
            digest: stored.digest,
            created_at,
            expires_at: stored.expires_at,
            node: stored.node,
            prefixes: stored.prefixes,
            kind,
            assigned_at: stored.assigned_at,
        })
    }
}
