//! Who a client is, and how far its permissions reach.

use zephyrfs_core::command::Author;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{Ownership, TokenKind, TokenRow};
use zephyrfs_core::units::Timestamp;
use zephyrfs_runtime::prefix;
use zephyrfs_tls::{ChunkOperation, Extent, Grant, Permission, Role};

/// A client with valid credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Name for people. Several clients may share it.
    pub name: String,
    /// What it has shown.
    pub credential: Credential,
    /// What it may do.
    pub grants: Vec<Grant>,
    /// Storage node that it is; `None` for a token that belongs to none yet.
    pub node: Option<NodeId>,
    /// It owns no file that is older.
    pub owns_since: Timestamp,
    /// End of the validity of its credential in Unix seconds.
    pub expires_at: Option<u64>,
    /// The user that its token belongs to.
    pub ownership: Option<Box<Ownership>>,
}

/// What a client has shown.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Credential {
    /// The token with this id.
    Token(String),
    /// The certificate with this serial number.
    Certificate(String),
    /// A token that the provider has issued to this subject.
    Provider(String),
}

/// Where a permission applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reach {
    /// Everywhere.
    All,
    /// To the files whose ids start with one of these. They ascend, and none starts with another.
    Files(Vec<String>),
    /// To the storage node that the client is, and to its files.
    OwnNode,
}

impl Identity {
    /// Returns the holder of a token.
    pub(crate) fn of_token(id: &str, row: &TokenRow) -> Self {
        let role = match row.kind {
            TokenKind::Invitation { .. } => Some(Role::Invitation),
            TokenKind::JoinedNode { .. } => Some(Role::JoinedNode),
            _ => Role::named(&row.role),
        };
        let grant = |role| Grant {
            role,
            prefixes: row.prefixes.clone(),
        };
        Self {
            name: row.name.clone(),
            credential: Credential::Token(id.to_owned()),
            grants: role.map(grant).into_iter().collect(),
            node: row.node.clone(),
            owns_since: row.assigned_at.unwrap_or_default(),
            expires_at: row.expires_at.map(|end| end.as_millis() / 1_000),
            ownership: row.kind.ownership().cloned().map(Box::new),
        }
    }

    /// Returns the holder of a certificate.
    pub fn of_certificate(name: &str, roles: &[String], serial: &str, expires_at: Option<u64>) -> Self {
        Self {
            name: name.to_owned(),
            credential: Credential::Certificate(serial.to_owned()),
            grants: roles
                .iter()
                .filter_map(|role| Grant::in_certificate(role))
                .collect(),
            node: Some(name.into()),
            owns_since: Timestamp::default(),
            expires_at,
            ownership: None,
        }
    }

    /// Returns where the client has a permission; `None` if nowhere.
    pub fn reach(&self, permission: Permission) -> Option<Reach> {
        reach(self.grants.iter(), permission)
    }

    /// Returns the chunks for which the client may do something at storage nodes.
    pub(crate) fn reach_for(&self, operation: ChunkOperation) -> Option<Reach> {
        match operation {
            ChunkOperation::Write => self.reach(Permission::RegisterFiles),
            ChunkOperation::Delete => self.reach(Permission::Operate),
            // A node may read all metadata, but not all content.
            ChunkOperation::Read => reach(
                self.grants.iter().filter(|grant| grant.role != Role::Node),
                Permission::Read,
            )
            .or_else(|| self.reach(Permission::ActForNode)),
        }
    }

    /// Returns the id of its token, if it has one of the coordinator.
    pub(crate) const fn token_id(&self) -> Option<&String> {
        match &self.credential {
            Credential::Token(id) => Some(id),
            Credential::Certificate(_) | Credential::Provider(_) => None,
        }
    }

    /// Returns a text that no other client has, and that stays the same when a certificate is renewed.
    pub(crate) fn key(&self) -> String {
        match &self.credential {
            Credential::Token(id) => format!("token {id}"),
            Credential::Certificate(_) => format!("certificate {}", self.name),
            Credential::Provider(subject) => format!("subject {subject}"),
        }
    }

    /// Returns the id under which the client owns files as a storage node.
    pub(crate) fn owner(&self) -> NodeId {
        self.node.clone().unwrap_or_else(|| self.key().into())
    }

    /// Returns the client as a storage node that changes files.
    pub(crate) fn as_node(&self) -> Author {
        Author::Node(self.owner(), self.owns_since)
    }
}

fn reach<'g>(grants: impl Iterator<Item = &'g Grant>, permission: Permission) -> Option<Reach> {
    let (mut prefixes, mut is_node) = (Vec::new(), false);
    for grant in grants {
        match grant.extent(permission) {
            Some(Extent::All) if grant.prefixes.is_empty() => return Some(Reach::All),
            Some(Extent::All) => prefixes.extend_from_slice(&grant.prefixes),
            Some(Extent::OwnNode) => is_node = true,
            None => {}
        }
    }
    if prefixes.is_empty() {
        return is_node.then_some(Reach::OwnNode);
    }
    prefixes.sort();
    prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter.as_str()));
    Some(Reach::Files(prefixes))
}

impl Reach {
    /// Returns true unless prefixes exclude the file with this public id.
    pub(crate) fn includes(&self, file: &str) -> bool {
        match self {
            Self::Files(prefixes) => prefix::covers_file(prefixes, file),
            Self::All | Self::OwnNode => true,
        }
    }

    /// Returns true unless prefixes exclude an id with this start.
    pub(crate) fn includes_all(&self, start: &str) -> bool {
        match self {
            Self::Files(prefixes) => prefix::covers_all(prefixes, start),
            Self::All | Self::OwnNode => true,
        }
    }
}
