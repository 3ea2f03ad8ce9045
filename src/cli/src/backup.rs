//! `coordinator backup create`.

use std::time::Duration;

use serde_json::json;
use zephyrfs_client::RetrySafety;
use zephyrfs_proto::rest::BackupResponse;

use crate::display;
use crate::exit::CliError;
use crate::session::{Session, post_request};
use crate::table;

/// Time for a backup, unless the user sets another one.
const TIMEOUT: Duration = Duration::from_hours(1);

/// Enough for an election or a restart. Other causes, such as a full disk or wrong credentials, need a person.
const RETRY_TIME: Duration = Duration::from_secs(30);

/// Makes a coordinator write a backup.
///
/// # Errors
/// Any [`CliError`] of a write.
pub async fn create(session: &mut Session<'_>) -> Result<(), CliError> {
    session.set_default_timeout(TIMEOUT);
    let path = ["admin", "database", "backup"];
    // Another backup does no harm.
    let retry_safety = RetrySafety::Idempotent;
    let render = |created: BackupResponse| {
        table::fields([
            ("Result", display::text(&created.message)),
            ("Backup", display::text(&created.path)),
            (
                "Size",
                display::size(created.size_bytes.try_into().unwrap_or(i64::MAX)),
            ),
            ("Rows", created.rows.to_string()),
            ("Digest", display::text(&created.digest)),
        ])
    };
    let request = post_request(&path, &json!({}), retry_safety)?.retry_for(RETRY_TIME);
    let response = session.send(&request).await?;
    session.output.response(&response, render)
}
