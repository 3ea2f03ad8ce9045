//! Transactions that change the usage of policies take turns within an instance. They write the same rows, so all but one of
//! them would fail and start over.

use tokio::sync::{Mutex, MutexGuard};
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::Policies;
use zephyrfs_core::{Command, Proposal, ReadSet, View};

/// Only saves work: without a turn, a transaction is still correct.
#[derive(Debug, Default)]
pub(super) struct UsageTurns {
    turn: Mutex<()>,
    /// As the last transaction has read them.
    policies: parking_lot::Mutex<Policies>,
}

impl UsageTurns {
    /// Waits for a turn if one of the proposals may change the usage of a policy.
    pub(super) async fn wait<'p>(
        &self,
        mut proposals: impl Iterator<Item = &'p Proposal>,
    ) -> Option<MutexGuard<'_, ()>> {
        let is_counted = |file: &FileId| !self.policies.lock().applied_to(file).counted_in.is_empty();
        let needs_turn = proposals.any(|proposal| match &proposal.command {
            Command::RegisterFile(command) => is_counted(&command.file),
            Command::DeleteFile(command) => is_counted(&command.file),
            Command::DeleteFileIf(command) => is_counted(&command.deletion.file),
            Command::PromoteFile(command) => is_counted(&command.source.public()),
            Command::ComposeFile(command) => {
                is_counted(&command.target) || command.sources.iter().any(|source| is_counted(&source.file))
            }
            Command::DiscardFiles(command) => {
                command.lifetimes.is_some() && command.files.iter().any(|file| is_counted(&file.public()))
            }
            Command::ChangePolicy(_) | Command::ApplyPolicies(_) => true,
            _ => false,
        });
        if needs_turn {
            Some(self.turn.lock().await)
        } else {
            None
        }
    }

    /// Remembers the policies, if a transaction has read them.
    pub(super) fn learn(&self, reads: &ReadSet, view: &View) {
        if reads.policies {
            self.policies.lock().clone_from(&view.policies);
        }
    }
}
