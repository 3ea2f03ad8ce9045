//! Which commands wait for a storage node, while a single replica has the state.

use super::{Command, NamedChange, UpdateCluster};

/// What a command needs from the nodes that keep backups, before it is acknowledged; the least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Confirmation {
    /// Nothing. The cluster itself has asked for the change, which reaches the nodes a moment later.
    NotNeeded,
    /// A node must be there to take the commit that follows.
    Expected,
    /// A node must have it, unless none answers. Revocations, deletions and repairs must work without nodes.
    IfPossible,
    /// A node must have it. The caller may delete its own copy afterwards.
    Required,
}

impl Command {
    /// Returns what the command needs.
    pub const fn confirmation(&self) -> Confirmation {
        match self {
            Self::RegisterFile(_) | Self::PromoteFile(_) | Self::ComposeFile(_) | Self::ChangeLock(_) => {
                Confirmation::Required
            }
            Self::BeginUpload(_) => Confirmation::Expected,
            Self::ChangeNamedRow(command) => match &command.change {
                NamedChange::Create(new) if new.is_written_by_cluster() => Confirmation::NotNeeded,
                _ => Confirmation::IfPossible,
            },
            Self::UpdateCluster(
                UpdateCluster::Supervise { .. }
                | UpdateCluster::FinishRestoration
                | UpdateCluster::RolledBack { .. }
                | UpdateCluster::OutageEnded
                | UpdateCluster::Hold
                | UpdateCluster::BackedUp(_)
                | UpdateCluster::ChooseHolders(_),
            )
            | Self::RegisterNode(_)
            | Self::RecordHeartbeats(_)
            | Self::ExpireNodes(_)
            | Self::UpdateChunkLocations(_)
            | Self::ReleaseChunks(_)
            | Self::ForgetExpired(_)
            | Self::AssignReplicas(_)
            | Self::DeleteCopies(_)
            | Self::RenewTasks(_)
            | Self::AbandonTasks(_)
            | Self::ForgetReplicas(_)
            | Self::TrimCopies(_)
            | Self::FinishDrains(_)
            | Self::RecordInventory(_)
            | Self::WriteOffNodes(_)
            | Self::ReviewDisks(_)
            | Self::StartDeletions(_)
            | Self::AssignVerifications(_)
            | Self::RecordVerifications(_)
            | Self::RevokeDeletions(_)
            | Self::ApplyPolicies(_)
            | Self::RecordConnectivity(_)
            | Self::RecordKnowledge(_) => Confirmation::NotNeeded,
            Self::UpdateCluster(_)
            | Self::UnregisterNode(_)
            | Self::SetNodeState(_)
            | Self::DeleteFile(_)
            | Self::DeleteFileIf(_)
            | Self::DeleteWithFolder(_)
            | Self::MarkDeleted(_)
            | Self::WithdrawVersion(_)
            | Self::DiscardFiles(_)
            | Self::EncryptInPlace(_)
            | Self::ChangePolicy(_) => Confirmation::IfPossible,
            #[cfg(test)]
            Self::ForgetRequest(_) => Confirmation::NotNeeded,
        }
    }
}
