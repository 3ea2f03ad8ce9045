//! Reading entries back: from memory where they are, else from disk.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use openraft::type_config::AsyncRuntime;
use openraft::{OptionalSend, RaftLogReader};

use super::journal::StoredEntries;
use super::shared::Shared;
use super::tail::size_of;
use super::{Entry, LogId, Vote};
use crate::error::StoreError;
use crate::types::RaftTypes;

/// A batch for a follower stops growing here, well below what a message may hold.
const BATCH_BYTES: usize = 2 << 20;

/// Reads the log.
pub(crate) struct LogReader<R: AsyncRuntime> {
    shared: Arc<Shared<R>>,
    stored: StoredEntries,
}

impl<R: AsyncRuntime> Clone for LogReader<R> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            stored: self.stored.clone(),
        }
    }
}

impl<R: AsyncRuntime> LogReader<R> {
    pub(super) fn new(shared: Arc<Shared<R>>, stored: StoredEntries) -> Self {
        Self { shared, stored }
    }

    /// Returns the entries from `start` to before `end` that fit into `bytes`, but at least one if there is one.
    fn read(&self, start: u64, end: u64, bytes: usize) -> Result<Vec<Entry<R>>, StoreError> {
        loop {
            if let Some(entries) = self.try_read(start, end, bytes)? {
                return Ok(entries);
            }
        }
    }

    fn read_or_report(&self, start: u64, end: u64, bytes: usize) -> Result<Vec<Entry<R>>, StoreError> {
        let entries = self.read(start, end, bytes);
        if let Err(error) = &entries
            && error.is_loss()
        {
            self.shared.report_damage(start, error);
        }
        entries
    }

    /// Reads all entries from an index on.
    pub(super) fn verify_from(&self, mut index: u64) -> Result<(), StoreError> {
        while let Some(last) = self.read(index, u64::MAX, BATCH_BYTES)?.last() {
            index = last.log_id.index + 1;
        }
        Ok(())
    }

    /// Reads some entries from `start` to before `end`, and reports damage. Returns the index after them, if there were any.
    pub(super) fn scrub(&self, start: u64, end: u64) -> Result<Option<u64>, StoreError> {
        let entries = self.read_or_report(start, end, BATCH_BYTES)?;
        Ok(entries.last().map(|last| last.log_id.index + 1))
    }

    /// Reads the entries that openraft reads when it starts: the first and last ones of each leader.
    pub(super) async fn read_leaders(&mut self) -> io::Result<()> {
        let Some(last) = self.shared.tail().last else {
            return Ok(());
        };
        if let Some(first) = self.read_or_report(0, u64::MAX, 0)?.first() {
            self.get_key_log_ids(first.log_id..=last).await?;
        }
        Ok(())
    }

    /// Returns `None` if the log was truncated meanwhile. The entries could then be a mixture of two leaders.
    fn try_read(&self, start: u64, end: u64, bytes: usize) -> Result<Option<Vec<Entry<R>>>, StoreError> {
        let mut batch = Batch::<R> {
            entries: Vec::new(),
            left: bytes,
        };
        // The storage may still have truncated and purged entries.
        let (start, end, truncations) = {
            let tail = self.shared.tail();
            let after = |log_id: Option<LogId<R>>| log_id.map_or(0, |log_id| log_id.index + 1);
            let start = start.max(after(tail.purged));
            (start, end.min(after(tail.last)), tail.truncations())
        };
        let mut from = start;
        let mut has_room = true;
        loop {
            // Entries that are not in memory are in the storage, because they leave memory only when they are durable. They may
            // leave while the storage is read, so memory is checked again until it has the next entry.
            let in_memory_from = {
                let tail = self.shared.tail();
                if tail.truncations() != truncations {
                    return Ok(None);
                }
                let first = tail.first_index().unwrap_or(u64::MAX);
                if !has_room || from >= end || first <= from {
                    if has_room {
                        let mut entries = tail.range(from, end.max(from));
                        entries.all(|entry| batch.add(entry.clone()));
                    }
                    return Ok(Some(batch.entries));
                }
                first.min(end)
            };
            has_room = self
                .stored
                .read::<R>(from, in_memory_from, &mut |entry| batch.add(entry))?;
            from = in_memory_from;
        }
    }
}

struct Batch<R: AsyncRuntime> {
    entries: Vec<Entry<R>>,
    left: usize,
}

impl<R: AsyncRuntime> Batch<R> {
    /// Adds the next entry. Returns false if there is no room, or if entries before it are missing because they were purged
    /// during the read.
    fn add(&mut self, entry: Entry<R>) -> bool {
        let size = size_of::<R>(&entry);
        if let Some(last) = self.entries.last()
            && (size > self.left || entry.log_id.index != last.log_id.index + 1)
        {
            return false;
        }
        self.left = self.left.saturating_sub(size);
        self.entries.push(entry);
        true
    }
}

impl<R: AsyncRuntime> RaftLogReader<RaftTypes<R>> for LogReader<R> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry<R>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(&start) => start,
            Bound::Excluded(&before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&last) => last.saturating_add(1),
            Bound::Excluded(&end) => end,
            Bound::Unbounded => u64::MAX,
        };
        Ok(self.read_or_report(start, end, usize::MAX)?)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote<R>>> {
        Ok(self.shared.tail().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry<R>>> {
        let mut entries = match self.read_or_report(start, end, BATCH_BYTES) {
            Err(error) if error.is_loss() => Vec::new(),
            read => read?,
        };
        // openraft does not check that the first entry is `start`. If `start` is purged, the follower would store later entries
        // under earlier indexes.
        if entries.first().is_some_and(|first| first.log_id.index != start) {
            entries.clear();
        }
        Ok(entries)
    }
}
