//! Limit and counters of watchers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::base::ServiceError;

/// Reason for which the coordinator ended a watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CutOff {
    /// The next changes for the watcher are no longer available.
    TooOld,
    /// The watcher received nothing for too long.
    Stalled,
    /// This process is stopping.
    Stopping,
    /// The engine failed, or this replica may be stale.
    Engine,
}

impl CutOff {
    /// All reasons, in the order of the counters.
    pub const ALL: [Self; 4] = [Self::TooOld, Self::Stalled, Self::Stopping, Self::Engine];

    /// Returns the label value of the metric.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::TooOld => "too_old",
            Self::Stalled => "stalled",
            Self::Stopping => "stopping",
            Self::Engine => "engine",
        }
    }
}

/// Watchers of this process.
#[derive(Debug)]
pub struct Watchers {
    max: usize,
    slots: Arc<Semaphore>,
    stopping: CancellationToken,
    sent: AtomicU64,
    cut_off: [AtomicU64; CutOff::ALL.len()],
}

/// Slot of a watcher, released when dropped.
#[derive(Debug)]
pub(super) struct WatcherSlot {
    watchers: Arc<Watchers>,
    _permit: OwnedSemaphorePermit,
}

impl Watchers {
    /// Creates a limit of `max` watchers.
    pub(crate) fn new(max: usize) -> Self {
        let max = max.min(Semaphore::MAX_PERMITS);
        Self {
            max,
            slots: Arc::new(Semaphore::new(max)),
            stopping: CancellationToken::new(),
            sent: AtomicU64::new(0),
            cut_off: Default::default(),
        }
    }

    /// Returns the current number of watchers.
    pub fn count(&self) -> usize {
        self.max - self.slots.available_permits()
    }

    /// Returns the number of changes sent to watchers since the process started.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Returns the number of watches that the coordinator ended for a reason since the process started.
    pub fn cut_off(&self, reason: CutOff) -> u64 {
        self.cut_off[reason as usize].load(Ordering::Relaxed)
    }

    /// Acquires a slot for a watcher.
    pub(super) fn acquire(self: &Arc<Self>) -> Result<WatcherSlot, ServiceError> {
        if self.stopping.is_cancelled() {
            return Err(ServiceError::Unavailable {
                reason: "this replica is stopping; use another replica".to_owned(),
            });
        }
        let permit = Arc::clone(&self.slots).try_acquire_owned();
        let permit = permit.map_err(|_| ServiceError::TooManyWatchers { limit: self.max })?;
        Ok(WatcherSlot {
            watchers: Arc::clone(self),
            _permit: permit,
        })
    }

    /// Ends all watches.
    pub(super) fn end(&self) {
        self.stopping.cancel();
    }
}

impl WatcherSlot {
    /// Waits until all watches have to end.
    pub(super) async fn stopping(&self) {
        self.watchers.stopping.cancelled().await;
    }

    /// Counts a change that was sent.
    pub(super) fn sent(&self) {
        self.watchers.sent.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a watch that the coordinator ended.
    pub(super) fn cut_off(&self, reason: CutOff) {
        self.watchers.cut_off[reason as usize].fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{CutOff, Watchers};
    use crate::base::ServiceError;

    #[test]
    fn watcher_over_the_limit_is_rejected_until_another_leaves() {
        let watchers = Arc::new(Watchers::new(2));
        let first = watchers.acquire().unwrap();
        let _second = watchers.acquire().unwrap();
        assert_eq!(watchers.count(), 2);
        let refused = watchers.acquire().unwrap_err();
        assert_eq!(refused, ServiceError::TooManyWatchers { limit: 2 });
        drop(first);
        assert_eq!(watchers.count(), 1);
        assert!(watchers.acquire().is_ok());
        watchers.end();
        assert!(matches!(
            watchers.acquire(),
            Err(ServiceError::Unavailable { .. })
        ));
    }

    #[test]
    fn reason_is_the_index_of_its_counter() {
        for (position, reason) in CutOff::ALL.into_iter().enumerate() {
            assert_eq!(position, reason as usize);
        }
    }
}
