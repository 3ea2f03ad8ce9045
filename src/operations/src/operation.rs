//! The properties of an operation that both APIs share.

use zephyrfs_tls::Permission::{
    self, ControlNode, ExplainChunks, Join, Operate, Read, ReadAll, ReadCluster, ReadHealth, UseKeys,
    UseNodes, WatchDrain,
};

/// An operation of the API. A route and an RPC that do the same are one operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// Name of its row and of its RPC. The audit log and denials show it.
    pub name: &'static str,
    /// Permission that it needs.
    pub permission: Permission,
    pub(crate) flags: &'static [Flag],
}

/// A property that few operations have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flag {
    /// The result must not depend on the caller's credentials.
    Anonymous,
    /// Each call is written to the audit log, although the permission is not administrative.
    Audited,
    /// A call changes nothing, although the permission also covers changes.
    ChangesNothing,
    /// A node begins with this call. The service checks its id before it acts.
    IntroducesNode,
    /// A call tells only what every caller may know. Public files do not count, because they name their nodes.
    OpenToOutsiders,
    /// Each file of a request has its own result, so the status of the response reports no conflict.
    ResultPerFile,
    /// The audit log must not show the body.
    SecretBody,
    /// A call can last much longer than a token.
    Stream,
    /// All unknown query parameters are refused. Ignoring one could grant more access than the caller meant, remove another
    /// policy or more versions, or approve the stop of fewer nodes.
    StrictQuery,
    /// A replica may answer from its own state, although this is no read.
    WorksWithoutQuorum,
    /// A call only describes the replicas or the API.
    WorksWithoutState,
}

impl Operation {
    /// Stands for a method or an RPC that does not exist. Only the highest role has its permission.
    pub const UNKNOWN: Self = Self {
        name: "Unknown",
        permission: Operate,
        flags: &[],
    };

    /// Returns true if its row has the flag.
    pub fn has(self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Returns true if each call is written to the audit log.
    pub fn is_administrative(self) -> bool {
        matches!(self.permission, Operate | ControlNode | Join) || self.has(Flag::Audited)
    }

    /// Returns true if a call changes nothing.
    pub fn is_read(self) -> bool {
        let only_reads = matches!(
            self.permission,
            Read | ReadAll | ReadCluster | ReadHealth | UseKeys | UseNodes | ExplainChunks | WatchDrain
        );
        only_reads || self.has(Flag::ChangesNothing)
    }

    /// Returns true if a replica may answer a call from its own state.
    pub fn works_without_quorum(self) -> bool {
        self.is_read() || self.has(Flag::WorksWithoutQuorum)
    }
}
