//! `coordinator backup`: writes, lists and restores backups.

mod advice;
mod collect;
mod difference;
mod list;
mod recover;
mod rehearse;
mod report;
mod restore;
mod revocations;

use clap::{Args, Subcommand};
use zephyrfs_cli::arguments::ClientArgs;
use zephyrfs_cli::backup::ConfirmCommand;

pub(crate) use advice::restore_advice;
use list::ListCommand;
use recover::RecoverCommand;
pub(crate) use recover::RecoveryArgs;
pub(crate) use report::Subject;
use restore::RestoreCommand;

/// Write, list and restore backups
#[derive(Args)]
pub(crate) struct BackupCommand {
    #[command(subcommand)]
    pub(crate) action: BackupAction,
}

#[derive(Subcommand)]
pub(crate) enum BackupAction {
    /// Write a backup of a running coordinator to its `backup.location`, and verify it [default timeout: 1h]
    Create(ClientArgs),
    Confirm(ConfirmCommand),
    List(ListCommand),
    Restore(RestoreCommand),
    Recover(RecoverCommand),
}
