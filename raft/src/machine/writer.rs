use std::sync::Arc;

use futures::channel::oneshot;
use redb::Database;

use super::compaction::Compaction;
use super::log_durability::LogDurability;
use super::snapshot::{ReceiveError, ReceivedState, SnapshotView};
use super::store::StateStore;
use crate::disk::{CheckedDatabase, CheckedFile};
use crate::error::StoreError;
use crate::kv::{Base, Layer, LayerMetadata, RetiredDatabase};
use crate::state::{Header, State};

/// Writes the state to disk.
pub(super) struct StateWriter {
    database: Database,
    /// Keeps `database` open for its readers after it is replaced.
    retired: RetiredDatabase,
    store: Arc<StateStore>,
    log: Arc<dyn LogDurability>,
    compaction: Option<Compaction>,
}

/// The previous state. Dropping it may close a large deleted file, which takes time.
struct ReplacedState {
    _state: State,
    _retired: RetiredDatabase,
}

impl StateWriter {
    pub(super) const fn new(
        database: Database,
        retired: RetiredDatabase,
        store: Arc<StateStore>,
        log: Arc<dyn LogDurability>,
    ) -> Self {
        Self {
            database,
            retired,
            store,
            log,
            compaction: None,
        }
    }

    /// Processes jobs until the state is closed or a write fails.
    pub(super) async fn run(mut self) {
        let store = Arc::clone(&self.store);
        let _on_panic = scopeguard::guard_on_unwind((), |()| {
            store.fail("the state writer thread panicked".to_owned());
            store.jobs().close();
        });
        self.update_key_filter();
        while let Some(jobs) = self.store.jobs().take_all(true).await {
            let mut flushes = Vec::new();
            let mut installs = Vec::new();
            let mut compactions = Vec::new();
            let mut close = None;
            for job in jobs {
                match job {
                    Job::Flush(reply) => flushes.push(reply),
                    Job::Compact(step, reply) => compactions.push((step, reply)),
                    Job::Close(reply) => close = Some(reply),
                    Job::Install(snapshot, header, reply) => installs.push((*snapshot, *header, reply)),
                }
            }
            // One commit serves all waiting flushes.
            let nothing_to_flush = flushes.is_empty() && close.is_none();
            let mut done = if nothing_to_flush {
                Ok(())
            } else {
                self.flush().await
            };
            self.record_failure(&done);
            let reason = done.as_ref().err().map(ToString::to_string);
            flushes
                .into_iter()
                .flatten()
                .for_each(|reply| send_result(reply, reason.as_deref()));
            for (snapshot, header, reply) in installs {
                let installed = match done {
                    Ok(()) => self.install(snapshot, &header).await,
                    Err(error) => Err(error),
                };
                let replaced;
                (replaced, done) = match installed {
                    Ok(replaced) => (Some(replaced), Ok(())),
                    Err(error) => (None, Err(error)),
                };
                self.record_failure(&done);
                let reason = done.as_ref().err().map(ToString::to_string);
                send_result(reply, reason.as_deref());
                // Dropped after the reply, because this may be slow.
                drop(replaced);
            }
            for (step, reply) in compactions {
                // The caller may no longer be waiting.
                drop(reply.send(self.compact(step)));
                done = done.and_then(|()| self.check_not_failed());
            }
            self.update_key_filter();
            if done.is_err() || close.is_some() {
                let reason = done.err().map(|error| error.to_string());
                self.end(close, reason.as_deref()).await;
                return;
            }
        }
    }

    /// Starts a worker if the filter of existing keys must be filled.
    fn update_key_filter(&self) {
        let Some(scan) = self.store.read().base().key_scan() else {
            return;
        };
        let work = async move {
            // The database may be closed before the end.
            if let Err(error) = scan.run() {
                tracing::info!(%error, "Cannot list the existing ids; until the next start, new ids take longer");
            }
        };
        if let Err(error) = self.store.workers().start("keys", Box::pin(work)) {
            tracing::warn!(%error, "Cannot start a thread; until the next start, new ids take longer");
        }
    }

    /// Records an error, so that nothing is written any more.
    fn record_failure(&self, done: &Result<(), StoreError>) {
        if let Err(error) = done
            && self.store.failure().is_none()
        {
            tracing::error!(%error, "Writing the state failed; this replica stops");
            self.store.fail(error.to_string());
        }
    }

    /// Closes the database and replies to all remaining jobs.
    async fn end(self, close: Option<oneshot::Sender<Result<(), StoreError>>>, reason: Option<&str>) {
        let Self {
            database,
            retired: _,
            store,
            log,
            compaction,
        } = self;
        drop(compaction);
        store.jobs().close();
        store.reject_entries();
        // Closed before the reply, because the caller may reopen the files at once.
        drop(database);
        drop(log);
        if let Some(reply) = close {
            send_result(reply, reason);
        }
        while let Some(jobs) = store.jobs().take_all(true).await {
            jobs.into_iter()
                .for_each(|job| job.reject(reason.unwrap_or("the state is closed")));
        }
    }

    /// Fails after an earlier failure, because the state in memory may be inconsistent. The log still has all entries.
    fn check_not_failed(&self) -> Result<(), StoreError> {
        match self.store.failure() {
            Some(reason) => Err(StoreError::Stopped(reason)),
            None => Ok(()),
        }
    }

    async fn flush(&mut self) -> Result<(), StoreError> {
        self.check_not_failed()?;
        let frozen = self.store.write().freeze()?;
        if let Some(layer) = frozen {
            // Must follow the freeze: by then the log has received all entries of the layer.
            self.log.until_durable().await?;
            let base = self.store.read().base();
            let meter = self.store.meter();
            let start = meter.now();
            let base = base.commit(&self.database, &layer)?;
            meter.observer().state_committed(meter.since(start));
            self.store.write().flushed(base);
            if let Some(Err(error)) = self.compaction.as_mut().map(|copy| copy.follow(&layer)) {
                tracing::warn!(%error, "Cannot write the compacted state; starting over");
                self.compaction = None;
            }
        }
        Ok(())
    }

    fn compact(&mut self, step: CompactionStep) -> Result<bool, ReceiveError> {
        let begun = self.compaction.take();
        self.check_not_failed()?;
        let CompactionStep::Copy { bytes } = step else {
            return Err(ReceiveError::Discarded("the disk is nearly full".to_owned()));
        };
        let mut compaction = match begun {
            Some(begun) => begun,
            None => Compaction::begin(self.store.receiver.lend_file()?)?,
        };
        let old = self.store.read().base();
        if !compaction.step(&old, bytes)? {
            self.compaction = Some(compaction);
            return Ok(false);
        }
        let (CheckedDatabase { database, file }, lease) =
            compaction.finish(&old, self.store.receiver.cache_size)?;
        let retired = RetiredDatabase::default();
        let base = Base::last_with(&database, &retired, self.store.receiver.cache_size)?;
        // After a failure, it is not known which file the next start finds.
        let promoted = lease.promote();
        self.record_failure(&promoted);
        promoted?;
        let _old_database = self.use_file(database, file, retired);
        self.store.write().flushed(base);
        Ok(true)
    }

    /// Writes to another file from now on. Returns what keeps the old one open.
    fn use_file(
        &mut self,
        database: Database,
        file: Arc<CheckedFile>,
        retired: RetiredDatabase,
    ) -> RetiredDatabase {
        self.store.set_file(file);
        let old_retired = std::mem::replace(&mut self.retired, retired);
        // Readers of the old state, such as a dump, can finish.
        old_retired.keep(std::mem::replace(&mut self.database, database));
        old_retired
    }

    async fn install(
        &mut self,
        snapshot: SnapshotView,
        header: &Header,
    ) -> Result<ReplacedState, StoreError> {
        self.check_not_failed()?;
        self.compaction = None;
        // openraft truncates entries that contradict the snapshot before it installs the snapshot.
        self.log.until_durable().await?;
        match snapshot.into_content() {
            (_, Some(received)) => self.install_received(received),
            (base, None) => self.install_copy(&base, header),
        }
    }

    /// Replaces the database file by the received one. This takes milliseconds at any size. Applying entries waits for
    /// it.
    fn install_received(&mut self, received: ReceivedState) -> Result<ReplacedState, StoreError> {
        received.promote()?;
        let ReceivedState {
            state,
            database,
            file,
            retired,
            ..
        } = received;
        let old_retired = self.use_file(database, file, retired);
        Ok(self.swap_state(*state, old_retired))
    }

    /// Installs a snapshot of another replica's open database by copying all rows.
    fn install_copy(&self, base: &Base, header: &Header) -> Result<ReplacedState, StoreError> {
        let mut metadata = Layer::default();
        header.write_to(&mut metadata)?;
        Base::replace(&self.database, base, &metadata)?;
        let state = State::open(Arc::new(self.last()?), self.store.path())?;
        Ok(self.swap_state(state, self.retired.clone()))
    }

    /// Makes another state current.
    fn swap_state(&self, mut state: State, retired: RetiredDatabase) -> ReplacedState {
        let mut current = self.store.write();
        state.continue_version(&current);
        let applied = state.header().applied.map_or(0, |applied| applied.index);
        let replaced = std::mem::replace(&mut *current, state);
        self.store.event_buffer().start_at(applied);
        ReplacedState {
            _state: replaced,
            _retired: retired,
        }
    }

    fn last(&self) -> Result<Base, StoreError> {
        Base::last_with(&self.database, &self.retired, self.store.receiver.cache_size)
    }
}

/// Next step of a compaction.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CompactionStep {
    /// Copy about this much.
    Copy { bytes: usize },
    /// Delete the partial copy, because its space is needed.
    Abandon,
}

/// A request, and a channel for its result.
pub(crate) enum Job {
    /// Make everything applied so far durable.
    Flush(Option<oneshot::Sender<Result<(), StoreError>>>),
    /// Make everything applied so far durable, then stop.
    Close(oneshot::Sender<Result<(), StoreError>>),
    /// Take a step of a compaction.
    Compact(CompactionStep, oneshot::Sender<Result<bool, ReceiveError>>),
    /// Replace the state by a snapshot with this header.
    Install(
        Box<SnapshotView>,
        Box<Header>,
        oneshot::Sender<Result<(), StoreError>>,
    ),
}

impl Job {
    /// Fails the request.
    pub(super) fn reject(self, reason: &str) {
        match self {
            Self::Flush(None) | Self::Compact(..) => {}
            Self::Flush(Some(reply)) | Self::Close(reply) | Self::Install(_, _, reply) => {
                send_result(reply, Some(reason))
            }
        }
    }
}

/// Reports success, or the reason for a failure.
pub(super) fn send_result(reply: oneshot::Sender<Result<(), StoreError>>, reason: Option<&str>) {
    let result = reason.map_or(Ok(()), |reason| Err(StoreError::Stopped(reason.to_owned())));
    // The caller may no longer be waiting.
    drop(reply.send(result));
}
