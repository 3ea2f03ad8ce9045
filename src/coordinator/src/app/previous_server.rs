//! Notices a database of the previous server that was not imported.

use super::error::AppError;
use crate::config::{Config, DatabaseEngine};
use crate::tools::is_bbolt;

/// The previous server resolved its path from the working directory, not from the data directory.
fn find(config: &Config) -> Option<String> {
    let paths = [
        config.database.path.clone(),
        config.database_path(),
        "coordinator.db".into(),
        config.data_path.join("coordinator.db"),
    ];
    paths
        .iter()
        .find(|path| is_bbolt(path))
        .map(|path| path.display().to_string())
}

/// Refuses to create a new state, which would also be in the way of the import.
pub(super) fn refuse_new_state(config: &Config) -> Result<(), AppError> {
    // A replica with peers may get its state from them.
    let is_new = config.database.engine == DatabaseEngine::Redb
        && !config.has_peers()
        && !config.database_path().exists();
    find(config)
        .filter(|_| is_new)
        .map_or(Ok(()), |path| Err(AppError::NotImported(path)))
}

/// Warns a server that has no files.
pub(super) fn warn_if_present(config: &Config) {
    if let Some(path) = find(config) {
        tracing::warn!(
            path,
            "This server has no files, but there is a database of the previous server; to import it, see docs/operations/install.md#replace-the-previous-server"
        );
    }
}
