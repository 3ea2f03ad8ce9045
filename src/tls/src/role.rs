//! Roles and their permissions.

use clap::ValueEnum;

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
}

/// What an operation does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// Shows nothing that is stored, such as health checks.
    Nothing,
    /// Reads.
    Read,
    /// Registers files.
    RegisterFiles,
    /// Deletes files.
    DeleteFiles,
    /// Reports what a storage node does and has.
    ActForNode,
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
            Self::Nothing | Self::Read => Role::Viewer,
            Self::RegisterFiles | Self::DeleteFiles => Role::Client,
            Self::ActForNode => Role::Node,
            Self::Operate => Role::Operator,
        }
    }
}

impl Role {
    const ALL: [Self; 4] = [Self::Viewer, Self::Client, Self::Node, Self::Operator];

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
        }
    }

    /// Returns true if a client with this role may store chunks on storage nodes, and not only read them.
    pub const fn may_store_chunks(self) -> bool {
        self.extent(Permission::RegisterFiles).is_some()
    }

    /// Returns the extent of a permission; `None` if the role does not have it.
    pub const fn extent(self, permission: Permission) -> Option<Extent> {
        match (self, permission) {
            (Self::Operator, _)
            | (_, Permission::Nothing | Permission::Read)
            | (Self::Client, Permission::RegisterFiles | Permission::DeleteFiles) => Some(Extent::All),
            (Self::Node, Permission::RegisterFiles | Permission::ActForNode) => Some(Extent::OwnNode),
            (Self::Viewer | Self::Client | Self::Node, _) => None,
        }
    }
}
