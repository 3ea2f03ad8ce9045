//! Keeps a secure cluster from serving with the wrong state: an empty one, or one that a recovery has replaced.
//!
//! Two small files remember the id of a cluster. Where they cannot be written, the backups on the nodes still reveal both cases.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zephyrfs_cli::display;
use zephyrfs_core::Engine;
use zephyrfs_runtime::text;
use zephyrfs_service::backups::{NodeBackups, Superseded};
use zephyrfs_tls::write_whole;

use super::error::AppError;
use crate::config::{Config, DatabaseEngine};

/// Beside the recovery key, once the cluster has nodes. The data itself may be on a disk that is missing.
const HAS_DATA: &str = "has-data";
/// In the data directory, once a node has shown a backup of the cluster's successor.
const REPLACED: &str = "replaced";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The files of this replica.
pub(super) struct Succession {
    /// `None` without a recovery key.
    has_data: Option<PathBuf>,
    replaced: PathBuf,
}

/// Returns the id in a file, if that exists.
fn cluster_in(path: &Path) -> Option<String> {
    match text::read_file(path) {
        Ok(id) => Some(id.trim().to_owned()),
        Err(error) => {
            if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
                tracing::warn!(%error, file = %path.display(), "Cannot read which cluster has run here");
            }
            None
        }
    }
}

fn remember(path: &Path, cluster_id: &str) {
    // The keys are often read-only, as in a container.
    if let Err(error) = write_whole(path, &format!("{cluster_id}\n"), 0o644) {
        tracing::debug!(%error, file = %path.display(), "Cannot record which cluster runs here");
    }
}

fn data_is_missing(marker: &Path) -> AppError {
    AppError::StartsEmpty {
        proof: format!("{} shows that it had data", marker.display()),
        remedy: "delete that file",
    }
}

impl Succession {
    pub(super) fn of(config: &Config) -> Self {
        let key_file = config.backup.recovery_key_file.as_ref();
        Self {
            has_data: key_file.map(|file| file.with_file_name(HAS_DATA)),
            replaced: config.data_path.join(REPLACED),
        }
    }

    /// Refuses to create a new state, which would also be in the way of a recovery.
    pub(super) fn refuse_new_state(&self, config: &Config) -> Result<(), AppError> {
        let is_new = config.database.engine == DatabaseEngine::Redb
            && config.cluster.is_single_replica()
            && !config.database_path().exists();
        match &self.has_data {
            Some(marker) if is_new && marker.exists() => Err(data_is_missing(marker)),
            _ => Ok(()),
        }
    }

    /// Refuses the state of a cluster that has learned of its successor before.
    pub(super) fn refuse_replaced(&self, engine: &dyn Engine) -> Result<(), AppError> {
        if cluster_in(&self.replaced).is_some_and(|id| id == engine.status().cluster_id) {
            return Err(AppError::Replaced);
        }
        Ok(())
    }

    /// Refuses an empty state in the place of one with data. The engine must be ready.
    pub(super) fn refuse_empty(&self, engine: &dyn Engine) -> Result<(), AppError> {
        let is_of_other =
            |marker: &&PathBuf| cluster_in(marker).is_some_and(|id| id != engine.status().cluster_id);
        match self.has_data.as_ref().filter(is_of_other) {
            Some(marker) if engine.totals().value.is_unused() => Err(data_is_missing(marker)),
            _ => Ok(()),
        }
    }

    /// Records that the cluster has data, as soon as it has some.
    pub(super) async fn record_data(&self, engine: &dyn Engine) {
        let Some(marker) = &self.has_data else { return };
        while engine.totals().value.is_unused() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        let cluster_id = engine.status().cluster_id;
        if cluster_in(marker).as_ref() != Some(&cluster_id) {
            remember(marker, &cluster_id);
        }
    }

    /// Waits until a node proves that this replica must not serve.
    pub(super) async fn objection_of_nodes(&self, backups: &NodeBackups, engine: &dyn Engine) -> AppError {
        match backups.until_superseded().await {
            Superseded::Replaced(_) => {
                remember(&self.replaced, &engine.status().cluster_id);
                AppError::Replaced
            }
            Superseded::Empty(at) => AppError::StartsEmpty {
                proof: format!("a storage node has its backup of {}", display::timestamp(at)),
                remedy: "create new keys, or stop that node",
            },
        }
    }
}
