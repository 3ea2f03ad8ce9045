//! The worker that writes the log: all waiting changes in one commit.

use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use openraft::type_config::AsyncRuntime;

use super::journal::{JournalWriter, StoredEntries};
use super::shared::Shared;
use super::write::{Change, Write};
use super::{Entry, LogId};
use crate::error::StoreError;
use crate::meter::Meter;
use crate::timeline::Timeline;

/// Writes the log.
pub(super) struct Writer<R: AsyncRuntime> {
    journal: JournalWriter,
    stored: StoredEntries,
    shared: Arc<Shared<R>>,
    /// Index of the last entry in the storage.
    last: Option<u64>,
    /// Truncations in the storage. Entries that were appended before a later one may be void.
    truncations: u64,
    meter: Meter,
}

impl<R: AsyncRuntime> Writer<R> {
    /// Creates the writer of a log whose last entry has the index `last`.
    pub(super) fn new(
        journal: JournalWriter,
        stored: StoredEntries,
        shared: Arc<Shared<R>>,
        last: Option<u64>,
        meter: Meter,
    ) -> Self {
        Self {
            journal,
            stored,
            shared,
            last,
            truncations: 0,
            meter,
        }
    }

    /// Writes until the queue is closed and empty, or a write fails.
    pub(super) async fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let _told = scopeguard::guard_on_unwind((), |()| {
            let reason = "the Raft log writer thread panicked";
            shared.fail(reason.to_owned());
            // The queue is no longer read.
            let left = shared.queue.end().into_iter().filter_map(|write| write.waiting);
            left.for_each(|waiting| waiting.tell(Some(reason)));
        });
        while let Some(writes) = self.next_writes().await {
            let mut changes = Vec::with_capacity(writes.len());
            let mut waiting = Vec::with_capacity(writes.len());
            for write in writes {
                changes.extend(write.change);
                waiting.extend(write.waiting);
            }
            // A caller that only waits for earlier writes needs no commit.
            let done = if changes.is_empty() {
                Ok(())
            } else {
                self.commit(&changes)
            };
            let failure = done.err().map(|error| self.fail(&error));
            if failure.is_none() {
                self.shared.tail_mut().now_durable(self.last, self.truncations);
            }
            waiting
                .into_iter()
                .for_each(|waiting| waiting.tell(failure.as_deref()));
            if let Some(reason) = self.shared.failure() {
                // Nothing can be written after a failed write: later entries would leave a gap.
                refuse_the_rest(&shared, &reason).await;
                return;
            }
        }
        let committed = self.committed();
        // They keep the files open.
        self.stored.close();
        if let Err(error) = self.journal.close::<R>(committed) {
            tracing::warn!(%error, "Cannot save the committed index; the leader will send it again");
        }
        shared.closed();
    }

    /// Waits for writes. Returns `None` when the log is closed.
    async fn next_writes(&mut self) -> Option<Vec<Write<R>>> {
        let writes = self.shared.queue.take_all(false).await?;
        if !writes.is_empty() {
            return Some(writes);
        }
        if let Err(error) = self.journal.pause() {
            self.fail(&error);
            return Some(writes);
        }
        self.shared.queue.take_all(true).await
    }

    /// Records that a write failed. Returns the reason.
    fn fail(&self, error: &StoreError) -> String {
        let reason = error.to_string();
        tracing::error!(error = reason, "Writing the Raft log failed; this replica stops");
        self.shared.fail(reason.clone());
        reason
    }

    fn commit(&mut self, changes: &[Change<R>]) -> Result<(), StoreError> {
        changes.iter().for_each(|change| self.count(change));
        let start = self.meter.now();
        self.journal.commit(changes, self.committed())?;
        self.meter.observer().log_synced(self.meter.since(start));
        for change in changes {
            if let Change::Append(entries) = change {
                report_progress::<R>(entries, &self.meter, Timeline::durable);
            }
        }
        Ok(())
    }

    /// Updates the positions for a change that is about to be stored. After a failure, nothing reads them.
    fn count(&mut self, change: &Change<R>) {
        match change {
            Change::Append(entries) => {
                self.last = entries.last().map(|entry| entry.log_id.index).or(self.last);
            }
            Change::Truncate(after) => {
                self.last = self.last.min(after.map(|after| after.index));
                self.truncations += 1;
            }
            Change::Purge(upto) => self.last = self.last.max(Some(upto.index)),
            Change::Vote(_) | Change::Identity(_) | Change::Nothing => {}
        }
    }

    /// Returns the committed position if it is not beyond the stored entries: after a crash, entries are applied up to there.
    /// Committed entries may still wait in the queue, behind the truncation that makes room for them. Until then, the storage
    /// has other entries at the same indexes, which must never be applied.
    fn committed(&self) -> Option<LogId<R>> {
        let tail = self.shared.tail();
        let committed = tail.committed.filter(|_| tail.truncations() == self.truncations);
        committed.filter(|committed| Some(committed.index) <= self.last)
    }
}

/// Records the progress of commands that this replica proposed.
pub(super) fn report_progress<R: AsyncRuntime>(
    entries: &[Entry<R>],
    meter: &Meter,
    report: fn(&Timeline, Duration),
) {
    let mut now = None;
    for entry in entries {
        if let EntryPayload::Normal(data) = &entry.payload {
            for timeline in data.timelines() {
                report(timeline, *now.get_or_insert_with(|| meter.now()));
            }
        }
    }
}

/// Answers all remaining writes with the reason why they cannot be stored, until the log is closed.
async fn refuse_the_rest<R: AsyncRuntime>(shared: &Shared<R>, reason: &str) {
    shared.queue.close();
    while let Some(writes) = shared.queue.take_all(true).await {
        let waiting = writes.into_iter().filter_map(|write| write.waiting);
        waiting.for_each(|waiting| waiting.tell(Some(reason)));
    }
    shared.closed();
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::{EntryPayload, LogId, TokioRuntime};
    use zephyrfs_journal::Reader;

    use super::super::open::{OpenedLog, open_log};
    use super::super::{Entry, journal};
    use super::{Change, Shared, Writer};
    use crate::disk::{Disk, JournalKind, Memory};
    use crate::meter::Meter;
    use crate::types::LeaderTerm;

    type Runtime = TokioRuntime;

    fn log_id(term: u64, index: u64) -> LogId<LeaderTerm> {
        LogId {
            leader_id: LeaderTerm::new(term),
            index,
        }
    }

    fn blank(term: u64, index: u64) -> Entry<Runtime> {
        Entry::<Runtime> {
            log_id: log_id(term, index),
            payload: EntryPayload::Blank,
        }
    }

    #[test]
    fn what_is_committed_behind_a_truncation_that_still_waits_is_not_saved() {
        let disk = Memory::default();
        let OpenedLog { journal, tail } = open_log::<Runtime>(&disk).unwrap();
        let stored = journal.entries();
        let shared = Arc::new(Shared::new(tail));
        let mut writer = Writer::new(
            journal,
            stored,
            Arc::clone(&shared),
            None,
            Meter::off::<Runtime>(),
        );
        let saved = || {
            let reader = Reader::open(disk.journal(JournalKind::Log).unwrap().unwrap()).unwrap();
            journal::load::<Runtime>(&reader, "log").unwrap().1.committed
        };

        let lost: Vec<_> = (1..=10).map(|index| blank(1, index)).collect();
        lost.iter()
            .cloned()
            .for_each(|entry| shared.tail_mut().push(entry));
        shared.tail_mut().committed = Some(log_id(1, 5));
        writer.commit(&[Change::Append(lost)]).unwrap();
        assert_eq!(saved(), Some(log_id(1, 5)));

        // Another leader's entries come and are committed while the writer is busy with something else.
        let kept: Vec<_> = (6..=8).map(|index| blank(2, index)).collect();
        {
            let mut tail = shared.tail_mut();
            tail.truncate(Some(log_id(1, 5)));
            kept.iter().cloned().for_each(|entry| tail.push(entry));
            tail.committed = Some(log_id(2, 8));
        }
        writer.commit(&[]).unwrap();
        assert_eq!(
            saved(),
            Some(log_id(1, 5)),
            "the lost leader's entries would be applied after a crash"
        );
        writer
            .commit(&[Change::Truncate(Some(log_id(1, 5))), Change::Append(kept)])
            .unwrap();
        assert_eq!(saved(), Some(log_id(2, 8)));
    }
}
