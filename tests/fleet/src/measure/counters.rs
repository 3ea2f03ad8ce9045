//! Counters of a run, updated from many tasks concurrently.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub fn increment(&self) {
        self.add(1);
    }

    /// Adds `amount`.
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counters of a run.
#[derive(Debug, Default)]
pub struct Counters {
    /// Successful heartbeats.
    pub heartbeats: Counter,
    /// Repeated registrations of nodes that the coordinator no longer knew or that recovered from a failure.
    pub registered_again: Counter,
    /// Files that the coordinator acknowledged.
    pub files_registered: Counter,
    /// Registered files with at least one confirmed copy of every chunk.
    pub files_confirmed: Counter,
    /// Registered files with a chunk that has no confirmed copy.
    pub files_incomplete: Counter,
    /// Files that the coordinator rejected, and files whose retries timed out.
    pub files_failed: Counter,
    /// Copies uploaded to nodes.
    pub chunks_uploaded: Counter,
    /// Completed and confirmed replicate tasks.
    pub tasks_replicated: Counter,
    /// Completed and confirmed delete tasks.
    pub tasks_deleted: Counter,
    /// Replicate tasks without an active source that stores the chunk.
    pub tasks_without_source: Counter,
    /// Replicate tasks for which the node had not enough free space.
    pub tasks_without_room: Counter,
    /// Tasks in heartbeat responses that could not be parsed.
    pub tasks_unreadable: Counter,
    /// Completed tasks whose confirmation the coordinator rejected, because the chunk was deleted meanwhile.
    pub tasks_overtaken: Counter,
    /// Operations that failed with a permanent error or were given up. Any of them makes the run fail.
    pub definite_failures: Counter,
}

/// Snapshot of the counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "documented at the fields of Counters")]
pub struct Counts {
    pub heartbeats: u64,
    pub registered_again: u64,
    pub files_registered: u64,
    pub files_confirmed: u64,
    pub files_incomplete: u64,
    pub files_failed: u64,
    pub chunks_uploaded: u64,
    pub tasks_replicated: u64,
    pub tasks_deleted: u64,
    pub tasks_without_source: u64,
    pub tasks_without_room: u64,
    pub tasks_unreadable: u64,
    pub tasks_overtaken: u64,
    pub definite_failures: u64,
}

impl Counters {
    /// Returns a snapshot of the counters.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let Counters {
            heartbeats,
            registered_again,
            files_registered,
            files_confirmed,
            files_incomplete,
            files_failed,
            chunks_uploaded,
            tasks_replicated,
            tasks_deleted,
            tasks_without_source,
            tasks_without_room,
            tasks_unreadable,
            tasks_overtaken,
            definite_failures,
        } = self;
        Counts {
            heartbeats: heartbeats.get(),
            registered_again: registered_again.get(),
            files_registered: files_registered.get(),
            files_confirmed: files_confirmed.get(),
            files_incomplete: files_incomplete.get(),
            files_failed: files_failed.get(),
            chunks_uploaded: chunks_uploaded.get(),
            tasks_replicated: tasks_replicated.get(),
            tasks_deleted: tasks_deleted.get(),
            tasks_without_source: tasks_without_source.get(),
            tasks_without_room: tasks_without_room.get(),
            tasks_unreadable: tasks_unreadable.get(),
            tasks_overtaken: tasks_overtaken.get(),
            definite_failures: definite_failures.get(),
        }
    }
}
