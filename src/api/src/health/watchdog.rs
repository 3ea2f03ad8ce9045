//! Detects a stuck runtime: a task beats every second, and a check looks at the time of the last beat.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;
use zephyrfs_runtime::clock;

/// Interval between two beats.
const INTERVAL: Duration = Duration::from_secs(1);

/// The runtime counts as stuck after this time without a beat. Far longer than the effects of a busy CPU or a slow
/// disk, because a restart would not fix those.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// Time of the runtime's last beat. Clones share it.
#[derive(Debug, Clone)]
pub struct Watchdog {
    start: Instant,
    /// Milliseconds from `start` to the last beat.
    last: Arc<AtomicU64>,
}

impl Watchdog {
    /// Creates a watchdog that was active just now.
    pub fn begin() -> Self {
        Self {
            start: clock::now(),
            last: Arc::new(AtomicU64::new(0)),
        }
    }

    /// Beats every second until `stop` is cancelled.
    pub async fn run_until(&self, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(INTERVAL);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let elapsed = u64::try_from(clock::since(self.start).as_millis()).unwrap_or(u64::MAX);
            self.last.store(elapsed, Ordering::Relaxed);
        }
    }

    /// Returns the time since the last beat.
    pub(super) fn age(&self) -> Duration {
        self.start
            .elapsed()
            .saturating_sub(Duration::from_millis(self.last.load(Ordering::Relaxed)))
    }

    /// Returns true if the runtime is stuck when the last beat is this old.
    pub(super) const fn is_stuck(age: Duration) -> bool {
        age.as_millis() > STUCK_AFTER.as_millis()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio_util::sync::CancellationToken;

    use super::{STUCK_AFTER, Watchdog};

    #[tokio::test]
    async fn running_task_renews_the_pulse() {
        let watchdog = Watchdog {
            start: std::time::Instant::now() - Duration::from_secs(100),
            ..Watchdog::begin()
        };
        assert!(Watchdog::is_stuck(watchdog.age()));
        let stop = CancellationToken::new();
        let task = tokio::spawn({
            let (watchdog, stop) = (watchdog.clone(), stop.clone());
            async move { watchdog.run_until(stop).await }
        });
        while watchdog.age() > Duration::from_secs(10) {
            tokio::task::yield_now().await;
        }
        assert!(!Watchdog::is_stuck(watchdog.age()));
        stop.cancel();
        task.await.unwrap();
    }

    #[test]
    fn runtime_is_stuck_only_after_the_limit() {
        assert!(!Watchdog::is_stuck(Duration::from_secs(20)));
        assert!(Watchdog::is_stuck(STUCK_AFTER + Duration::from_millis(1)));
    }
}
