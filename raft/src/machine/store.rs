//! The state, shared by the state machine, readers, and the worker that writes it to disk.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::SinkExt;
use futures::channel::{mpsc, oneshot};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use zephyrfs_core::EncodedRows;
use zephyrfs_core::engine::Events;
use zephyrfs_core::event::{Bounds, EventBuffer};
use zephyrfs_core::units::AppliedIndex;

use super::apply_waiters::{ApplyWaiters, Closed};
use super::digests::Digests;
use super::snapshot::{IncomingSnapshot, ReceiveError, SnapshotId, SnapshotReceiver, SnapshotView};
use super::writer::{CompactionStep, Job};
use crate::disk::CheckedFile;
use crate::error::StoreError;
use crate::meter::Meter;
use crate::queue::Queue;
use crate::state::{Header, State};
use crate::workers::Workers;

/// Changes are also added when entries are applied again after a start, so every replica has the same ones for an index.
const KEPT_EVENTS: Bounds = Bounds {
    changes: 65_536,
    bytes: 16 << 20,
};

/// The state of a replica.
pub(crate) struct StateStore {
    state: RwLock<State>,
    file: Mutex<Arc<CheckedFile>>,
    digests: Digests,
    jobs: Queue<Job>,
    /// False once the database is about to be closed. Locked while an entry is applied.
    accepts_entries: Mutex<bool>,
    failed: Mutex<Option<String>>,
    apply_waiters: ApplyWaiters,
    /// Updated under the lock of `state`, so the changes of an applied index are always available.
    events: parking_lot::Mutex<EventBuffer>,
    path: String,
    workers: Arc<dyn Workers>,
    pub(super) receiver: Arc<SnapshotReceiver>,
    meter: Meter,
    /// Size of the rows when they were last measured; 0 before that.
    pub(crate) row_bytes: AtomicU64,
}

/// Error when reading changes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WatchError {
    /// Some of the requested changes are no longer in memory.
    #[error("changes up to index {oldest} are no longer available")]
    TooOld {
        /// Lowest index after which all changes are available.
        oldest: AppliedIndex,
    },
    /// No more entries will be applied.
    #[error(transparent)]
    Stopped(#[from] StoreError),
}

/// Batches of rows from a dump. An empty batch marks the end.
pub(crate) type RowBatches = mpsc::Receiver<Result<EncodedRows, StoreError>>;

/// Number of batches in the channel of a dump.
const DUMP_BATCHES: usize = 4;

/// Start a commit when the changes in memory exceed this size.
const FLUSH_BYTES: usize = 8 << 20;

/// Applying waits for the disk if the changes in memory exceed this size while the previous commit is still running.
/// This limits memory when the disk is too slow.
const MAX_UNFLUSHED_BYTES: usize = 32 << 20;

/// Applying also waits if the rows with random keys exceed this size, because a commit may copy them. They are a small
/// part of ordinary files, but nearly all of a file with a long name.
const MAX_DELAYABLE_BYTES: usize = MAX_UNFLUSHED_BYTES / 2;

impl StateStore {
    /// `path` names the database in messages.
    pub(super) fn new(
        state: State,
        file: Arc<CheckedFile>,
        path: String,
        workers: Arc<dyn Workers>,
        receiver: SnapshotReceiver,
        meter: Meter,
    ) -> Self {
        let applied = state.header().applied.map_or(0, |applied| applied.index);
        Self {
            apply_waiters: ApplyWaiters::default(),
            events: EventBuffer::new(KEPT_EVENTS, applied).into(),
            state: RwLock::new(state),
            file: Mutex::new(file),
            digests: Digests::default(),
            jobs: Queue::default(),
            accepts_entries: Mutex::new(true),
            failed: Mutex::new(None),
            path,
            workers,
            receiver: Arc::new(receiver),
            meter,
            row_bytes: AtomicU64::new(0),
        }
    }

    pub(super) const fn meter(&self) -> &Meter {
        &self.meter
    }

    pub(crate) const fn digests(&self) -> &Digests {
        &self.digests
    }

    /// The file of the current state.
    pub(crate) fn file(&self) -> Arc<CheckedFile> {
        Arc::clone(&self.file.lock())
    }

    pub(super) fn set_file(&self, file: Arc<CheckedFile>) {
        // Dropped without the lock, because it may close a large deleted file.
        let _replaced = std::mem::replace(&mut *self.file.lock(), file);
    }

    /// Locks the state for reading.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    /// Locks the state for writing.
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }

    pub(crate) fn applied_index(&self) -> u64 {
        self.read().header().applied.map_or(0, |applied| applied.index)
    }

    /// Wakes the requests that wait for an applied index.
    pub(super) fn notify_applied(&self) {
        self.apply_waiters.notify(self.applied_index());
    }

    /// Waits until the log is applied up to an index.
    ///
    /// # Errors
    /// [`StoreError::Stopped`] if this will not happen any more.
    pub(crate) async fn until_applied(&self, index: u64) -> Result<(), StoreError> {
        let reached = self.apply_waiters.wait(index, || self.applied_index()).await;
        reached.map_err(|Closed| self.stopped())
    }

    pub(super) fn event_buffer(&self) -> parking_lot::MutexGuard<'_, EventBuffer> {
        self.events.lock()
    }

    /// Returns about `limit` changes after an index. If there are none, waits for the next change.
    ///
    /// # Errors
    /// [`WatchError`].
    pub(crate) async fn events(&self, after: AppliedIndex, limit: usize) -> Result<Events, WatchError> {
        let mut after = after;
        loop {
            let events = self.events_now(after, limit)?;
            if !events.groups.is_empty() {
                return Ok(events);
            }
            after = events.through;
            self.until_applied(after.get().saturating_add(1)).await?;
        }
    }

    /// Returns the same without waiting.
    ///
    /// # Errors
    /// [`WatchError::TooOld`].
    pub(crate) fn events_now(&self, after: AppliedIndex, limit: usize) -> Result<Events, WatchError> {
        let events = self.event_buffer().after(after, limit);
        events.map_err(|oldest| WatchError::TooOld { oldest })
    }

    /// Name of the database in messages.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Starts tasks that access a disk.
    pub(crate) fn workers(&self) -> Arc<dyn Workers> {
        Arc::clone(&self.workers)
    }

    pub(super) const fn jobs(&self) -> &Queue<Job> {
        &self.jobs
    }

    /// Requests a durable commit without waiting for it.
    pub(crate) fn flush_soon(&self) {
        // If the queue is closed, the last commit is running or done.
        drop(self.jobs.push(Job::Flush(None)));
    }

    /// Waits until everything applied so far is durable.
    ///
    /// # Errors
    /// The reason why the state could not be written.
    pub(crate) async fn flush(&self) -> Result<(), StoreError> {
        self.run(|reply| Job::Flush(Some(reply))).await
    }

    /// Limits the memory of unwritten changes: requests a commit, or waits for one.
    ///
    /// # Errors
    /// The reason why the state could not be written.
    pub(crate) async fn bound_memory(&self) -> Result<(), StoreError> {
        let unflushed = self.read().unflushed_bytes();
        if unflushed <= FLUSH_BYTES {
            return Ok(());
        }
        if unflushed > MAX_UNFLUSHED_BYTES || self.read().delayable_bytes() > MAX_DELAYABLE_BYTES {
            return self.flush().await;
        }
        if !self.read().is_flushing() {
            self.flush_soon();
        }
        Ok(())
    }

    /// Replaces the state by a snapshot and waits until that is durable.
    ///
    /// # Errors
    /// The reason why the snapshot could not be installed. The old state is unchanged.
    pub(crate) async fn install(&self, snapshot: SnapshotView, header: Header) -> Result<(), StoreError> {
        self.run(|reply| Job::Install(Box::new(snapshot), Box::new(header), reply))
            .await
    }

    /// Starts to receive a snapshot from another replica, or resumes one that was interrupted: see
    /// [`IncomingSnapshot::position`].
    ///
    /// # Errors
    /// [`ReceiveError`]. The state is unchanged.
    pub(crate) async fn receive(&self, id: SnapshotId) -> Result<IncomingSnapshot, ReceiveError> {
        let raft_id = self.read().header().raft_id;
        self.receiver.begin(id, raft_id).await
    }

    /// Begins, continues or ends a compaction. Returns true when the compacted file has replaced the old one.
    ///
    /// # Errors
    /// The reason why the compaction has ended early.
    pub(crate) async fn compact(&self, step: CompactionStep) -> Result<bool, ReceiveError> {
        let (reply, response) = oneshot::channel();
        self.jobs
            .push(Job::Compact(step, reply))
            .map_err(|_| self.stopped())?;
        response.await.unwrap_or_else(|_| Err(self.stopped().into()))
    }

    /// Deletes a partial snapshot as soon as no connection uses it.
    pub(crate) fn abandon_snapshot(&self) {
        self.receiver.abandon();
    }

    async fn run(
        &self,
        job: impl FnOnce(oneshot::Sender<Result<(), StoreError>>) -> Job,
    ) -> Result<(), StoreError> {
        let (reply, response) = oneshot::channel();
        self.jobs.push(job(reply)).map_err(|_| self.stopped())?;
        response.await.unwrap_or_else(|_| Err(self.stopped()))
    }

    fn stopped(&self) -> StoreError {
        let reason = self.failure().unwrap_or_else(|| "the state is closed".to_owned());
        StoreError::Stopped(reason)
    }

    /// Runs `apply` while the database is open. openraft may still apply committed entries after its shutdown.
    ///
    /// # Errors
    /// [`StoreError::Stopped`] if the database is closed: the entries are applied after the next start.
    pub(super) fn while_open<T>(&self, apply: impl FnOnce() -> T) -> Result<T, StoreError> {
        let accepts_entries = self.accepts_entries.lock();
        if *accepts_entries {
            Ok(apply())
        } else {
            Err(self.stopped())
        }
    }

    /// Waits for the entry that is being applied and rejects all later ones.
    pub(super) fn reject_entries(&self) {
        *self.accepts_entries.lock() = false;
    }

    /// Records a failure. Nothing is written to disk afterwards.
    pub(crate) fn fail(&self, reason: String) {
        *self.failed.lock() = Some(reason);
        self.apply_waiters.close();
    }

    /// Returns the reason why the state cannot be written any more.
    pub(crate) fn failure(&self) -> Option<String> {
        let damage = self.file().damage().map(|reason| StoreError::Suspect {
            path: self.path.clone(),
            reason: reason.to_owned(),
        });
        damage
            .map(|error| error.to_string())
            .or_else(|| self.failed.lock().clone())
    }

    /// Writes everything and closes the database.
    ///
    /// # Errors
    /// The reason why the state could not be written. The log still contains the changes.
    pub(crate) async fn close(&self) -> Result<(), StoreError> {
        self.apply_waiters.close();
        let closed = self.run(Job::Close).await;
        if let Err(error) = self.receiver.close() {
            tracing::warn!(%error, "Cannot delete a partial snapshot; the next start retries");
        }
        closed
    }

    /// Returns the header of the last durable state, and all of its rows in batches. A separate worker reads the rows.
    ///
    /// # Errors
    /// The reason why the state cannot be read.
    pub(crate) fn dump(&self) -> Result<(Header, RowBatches), StoreError> {
        let state = State::open(self.read().base(), &self.path)?;
        let header = state.header().clone();
        let (mut send, receive) = mpsc::channel(DUMP_BATCHES);
        let work = async move {
            if let Err(error) = Box::pin(send_rows(&state, &mut send)).await {
                // The receiver may have been dropped.
                drop(send.send(Err(error)).await);
            }
        };
        self.workers
            .start("dump", Box::pin(work))
            .map_err(|source| StoreError::File {
                doing: "start a reader thread of",
                path: self.path.clone(),
                source,
            })?;
        Ok((header, receive))
    }
}

/// Sends all rows in batches. The empty batch at the end shows that the dump is complete.
async fn send_rows(
    state: &State,
    send: &mut mpsc::Sender<Result<EncodedRows, StoreError>>,
) -> Result<(), StoreError> {
    for batch in state.encoded_rows()?.chain([Ok(EncodedRows::default())]) {
        if send.send(Ok(batch?)).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}
