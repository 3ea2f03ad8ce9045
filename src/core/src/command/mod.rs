//! Commands: every way to change the state, one file each.
//!
//! The enum only dispatches. It is written to the log, so a released variant never changes its meaning or its position.
//! New variants go last.

mod abandon_tasks;
mod assign_replicas;
mod assign_verifications;
mod author;
mod budgets;
mod change_keys;
mod change_lock;
mod change_named_row;
mod change_user;
mod compose_file;
mod confirmation;
mod copies;
mod delete_copies;
mod delete_file;
mod discard_files;
mod draft;
mod editions;
mod encrypt_in_place;
mod expire_nodes;
mod finish_drains;
mod forget_expired;
mod forget_replicas;
mod growth;
mod policies;
mod promote_file;
mod record_connectivity;
mod record_heartbeats;
mod record_inventory;
mod record_knowledge;
mod record_verifications;
mod register_file;
mod register_node;
mod release;
mod release_chunks;
mod renew_tasks;
mod review_disks;
mod revoke_deletions;
mod set_node_state;
mod start_deletions;
mod trim_copies;
mod unregister_node;
mod update_chunk_locations;
mod update_cluster;
mod withdraw_version;
mod write_off_nodes;

use serde::{Deserialize, Serialize};

pub use crate::retention::Lifetimes;
pub use abandon_tasks::{AbandonTasks, UNREGISTERED_TASK_LIFETIME};
pub use assign_replicas::{AssignReplicas, CopyPlan};
pub use assign_verifications::{AssignVerifications, VerificationPlan};
pub use author::Author;
pub use change_keys::KeyChange;
pub use change_lock::ChangeLock;
pub use change_named_row::{ChangeNamedRow, NamedChange};
pub use change_user::{UserChange, UserStep};
pub use compose_file::{ComposeFile, FolderRename, Source, VouchedCopy, confirmed_copies};
pub use confirmation::Confirmation;
pub use delete_copies::DeleteCopies;
pub use delete_file::{DeleteFile, DeleteFileIf, DeleteWithFolder, MarkDeleted};
pub use discard_files::DiscardFiles;
pub(crate) use draft::is_kept;
pub use editions::NewVersion;
pub use encrypt_in_place::EncryptInPlace;
pub use expire_nodes::ExpireNodes;
pub use finish_drains::FinishDrains;
pub use forget_expired::ForgetExpired;
pub use forget_replicas::ForgetReplicas;
pub use policies::{ApplyPolicies, ChangePolicy, MAX_POLICIES};
pub use promote_file::PromoteFile;
pub use record_connectivity::{ConnectivityReport, RecordConnectivity};
pub use record_heartbeats::{Heartbeat, RecordHeartbeats};
pub use record_inventory::{HeldChunk, RecordInventory, ReportOrder};
pub use record_knowledge::RecordKnowledge;
pub use record_verifications::{RecordVerifications, Verification};
pub use register_file::{BeginUpload, ChunkPlan, RegisterFile, Repeat, check_replaced};
pub use register_node::RegisterNode;
pub use release_chunks::ReleaseChunks;
pub use renew_tasks::{RenewTasks, TaskRef};
pub use review_disks::ReviewDisks;
pub use revoke_deletions::RevokeDeletions;
pub use set_node_state::{NodeStateChange, SetNodeState};
pub use start_deletions::StartDeletions;
pub use trim_copies::{TrimCopies, TrimPlan};
pub use unregister_node::UnregisterNode;
pub use update_chunk_locations::{LocationChange, UpdateChunkLocations};
pub use update_cluster::UpdateCluster;
pub use withdraw_version::{Position, Seen, WithdrawVersion};
pub use write_off_nodes::WriteOffNodes;

use crate::context::Context;
use crate::effects::Effects;
use crate::gate;
use crate::id::RequestId;
#[cfg(test)]
use crate::next_version::ForgetRequest;
use crate::rejection::Rejection;
use crate::view::{ReadSet, View};

/// Maximum number of rows of one kind that a command processes in addition to those that it names, or that the
/// registration of its files named. Further commands process the rest, so that no single command delays the ones behind it for long.
pub const PAGE: usize = 1_000;

/// A change of the state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Registers a node, for the first time or again.
    RegisterNode(RegisterNode),
    /// Unregisters a node.
    UnregisterNode(UnregisterNode),
    /// Changes the desired state of a node.
    SetNodeState(SetNodeState),
    /// Records heartbeats.
    RecordHeartbeats(RecordHeartbeats),
    /// Marks silent nodes inactive and ends maintenance.
    ExpireNodes(ExpireNodes),
    /// Registers a file or replaces its content.
    RegisterFile(RegisterFile),
    /// Deletes a file.
    DeleteFile(DeleteFile),
    /// Records that nodes stored or deleted copies of a chunk.
    UpdateChunkLocations(UpdateChunkLocations),
    /// Releases the next page of chunks of a deleted or replaced file.
    ReleaseChunks(ReleaseChunks),
    /// Deletes expired data.
    ForgetExpired(ForgetExpired),
    /// Assigns further copies of chunks to nodes.
    AssignReplicas(AssignReplicas),
    /// Deletes copies of chunks that have been unreferenced for long.
    DeleteCopies(DeleteCopies),
    /// Extends the deadlines of tasks.
    RenewTasks(RenewTasks),
    /// Cancels tasks that nodes do not complete.
    AbandonTasks(AbandonTasks),
    /// Removes copies that are no longer expected from their chunks.
    ForgetReplicas(ForgetReplicas),
    /// Deletes surplus copies.
    TrimCopies(TrimCopies),
    /// Finishes the drains of empty nodes.
    FinishDrains(FinishDrains),
    /// Records a part of a node's inventory.
    RecordInventory(RecordInventory),
    /// Writes off silent nodes.
    WriteOffNodes(WriteOffNodes),
    /// Reviews the disks of nodes that started again.
    #[serde(rename = "ReviewDisks@2")]
    ReviewDisks(ReviewDisks),
    /// Updates the state of the whole cluster.
    #[serde(rename = "UpdateCluster@2")]
    UpdateCluster(UpdateCluster),
    /// Starts or cancels planned deletions just before nodes are told.
    #[serde(rename = "StartDeletions@2")]
    StartDeletions(StartDeletions),
    /// Changes a token, a link or another [`NamedRow`](crate::row::NamedRow).
    #[serde(rename = "ChangeToken@4")]
    ChangeNamedRow(ChangeNamedRow),
    /// Deletes a file unless it has changed.
    #[serde(rename = "DeleteFileIf@6")]
    DeleteFileIf(DeleteFileIf),
    /// Has nodes read the copies on others.
    #[serde(rename = "AssignVerifications@7")]
    AssignVerifications(AssignVerifications),
    /// Records what a node could read, and starts the deletions that this justifies.
    #[serde(rename = "RecordVerifications@7")]
    RecordVerifications(RecordVerifications),
    /// Ends deletions whose proof is outdated.
    #[serde(rename = "RevokeDeletions@7")]
    RevokeDeletions(RevokeDeletions),
    /// Begins or continues an upload.
    #[serde(rename = "BeginUpload@10")]
    BeginUpload(BeginUpload),
    /// Commits an upload, or restores a deleted version.
    #[serde(rename = "PromoteFile@10")]
    PromoteFile(PromoteFile),
    /// Ends uploads and deleted versions.
    #[serde(rename = "DiscardFiles@10")]
    DiscardFiles(DiscardFiles),
    /// Creates, changes or removes a policy.
    #[serde(rename = "ChangePolicy@10")]
    ChangePolicy(ChangePolicy),
    /// Lets existing files follow the policies.
    #[serde(rename = "ApplyPolicies@10")]
    ApplyPolicies(ApplyPolicies),
    /// Copies, moves or joins files.
    #[serde(rename = "ComposeFile@15")]
    ComposeFile(ComposeFile),
    /// Records which replicas, CAs and backup a node has.
    #[serde(rename = "RecordKnowledge@16")]
    RecordKnowledge(RecordKnowledge),
    /// Records the allowances of nodes, and the checks of their addresses.
    #[serde(rename = "RecordConnectivity@17")]
    RecordConnectivity(RecordConnectivity),
    /// Deletes a file as a part of a whole folder.
    #[serde(rename = "DeleteWithFolder@17")]
    DeleteWithFolder(DeleteWithFolder),
    /// Gives a file or a version encrypted chunks.
    #[serde(rename = "EncryptInPlace@17")]
    EncryptInPlace(EncryptInPlace),
    /// Deletes a file, and names the marker that follows.
    #[serde(rename = "MarkDeleted@17")]
    MarkDeleted(MarkDeleted),
    /// Takes a version off S3's list.
    #[serde(rename = "WithdrawVersion@17")]
    WithdrawVersion(WithdrawVersion),
    /// Changes the lock of a version.
    #[serde(rename = "ChangeLock@17")]
    ChangeLock(ChangeLock),
    /// Deletes a remembered request.
    #[cfg(test)]
    #[serde(rename = "ForgetRequest@19")]
    ForgetRequest(ForgetRequest),
}

impl Command {
    /// Returns the rows to load before the decision.
    pub fn reads(&self) -> ReadSet {
        match self {
            Self::RegisterNode(command) => command.reads(),
            Self::UnregisterNode(command) => command.reads(),
            Self::SetNodeState(command) => command.reads(),
            Self::RecordHeartbeats(command) => command.reads(),
            Self::ExpireNodes(command) => command.reads(),
            Self::RegisterFile(command) => command.reads(),
            Self::DeleteFile(command) => command.reads(),
            Self::DeleteFileIf(command) => command.deletion.reads(),
            Self::DeleteWithFolder(command) => command.deletion.reads(),
            Self::UpdateChunkLocations(command) => command.reads(),
            Self::ReleaseChunks(command) => command.reads(),
            Self::ForgetExpired(command) => command.reads(),
            Self::AssignReplicas(command) => command.reads(),
            Self::DeleteCopies(command) => command.reads(),
            Self::RenewTasks(command) => command.reads(),
            Self::AbandonTasks(command) => command.reads(),
            Self::ForgetReplicas(command) => command.reads(),
            Self::TrimCopies(command) => command.reads(),
            Self::FinishDrains(command) => command.reads(),
            Self::RecordInventory(command) => command.reads(),
            Self::WriteOffNodes(command) => command.reads(),
            Self::ReviewDisks(command) => command.reads(),
            Self::UpdateCluster(_) => UpdateCluster::reads(),
            Self::StartDeletions(command) => command.reads(),
            Self::ChangeNamedRow(command) => command.reads(),
            Self::AssignVerifications(command) => command.reads(),
            Self::RecordVerifications(command) => command.reads(),
            Self::RevokeDeletions(command) => command.reads(),
            Self::BeginUpload(command) => command.reads(),
            Self::PromoteFile(command) => command.composition().reads(),
            Self::ComposeFile(command) => command.reads(),
            Self::EncryptInPlace(command) => command.reads(),
            Self::MarkDeleted(command) => command.deletion.reads(),
            Self::WithdrawVersion(command) => command.reads(),
            Self::ChangeLock(command) => command.reads(),
            Self::DiscardFiles(command) => command.reads(),
            Self::ChangePolicy(_) => ChangePolicy::reads(),
            Self::ApplyPolicies(command) => command.reads(),
            Self::RecordKnowledge(command) => command.reads(),
            Self::RecordConnectivity(command) => command.reads(),
            #[cfg(test)]
            Self::ForgetRequest(command) => command.reads(),
        }
    }

    /// Returns the name of the command for logs and metrics.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::RegisterNode(_) => "register_node",
            Self::UnregisterNode(_) => "unregister_node",
            Self::SetNodeState(_) => "set_node_state",
            Self::RecordHeartbeats(_) => "record_heartbeats",
            Self::ExpireNodes(_) => "expire_nodes",
            Self::RegisterFile(_) => "register_file",
            Self::DeleteFile(_)
            | Self::DeleteFileIf(_)
            | Self::DeleteWithFolder(_)
            | Self::MarkDeleted(_) => "delete_file",
            Self::WithdrawVersion(_) => "withdraw_version",
            Self::ChangeLock(_) => "change_lock",
            Self::UpdateChunkLocations(_) => "update_chunk_locations",
            Self::ReleaseChunks(_) => "release_chunks",
            Self::ForgetExpired(_) => "forget_expired",
            Self::AssignReplicas(_) => "assign_replicas",
            Self::DeleteCopies(_) => "delete_copies",
            Self::RenewTasks(_) => "renew_tasks",
            Self::AbandonTasks(_) => "abandon_tasks",
            Self::ForgetReplicas(_) => "forget_replicas",
            Self::TrimCopies(_) => "trim_copies",
            Self::FinishDrains(_) => "finish_drains",
            Self::RecordInventory(_) => "record_inventory",
            Self::WriteOffNodes(_) => "write_off_nodes",
            Self::ReviewDisks(_) => "review_disks",
            Self::UpdateCluster(_) => "update_cluster",
            Self::StartDeletions(_) => "start_deletions",
            Self::ChangeNamedRow(_) => "change_token",
            Self::AssignVerifications(_) => "assign_verifications",
            Self::RecordVerifications(_) => "record_verifications",
            Self::RevokeDeletions(_) => "revoke_deletions",
            Self::BeginUpload(_) => "begin_upload",
            Self::PromoteFile(_) => "promote_file",
            Self::ComposeFile(_) => "compose_file",
            Self::EncryptInPlace(_) => "encrypt_in_place",
            Self::DiscardFiles(_) => "discard_files",
            Self::ChangePolicy(_) => "change_policy",
            Self::ApplyPolicies(_) => "apply_policies",
            Self::RecordKnowledge(_) => "record_knowledge",
            Self::RecordConnectivity(_) => "record_connectivity",
            #[cfg(test)]
            Self::ForgetRequest(_) => "forget_request",
        }
    }

    /// Returns true if the effect of an earlier execution of the command no longer exists, so that a repeated request has to
    /// be executed again: the file that it registered was deleted.
    pub(crate) fn was_undone(&self, view: &View) -> bool {
        match self {
            Self::RegisterFile(command) => !view.files.contains_key(&command.file),
            _ => false,
        }
    }

    /// Decides the command on the loaded rows. `id` identifies work that the command leaves unfinished.
    pub(crate) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let mut effects = self.dispatch(id, view, context)?;
        if context.tracks_copies() {
            copies::remember_losses(&mut effects.mutations, view);
            copies::end_changes_of_form(&mut effects.mutations, view);
        }
        if context.has_gate() {
            gate::check(self, &effects.mutations, view, context)?;
        }
        Ok(effects)
    }

    fn dispatch(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        match self {
            Self::RegisterNode(command) => Ok(command.decide(view, context)),
            Self::UnregisterNode(command) => command.decide(view, context),
            Self::SetNodeState(command) => command.decide(view, context),
            Self::RecordHeartbeats(command) => Ok(command.decide(view, context)),
            Self::ExpireNodes(command) => Ok(command.decide(view, context)),
            Self::RegisterFile(command) => command.decide(id, view, context),
            Self::DeleteFile(command) => command.decide(id, view, context),
            Self::DeleteFileIf(command) => command.decide(id, view, context),
            Self::DeleteWithFolder(command) => command.decide(id, view, context),
            Self::UpdateChunkLocations(command) => command.decide(view, context),
            Self::ReleaseChunks(command) => command.decide(view, context),
            Self::ForgetExpired(command) => Ok(command.decide(view, context)),
            Self::AssignReplicas(command) => Ok(command.decide(id, view, context)),
            Self::DeleteCopies(command) => Ok(command.decide(id, view, context)),
            Self::RenewTasks(command) => Ok(command.decide(view, context)),
            Self::AbandonTasks(command) => Ok(command.decide(view, context)),
            Self::ForgetReplicas(command) => Ok(command.decide(view, context)),
            Self::TrimCopies(command) => Ok(command.decide(id, view, context)),
            Self::FinishDrains(command) => Ok(command.decide(view, context)),
            Self::RecordInventory(command) => command.decide(view, context),
            Self::WriteOffNodes(command) => Ok(command.decide(view, context)),
            Self::ReviewDisks(command) => Ok(command.decide(view, context)),
            Self::UpdateCluster(command) => Ok(command.decide(view, context)),
            Self::StartDeletions(command) => Ok(command.decide(view, context)),
            Self::ChangeNamedRow(command) => command.decide(id, view, context),
            Self::AssignVerifications(command) => Ok(command.decide(id, view, context)),
            Self::RecordVerifications(command) => Ok(command.decide(id, view, context)),
            Self::RevokeDeletions(command) => Ok(command.decide(view)),
            Self::BeginUpload(command) => command.decide(id, view, context),
            Self::PromoteFile(command) => command.decide(id, view, context),
            Self::ComposeFile(command) => command.decide(id, view, context),
            Self::EncryptInPlace(command) => command.decide(view, context),
            Self::MarkDeleted(command) => command.decide(id, view, context),
            Self::WithdrawVersion(command) => command.decide(id, view, context),
            Self::ChangeLock(command) => command.decide(view, context),
            Self::DiscardFiles(command) => command.decide(id, view, context),
            Self::ChangePolicy(command) => command.decide(id, view, context),
            Self::ApplyPolicies(command) => command.decide(view, context),
            Self::RecordKnowledge(command) => command.decide(view),
            Self::RecordConnectivity(command) => Ok(command.decide(view, context)),
            #[cfg(test)]
            Self::ForgetRequest(command) => Ok(command.decide(view)),
        }
    }
}

#[cfg(test)]
mod tests;
