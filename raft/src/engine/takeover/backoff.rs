//! Backoff between takeovers, so that replicas that are all slow do not depose each other in turn.

use std::time::Duration;

use openraft::Instant;

/// A leader that works for this long ends the backoff. Doubles with each takeover.
const RESET_AFTER: Duration = Duration::from_secs(30);

const MAX_DOUBLINGS: u32 = 6;

/// Consecutive leaders that stalled.
#[derive(Debug)]
pub(super) struct TakeoverBackoff<I> {
    /// Term of the last stalled leader and when its stall was noticed.
    last: Option<(u64, I)>,
    consecutive: u32,
}

impl<I> Default for TakeoverBackoff<I> {
    fn default() -> Self {
        Self {
            last: None,
            consecutive: 0,
        }
    }
}

impl<I: Instant> TakeoverBackoff<I> {
    /// Records a stalled leader and returns how often to double the stall timeout for it.
    pub(super) fn doublings(&mut self, term: u64) -> u32 {
        match self.last {
            Some((known, _)) if known == term => {}
            last => {
                let reset_after = RESET_AFTER * 2_u32.pow(self.consecutive.min(MAX_DOUBLINGS));
                let is_consecutive = last.is_some_and(|(_, at)| at.elapsed() < reset_after);
                self.consecutive = if is_consecutive { self.consecutive + 1 } else { 0 };
                self.last = Some((term, I::now()));
            }
        }
        // Two faults in a row can happen by chance.
        self.consecutive.saturating_sub(1).min(MAX_DOUBLINGS)
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::runtime::{SimInstant, SimRuntime};
    use openraft::type_config::AsyncRuntime;

    use super::{MAX_DOUBLINGS, RESET_AFTER, TakeoverBackoff};

    #[test]
    fn stall_timeout_doubles_until_a_leader_lasts() {
        SimRuntime::with_seed(1).block_on(async {
            let mut backoff = TakeoverBackoff::<SimInstant>::default();
            let mut doublings = Vec::new();
            for term in 1..=9 {
                SimRuntime::sleep(RESET_AFTER / 2).await;
                let count = backoff.doublings(term);
                assert_eq!(backoff.doublings(term), count, "one leader was counted twice");
                doublings.push(count);
            }
            assert_eq!(doublings, [0, 0, 1, 2, 3, 4, 5, 6, 6]);
            SimRuntime::sleep(RESET_AFTER * 2_u32.pow(MAX_DOUBLINGS)).await;
            assert_eq!(backoff.doublings(10), 0);
        });
    }
}
