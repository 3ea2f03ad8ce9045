//! Tokens that identify clients, and what else replicas must agree on to check credentials.

use serde::{Deserialize, Serialize};

use super::{Announcement, Fingerprint, Link};
use crate::id::NodeId;
use crate::units::{Millis, Timestamp};

/// A token. Only its digest is stored, so the data does not reveal it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "TokenRow@4")]
pub struct TokenRow {
    /// Name of the client.
    pub name: String,
    /// Role of the client.
    pub role: String,
    /// Digest of the secret part.
    pub digest: Fingerprint,
    /// Time of the creation.
    pub created_at: Timestamp,
    /// End of its validity; `None` if it has none.
    pub expires_at: Option<Timestamp>,
    /// Storage node that the token belongs to.
    pub node: Option<NodeId>,
    /// The role only applies to files whose ids start with one of these; empty for all files.
    #[serde(default, rename = "prefixes@11")]
    pub prefixes: Vec<String>,
    /// What the row stands for.
    #[serde(default, rename = "kind@11")]
    pub kind: TokenKind,
    /// Time at which the holder chose the id of its node. Older files with that owner belong to an earlier node.
    #[serde(default, rename = "assigned_at@11")]
    pub assigned_at: Option<Timestamp>,
}

/// What a [`TokenRow`] stands for. All kinds are looked up by id, and are removed when they expire.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenKind {
    /// A token of a client.
    #[default]
    Token,
    /// A key with which a replica signs tickets. `digest` is its public part.
    TicketKey,
    /// A certificate that is no longer accepted.
    RevokedCertificate,
    /// Lets storage nodes join; with `node`, only that one, even if it exists.
    #[serde(rename = "Invitation@15")]
    Invitation {
        /// Number of nodes that may still join.
        uses: u32,
        /// Zone that they must have.
        zone: Option<String>,
        /// Time for which they may be away, unless they declare another.
        #[serde(default, rename = "away_for@16")]
        away_for: Option<Millis>,
    },
    /// The token of a node that has joined with an invitation.
    #[serde(rename = "JoinedNode@15")]
    JoinedNode {
        /// Zone that it must have.
        zone: Option<String>,
        /// Time for which it may be away, unless it declares another.
        #[serde(default, rename = "away_for@16")]
        away_for: Option<Millis>,
    },
    /// A replica's report that a certificate expires soon. `name` has the text.
    #[serde(rename = "ExpiringCertificate@15")]
    ExpiringCertificate,
    /// The addresses and certificates of the replica `name`.
    #[serde(rename = "Replica@16")]
    Replica(Box<Announcement>),
    /// Marks a state that was recovered from a node, until an operator decides about deletions.
    #[serde(rename = "Recovery@16")]
    Recovery {
        /// Nodes that called during the recovery, but were not in the backup.
        later_nodes: Vec<NodeId>,
        /// The number that stands for the lost cluster in the labels of its backups.
        lost_cluster: u64,
    },
    /// A link of a gateway. The id of the row begins with a text for its author.
    #[serde(rename = "Link@16")]
    Link(Box<Link>),
}

impl TokenKind {
    /// Returns the number of nodes that may still join, if this is an invitation.
    pub const fn uses_left(&self) -> Option<u32> {
        match self {
            Self::Invitation { uses, .. } => Some(*uses),
            _ => None,
        }
    }

    /// Returns true if the row is no credential of a caller, so that the list of tokens leaves it out.
    pub const fn is_internal(&self) -> bool {
        matches!(
            self,
            Self::TicketKey
                | Self::ExpiringCertificate
                | Self::Replica(_)
                | Self::Recovery { .. }
                | Self::Link(_)
        )
    }
}

impl TokenRow {
    /// Id of the row of [`TokenKind::Recovery`].
    pub const RECOVERY: &str = "recovery";

    /// Returns true if the token is no longer valid.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|end| end <= now)
    }
}
