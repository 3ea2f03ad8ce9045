//! Limit and counters of watchers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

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
    /// Another party needed the slot.
    Displaced,
}

impl CutOff {
    /// All reasons, in the order of the counters.
    pub const ALL: [Self; 5] = [
        Self::TooOld,
        Self::Stalled,
        Self::Stopping,
        Self::Engine,
        Self::Displaced,
    ];

    /// Returns the label value of the metric.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::TooOld => "too_old",
            Self::Stalled => "stalled",
            Self::Stopping => "stopping",
            Self::Engine => "engine",
            Self::Displaced => "displaced",
        }
    }
}

/// Watchers of this process.
#[derive(Debug)]
pub struct Watchers {
    max: usize,
    /// What ends each watch, by its party.
    slots: Mutex<BTreeMap<u64, Vec<CancellationToken>>>,
    stopping: CancellationToken,
    sent: AtomicU64,
    cut_off: [AtomicU64; CutOff::ALL.len()],
}

/// Slot of a watcher, released when dropped.
#[derive(Debug)]
pub(super) struct WatcherSlot {
    watchers: Arc<Watchers>,
    party: u64,
    end: CancellationToken,
}

impl Watchers {
    /// Creates a limit of `max` watchers.
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            slots: Mutex::default(),
            stopping: CancellationToken::new(),
            sent: AtomicU64::new(0),
            cut_off: Default::default(),
        }
    }

    /// Returns the current number of watchers.
    pub fn count(&self) -> usize {
        self.slots.lock().values().map(Vec::len).sum()
    }

    /// Returns the number of changes sent to watchers since the process started.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Returns the number of watches that the coordinator ended for a reason since the process started.
    pub fn cut_off(&self, reason: CutOff) -> u64 {
        self.cut_off[reason as usize].load(Ordering::Relaxed)
    }

    /// Acquires a slot. At the limit, it takes the oldest one of a party that has more than its share.
    pub(super) fn acquire(self: &Arc<Self>, party: u64) -> Result<WatcherSlot, ServiceError> {
        if self.stopping.is_cancelled() {
            return Err(ServiceError::Unavailable {
                reason: "this replica is stopping; use another replica".to_owned(),
            });
        }
        let (mut slots, end) = (self.slots.lock(), self.stopping.child_token());
        if slots.values().map(Vec::len).sum::<usize>() >= self.max {
            let own = slots.get(&party).map_or(0, Vec::len);
            let largest = slots
                .values_mut()
                .max_by_key(|held| held.len())
                .filter(|held| held.len() > own + 1);
            largest
                .ok_or(ServiceError::TooManyWatchers { limit: self.max })?
                .remove(0)
                .cancel();
        }
        slots.entry(party).or_default().push(end.clone());
        Ok(WatcherSlot {
            watchers: Arc::clone(self),
            party,
            end,
        })
    }

    /// Ends all watches.
    pub(super) fn end(&self) {
        self.stopping.cancel();
    }
}

impl Drop for WatcherSlot {
    fn drop(&mut self) {
        self.end.cancel();
        let mut slots = self.watchers.slots.lock();
        let held = slots.entry(self.party).or_default();
        held.retain(|end| !end.is_cancelled());
        if held.is_empty() {
            slots.remove(&self.party);
        }
    }
}

impl WatcherSlot {
    /// Waits until the watch has to end, and returns the reason.
    pub(super) async fn ending(&self) -> (CutOff, &'static str) {
        self.end.cancelled().await;
        if self.watchers.stopping.is_cancelled() {
            (CutOff::Stopping, "this replica is stopping")
        } else {
            (
                CutOff::Displaced,
                "these credentials have more than their share of limits.max_watchers",
            )
        }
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
        let first = watchers.acquire(0).unwrap();
        let _second = watchers.acquire(0).unwrap();
        assert_eq!(watchers.count(), 2);
        let refused = watchers.acquire(0).unwrap_err();
        assert_eq!(refused, ServiceError::TooManyWatchers { limit: 2 });
        drop(first);
        assert_eq!(watchers.count(), 1);
        assert!(watchers.acquire(0).is_ok());
        watchers.end();
        assert!(matches!(
            watchers.acquire(0),
            Err(ServiceError::Unavailable { .. })
        ));
    }

    #[test]
    fn reason_is_the_index_of_its_counter() {
        for (position, reason) in CutOff::ALL.into_iter().enumerate() {
            assert_eq!(position, reason as usize);
        }
    }

    #[test]
    fn lone_party_gets_all_slots_and_gives_up_half_to_another() {
        let watchers = std::sync::Arc::new(Watchers::new(4));
        let [first, second] =
            [1, 2].map(|party| Vec::from_iter((0..9).filter_map(|_| watchers.acquire(party).ok())));
        assert_eq!(
            (
                first.len(),
                second.len(),
                first.iter().filter(|slot| slot.end.is_cancelled()).count()
            ),
            (4, 2, 2)
        );
        drop(first);
        assert_eq!(watchers.count(), 2);
    }
}
