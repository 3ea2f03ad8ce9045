//! Scheduled backups in a place that survives the replicas. They stand for the real job, which needs files.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use zephyrfs_core::model::Model;
use zephyrfs_core::units::Timestamp;
use zephyrfs_service::{BackupSchedule, Service};

use super::engine::Shared;

/// What a recovery from a backup would need.
#[derive(Debug, Clone)]
pub(super) struct Backup {
    created_at: Timestamp,
    /// The chunks of its current files.
    pub(super) chunks: BTreeSet<String>,
}

impl Backup {
    fn of(model: &Model) -> Self {
        let current = model.files().iter().filter(|(id, _)| id.is_current());
        let chunks = current.flat_map(|(_, file)| file.chunks.iter());
        Self {
            created_at: model.now(),
            chunks: chunks.map(|chunk| chunk.id.to_string()).collect(),
        }
    }
}

/// Writes backups while the replica leads, and tells its service about them, for ever.
pub(super) async fn schedule(service: &Service, shared: &Mutex<Shared>, replica: u64, interval: Duration) {
    loop {
        let (last, are_failing) = write(&mut shared.lock(), replica);
        service.repair.report_backups_failing(are_failing);
        service.repair.report_backups(BackupSchedule {
            interval,
            last,
            is_external: true,
        });
        sleep(interval).await;
    }
}

/// Returns the time of the newest backup, and whether backups fail.
fn write(shared: &mut Shared, replica: u64) -> (Option<Timestamp>, bool) {
    if shared.term % shared.replicas() == replica && !shared.backups_fail {
        shared.backup = Some(Backup::of(&shared.stored.model));
    }
    (
        shared.backup.as_ref().map(|backup| backup.created_at),
        shared.backups_fail,
    )
}
