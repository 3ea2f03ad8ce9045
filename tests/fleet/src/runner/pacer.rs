//! Limits the file registrations of all clients to a fixed rate and an optional total.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Assigns the times at which files may be registered.
#[derive(Debug)]
pub struct Pacer {
    interval: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    next: Instant,
    remaining: Option<u64>,
}

impl Pacer {
    /// Creates a pacer with `per_second` slots per second (above 0), starting at `start`, and `total` slots overall if
    /// given.
    #[must_use]
    pub fn new(per_second: f64, total: Option<u64>, start: Instant) -> Self {
        let interval = Duration::try_from_secs_f64(1.0 / per_second).unwrap_or(Duration::MAX);
        Pacer {
            interval,
            state: Mutex::new(State {
                next: start,
                remaining: total,
            }),
        }
    }

    /// Returns the next slot, or `None` if the total is used up. Missed slots are dropped, so an outage of the
    /// coordinator is not followed by a burst.
    pub fn slot(&self, now: Instant) -> Option<Instant> {
        let mut state = self.state.lock();
        if let Some(remaining) = &mut state.remaining {
            *remaining = remaining.checked_sub(1)?;
        }
        let slot = state.next.max(now);
        match slot.checked_add(self.interval) {
            Some(next) => state.next = next,
            None => state.remaining = Some(0),
        }
        Some(slot)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Pacer;

    #[test]
    fn slots_keep_the_rate_and_end_with_the_total() {
        let start = Instant::now();
        let pacer = Pacer::new(2.0, Some(3), start);
        let slots: Vec<_> = std::iter::from_fn(|| pacer.slot(start))
            .map(|slot| slot - start)
            .collect();
        assert_eq!(slots, [0, 500, 1000].map(Duration::from_millis));
    }

    #[test]
    fn missed_slots_are_dropped() {
        let start = Instant::now();
        let pacer = Pacer::new(2.0, None, start);
        assert_eq!(pacer.slot(start), Some(start));
        let later = start + Duration::from_secs(10);
        assert_eq!(pacer.slot(later), Some(later));
        assert_eq!(pacer.slot(later), Some(later + Duration::from_millis(500)));
    }

    #[test]
    fn rate_too_low_for_a_second_slot_ends_after_the_first() {
        let start = Instant::now();
        let pacer = Pacer::new(f64::MIN_POSITIVE, None, start);
        assert_eq!(pacer.slot(start), Some(start));
        assert_eq!(pacer.slot(start), None);
    }
}
