//! Raft ids whose replica was replaced: it lost its disk, and its successor listens at the same address under a new id.
//!
//! The old id stays in the membership until the successor is promoted, and openraft keeps sending it entries and
//! snapshots. The successor refuses them only after they have crossed the network. This registry stops them at the
//! sender. Heartbeats continue with exponential backoff, to notice if the id comes back.

use std::collections::HashMap;
use std::time::Duration;

use openraft::Instant;
use parking_lot::{Mutex, MutexGuard};

/// Delay between the first two heartbeats to a replaced id.
const MIN_BACKOFF: Duration = Duration::from_millis(50);

/// Limits the backoff to 1.6 s.
const MAX_DOUBLINGS: u32 = 5;

/// Bounds memory. Far more than any cluster has members.
const MAX_IDS: usize = 1_000;

/// Raft ids that were refused by the replica at their address.
#[derive(Debug)]
pub(crate) struct ReplacedIds<I>(Mutex<HashMap<u64, Refusals<I>>>);

#[derive(Debug)]
struct Refusals<I> {
    address: String,
    count: u32,
    last: I,
}

impl<I> Default for ReplacedIds<I> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<I: Instant> ReplacedIds<I> {
    /// Records that a replica with another id answered at this address.
    pub(super) fn record_refusal(&self, raft_id: u64, address: &str) {
        let mut ids = self.lock();
        if ids.len() >= MAX_IDS && !ids.contains_key(&raft_id) {
            return;
        }
        let count = match ids.get(&raft_id) {
            Some(refusals) if refusals.address == address => refusals.count.saturating_add(1),
            _ => 0,
        };
        let refusals = Refusals {
            address: address.to_owned(),
            count,
            last: I::now(),
        };
        ids.insert(raft_id, refusals);
    }

    /// Records that the id answered.
    pub(super) fn record_answer(&self, raft_id: u64) {
        self.lock().remove(&raft_id);
    }

    /// The last answer from this address came from another id.
    pub(super) fn contains(&self, raft_id: u64, address: &str) -> bool {
        let ids = self.lock();
        ids.get(&raft_id)
            .is_some_and(|refusals| refusals.address == address)
    }

    /// The next heartbeat to this id is not due yet.
    pub(super) fn is_backing_off(&self, raft_id: u64, address: &str) -> bool {
        let ids = self.lock();
        ids.get(&raft_id).is_some_and(|refusals| {
            let backoff = MIN_BACKOFF * 2_u32.pow(refusals.count.min(MAX_DOUBLINGS));
            refusals.address == address && refusals.last.elapsed() < backoff
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Refusals<I>>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::runtime::{SimInstant, SimRuntime};
    use openraft::type_config::AsyncRuntime;

    use super::{MIN_BACKOFF, ReplacedIds};

    #[test]
    fn heartbeats_to_a_replaced_id_back_off_until_it_answers() {
        SimRuntime::with_seed(1).block_on(async {
            let ids = ReplacedIds::<SimInstant>::default();
            assert!(!ids.contains(7, "here"));
            ids.record_refusal(7, "here");
            assert!(ids.contains(7, "here") && ids.is_backing_off(7, "here"));
            assert!(!ids.contains(7, "elsewhere"), "the replica may have moved");
            SimRuntime::sleep(MIN_BACKOFF).await;
            assert!(!ids.is_backing_off(7, "here"));
            ids.record_refusal(7, "here");
            SimRuntime::sleep(MIN_BACKOFF).await;
            assert!(ids.is_backing_off(7, "here"), "the backoff did not double");
            ids.record_answer(7);
            assert!(!ids.contains(7, "here"));
        });
    }
}
