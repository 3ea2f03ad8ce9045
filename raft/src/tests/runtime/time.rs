//! Instants, sleeps and timeouts on the virtual clock.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::FutureExt;

use super::executor::{self, TimerKey};

/// A time on the virtual clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SimInstant(Duration);

impl SimInstant {
    /// Not zero, so that there are instants before a simulation.
    pub(super) const START: Self = Self(Duration::from_secs(1_000_000));

    pub(crate) fn elapsed_since_start(self) -> Duration {
        self - Self::START
    }

    pub(super) const fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl openraft::Instant for SimInstant {
    fn now() -> Self {
        executor::now()
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for SimInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}

impl Sub<Duration> for SimInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration)
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        self.0 -= duration;
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    /// Saturates, like the instants of the standard library.
    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// Waits until a deadline.
#[derive(Debug)]
pub(crate) struct Sleep {
    deadline: SimInstant,
    /// The timer, and the task that it wakes.
    timer: Option<(TimerKey, Waker)>,
}

impl Sleep {
    pub(super) const fn until(deadline: SimInstant) -> Self {
        Self {
            deadline,
            timer: None,
        }
    }

    fn cancel(&mut self) {
        if let Some((key, _)) = self.timer.take() {
            executor::cancel_timer(key);
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if executor::now() >= self.deadline {
            return Poll::Ready(());
        }
        let waker = context.waker();
        if !self.timer.as_ref().is_some_and(|(_, set)| set.will_wake(waker)) {
            self.cancel();
            let key = executor::set_timer(self.deadline, waker.clone());
            self.timer = Some((key, waker.clone()));
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.cancel();
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub(crate) struct Elapsed;

/// A future with a deadline. A result that is ready counts, even if the deadline has passed too.
pub(crate) struct Timeout<F> {
    deadline: Sleep,
    future: Pin<Box<F>>,
}

impl<F> Timeout<F> {
    pub(super) fn new(deadline: Sleep, future: F) -> Self {
        Self {
            deadline,
            future: Box::pin(future),
        }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.poll_unpin(context) {
            return Poll::Ready(Ok(output));
        }
        self.deadline.poll_unpin(context).map(|()| Err(Elapsed))
    }
}
