//! Rate limit for log lines about a lasting condition.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Allows one event per interval.
#[derive(Debug)]
pub struct Throttle {
    every: Duration,
    last: Mutex<Option<Instant>>,
}

impl Throttle {
    /// Creates a throttle that allows one event in `every`.
    pub const fn new(every: Duration) -> Self {
        Self {
            every,
            last: Mutex::new(None),
        }
    }

    /// Returns true if an event at `now` is allowed.
    pub fn allows(&self, now: Instant) -> bool {
        let mut last = self.last.lock();
        let passes = last.is_none_or(|last| now.saturating_duration_since(last) >= self.every);
        if passes {
            *last = Some(now);
        }
        passes
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Throttle;

    #[test]
    fn one_event_is_allowed_per_interval() {
        let throttle = Throttle::new(Duration::from_secs(30));
        let start = Instant::now();
        assert!(throttle.allows(start));
        assert!(!throttle.allows(start + Duration::from_secs(29)));
        assert!(throttle.allows(start + Duration::from_secs(30)));
        assert!(!throttle.allows(start + Duration::from_secs(31)));
    }
}
