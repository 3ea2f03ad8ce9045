//! `coordinator backup create`.

use std::time::Duration;

use zephyrfs_proto::rest::BackupResponse;

use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table;

/// Time for a backup, unless the user sets another one.
const TIMEOUT: Duration = Duration::from_hours(1);

/// Makes a coordinator write a backup.
///
/// # Errors
/// Any [`CliError`] of a write.
pub async fn create(session: &mut Session<'_>) -> Result<(), CliError> {
    session.set_default_timeout(TIMEOUT);
    let render = |created: BackupResponse| {
        table::fields([
            ("Result", display::text(&created.message)),
            ("Backup", display::text(&created.path)),
            ("On replica", display::text(&created.replica)),
            (
                "Size",
                display::size(created.size_bytes.try_into().unwrap_or(i64::MAX)),
            ),
            ("Rows", created.rows.to_string()),
            ("Digest", display::text(&created.digest)),
        ])
    };
    session.show(session.api().create_backup(), render).await
}
