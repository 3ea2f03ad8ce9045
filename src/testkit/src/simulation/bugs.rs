//! Bugs that tests plant in the coordinator, to show that the checker finds them.

use zephyrfs_core::command::{DiscardFiles, UpdateCluster};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::FileRow;
use zephyrfs_core::store::RowStore as _;
use zephyrfs_core::{Command, Mutation};

/// A fault of the coordinator's rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// Registrations follow the rules from before the gate, so some leave no version.
    RegistersWithoutGate,
    /// Versions end with the next heartbeat.
    ExpiresAtOnce,
    /// Versions lose their locks with the next heartbeat.
    LosesLocks,
    /// Garbage does not wait for backups.
    IgnoresBackups,
    /// Surplus copies are never deleted.
    KeepsSurplus,
    /// The space that a node has freed still counts as used.
    OverlooksFreedSpace,
    /// The only replica acknowledges changes before a node has them.
    AcknowledgesAtOnce,
    /// The nodes do not learn which rows were deleted.
    ForgetsDeletions,
}

impl Bug {
    /// Changes a command, or the rules that decide it.
    pub(super) fn distort(self, command: &mut Command, model: &mut Model) {
        model.set_version(Version::NEWEST);
        let is_readable_version =
            |id: &&FileId| id.stage() == Stage::Deleted && !model.files()[*id].chunks.is_empty();
        let version = model.files().keys().find(is_readable_version).cloned();
        match (self, &mut *command, version) {
            (Self::RegistersWithoutGate, Command::RegisterFile(_), _) => model.set_version(Version(16)),
            (Self::ExpiresAtOnce, Command::RecordHeartbeats(_), Some(version)) => {
                *command = Command::DiscardFiles(DiscardFiles {
                    files: vec![version],
                    lifetimes: None,
                });
            }
            (Self::LosesLocks, Command::RecordHeartbeats(_), _) => {
                let unlock = |(id, row): (&FileId, &FileRow)| {
                    let mut row = row.clone();
                    row.provenance.edition.take()?;
                    (!id.is_current()).then(|| Mutation::PutFile(id.clone(), row))
                };
                let unlocked: Vec<_> = model.files().iter().filter_map(unlock).collect();
                model.write(&unlocked).unwrap();
            }
            (Self::IgnoresBackups, Command::UpdateCluster(UpdateCluster::BackedUp(at)), _) => *at = None,
            (Self::KeepsSurplus, Command::AssignVerifications(assign), _) => {
                assign.plans.retain(|plan| plan.leaving.is_none());
            }
            (Self::KeepsSurplus, Command::TrimCopies(trim), _) => trim.copies.clear(),
            (Self::OverlooksFreedSpace, Command::RecordHeartbeats(record), _) => {
                for beat in &mut record.beats {
                    let earlier = model.beats().get(&beat.node).map(|last| last.stats.storage_used);
                    beat.stats.storage_used = beat.stats.storage_used.max(earlier.unwrap_or_default());
                }
            }
            _ => {}
        }
    }
}
