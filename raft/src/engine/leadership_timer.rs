//! Duration of this replica's current leadership.

use std::time::Duration;

use openraft::Instant;
use parking_lot::Mutex;

/// Term and time at which this replica was first seen as the leader.
#[derive(Debug)]
pub(super) struct LeadershipTimer<I>(Mutex<Option<(u64, I)>>);

impl<I> Default for LeadershipTimer<I> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<I: Instant> LeadershipTimer<I> {
    /// Returns a lower bound of the time since this replica became the leader of `term`. `None` means that it is not
    /// the leader.
    pub(super) fn elapsed(&self, term: Option<u64>) -> Duration {
        let mut since = self.0.lock();
        let Some(term) = term else {
            *since = None;
            return Duration::ZERO;
        };
        match *since {
            Some((before, at)) if before == term => at.elapsed(),
            _ => {
                *since = Some((term, I::now()));
                Duration::ZERO
            }
        }
    }
}
