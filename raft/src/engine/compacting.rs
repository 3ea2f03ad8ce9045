//! Measures the rows of the state, and compacts its file after mass deletions, one replica at a time.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::channel::oneshot;
use openraft::type_config::AsyncRuntime;
use zephyrfs_proto::peer::Compaction;

use super::RaftEngine;
use crate::disk::DatabaseKind;
use crate::error::StoreError;
use crate::kv::Table;
use crate::machine::CompactionStep;

/// Interval between two checks. Replicas tell each other about their plans within it.
const INTERVAL: Duration = Duration::from_secs(5);

/// Pause after a compaction, also after a failed one.
const PAUSE: Duration = Duration::from_secs(300);

/// Size of a step, and the pause after it.
const STEP_BYTES: usize = if cfg!(test) { 16 << 10 } else { 4 << 20 };
const STEP_PAUSE: Duration = Duration::from_millis(100);

/// A growing file reaches five times the size of its rows: pages are half full, and the file doubles.
const MAX_OVERHEAD: u64 = 6;

/// Less free space in the file is not worth a compaction.
const MIN_GAIN: u64 = if cfg!(test) { 3 << 20 } else { 32 << 20 };

/// Number of rows and bytes of each table when it was last measured.
type Sizes = [(u64, u64); Table::ALL.len()];

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts the task. It runs until the engine stops.
    pub(super) fn start_compacting(self: &Arc<Self>) {
        let engine = Arc::downgrade(self);
        drop(R::spawn(async move {
            let (mut sizes, mut pause) = (Sizes::default(), INTERVAL);
            loop {
                R::sleep(std::mem::replace(&mut pause, INTERVAL)).await;
                let Some(engine) = engine.upgrade() else { return };
                if engine.admission.is_closed() || engine.failure().is_some() {
                    return;
                }
                if engine.compaction() != Compaction::Running {
                    sizes = engine.measure(sizes).await.unwrap_or(sizes);
                }
                let next = engine.advance_compaction().await;
                match (engine.compaction(), next) {
                    (_, Compaction::Running) => pause = STEP_PAUSE,
                    (Compaction::Running, _) => pause = PAUSE,
                    _ => {}
                }
                *engine.compaction.lock() = next;
            }
        }));
    }

    pub(crate) fn compaction(&self) -> Compaction {
        *self.compaction.lock()
    }

    /// Reads the tables whose number of rows has changed considerably. `None` if the state cannot be read; it stops the replica
    /// itself if it is damaged.
    async fn measure(&self, mut sizes: Sizes) -> Option<Sizes> {
        let (base, (send, measured)) = (self.store.read().base(), oneshot::channel());
        let work = async move {
            let read = Table::ALL
                .into_iter()
                .zip(&mut sizes)
                .try_for_each(|(table, size)| {
                    let rows = base.written_rows(table)?;
                    if rows.abs_diff(size.0) > size.0 / 8 {
                        *size = (rows, base.written_bytes(table)?);
                    }
                    Ok::<_, StoreError>(())
                });
            let read = read.inspect_err(|error| tracing::debug!(%error, "Cannot measure the state"));
            // The engine may have stopped.
            let _sent = send.send(read.ok().map(|()| sizes));
        };
        if let Err(error) = self.store.workers().start("measure", Box::pin(work)) {
            tracing::warn!(%error, "Cannot start a thread; the state is measured later");
        }
        let sizes = measured.await.ok()??;
        let bytes = sizes.iter().map(|(_, bytes)| bytes).sum();
        self.store.row_bytes.store(bytes, Ordering::Relaxed);
        Some(sizes)
    }

    /// Takes the next step, and returns the stage after it.
    async fn advance_compaction(&self) -> Compaction {
        let (file, rows) = (
            self.disk.size(DatabaseKind::State),
            self.store.row_bytes.load(Ordering::Relaxed),
        );
        let space = self.disk.space();
        if self.compaction() != Compaction::Running {
            let used = rows + self.store.read().base().delayed_bytes();
            let is_due = rows > 0 && file > used * MAX_OVERHEAD + MIN_GAIN && space.for_snapshot() > used * 2;
            return match self.compaction() {
                _ if !is_due => Compaction::None,
                Compaction::Due if self.is_next_to_compact() => Compaction::Running,
                _ => Compaction::Due,
            };
        }
        let step = if space.for_snapshot() > 0 {
            CompactionStep::Copy { bytes: STEP_BYTES }
        } else {
            CompactionStep::Abandon
        };
        match self.store.compact(step).await {
            Ok(false) => return Compaction::Running,
            Ok(true) => {
                let after = self.disk.size(DatabaseKind::State);
                tracing::info!(before = file, after, "State compacted");
            }
            Err(_) if self.admission.is_closed() => {}
            Err(error) => tracing::warn!(%error, "Cannot compact the state; retrying later"),
        }
        Compaction::None
    }

    /// Returns true unless another replica is compacting, or is due and has a lower id.
    fn is_next_to_compact(&self) -> bool {
        let own = (Compaction::Due, Reverse(self.raft_id));
        self.members().all.iter().all(|member| {
            let report = self.versions.recent_report_of(member.id);
            member.id == self.raft_id
                || report.is_none_or(|report| (report.compaction(), Reverse(member.id)) < own)
        })
    }
}
