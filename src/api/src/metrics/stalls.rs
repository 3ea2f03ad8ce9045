//! The longest time for which the async runtime could not run a task.

use std::time::Duration;

use prometheus::Gauge;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::declare::{Declarations, Group};

/// A stall is measured as up to this much shorter.
const INTERVAL: Duration = Duration::from_millis(50);

/// A stall is shown for one to two of these, so that every scraper sees it.
const PERIOD: Duration = Duration::from_mins(5);

/// Measures how late a timer is served.
#[derive(Debug)]
pub struct Stalls(Gauge);

impl Group for Stalls {
    fn declare(declare: &Declarations) -> prometheus::Result<Self> {
        let gauge = declare.add(Gauge::new(
            "coordinator_runtime_longest_stall_seconds",
            "Longest time in the last 5 to 10 minutes for which this replica could serve no request, \
         probe or Raft message.",
        )?)?;
        Ok(Self(gauge))
    }
}

impl Stalls {
    /// Updates the metric until `stop`.
    pub async fn measure_until(self, stop: CancellationToken) {
        let (mut began, mut previous, mut current) = (Instant::now(), Duration::ZERO, Duration::ZERO);
        while !stop.is_cancelled() {
            let due = Instant::now() + INTERVAL;
            sleep_until(due).await;
            if began.elapsed() >= PERIOD {
                (began, previous) = (Instant::now(), std::mem::take(&mut current));
            }
            current = current.max(due.elapsed());
            self.0.set(current.max(previous).as_secs_f64());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stall_is_shown_for_a_while() {
        let stalls = Stalls::declare(&Declarations::default()).unwrap();
        let gauge = stalls.0.clone();
        tokio::spawn(stalls.measure_until(CancellationToken::new()));
        tokio::task::yield_now().await;
        tokio::time::advance(Duration::from_secs(3)).await;
        for expected in [3.0, 0.0] {
            tokio::time::sleep(PERIOD).await;
            assert!((gauge.get() - expected).abs() < 0.1, "{}", gauge.get());
        }
    }
}
