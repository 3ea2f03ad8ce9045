//! Roles and their permissions.

use std::fmt;

use clap::ValueEnum;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::subject::{ORGANIZATION_PREFIX, REPLICA};

/// Characters of a prefix that are written with a percent sign.
const ESCAPED: &AsciiSet = &CONTROLS.add(b',').add(b'%');

/// What a client may do. The role is part of its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Role {
    /// Read everything
    Viewer,
    /// Also register and delete files
    Client,
    /// Read everything, register files, and act for one storage node
    Node,
    /// Do everything
    Operator,
    /// Only get the keys of public files, as a gateway that serves them
    Gateway,
    /// Only read metrics and health, without files or their names
    Monitor,
    /// Only store chunks, as a node that has joined with an invitation
    #[value(skip)]
    JoinedNode,
    /// Only join
    #[value(skip)]
    Invitation,
}

/// A role, and the files that it applies to. Certificates and providers write it as `client` or `client:photos/,docs/`.
/// Programs that do not know prefixes see an unknown role in the second form, and permit nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The role.
    pub role: Role,
    /// Starts of the ids of the files, as `zephyrfs_runtime::prefix` describes them; empty for all files.
    pub prefixes: Vec<String>,
}

/// What an operation does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// Shows nothing that is stored, such as health checks.
    Nothing,
    /// Reads what concerns no file, or only the files that the client may see.
    Read,
    /// Looks up storage nodes or a chunk, or asks for tickets.
    UseNodes,
    /// Reads the state of the copies of a chunk, and of all nodes.
    ExplainChunks,
    /// Redeems an invitation.
    Join,
    /// Reads what may concern any file.
    ReadAll,
    /// Reads the state of the replicas, and its own rights.
    ReadCluster,
    /// Reads metrics and problems. Names of files need [`Self::ReadAll`] too.
    ReadHealth,
    /// Makes, checks and withdraws its own links of a gateway.
    Share,
    /// Gets keys that the cluster keeps. The service decides which.
    UseKeys,
    /// Registers files.
    RegisterFiles,
    /// Deletes files.
    DeleteFiles,
    /// Reports what a storage node does and has.
    ActForNode,
    /// Reads the progress of a drain.
    WatchDrain,
    /// Pauses a storage node, decommissions it, or ends that.
    ControlNode,
    /// Changes storage nodes, repair or the cluster.
    Operate,
}

/// Extent of a permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// Everywhere.
    All,
    /// Only where it concerns the storage node with the name of the client.
    OwnNode,
}

impl Permission {
    /// Returns true if every client has the permission.
    pub const fn is_nothing(self) -> bool {
        matches!(self, Self::Nothing)
    }

    /// Returns the lowest role with the permission.
    pub const fn lowest_role(self) -> Role {
        match self {
            Self::Nothing
            | Self::UseNodes
            | Self::ExplainChunks
            | Self::Read
            | Self::ReadAll
            | Self::Share
            | Self::UseKeys
            | Self::WatchDrain => Role::Viewer,
            Self::Join => Role::Invitation,
            Self::ReadCluster | Self::ReadHealth => Role::Monitor,
            Self::RegisterFiles | Self::DeleteFiles => Role::Client,
            Self::ActForNode => Role::Node,
            // A node has it only for itself.
            Self::ControlNode | Self::Operate => Role::Operator,
        }
    }
}

/// The name of [`Role::Gateway`] in a certificate.
pub const GATEWAY_CREDENTIAL: &str = "gateway-credential";

impl Role {
    const ALL: [Self; 6] = [
        Self::Viewer,
        Self::Client,
        Self::Node,
        Self::Operator,
        Self::Gateway,
        Self::Monitor,
    ];

    /// Returns the role with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.as_str() == name)
    }

    /// Returns the name of the role.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Client => "client",
            Self::Node => "node",
            Self::Operator => "operator",
            Self::Gateway => "gateway",
            Self::Monitor => "monitor",
            Self::JoinedNode => "joined node",
            Self::Invitation => "invitation",
        }
    }

    /// Returns true if the role can be limited to the files below prefixes.
    pub const fn takes_prefixes(self) -> bool {
        matches!(self, Self::Viewer | Self::Client)
    }

    /// Returns the extent of a permission; `None` if the role does not have it.
    pub const fn extent(self, permission: Permission) -> Option<Extent> {
        match (self, permission) {
            (Self::Operator, _)
            | (_, Permission::Nothing)
            | (
                Self::Viewer | Self::Client | Self::Node,
                Permission::Read
                | Permission::ReadAll
                | Permission::UseNodes
                | Permission::ExplainChunks
                | Permission::WatchDrain,
            )
            | (Self::JoinedNode, Permission::UseNodes | Permission::ExplainChunks)
            | (Self::Invitation, Permission::Join)
            | (
                Self::Viewer | Self::Client | Self::Node | Self::Monitor,
                Permission::ReadCluster | Permission::ReadHealth,
            )
            | (Self::Viewer | Self::Client, Permission::Share | Permission::UseKeys)
            | (Self::Gateway, Permission::UseKeys)
            | (Self::Client, Permission::RegisterFiles | Permission::DeleteFiles) => Some(Extent::All),
            (Self::Node, Permission::RegisterFiles | Permission::ActForNode | Permission::ControlNode)
            | (Self::JoinedNode, Permission::ActForNode | Permission::ControlNode | Permission::WatchDrain) => {
                Some(Extent::OwnNode)
            }
            (
                Self::Viewer
                | Self::Client
                | Self::Node
                | Self::Gateway
                | Self::Monitor
                | Self::JoinedNode
                | Self::Invitation,
                _,
            ) => None,
        }
    }
}

impl Grant {
    /// Parses a grant, which may start with [`ORGANIZATION_PREFIX`]; `None` if the text is none.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix(ORGANIZATION_PREFIX).unwrap_or(text);
        let Some((role, prefixes)) = text.split_once(':') else {
            return Role::named(text).map(Self::from);
        };
        let decode = |prefix: &str| {
            let prefix = percent_decode_str(prefix).decode_utf8().ok()?;
            (!prefix.is_empty()).then(|| prefix.into_owned())
        };
        Some(Self {
            role: Role::named(role).filter(|role| role.takes_prefixes())?,
            prefixes: prefixes.split(',').map(decode).collect::<Option<_>>()?,
        })
    }

    /// Like [`Self::parse`], for a certificate. A replica can propose every change anyway, so it counts as an operator.
    ///
    /// In a certificate, `gateway` marks one that serves HTTPS, and permits nothing. That role is written as [`GATEWAY_CREDENTIAL`].
    pub fn in_certificate(text: &str) -> Option<Self> {
        if text == REPLICA {
            Some(Role::Operator.into())
        } else if text == GATEWAY_CREDENTIAL {
            Some(Role::Gateway.into())
        } else {
            Self::parse(text).filter(|grant| grant.role != Role::Gateway)
        }
    }

    /// Returns the extent of a permission; `None` if the grant does not include it.
    pub fn extent(&self, permission: Permission) -> Option<Extent> {
        let is_beyond = matches!(
            permission,
            Permission::ReadAll | Permission::ReadHealth | Permission::ExplainChunks | Permission::WatchDrain
        ) && !self.prefixes.is_empty();
        self.role.extent(permission).filter(|_| !is_beyond)
    }
}

impl From<Role> for Grant {
    fn from(role: Role) -> Self {
        Self {
            role,
            prefixes: Vec::new(),
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.role.as_str())?;
        for (position, prefix) in self.prefixes.iter().enumerate() {
            let separator = if position == 0 { ':' } else { ',' };
            write!(f, "{separator}{}", utf8_percent_encode(prefix, ESCAPED))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Grant, Role};

    #[test]
    fn doubtful_grant_permits_nothing() {
        let grant = Grant {
            role: Role::Client,
            prefixes: ["a,b/", "100%", "ü:"].map(str::to_owned).into(),
        };
        assert_eq!(Grant::parse(&grant.to_string()), Some(grant));
        assert_eq!(Grant::parse("zephyrfs:viewer"), Some(Role::Viewer.into()));
        for wrong in [
            "",
            "client:",
            "client:a/,",
            "operator:a/",
            "node:a/",
            "replica",
            "client:%ff",
        ] {
            assert_eq!(Grant::parse(wrong), None, "{wrong}");
        }
    }
}
