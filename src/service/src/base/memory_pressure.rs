//! Slows down new data as the process nears its memory limit, and refuses it at last.
//!
//! The budgets count estimates, and neither the engine's buffers nor what the allocator keeps. Those grow with the rate of
//! writes. So the measured use sets that rate, and the kernel need not end the process.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::ServiceError;

/// Use of the limit, in thousandths, from which writes are slowed down, and from which they are refused.
const SLOW_FROM: u64 = 750;
const REFUSE_FROM: u64 = 900;

/// Interval between two writes just before they are refused.
const MAX_INTERVAL: Duration = Duration::from_millis(10);

/// A write that would have to wait longer is refused, because its request holds memory too.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// The rate at which commands may add data.
#[derive(Debug, Default)]
pub(crate) struct MemoryPressure {
    /// Use of the limit, in thousandths.
    used: AtomicU64,
    next_turn: Mutex<Option<Instant>>,
}

impl MemoryPressure {
    /// Records a measurement, in bytes.
    pub(crate) fn record(&self, used: u64, limit: u64) {
        let thousandths = used.saturating_mul(1_000) / limit.max(1);
        self.used.store(thousandths, Ordering::Relaxed);
    }

    /// Waits until a command may add data, for at most `time_left`.
    pub(super) async fn wait_for_turn(&self, time_left: Duration) -> Result<(), ServiceError> {
        let used = self.used.load(Ordering::Relaxed);
        if used <= SLOW_FROM {
            return Ok(());
        }
        let Some(turn) = self.take_turn(used, time_left.min(MAX_WAIT)) else {
            return Err(ServiceError::Overloaded {
                reason: format!(
                    "this replica uses {} % of its memory limit, so nothing was changed; retry in a moment, and \
                     raise the limit if this lasts",
                    used / 10
                ),
            });
        };
        tokio::time::sleep_until(turn).await;
        Ok(())
    }

    fn take_turn(&self, used: u64, max_wait: Duration) -> Option<Instant> {
        if used >= REFUSE_FROM {
            return None;
        }
        let now = Instant::now();
        let mut next_turn = self.next_turn.lock();
        let turn = next_turn.map_or(now, |turn| turn.max(now));
        if turn > now + max_wait {
            return None;
        }
        // Cubic, so that most of the range still allows more than a thousand writes a second.
        let pressure = (used - SLOW_FROM) as f64 / (REFUSE_FROM - SLOW_FROM) as f64;
        *next_turn = Some(turn + MAX_INTERVAL.mul_f64(pressure.powi(3)));
        Some(turn)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::join_all;
    use tokio::time::Instant;

    use super::MemoryPressure;

    /// Returns the number of 2,000 concurrent writes that are admitted, and the milliseconds that they take.
    async fn burst_at(percent: u64) -> (usize, u128) {
        let pressure = MemoryPressure::default();
        pressure.record(percent, 100);
        let began = Instant::now();
        let writes = (0..2_000).map(|_| pressure.wait_for_turn(Duration::from_secs(30)));
        let admitted = join_all(writes).await.into_iter().flatten().count();
        (admitted, began.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn writes_slow_down_before_they_are_refused() {
        assert_eq!(burst_at(75).await, (2_000, 0));

        let (admitted, milliseconds) = burst_at(80).await;
        assert_eq!(admitted, 2_000);
        assert!((500..1_000).contains(&milliseconds), "{milliseconds}");

        let (admitted, milliseconds) = burst_at(88).await;
        assert!((500..1_000).contains(&admitted), "{admitted}");
        assert!(milliseconds <= 5_001, "{milliseconds}");

        assert_eq!(burst_at(90).await, (0, 0));
    }
}
