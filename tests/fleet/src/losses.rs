//! Tracks the copies lost with failed nodes until they are restored: the measure of a repair.
//!
//! Updated by the nodes. The numbers come from the simulated disks, not from the coordinator.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use crate::chunk_id::ChunkId;

/// Copies lost with failed nodes, and the copies that replaced them.
#[derive(Debug, Default)]
pub struct Losses {
    state: Mutex<State>,
    first_failure: CancellationToken,
    repair_started: CancellationToken,
    restored: CancellationToken,
}

#[derive(Debug, Default)]
struct State {
    /// Number of missing copies per chunk.
    missing: HashMap<ChunkId, u32>,
    lost: u64,
    unrecoverable: u64,
    copied: u64,
    returned: u64,
    since: Option<Instant>,
    first_copy: Option<Instant>,
    restored: Option<Instant>,
}

/// Numbers of lost and restored copies, and the time of the repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct LossSummary {
    /// Copies on the disks of nodes when they failed.
    pub copies_lost: u64,
    /// Lost copies of chunks that have no copy on a running node, so they cannot be repaired.
    pub copies_beyond_repair: u64,
    /// Lost copies that were replaced on other nodes.
    pub copies_made: u64,
    /// Lost copies that came back with their nodes before they were replaced.
    pub copies_returned: u64,
    /// Seconds from the first failure to the first new copy. The coordinator waits for failed nodes before it repairs.
    pub first_copy_seconds: Option<f64>,
    /// Seconds from the first failure until all recoverable copies were restored; absent while copies are missing.
    pub whole_seconds: Option<f64>,
}

impl fmt::Display for LossSummary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LossSummary {
            copies_lost,
            copies_beyond_repair,
            copies_made,
            copies_returned,
            first_copy_seconds,
            whole_seconds,
        } = *self;
        write!(
            formatter,
            "{copies_lost} copies, {copies_beyond_repair} unrecoverable; {copies_made} replaced"
        )?;
        if let Some(first) = first_copy_seconds {
            write!(formatter, ", the first after {first:.1} s")?;
        }
        write!(formatter, "; {copies_returned} returned with their nodes; ")?;
        let missing = copies_lost.saturating_sub(copies_made + copies_returned + copies_beyond_repair);
        match whole_seconds {
            Some(restored) => write!(formatter, "all restored after {restored:.1} s"),
            None => write!(formatter, "{missing} still missing"),
        }
    }
}

impl Losses {
    /// Records the failure of a node that stores these chunks.
    pub fn record_lost(&self, chunks: impl Iterator<Item = ChunkId>, now: Instant) {
        {
            let mut state = self.lock();
            state.since.get_or_insert(now);
            for chunk in chunks {
                *state.missing.entry(chunk).or_default() += 1;
                state.lost += 1;
            }
            if !state.missing.is_empty() {
                state.restored = None;
            }
        }
        self.first_failure.cancel();
    }

    /// Records a new copy of a chunk that the coordinator has confirmed.
    pub fn record_copied(&self, chunk: &ChunkId, now: Instant) {
        let mut state = self.lock();
        if state.restore_copy(chunk, now) {
            state.copied += 1;
            state.first_copy.get_or_insert(now);
            self.repair_started.cancel();
        }
        self.notify_if_restored(&state);
    }

    /// Records the recovery of a node that still stores these chunks.
    pub fn record_returned(&self, chunks: impl Iterator<Item = ChunkId>, now: Instant) {
        let mut state = self.lock();
        for chunk in chunks {
            if state.restore_copy(&chunk, now) {
                state.returned += 1;
            }
        }
        self.notify_if_restored(&state);
    }

    /// Returns the chunks that have missing copies.
    #[must_use]
    pub fn missing(&self) -> HashSet<ChunkId> {
        self.lock().missing.keys().cloned().collect()
    }

    /// Marks chunks as unrecoverable because no running node stores them. Their copies no longer count as missing.
    pub fn mark_unrecoverable(&self, chunks: &HashSet<ChunkId>, now: Instant) {
        let mut state = self.lock();
        for chunk in chunks {
            state.unrecoverable += state.missing.remove(chunk).map_or(0, u64::from);
        }
        if state.missing.is_empty() {
            state.restored = Some(now);
        }
        self.notify_if_restored(&state);
    }

    /// Token that is cancelled when the first node fails.
    #[must_use]
    pub fn first_failure(&self) -> CancellationToken {
        self.first_failure.clone()
    }

    /// Token that is cancelled when the first lost copy is replaced.
    #[must_use]
    pub fn repair_started(&self) -> CancellationToken {
        self.repair_started.clone()
    }

    /// Token that is cancelled when all recoverable copies are restored for the first time.
    #[must_use]
    pub fn restored(&self) -> CancellationToken {
        self.restored.clone()
    }

    /// Returns the numbers so far, or `None` if no node has failed.
    #[must_use]
    pub fn summary(&self) -> Option<LossSummary> {
        let state = self.lock();
        let since = state.since?;
        let seconds = |at: Instant| at.saturating_duration_since(since).as_secs_f64();
        Some(LossSummary {
            copies_lost: state.lost,
            copies_beyond_repair: state.unrecoverable,
            copies_made: state.copied,
            copies_returned: state.returned,
            first_copy_seconds: state.first_copy.map(seconds),
            whole_seconds: state.restored.map(seconds),
        })
    }

    fn notify_if_restored(&self, state: &State) {
        if state.restored.is_some() {
            self.restored.cancel();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Counts a copy as restored. Returns false if the chunk had no missing copy.
    fn restore_copy(&mut self, chunk: &ChunkId, now: Instant) -> bool {
        let Some(missing) = self.missing.get_mut(chunk) else {
            return false;
        };
        *missing -= 1;
        if *missing == 0 {
            self.missing.remove(chunk);
        }
        if self.missing.is_empty() {
            self.restored = Some(now);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{LossSummary, Losses};
    use crate::chunk_id::ChunkId;

    #[test]
    fn losses_are_restored_when_each_copy_was_replaced_or_returned() {
        let [a, b, c] = ["a", "b", "c"].map(ChunkId::from);
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let losses = Losses::default();
        assert_eq!(losses.summary(), None);
        losses.record_lost([a.clone(), b.clone()].into_iter(), at(0));
        losses.record_lost([a.clone(), c.clone()].into_iter(), at(0));
        assert_eq!(losses.missing(), [a.clone(), b.clone(), c.clone()].into());
        losses.mark_unrecoverable(&[c.clone()].into(), at(1));
        assert!(losses.first_failure().is_cancelled());
        losses.record_copied(&c, at(1));
        losses.record_copied(&a, at(2));
        losses.record_copied(&b, at(3));
        assert!(
            !losses.restored().is_cancelled(),
            "the second copy of a is still missing"
        );
        losses.record_returned([a.clone(), b].into_iter(), at(4));
        assert!(losses.restored().is_cancelled());
        losses.record_copied(&a, at(5));
        let expected = LossSummary {
            copies_lost: 4,
            copies_beyond_repair: 1,
            copies_made: 2,
            copies_returned: 1,
            first_copy_seconds: Some(2.0),
            whole_seconds: Some(4.0),
        };
        assert_eq!(losses.summary(), Some(expected));
    }
}
