//! Access to the backups of the configured location.

use zephyrfs_cli::exit::CliError;
use zephyrfs_service::backups::{BackupError, BackupStore, StoredBackup};

use crate::config::Config;

/// Returns the backups, the newest one first.
///
/// # Errors
/// `Local` if the location cannot be read.
pub(super) async fn stored(config: &Config) -> Result<(BackupStore, Vec<StoredBackup>), CliError> {
    let failed = |error: BackupError| CliError::Local(error.to_string());
    let store = BackupStore::open(&config.backup_location()).map_err(failed)?;
    let backups = store.list().await.map_err(failed)?;
    Ok((store, backups))
}
