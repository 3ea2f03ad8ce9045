//! Shows the free and the used space for the data, and keeps the ballast filled. If little is left, the coordinator refuses new
//! files, so another leader takes over.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use zephyrfs_api::metrics::DiskMetrics;
use zephyrfs_core::Engine;
use zephyrfs_core::engine::ClusterChange;
use zephyrfs_raft::{DatabaseKind, Disk as _, DiskSpace, Files};
use zephyrfs_runtime::panics;

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(5);

/// Time for a transfer of the leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks the free space at `path` until `stop` is cancelled.
pub(super) async fn watch(
    path: PathBuf,
    files: Files,
    shown: DiskMetrics,
    engine: Arc<dyn Engine>,
    stop: CancellationToken,
) {
    let mut ticks = tokio::time::interval(INTERVAL);
    let mut had_room = true;
    let mut had_room_for_snapshot = true;
    let mut has_handed_over = false;
    let mut has_reported_ballast = false;
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let directory = path.clone();
        let files = files.clone();
        // A disk that hangs must not block other tasks.
        let measured = panics::blocking(move || {
            let sizes = [DatabaseKind::Log, DatabaseKind::State].map(|kind| files.size(kind));
            let refilled = files.refill_ballast();
            DiskSpace::of(&directory).map(|space| (space, sizes, refilled))
        });
        let Ok(Ok((space, [log, state], refilled))) = measured.await else {
            continue;
        };
        if let Err(error) = refilled
            && !std::mem::replace(&mut has_reported_ballast, true)
        {
            tracing::warn!(
                %error,
                "Cannot set disk space aside; this replica will stop if another program fills its disk"
            );
        }
        shown.set_available(space.available);
        shown.set_used(log, state);
        let DiskSpace { available, reserve } = space;
        if had_room && !space.has_room() {
            tracing::error!(
                path = %path.display(),
                available,
                reserve,
                "The disk is nearly full, so no files can be registered; free or add space"
            );
        } else if !had_room && space.has_room() {
            tracing::info!(available, "The disk has enough space again");
        }
        had_room = space.has_room();
        // A snapshot is about as large as the state, and is stored beside it.
        let fits_snapshot = space.for_snapshot() >= state || engine.status().members.len() < 2;
        if std::mem::replace(&mut had_room_for_snapshot, fits_snapshot) && !fits_snapshot {
            tracing::warn!(
                available,
                state,
                "The disk may not hold a snapshot, which this replica needs if it falls behind; add space"
            );
        }
        // Only once, because the others may have no space either.
        has_handed_over = !had_room && (has_handed_over || hand_over(&*engine).await);
    }
}

/// Transfers the leadership, if this replica has it and there are others. Returns true if it was transferred.
async fn hand_over(engine: &dyn Engine) -> bool {
    let status = engine.status();
    if !status.leads || status.members.len() < 2 {
        return false;
    }
    let change = ClusterChange::TransferLeader { to: None };
    match engine.change_cluster(change, TRANSFER_TIMEOUT).await {
        Ok(leader) => {
            tracing::warn!(
                leader,
                "Leadership transferred, because this replica's disk is nearly full"
            );
            true
        }
        Err(error) => {
            // Repeated at each check. The full disk itself was reported.
            tracing::debug!(%error, "Cannot transfer the leadership away from a disk that is nearly full");
            false
        }
    }
}
