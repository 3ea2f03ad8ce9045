//! The log as openraft uses it.

use std::io;
use std::sync::Arc;

use futures::channel::oneshot;
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::AsyncRuntime;
use parking_lot::RwLock;

use super::identity::Identity;
use super::journal::StoredEntries;
use super::open::{OpenedLog, open_log};
use super::reader::LogReader;
use super::record::log_id_from_record;
use super::shared::Shared;
use super::tail::size_of;
use super::write::{Change, Waiting};
use super::writer::{Writer, report_progress};
use super::{Entry, LogId, Vote};
use crate::disk::Disk;
use crate::error::StoreError;
use crate::meter::Meter;
use crate::state::LogIdRecord;
use crate::timeline::Timeline;
use crate::types::RaftTypes;
use crate::workers::Workers;

/// The log of one replica.
pub(crate) struct LogStore<R: AsyncRuntime> {
    shared: Arc<Shared<R>>,
    stored: StoredEntries,
    identity: Arc<RwLock<Arc<Identity>>>,
    meter: Meter,
}

impl<R: AsyncRuntime> Clone for LogStore<R> {
    fn clone(&self) -> Self {
        let Self {
            shared,
            stored,
            identity,
            meter,
        } = self;
        Self {
            shared: Arc::clone(shared),
            stored: stored.clone(),
            identity: Arc::clone(identity),
            meter: meter.clone(),
        }
    }
}

impl<R: AsyncRuntime> LogStore<R> {
    /// Opens the log and starts its writer. Creates a log with a new identity if there is none.
    ///
    /// # Errors
    /// The reason why it cannot be opened.
    pub(crate) fn open(disk: &dyn Disk, workers: &dyn Workers, meter: Meter) -> Result<Self, StoreError> {
        let OpenedLog { journal, tail } = open_log::<R>(disk)?;
        let identity = journal.header().identity.clone();
        let last = tail.last.map(|last| last.index);
        let stored = journal.entries();
        let shared = Arc::new(Shared::new(tail));
        let writer = Writer::new(journal, stored.clone(), Arc::clone(&shared), last, meter.clone());
        workers
            .start("raft-log", Box::pin(writer.run()))
            .map_err(|source| StoreError::File {
                doing: "start the writer of",
                path: disk.log_name(),
                source,
            })?;
        Ok(Self {
            shared,
            stored,
            identity: Arc::new(RwLock::new(Arc::new(identity))),
            meter,
        })
    }

    /// Clock and observer of this replica.
    pub(crate) const fn meter(&self) -> &Meter {
        &self.meter
    }

    /// Who this replica is.
    pub(crate) fn identity(&self) -> Arc<Identity> {
        Arc::clone(&self.identity.read())
    }

    /// Makes this replica one of a cluster, durably.
    ///
    /// # Errors
    /// Why that could not be written.
    pub(crate) async fn belong_to(&self, cluster_id: String, is_founder: bool) -> Result<(), StoreError> {
        let identity = Identity {
            cluster_id,
            is_founder,
            raft_id: self.identity().raft_id,
        };
        self.save(Change::Identity(identity.clone())).await?;
        *self.identity.write() = Arc::new(identity);
        Ok(())
    }

    /// Whether there is neither an entry nor a vote.
    pub(crate) fn is_empty(&self) -> bool {
        let tail = self.shared.tail();
        tail.last.is_none() && tail.vote.is_none()
    }

    /// Writes a single value, or none, and waits until it and everything before it is durable.
    async fn save(&self, change: impl Into<Option<Change<R>>>) -> Result<(), StoreError> {
        let (tell, told) = oneshot::channel();
        self.shared
            .push(change, Some(Waiting::Value(tell)))
            .map_err(|error| StoreError::Stopped(error.to_string()))?;
        told.await
            .unwrap_or_else(|_| Err(StoreError::Stopped("the log is closed".to_owned())))
    }

    /// Waits until everything that was handed to the log so far is durable.
    ///
    /// # Errors
    /// Why it could not be written.
    pub(crate) async fn until_durable(&self) -> Result<(), StoreError> {
        self.save(None).await
    }

    /// Commits to disk, even if nothing changed.
    ///
    /// # Errors
    /// The write failed.
    pub(crate) async fn sync(&self) -> Result<(), StoreError> {
        self.save(Change::Nothing).await
    }

    /// Last entry, durable or not.
    pub(crate) fn last_log_id(&self) -> Option<LogId<R>> {
        self.shared.tail().last
    }

    /// The last vote that was stored.
    pub(crate) fn vote(&self) -> Option<Vote<R>> {
        self.shared.tail().vote
    }

    /// Index of the last entry, durable or not; zero if there is none.
    pub(crate) fn last_index(&self) -> u64 {
        self.last_log_id().map_or(0, |last| last.index)
    }

    /// Index up to which all entries are durable; zero if there are none.
    pub(crate) fn durable_index(&self) -> u64 {
        self.shared.tail().durable().unwrap_or_default()
    }

    /// Whether entries were purged, so that the log alone does not make up the state.
    pub(crate) fn is_purged(&self) -> bool {
        self.shared.tail().purged.is_some()
    }

    /// Index of the last purged entry.
    pub(crate) fn purged_index(&self) -> Option<u64> {
        self.shared.tail().purged.map(|purged| purged.index)
    }

    /// Index of an entry that cannot be read and is not purged yet.
    pub(crate) fn damaged_index(&self) -> Option<u64> {
        self.shared.damaged_index()
    }

    /// Reads some entries from `start` to before `end`. Returns the index after them, if there were any.
    ///
    /// # Errors
    /// Why they cannot be read. Damage is reported by [`Self::damaged_index`] too.
    pub(crate) fn scrub(&self, start: u64, end: u64) -> Result<Option<u64>, StoreError> {
        LogReader::new(Arc::clone(&self.shared), self.stored.clone()).scrub(start, end)
    }

    /// Checks the entries that are needed for a start. `applied` is the last entry that the state on disk contains. If it or an
    /// earlier one is damaged, or if the log ends before it, all of these are purged.
    ///
    /// # Errors
    /// Describes the damage if an entry is only in the log, or why the log cannot be read.
    pub(crate) async fn check_entries(&self, applied: Option<LogIdRecord>) -> Result<(), StoreError> {
        let mut reader = LogReader::new(Arc::clone(&self.shared), self.stored.clone());
        reader.verify_from(applied.map_or(0, |applied| applied.index + 1))?;
        let Some(applied) = applied else { return Ok(()) };
        if self.last_index() < applied.index {
            // A crash came between a snapshot and its purge. openraft misses that if the log ends in a later term than the snapshot.
            return self.purge_applied(applied).await;
        }
        if let Err(source) = reader.read_leaders().await {
            // Only damage is a reason to remove entries.
            if self.damaged_index().is_none() {
                return Err(StoreError::File {
                    doing: "read",
                    path: "the Raft log".to_owned(),
                    source,
                });
            }
            return self.purge_applied(applied).await;
        }
        Ok(())
    }

    async fn purge_applied(&self, applied: LogIdRecord) -> Result<(), StoreError> {
        tracing::info!(
            through = applied.index,
            "Removing old entries from the Raft log; the state contains them"
        );
        let applied = log_id_from_record::<R>(applied);
        self.shared.tail_mut().purge(applied);
        self.save(Change::Purge(applied)).await
    }

    /// Bytes appended since this was last asked, roughly.
    pub(crate) fn growth(&self) -> u64 {
        self.shared.growth()
    }

    /// Up to where it must be purged to keep at most so many bytes; none if it keeps no more than that.
    pub(crate) fn excess(&self, limit: u64) -> Option<u64> {
        self.shared.tail().volume().excess(limit)
    }

    /// Bytes of the entries that are kept, roughly.
    #[cfg(test)]
    pub(crate) fn kept_bytes(&self) -> u64 {
        self.shared.tail().volume().bytes()
    }

    /// Why the log cannot be written any more, if that is so.
    pub(crate) fn failure(&self) -> Option<String> {
        self.shared.check().err().map(|error| error.to_string())
    }

    /// Writes what is queued. The file is closed after its last reader.
    pub(crate) async fn close(&self) {
        self.shared.queue.close();
        self.shared.until_closed().await;
    }
}

impl<R: AsyncRuntime> RaftLogStorage<RaftTypes<R>> for LogStore<R> {
    type LogReader = LogReader<R>;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes<R>>> {
        let tail = self.shared.tail();
        Ok(LogState {
            last_purged_log_id: tail.purged,
            last_log_id: tail.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogReader<R> {
        LogReader::new(Arc::clone(&self.shared), self.stored.clone())
    }

    async fn save_vote(&mut self, vote: &Vote<R>) -> io::Result<()> {
        self.save(Change::Vote(*vote)).await?;
        self.shared.tail_mut().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId<R>>) -> io::Result<()> {
        // Written along with the next entries: a lost one is found again from the leader.
        self.shared.tail_mut().committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId<R>>> {
        Ok(self.shared.tail().committed)
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<RaftTypes<R>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry<R>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry<R>> = entries.into_iter().collect();
        self.shared.grew(entries.iter().map(size_of::<R>).sum());
        {
            let mut tail = self.shared.tail_mut();
            for entry in &entries {
                tail.push(entry.clone());
            }
        }
        report_progress::<R>(&entries, &self.meter, Timeline::appended);
        self.shared
            .push(Change::Append(entries), Some(Waiting::Append(flushed)))
    }

    async fn truncate_after(&mut self, last: Option<LogId<R>>) -> io::Result<()> {
        self.shared.tail_mut().truncate(last);
        self.shared.push(Change::Truncate(last), None)
    }

    async fn purge(&mut self, upto: LogId<R>) -> io::Result<()> {
        self.shared.tail_mut().purge(upto);
        self.shared.push(Change::Purge(upto), None)
    }
}
