//! Commands that a replica refuses first when it runs out of disk space or memory.

use super::{Command, NamedChange, UserStep};

impl Command {
    /// Returns true if clients can make the state grow without limit by repeating this command. All other commands delete, repair
    /// or protect data, or keep nodes in service, so they may use the reserves.
    pub const fn adds_data(&self) -> bool {
        match self {
            Self::RegisterFile(_) | Self::BeginUpload(_) | Self::PromoteFile(_) | Self::ComposeFile(_) => {
                true
            }
            Self::ChangeNamedRow(command) => {
                matches!(&command.change, NamedChange::Create(new) if new.is_link() || new.is_mirror())
                    || matches!(&command.change, NamedChange::Keys(change) if change.adds_key())
                    || matches!(&command.change, NamedChange::User(change) if matches!(change.step, UserStep::Grant { by: Some(_), .. }))
            }
            Self::MarkDeleted(command) => command.was_missing,
            Self::RegisterNode(_)
            | Self::UnregisterNode(_)
            | Self::SetNodeState(_)
            | Self::RecordHeartbeats(_)
            | Self::ExpireNodes(_)
            | Self::DeleteFile(_)
            | Self::DeleteFileIf(_)
            | Self::DeleteWithFolder(_)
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
            | Self::UpdateCluster(_)
            | Self::StartDeletions(_)
            | Self::AssignVerifications(_)
            | Self::RecordVerifications(_)
            | Self::RevokeDeletions(_)
            | Self::EncryptInPlace(_)
            | Self::WithdrawVersion(_)
            | Self::ChangeLock(_)
            | Self::DiscardFiles(_)
            | Self::ChangePolicy(_)
            | Self::ApplyPolicies(_)
            | Self::RecordConnectivity(_)
            | Self::RecordKnowledge(_) => false,
            #[cfg(test)]
            Self::ForgetRequest(_) => false,
        }
    }
}
