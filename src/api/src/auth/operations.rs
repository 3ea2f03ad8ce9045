//! Permission that each operation needs. Routes of the REST API have the operation id of the RPC that does the same.

use zephyrfs_tls::Permission::{
    self, ActForNode, ControlNode, DeleteFiles, ExplainChunks, Join, Nothing, Operate, Read, ReadAll,
    ReadCluster, ReadHealth, RegisterFiles, Share, UseKeys, UseNodes, WatchDrain,
};

/// An operation of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// Name of the RPC, or the same form of the operation id.
    pub name: &'static str,
    /// Permission that it needs.
    pub permission: Permission,
}

/// All operations. A test compares them with the definitions of both APIs.
#[rustfmt::skip]
static OPERATIONS: &[Operation] = &[
    // The version, and whether this replica works.
    operation("Welcome", Nothing),
    operation("Health", Nothing),
    // Addresses and public certificates. A gateway needs them, and has no credentials of its own.
    operation("Directory", Nothing),
    // A relay has no credentials either. It shows the pass of a node.
    operation("CheckRelayPass", Nothing),
    // The policy of the file decides.
    operation("GetPublicFile", Nothing),
    // Browsers ask for them without credentials.
    operation("GetCorsRules", Nothing),

    operation("GetActiveNodes", Read),
    operation("GetFileInfo", Read),
    operation("GetFileAccess", Read),
    operation("FindChunkLocations", Read),
    operation("FindChunks", Read),
    operation("FindFiles", Read),
    operation("ListFiles", Read),
    operation("GetNode", UseNodes),
    operation("ListNodes", UseNodes),
    operation("GetChunk", UseNodes),
    operation("Watch", Read),
    operation("GetClusterStatus", ReadCluster),
    operation("Why", Read),
    operation("WhyFile", Read),
    operation("CheckFiles", Read),
    operation("GetUploadLimits", Read),
    operation("ListUploads", Read),
    operation("ListDeletedFiles", Read),
    operation("ListFolder", Read),
    operation("GetFileVersion", Read),
    operation("ListVersions", Read),
    operation("GetVersioning", Read),
    operation("ListPolicies", Read),
    operation("ListMassChanges", Read),
    operation("ListMirrors", Read),
    operation("IssueTickets", UseNodes),
    operation("GetCaller", ReadCluster),

    operation("FindFileKeys", UseKeys),
    operation("RenameKeys", DeleteFiles),
    operation("ReplaceKey", DeleteFiles),
    operation("BeginEncryption", Operate),

    operation("CreateLink", Share),
    operation("ListLinks", Share),
    operation("GetLink", Share),
    operation("WithdrawLink", Share),
    operation("CountDrop", Share),
    operation("CreateCredential", Share),
    operation("ListCredentials", Share),
    operation("RevokeCredential", Share),

    operation("GetNetworkStatus", ReadAll),
    operation("GetNetworkStats", ReadHealth),
    operation("ExplainChunk", ExplainChunks),
    operation("ListTasks", ReadAll),
    operation("GetDrainStatus", WatchDrain),
    operation("GetRepairStatus", ReadHealth),
    operation("GetDeletions", ReadAll),
    operation("GetDatabaseStats", ReadAll),
    operation("WhyChunk", ReadAll),
    operation("WhyNode", ReadAll),
    operation("WhyTask", ReadAll),
    operation("CheckStop", ReadAll),

    operation("RegisterFile", RegisterFiles),
    operation("RegisterFiles", RegisterFiles),
    operation("BeginUploads", RegisterFiles),
    operation("BeginCheckedUpload", RegisterFiles),
    operation("CommitUploads", RegisterFiles),
    operation("AbortUpload", RegisterFiles),
    operation("ComposeFile", RegisterFiles),
    // The service also requires `DeleteFiles` for each deletion and restore.
    operation("ChangeFiles", RegisterFiles),
    operation("DeleteFile", DeleteFiles),
    operation("RestoreFile", DeleteFiles),
    operation("WithdrawVersions", DeleteFiles),
    operation("ChangeLock", DeleteFiles),
    operation("AnnounceMirror", DeleteFiles),
    operation("ForgetMirror", DeleteFiles),

    operation("RegisterNode", ActForNode),
    operation("UnregisterNode", ActForNode),
    operation("NodeHeartbeat", ActForNode),
    operation("HeartbeatStream", ActForNode),
    operation("ReportInventory", ActForNode),
    operation("CompareInventory", ActForNode),
    operation("UpdateChunkLocations", ActForNode),
    operation("ReportChunks", ActForNode),
    operation("CheckTicket", ActForNode),
    operation("RenewCertificate", ActForNode),
    operation("CheckAddress", ActForNode),
    operation("LearnCluster", ActForNode),
    operation("ReportKnowledge", ActForNode),
    operation("FetchBackup", ActForNode),
    operation("ReturnBackup", ActForNode),
    operation("JoinNode", Join),

    operation("DrainNode", Operate),
    operation("DecommissionNode", ControlNode),
    operation("CancelDrain", ControlNode),
    operation("ActivateNode", ControlNode),
    operation("MaintainNode", ControlNode),
    operation("ReleaseRepair", Operate),
    operation("PauseRepair", Operate),
    operation("ResumeRepair", Operate),
    operation("ThrottleRepair", Operate),
    operation("ApproveDeletions", Operate),
    operation("KeepChunks", Operate),
    operation("PurgeVersions", Operate),
    operation("ListEncryptableFiles", Operate),
    operation("EncryptInPlace", Operate),
    operation("SetPolicy", Operate),
    operation("RemovePolicy", Operate),
    operation("TransferLeader", Operate),
    operation("RemoveMember", Operate),
    operation("ResizeCluster", Operate),
    operation("VerifyCluster", Operate),
    operation("ApplySettings", Operate),
    operation("BackupDatabase", Operate),
    operation("RehearseRecovery", Operate),
    operation("AddUser", Operate),
    operation("ListUsers", Operate),
    operation("GetUser", Operate),
    operation("RemoveUser", Operate),
    operation("CreateUserCredential", Operate),
    operation("CreateToken", Operate),
    operation("CreateInvitation", Operate),
    operation("ListTokens", Operate),
    operation("RevokeToken", Operate),
    operation("RevokeCertificate", Operate),
    operation("CleanupDatabase", Operate),
    operation("AddReceiver", Operate),
    operation("ListReceivers", Operate),
    operation("RemoveReceiver", Operate),
    operation("TestReceiver", Operate),
];

/// Metrics and the description of the gRPC API, which are no operations of the API.
pub const RESOURCES: Operation = operation("Resources", ReadHealth);

/// Needed for what is not in the table. No role but the highest has it.
const UNKNOWN: Operation = operation("Unknown", Operate);

const fn operation(name: &'static str, permission: Permission) -> Operation {
    Operation { name, permission }
}

impl Operation {
    /// Returns the operation with the name of an RPC.
    pub fn of_rpc(name: &str) -> Self {
        Self::find(name).unwrap_or(UNKNOWN)
    }

    /// Returns the operation with this name; `None` if the table lacks it.
    pub fn find(name: &str) -> Option<Self> {
        OPERATIONS
            .iter()
            .copied()
            .find(|operation| operation.name == name)
    }

    /// Returns true if each call is written to the audit log.
    pub(super) fn is_administrative(self) -> bool {
        matches!(self.permission, Operate | ControlNode | Join) || self.name == "UnregisterNode"
    }

    /// Returns true if the audit log must not show the body of a call.
    pub(crate) fn has_secret_body(self) -> bool {
        self.name == "AddReceiver"
    }

    /// Returns true if the result of a call must not depend on its credentials.
    pub(super) fn is_anonymous(self) -> bool {
        self.name == "GetPublicFile"
    }

    /// Returns true if a call tells only what every caller may know. Public files do not count, because they name their nodes.
    pub(super) fn is_open_to_outsiders(self) -> bool {
        matches!(self.name, "Welcome" | "Health")
    }

    /// Returns true for the calls with which a node begins. The service checks the id in each before it acts.
    pub(super) fn introduces_node(self) -> bool {
        matches!(self.name, "RegisterNode" | "NodeHeartbeat" | "HeartbeatStream")
    }

    /// Returns true if a call can last much longer than a token.
    pub(crate) fn is_stream(self) -> bool {
        matches!(
            self.name,
            "Watch" | "HeartbeatStream" | "ReportInventory" | "CompareInventory"
        )
    }

    /// Returns true if a call changes nothing.
    pub(crate) fn is_read(self) -> bool {
        matches!(
            self.permission,
            Read | ReadAll | ReadCluster | ReadHealth | UseKeys | UseNodes | ExplainChunks | WatchDrain
        ) || matches!(self.name, "GetLink" | "ListLinks" | "ListCredentials")
    }

    /// Returns true if a replica may answer a call from its own state.
    pub(super) fn works_without_quorum(self) -> bool {
        self.is_read()
            || matches!(
                self.name,
                "CheckTicket" | "ListTokens" | "ListUsers" | "GetUser" | "BackupDatabase"
            )
    }

    /// Returns true if a call only describes the replicas or the API.
    pub(super) fn works_without_state(self) -> bool {
        self == RESOURCES || self.name == "GetClusterStatus"
    }

    /// Returns all operations.
    pub fn all() -> &'static [Self] {
        OPERATIONS
    }
}

/// Converts an operation id of the REST API, such as `get_node`, to the name of the RPC: `GetNode`.
pub fn rpc_name(operation_id: &str) -> String {
    let words = operation_id.split('_').map(|word| {
        let (first, rest) = word.split_at(word.len().min(1));
        first.to_uppercase() + rest
    });
    words.collect()
}
