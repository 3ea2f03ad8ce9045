//! The result type of each command.
//!
//! The log and the idempotency keys store [`Command`] and [`Response`], which do not say what belongs together. This table does.

use zephyrfs_core::command::{self, KeyChange, UserChange};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{NodeStatus, VersionId};
use zephyrfs_core::{Command, FileOutcome, Placement, Response, UploadTargets};

use super::error::ServiceError;

/// A command with the type of its result.
pub(crate) trait TypedCommand {
    type Output;

    fn into_command(self) -> Command;

    /// Returns `None` for the response of another command.
    fn output_of(response: Response) -> Option<Self::Output>;
}

/// Reads the response to a command with this name. One of the wrong type is a bug.
pub(crate) fn read_response<C: TypedCommand>(
    name: &str,
    At { index, value }: At<Response>,
) -> Result<At<C::Output>, ServiceError> {
    let Some(value) = C::output_of(value) else {
        tracing::error!(command = name, "The engine returned a response of the wrong type");
        return Err(ServiceError::Internal);
    };
    Ok(At { index, value })
}

/// Each row has a command, its result type, and the responses that give it.
macro_rules! results {
    ($($command:ident -> $output:ty { $($response:pat => $value:expr),+ $(,)? })+) => {$(
        impl TypedCommand for command::$command {
            type Output = $output;

            fn into_command(self) -> Command {
                Command::$command(self)
            }

            fn output_of(response: Response) -> Option<$output> {
                match response {
                    $($response => Some($value),)+
                    _ => None,
                }
            }
        }
    )+};
}

/// The proposers of these commands only need to know that they took effect.
macro_rules! no_results {
    ($($command:ident),+ $(,)?) => {$(
        impl TypedCommand for command::$command {
            type Output = ();

            fn into_command(self) -> Command {
                Command::$command(self)
            }

            fn output_of(_: Response) -> Option<()> {
                Some(())
            }
        }
    )+};
}

results! {
    RegisterNode -> Registration {
        Response::NodeRegistered { node, peers, known } => Registration::Done { node, peers, known },
        Response::NodeInUse => Registration::InUse,
    }
    UnregisterNode -> () { Response::NodeUnregistered => () }
    SetNodeState -> NodeStatus { Response::NodeStateSet { status } => status }
    RecordHeartbeats -> RecordedHeartbeats { Response::HeartbeatsRecorded { refused } => RecordedHeartbeats { refused } }
    ExpireNodes -> ExpiredNodes {
        Response::NodesExpired { inactive, back_in_service } => ExpiredNodes { inactive, back_in_service }
    }
    FinishDrains -> FinishedDrains { Response::DrainsFinished { drained, removed } => FinishedDrains { drained, removed } }
    WriteOffNodes -> u64 { Response::NodesWrittenOff { nodes } => nodes }
    ReviewDisks -> DiskVerdicts { Response::DisksReviewed { confirmed, lost } => DiskVerdicts { confirmed, lost } }

    RegisterFile -> PlacedFile {
        Response::FileRegistered { placements, wanted, is_replaced } => PlacedFile { placements, wanted, is_replaced }
    }
    BeginUpload -> Vec<UploadTargets> { Response::UploadBegun { chunks } => chunks }
    ComposeFile -> Promoted { Response::FilePromoted { outcome, version } => Promoted { outcome, version } }
    DiscardFiles -> u64 { Response::FilesDiscarded { files } => files }
    ReleaseChunks -> ReleasedChunks { Response::ChunksReleased { left } => ReleasedChunks { left } }

    UpdateChunkLocations -> () { Response::ChunkLocationsUpdated => () }
    RecordInventory -> RecordedInventory {
        Response::InventoryRecorded { found, missing, quarantined } => RecordedInventory { found, missing, quarantined }
    }
    AssignReplicas -> u64 { Response::TasksStarted { started } => started }
    DeleteCopies -> DeletedCopies { Response::CopiesDeleted { started, forgotten } => DeletedCopies { started, forgotten } }
    TrimCopies -> u64 { Response::CopiesTrimmed { trimmed } => trimmed }
    ForgetReplicas -> u64 { Response::ReplicasForgotten { forgotten } => forgotten }
    RenewTasks -> u64 { Response::TasksRenewed { renewed } => renewed }
    AbandonTasks -> u64 { Response::TasksAbandoned { abandoned } => abandoned }

    ChangeNamedRow -> () { Response::TokenChanged => () }
    ForgetExpired -> u64 { Response::Forgotten { requests } => requests }
}

no_results! {
    ApplyPolicies, AssignVerifications, ChangeLock, ChangePolicy, EncryptInPlace, RecordConnectivity, RecordKnowledge,
    RecordVerifications, RevokeDeletions, StartDeletions, UpdateCluster, WithdrawVersion,
}

impl TypedCommand for KeyChange {
    type Output = ();

    fn into_command(self) -> Command {
        // The inherent method, which also chooses the row.
        Self::into_command(self)
    }

    fn output_of(response: Response) -> Option<()> {
        command::ChangeNamedRow::output_of(response)
    }
}

impl TypedCommand for UserChange {
    type Output = ();

    fn into_command(self) -> Command {
        Self::into_command(self)
    }

    fn output_of(response: Response) -> Option<()> {
        command::ChangeNamedRow::output_of(response)
    }
}

// The variants of `Response` describe the fields of these types.

pub(crate) enum Registration {
    Done {
        node: NodeId,
        peers: Vec<String>,
        known: bool,
    },
    /// A newer process with the node's id is running.
    InUse,
}

pub(crate) struct RecordedHeartbeats {
    pub(crate) refused: Vec<NodeId>,
}

pub(crate) struct ExpiredNodes {
    pub(crate) inactive: Vec<NodeId>,
    pub(crate) back_in_service: Vec<NodeId>,
}

pub(crate) struct FinishedDrains {
    pub(crate) drained: Vec<NodeId>,
    pub(crate) removed: Vec<NodeId>,
}

pub(crate) struct DiskVerdicts {
    pub(crate) confirmed: Vec<NodeId>,
    pub(crate) lost: Vec<NodeId>,
}

pub(crate) struct PlacedFile {
    pub(crate) placements: Vec<Placement>,
    pub(crate) wanted: u32,
    pub(crate) is_replaced: bool,
}

/// The result of a commit, a composition or a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promoted {
    /// Difference from the previous file.
    pub outcome: FileOutcome,
    /// Id of the version, if the folder has versioning.
    pub version: Option<VersionId>,
}

pub(crate) struct ReleasedChunks {
    pub(crate) left: u64,
}

#[derive(Default)]
pub(crate) struct RecordedInventory {
    pub(crate) found: u64,
    pub(crate) missing: u64,
    pub(crate) quarantined: u64,
}

pub(crate) struct DeletedCopies {
    pub(crate) started: u64,
    pub(crate) forgotten: u64,
}
