//! Deadlines of requests.

use std::time::{Duration, Instant};

use zephyrfs_runtime::clock;

use crate::error::ServiceError;

/// Timeout of writes without a deadline.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns true if the deadline has passed.
pub(crate) fn has_passed(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| deadline <= clock::now())
}

/// Returns the error of a write whose deadline has passed before it was sent.
pub(crate) fn missed_before_write() -> ServiceError {
    ServiceError::DeadlineExceeded {
        reason: "the deadline passed before the write was sent; nothing was changed".to_owned(),
    }
}

/// Returns the time until the deadline.
pub(crate) fn time_left(deadline: Option<Instant>) -> Duration {
    deadline.map_or(DEFAULT_TIMEOUT, |deadline| {
        deadline.saturating_duration_since(clock::now())
    })
}

/// Returns an earlier deadline that leaves a tenth of the remaining time for the response.
pub(crate) fn with_margin(deadline: Option<Instant>) -> Option<Instant> {
    let time = time_left(deadline);
    deadline.map(|deadline| deadline.checked_sub(time / 10).unwrap_or(deadline))
}

/// Waits for a future until the deadline; `None` if the deadline came first.
pub(crate) async fn wait_until<F: Future>(deadline: Option<Instant>, future: F) -> Option<F::Output> {
    match deadline {
        Some(deadline) => tokio::time::timeout_at(deadline.into(), future).await.ok(),
        None => Some(future.await),
    }
}
