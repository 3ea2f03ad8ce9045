//! What the log's users and its writer share.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::channel::oneshot;
use openraft::type_config::AsyncRuntime;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::tail::Tail;
use super::write::{Change, Waiting, Write};
use crate::error::StoreError;
use crate::queue::Queue;

/// What the log's users and its writer share.
pub(super) struct Shared<R: AsyncRuntime> {
    tail: RwLock<Tail<R>>,
    pub(super) queue: Queue<Write<R>>,
    failed: Mutex<Option<String>>,
    closing: Mutex<Closing>,
    /// Bytes appended since the last query.
    growth_bytes: AtomicU64,
    /// An entry that cannot be read.
    damaged_index: Mutex<Option<u64>>,
}

/// Whether the writer has ended, and who waits for that.
#[derive(Default)]
struct Closing {
    is_closed: bool,
    waiting: Vec<oneshot::Sender<()>>,
}

impl<R: AsyncRuntime> Shared<R> {
    /// Starts with the end of an opened log.
    pub(super) fn new(tail: Tail<R>) -> Self {
        Self {
            tail: RwLock::new(tail),
            queue: Queue::default(),
            failed: Mutex::new(None),
            closing: Mutex::default(),
            growth_bytes: AtomicU64::new(0),
            damaged_index: Mutex::default(),
        }
    }

    pub(super) fn tail(&self) -> RwLockReadGuard<'_, Tail<R>> {
        self.tail.read()
    }

    pub(super) fn tail_mut(&self) -> RwLockWriteGuard<'_, Tail<R>> {
        self.tail.write()
    }

    /// Index of an entry that cannot be read and is not purged yet.
    pub(super) fn damaged_index(&self) -> Option<u64> {
        let damaged = *self.damaged_index.lock();
        let purged = self.tail().purged.map(|purged| purged.index);
        damaged.filter(|damaged| Some(*damaged) > purged)
    }

    /// Remembers that an entry cannot be read.
    pub(super) fn report_damage(&self, index: u64, error: &StoreError) {
        if self.damaged_index().is_none() {
            // The advice in the error is for a replica that has lost data.
            let reason = match error {
                StoreError::DamagedLog { path, reason } => format!("{path}: {reason}"),
                error => error.to_string(),
            };
            tracing::error!(reason, index, "A part of the Raft log is damaged; check the disk");
        }
        *self.damaged_index.lock() = Some(index);
    }

    /// So many bytes were appended.
    pub(super) fn grew(&self, bytes: usize) {
        self.growth_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Bytes appended since this was last asked.
    pub(super) fn growth(&self) -> u64 {
        self.growth_bytes.swap(0, Ordering::Relaxed)
    }

    /// The writer failed, and why.
    pub(super) fn fail(&self, reason: String) {
        *self.failed.lock() = Some(reason);
    }

    /// Reason why the writer failed, if it did.
    pub(super) fn failure(&self) -> Option<String> {
        self.failed.lock().clone()
    }

    /// Fails if the writer did, with its reason.
    pub(super) fn check(&self) -> io::Result<()> {
        match self.failure() {
            Some(reason) => Err(StoreError::Stopped(reason).into()),
            None => Ok(()),
        }
    }

    /// Hands a change to the writer; without one, the writer only tells when everything before is durable.
    pub(super) fn push(
        &self,
        change: impl Into<Option<Change<R>>>,
        waiting: Option<Waiting<R>>,
    ) -> io::Result<()> {
        let change = change.into();
        self.check()?;
        // The queue closes when the replica stops or the writer fails; waiting callers are notified in both cases.
        if let Err(refused) = self.queue.push(Write { change, waiting }) {
            let reason = "the log is closed";
            if let Some(waiting) = refused.waiting {
                waiting.tell(Some(reason));
            }
            return Err(StoreError::Stopped(reason.to_owned()).into());
        }
        Ok(())
    }

    /// The writer has ended and closed the journal.
    pub(super) fn closed(&self) {
        let mut closing = self.closing();
        closing.is_closed = true;
        for waiting in closing.waiting.drain(..) {
            // The caller may have given up.
            let _ = waiting.send(());
        }
    }

    /// Waits until the writer has ended.
    pub(super) async fn until_closed(&self) {
        let (tell, told) = oneshot::channel();
        {
            let mut closing = self.closing();
            if closing.is_closed {
                return;
            }
            closing.waiting.push(tell);
        }
        // An error means that the writer is gone, which is what was waited for.
        let _ = told.await;
    }

    fn closing(&self) -> MutexGuard<'_, Closing> {
        self.closing.lock()
    }
}
