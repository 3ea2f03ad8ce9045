//! Operations that only gRPC has, and the lookup of all RPCs.

use crate::Operation;

operations! {
    /// Explain a file, a chunk, a node or a task. The service also requires `ReadAll`, except for a file.
    Why { permission: Read }
    /// Send the heartbeats of many nodes.
    HeartbeatStream { permission: ActForNode, flags: [IntroducesNode, Stream] }
    /// Report all chunks of a node.
    ReportInventory { permission: ActForNode, flags: [Stream] }
    /// Compare the chunks of a node with those that it should have.
    CompareInventory { permission: ActForNode, flags: [Stream] }
    /// Report changes of a node's chunks.
    ReportChunks { permission: ActForNode }
    /// Check the ticket that a client has shown to a node.
    CheckTicket { permission: ActForNode, flags: [WorksWithoutQuorum] }
    /// Redeem an invitation.
    JoinNode { permission: Join }
    /// Renew the certificate of a joined node.
    RenewCertificate { permission: ActForNode }
    /// Check that the coordinator reaches a node.
    CheckAddress { permission: ActForNode }
    /// Get the addresses and the CAs of the replicas.
    LearnCluster { permission: ActForNode }
    /// Report what a node has learned about the cluster.
    ReportKnowledge { permission: ActForNode }
    /// Get a backup for a node to keep.
    FetchBackup { permission: ActForNode }
    /// Wait for the changes to append to a kept backup.
    FollowChanges { permission: ActForNode, flags: [Stream] }
    /// Show the kept backups to a replica that does not know the node. Only the recovery key can have made their labels.
    ShowBackups { permission: Nothing, flags: [Anonymous] }
    /// Hand a kept backup back.
    ReturnBackup { permission: ActForNode }
    /// Rehearse the recovery from the backups on nodes.
    RehearseRecovery { permission: Operate }
    /// Get the metrics, or the description of the gRPC API.
    Resources { permission: ReadHealth, flags: [WorksWithoutState] }
}

macro_rules! rpcs {
    ($($name:ident)*) => {
        impl Operation {
            /// Returns the operation of an RPC of `CoordinatorService`.
            pub fn of_rpc(name: &str) -> Self {
                match name {
                    $(stringify!($name) => crate::$name::OPERATION,)*
                    _ => Self::UNKNOWN,
                }
            }
        }
    };
}

// The list is generated from `coordinator.proto`, so an RPC without a row does not compile.
zephyrfs_proto::with_rpcs!(rpcs);
