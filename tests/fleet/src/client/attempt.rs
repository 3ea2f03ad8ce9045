//! Selects the connection of an attempt and the backoff before the next one.

use std::time::Duration;

use rand::RngExt as _;
use zephyrfs_api_client::failover::pause_after;

/// Upper limit of any backoff. It is longer than that of a real node, because one process retries for thousands.
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// One attempt of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// Sequence number of the call; distributes calls over connections.
    pub(super) turn: usize,
    /// Number of earlier attempts.
    pub(super) retries: u32,
}

impl Attempt {
    /// Returns the next attempt, which uses the next endpoint.
    #[must_use]
    pub fn next(self) -> Self {
        Attempt {
            turn: self.turn,
            retries: self.retries.saturating_add(1),
        }
    }

    /// Returns a first attempt at the endpoint of this one, for use after a success.
    #[must_use]
    pub fn after_success(self) -> Self {
        Attempt {
            turn: self.turn.wrapping_add(self.retries as usize),
            retries: 0,
        }
    }

    /// Returns the backoff before the next attempt. It is random, so that calls that failed together are not retried
    /// together.
    #[must_use]
    pub fn backoff(self) -> Duration {
        let longest = pause_after(self.retries, MAX_BACKOFF);
        rand::rng().random_range(longest / 10..=longest)
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_api_client::failover::FIRST_PAUSE;

    use super::{Attempt, MAX_BACKOFF};

    #[test]
    fn backoff_grows_up_to_a_limit() {
        let first = Attempt { turn: 3, retries: 0 };
        assert!(first.backoff() <= FIRST_PAUSE);
        let mut attempt = first;
        for _ in 0..100 {
            attempt = attempt.next();
            assert!(attempt.backoff() <= MAX_BACKOFF);
        }
        assert!(attempt.backoff() >= MAX_BACKOFF / 10);
        assert_eq!(attempt.turn, first.turn);
    }
}
