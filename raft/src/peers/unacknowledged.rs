//! Measures how long a follower takes to acknowledge entries.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::meter::Meter;

/// Maximum number of batches that are measured at the same time.
const MAX_BATCHES: usize = 1_024;

/// Batches of entries that were sent over one stream and not acknowledged yet.
pub(super) struct Unacknowledged {
    meter: Meter,
    /// Name of the follower.
    member: String,
    /// Last index of each batch, and the time when it was sent.
    batches: Mutex<VecDeque<(u64, Duration)>>,
}

impl Unacknowledged {
    pub(super) fn new(meter: Meter, member: String) -> Self {
        Self {
            meter,
            member,
            batches: Mutex::default(),
        }
    }

    /// A batch up to `index` is sent.
    pub(super) fn sent(&self, index: u64) {
        let mut batches = self.batches();
        if batches.len() < MAX_BATCHES {
            batches.push_back((index, self.meter.now()));
        }
    }

    /// The follower has stored all entries up to `index`.
    pub(super) fn acknowledged(&self, index: u64) {
        let mut batches = self.batches();
        while let Some((_, sent)) = batches.pop_front_if(|(last, _)| *last <= index) {
            let took = self.meter.since(sent);
            self.meter.observer().replicated(&self.member, took);
        }
    }

    fn batches(&self) -> MutexGuard<'_, VecDeque<(u64, Duration)>> {
        self.batches.lock()
    }
}
