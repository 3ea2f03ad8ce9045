//! Names the backup that can replace unusable data.

use std::time::Duration;

use zephyrfs_cli::display;
use zephyrfs_service::backups::Location;

use super::list::list;
use super::restore::{LATEST, find};
use crate::config::Config;

/// Time for which the search may delay the error.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns which backup to restore, and how.
pub(crate) async fn restore_advice(config: &Config) -> String {
    let location = config.backup_location();
    let backups = match tokio::time::timeout(TIMEOUT, list(&location)).await {
        Ok(Ok((_, backups))) if backups.is_empty() => return format!("There is no backup in {location}"),
        Ok(Ok((_, backups))) => backups,
        Ok(Err(error)) => return format!("No backup was found: {error}"),
        Err(_) => {
            return format!(
                "The backups in {location} were not listed in time; see `coordinator backup list`"
            );
        }
    };
    let backup = match find(&backups, LATEST) {
        Ok(backup) => backup,
        Err(doubt) => return format!("There are backups in {location}: {doubt}"),
    };
    let moves = matches!(&location, Location::Directory(path) if path.starts_with(&config.data_path));
    format!(
        "The newest backup in {location} is from {}; if no replica is intact, move the data away{} and run `coordinator backup restore {}`",
        display::timestamp(backup.created_at()),
        if moves {
            ", set BACKUP_LOCATION to the moved backups,"
        } else {
            ""
        },
        display::escaped(&backup.name)
    )
}
