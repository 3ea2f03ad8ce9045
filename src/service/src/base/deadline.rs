//! Deadlines of requests.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use zephyrfs_runtime::clock;

use super::error::ServiceError;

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

/// Like [`wait_until`], but does not continue the future after the deadline. Otherwise each read in a queue would still do its
/// work when it gets its turn.
pub(crate) async fn run_before<F: Future>(deadline: Option<Instant>, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let in_time = poll_fn(|context| {
        if has_passed(deadline) {
            return Poll::Ready(None);
        }
        future.as_mut().poll(context).map(Some)
    });
    wait_until(deadline, in_time).await.flatten()
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures::FutureExt as _;
    use zephyrfs_runtime::clock;

    use super::{has_passed, run_before};

    #[tokio::test]
    async fn work_that_gets_its_turn_after_the_deadline_is_not_done() {
        let (give_turn, turn) = tokio::sync::oneshot::channel();
        let deadline = Some(clock::now() + Duration::from_secs(1));
        let mut work = pin!(run_before(deadline, turn));
        let early = work.as_mut().now_or_never();
        while !has_passed(deadline) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        // A stalled machine may have passed the deadline before the first poll.
        let result = match early {
            Some(result) => result,
            None => {
                give_turn.send(()).unwrap();
                work.await
            }
        };
        assert_eq!(result, None);
    }
}
