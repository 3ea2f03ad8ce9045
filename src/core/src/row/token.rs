//! Tokens that identify clients, and what else replicas must agree on to check credentials.

use super::{Fingerprint, Ownership};
use crate::id::NodeId;
use crate::units::{Millis, Timestamp};

/// A token. Only its digest is stored, so the data does not reveal it.
#[derive(Debug, Clone, PartialEq, Eq)]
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
    pub prefixes: Vec<String>,
    /// What the row stands for.
    pub kind: TokenKind,
    /// Time at which the holder chose the id of its node. Older files with that owner belong to an earlier node.
    pub assigned_at: Option<Timestamp>,
}

/// A token to create. The fields are those of [`TokenRow`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenDraft {
    /// Name of the client.
    pub name: String,
    /// Role of the client.
    pub role: String,
    /// Digest of the secret part.
    pub digest: Fingerprint,
    /// Time until it expires; `None` if it never does.
    pub valid_for: Option<Millis>,
    /// Storage node that the token belongs to.
    pub node: Option<NodeId>,
    /// Starts of the ids of the files that the role applies to; empty for all files.
    pub prefixes: Vec<String>,
    /// Kind of the credential.
    pub kind: TokenKind,
}

/// The kind of credential that a [`TokenRow`] stands for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum TokenKind {
    /// A token of a client.
    #[default]
    Token,
    /// A key with which a replica signs tickets. `digest` is its public part.
    TicketKey,
    /// A certificate that is no longer accepted.
    RevokedCertificate,
    /// Lets storage nodes join; with `node`, only that one, even if it exists.
    Invitation {
        /// Number of nodes that may still join.
        uses: u32,
        /// Zone that they must have.
        zone: Option<String>,
        /// Time for which they may be away, unless they declare another.
        away_for: Option<Millis>,
    },
    /// The token of a node that has joined with an invitation.
    JoinedNode {
        /// Zone that it must have.
        zone: Option<String>,
        /// Time for which it may be away, unless it declares another.
        away_for: Option<Millis>,
    },
    /// A credential of a user.
    OfUser(Box<Ownership>),
}

impl TokenKind {
    /// Returns the user and the purpose, if this is the credential of a user.
    pub fn ownership(&self) -> Option<&Ownership> {
        match self {
            Self::OfUser(ownership) => Some(ownership),
            _ => None,
        }
    }

    /// Returns the number of nodes that may still join, if this is an invitation.
    pub const fn uses_left(&self) -> Option<u32> {
        match self {
            Self::Invitation { uses, .. } => Some(*uses),
            _ => None,
        }
    }
}

impl TokenRow {
    /// Returns true if the token is no longer valid.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|end| end <= now)
    }
}
