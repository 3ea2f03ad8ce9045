//! The monotonic clock of the async runtime. A simulation pauses and advances it; `Instant::now` would ignore that.

use std::time::{Duration, Instant};

/// Returns the current time.
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Returns the time that has passed since `earlier`.
pub fn since(earlier: Instant) -> Duration {
    now().saturating_duration_since(earlier)
}
