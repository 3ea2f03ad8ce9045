//! Backups of the state, on request and by schedule.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{At, EngineError, Freshness};
use zephyrfs_core::row::Timeline;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{EncodedRows, Engine, ReadSet};
use zephyrfs_runtime::panics::{self, Panicked};

use super::Backups;
use super::description::Description;
use super::dump_file::WriteError;
use super::error::BackupError;
use super::location::Location;
use super::retention::{over_budget, surplus};
use super::store::{BackupStore, StoredBackup, WrittenBackup};
use crate::base::{RequestContext, ServiceError, local, translate, wait_until};

/// Time for a replica to apply all acknowledged writes before its backup counts as stale.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);

/// Interval at which the space for the database is compared with that of the backups beside it.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A backup before an upgrade that takes longer counts as failed, and is repeated.
const UPGRADE_BACKUP_TIME: Duration = Duration::from_hours(1);

/// Error that prevented the work with backups.
#[derive(Debug, thiserror::Error)]
pub(super) enum WriteFailed {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl From<WriteFailed> for ServiceError {
    fn from(error: WriteFailed) -> Self {
        match error {
            WriteFailed::Engine(error) => translate(error, false),
            WriteFailed::Backup(error) => {
                error!(%error, "Cannot write a backup");
                Self::Unavailable {
                    reason: error.to_string(),
                }
            }
        }
    }
}

impl Backups {
    /// Writes a consistent backup of this replica's state. It is complete and verified when this returns; if the deadline
    /// passes first, nothing is kept. Waits for a backup that is being written, because that may lack the caller's last writes.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn backup(&self, context: RequestContext) -> Result<At<WrittenBackup>, ServiceError> {
        let began = self.base.now();
        let written = wait_until(context.deadline, self.write_backup(false)).await;
        if matches!(&written, Some(Ok(backup)) if !backup.value.is_stale) {
            self.send_to_nodes(context.deadline).await;
            if let Err(error) = self.release_garbage(began).await {
                warn!(%error, "Cannot record the backup; garbage waits for the next one");
            }
        }
        written.unwrap_or_else(|| {
            Err(ServiceError::DeadlineExceeded {
                reason: "the deadline passed before the backup was complete; the incomplete file is deleted"
                    .to_owned(),
            })
        })
    }

    /// Gives the storage nodes a change to confirm, or a whole backup if they do not follow changes.
    async fn send_to_nodes(&self, deadline: Option<Instant>) {
        if self.base.configured.node_backup_interval.is_some()
            && let Err(error) = self.base.propose(UpdateCluster::WantBackup, None, deadline).await
        {
            warn!(%error, "Cannot pass the request for a backup on to the storage nodes");
        }
    }

    /// Lets garbage stop waiting for a backup by hand, if that survives this machine.
    async fn release_garbage(&self, backed_up_at: Timestamp) -> Result<(), ServiceError> {
        let cluster = self.base.read_cluster_state(local()).await?;
        if cluster.is_none_or(|row| row.backed_up_at.is_none()) {
            return Ok(());
        }
        let location = self.settings.location.clone();
        if in_thread(async move || Ok(location.is_external()?)).await? {
            let update = UpdateCluster::BackedUp(Some(backed_up_at));
            self.base.update_cluster_state(update).await?;
        }
        Ok(())
    }

    /// Writes a scheduled backup, then deletes the oldest scheduled ones of this cluster, except for `keep`. Returns the time
    /// of the backup.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn scheduled_backup(&self, keep: usize) -> Result<Timestamp, ServiceError> {
        let now = self.base.now();
        if self.spare_space().await?.is_some() {
            self.check_space().await?;
        }
        self.write_backup(true).await?;
        let pruned = self
            .delete_surplus_backups(keep)
            .await
            .and(self.make_room().await);
        if let Err(error) = pruned {
            error!(%error, "Cannot delete old backups; they take up space until a later backup succeeds");
        }
        Ok(now)
    }

    /// Deletes old scheduled backups when the database on the same disk needs their space, for ever. Former leaders have some too.
    pub async fn leave_room_for_database(&self) {
        loop {
            sleep(ROOM_CHECK_INTERVAL).await;
            if let Err(error) = self.make_room().await {
                tracing::debug!(%error, "Cannot check the space that backups take");
            }
        }
    }

    async fn make_room(&self) -> Result<(), ServiceError> {
        let Some(spare) = self.spare_space().await? else {
            return Ok(());
        };
        let (location, cluster_id, origins, now) = self.backup_context();
        in_thread(async move || {
            let store = BackupStore::open(&location)?;
            let mut stored = store.list().await?;
            stored.retain(|backup| !is_of_a_copy(backup, &cluster_id, &origins));
            for name in over_budget(&stored, &cluster_id, spare, now) {
                store.delete(&name).await?;
                warn!(name, "Old backup deleted early, to leave room for the database; move backup.location to another disk");
            }
            Ok(())
        })
        .await
    }

    /// Returns the bytes that are free beyond the replica's reserve; `None` unless the backups are on the disk of its database.
    async fn spare_space(&self) -> Result<Option<u64>, ServiceError> {
        let Some(database) = self.settings.database_directory.clone() else {
            return Ok(None);
        };
        let location = self.settings.location.clone();
        in_thread(async move || Ok(location.spare_space_beside(&database)?)).await
    }

    /// No operator has asked for the next backup, so it must not fill a disk.
    async fn check_space(&self) -> Result<(), ServiceError> {
        let engine = Arc::clone(&self.base.engine);
        let location = self.settings.location.clone();
        in_thread(async move || {
            location.prepare()?;
            Ok(location.check_space(2 * state_bytes(&*engine).await?)?)
        })
        .await
    }

    /// Returns the time of the newest scheduled backup of this cluster, or with `or_manual` of one from `backup create`. One from
    /// the future has the time of a wrong clock, and does not count.
    pub(super) async fn last_backup(&self, or_manual: bool) -> Result<Option<Timestamp>, ServiceError> {
        let (location, cluster_id, origins, now) = self.backup_context();
        in_thread(async move || {
            location.prepare()?;
            let stored = BackupStore::open(&location)?.list().await?;
            let verified = stored.into_iter().filter_map(|backup| backup.description);
            let own = verified.filter(|description| {
                (description.is_scheduled || or_manual && !description.is_before_upgrade)
                    && description.cluster_id == cluster_id
                    && description.is_from(&origins)
            });
            let times = own.map(|description| description.created_at());
            Ok(times.filter(|time| *time <= now).max())
        })
        .await
    }

    async fn delete_surplus_backups(&self, keep: usize) -> Result<(), ServiceError> {
        let (location, cluster_id, origins, now) = self.backup_context();
        in_thread(async move || {
            let store = BackupStore::open(&location)?;
            let mut stored = store.list().await?;
            let listed = stored.len();
            stored.retain(|backup| !is_of_a_copy(backup, &cluster_id, &origins));
            if stored.len() < listed {
                warn!(
                    backups = listed - stored.len(),
                    "Backups of this cluster were written at other addresses or by an older release, and are kept. Give a copy of the cluster its own backup.location; otherwise delete them by hand"
                );
            }
            for name in surplus(&stored, &cluster_id, keep, now) {
                store.delete(&name).await?;
                info!(name, "Old backup deleted");
            }
            Ok(())
        })
        .await
    }

    fn backup_context(&self) -> (Location, String, Vec<String>, Timestamp) {
        let cluster_id = self.base.engine.status().cluster_id;
        (
            self.settings.location.clone(),
            cluster_id,
            self.settings.origins.clone(),
            self.base.now(),
        )
    }

    fn describe(&self, is_scheduled: bool) -> Description {
        let status = self.base.engine.status();
        let mut description = Description::new(status.cluster_id, self.base.now(), is_scheduled);
        description.origins = status.members.into_iter().map(|member| member.address).collect();
        // The members of a copy have the addresses of the original at first.
        if !description.is_from(&self.settings.origins) {
            description.origins.clone_from(&self.settings.origins);
        }
        description
    }

    /// Writes a backup that the schedule does not delete.
    pub(super) async fn write_before_upgrade(&self) -> Result<(), ServiceError> {
        let writing = async {
            self.check_space().await?;
            let permit = self.wait_for_turn().await?;
            let mut description = self.describe(false);
            description.is_before_upgrade = true;
            self.write_with(permit, description).await.map(drop)
        };
        timeout(UPGRADE_BACKUP_TIME, writing)
            .await
            .map_err(|_| ServiceError::DeadlineExceeded {
                reason: "the backup took more than an hour".to_owned(),
            })?
    }

    async fn write_backup(&self, is_scheduled: bool) -> Result<At<WrittenBackup>, ServiceError> {
        let permit = self.wait_for_turn().await?;
        self.write_with(permit, self.describe(is_scheduled)).await
    }

    async fn wait_for_turn(&self) -> Result<OwnedSemaphorePermit, ServiceError> {
        let permit = Arc::clone(&self.permit).acquire_owned().await;
        // The semaphore is never closed.
        permit.map_err(|_| ServiceError::Internal)
    }

    async fn write_with(
        &self,
        permit: OwnedSemaphorePermit,
        description: Description,
    ) -> Result<At<WrittenBackup>, ServiceError> {
        let (engine, location) = (Arc::clone(&self.base.engine), self.settings.location.clone());
        let is_group_readable = self.settings.is_group_readable;
        let replica = self.settings.replica.clone();
        let waiting = AbandonOnDrop::default();
        let abandoned = Arc::clone(&waiting.abandoned);
        let written = in_thread(async move || {
            // Held until the thread ends, even if the caller no longer waits.
            let _permit = permit;
            let written = write(&*engine, &location, replica, description, &abandoned).await?;
            if is_group_readable && let Err(error) = location.let_group_read() {
                error!(%error, "Cannot make the backups readable for their group");
            }
            Ok(written)
        })
        .await?;
        info!(
            path = written.value.path,
            rows = written.value.rows,
            is_stale = written.value.is_stale,
            "Backup written"
        );
        Ok(written)
    }
}

/// Returns true if a cluster with the same id has written a scheduled backup elsewhere.
fn is_of_a_copy(backup: &StoredBackup, cluster_id: &str, origins: &[String]) -> bool {
    let description = backup.description.as_ref();
    description
        .is_some_and(|found| found.is_scheduled && found.cluster_id == cluster_id && !found.is_from(origins))
}

/// Returns the size of the rows on the engine's disk. A backup is about as large.
pub(super) async fn state_bytes(engine: &dyn Engine) -> Result<u64, EngineError> {
    let stored = engine.storage().await?.bytes_on_disk;
    let rows = stored.iter().filter(|(content, _)| *content != "log");
    Ok(rows.map(|(_, bytes)| bytes).sum())
}

/// Returns the timeline for a dump that has just been written. Read earlier, it could vouch for versions that the dump lacks.
pub(super) async fn timeline_of(
    engine: &dyn Engine,
    complete_until: Timestamp,
) -> Result<Option<Timeline>, EngineError> {
    if engine.status().version.current < Version::TIMELINE {
        return Ok(None);
    }
    let reads = ReadSet {
        cluster: true,
        ..ReadSet::default()
    };
    let cluster = engine.view(reads, local()).await?.value.cluster;
    Ok(cluster.and_then(|cluster| cluster.timeline(complete_until)))
}

/// Works with backups in a thread of its own, because a directory on a network can hang.
pub(super) async fn in_thread<T: Send + 'static>(
    work: impl AsyncFnOnce() -> Result<T, WriteFailed> + Send + 'static,
) -> Result<T, ServiceError> {
    result_of_thread(panics::blocking_async(work).await)
}

pub(super) fn result_of_thread<T>(
    ended: Result<Result<T, WriteFailed>, Panicked>,
) -> Result<T, ServiceError> {
    let result = ended.map_err(|error| {
        error!(%error, "The backup thread panicked");
        ServiceError::Internal
    })?;
    Ok(result?)
}

/// Writes a backup. Blocks, so it needs its own thread; setting `abandoned` stops it.
async fn write(
    engine: &dyn Engine,
    location: &Location,
    replica: String,
    mut description: Description,
    abandoned: &AtomicBool,
) -> Result<At<WrittenBackup>, WriteFailed> {
    // Without a leader, a backup is needed most.
    let caught_up = timeout(
        CATCH_UP_TIME,
        engine.view(
            ReadSet {
                cluster: true,
                ..ReadSet::default()
            },
            Freshness::default(),
        ),
    )
    .await;
    description.is_stale = !matches!(caught_up, Ok(Ok(_)));
    if let Ok(Ok(view)) = caught_up
        && let Some(cluster) = view.value.cluster
    {
        description.set_history(cluster);
    }
    location.prepare()?;
    let store = BackupStore::open(location)?;
    let mut backup = store
        .create(description.created_at())
        .map_err(BackupError::from)?;
    let index = dump_into(engine, abandoned, |rows| backup.add(rows)).await?;
    let timeline = timeline_of(engine, description.complete_until()).await?;
    backup
        .add_timeline(timeline.as_ref())
        .map_err(BackupError::from)?;
    let is_abandoned = || abandoned.load(Ordering::Relaxed);
    let value = backup.finish(index, replica, description, is_abandoned).await?;
    Ok(At { index, value })
}

/// Passes all rows to `add`, until it fails or `abandoned` is set.
pub(super) async fn dump_into(
    engine: &dyn Engine,
    abandoned: &AtomicBool,
    mut add: impl FnMut(&EncodedRows) -> Result<(), WriteError> + Send,
) -> Result<AppliedIndex, WriteFailed> {
    let mut failed = None;
    let mut take = |rows| {
        let result = if abandoned.load(Ordering::Relaxed) {
            Err(BackupError::Abandoned)
        } else {
            add(&rows).map_err(BackupError::from)
        };
        failed = result.err();
        failed.is_none()
    };
    let index = engine.dump(&mut take).await?;
    failed.map_or(Ok(index), |error| Err(error.into()))
}

/// Signals the backup thread to stop when the caller no longer waits.
#[derive(Default)]
pub(super) struct AbandonOnDrop {
    pub(super) abandoned: Arc<AtomicBool>,
}

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        self.abandoned.store(true, Ordering::Relaxed);
    }
}
