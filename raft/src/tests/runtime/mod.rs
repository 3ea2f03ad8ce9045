//! An async runtime for simulations. It has one thread, a virtual clock and seeded randomness, so a seed decides a whole run.
//!
//! tokio's paused clock is not enough: its timers round to milliseconds, and its watch channel wakes receivers in a random order.

mod executor;
mod preemption;
mod time;
mod watch;

use std::io;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use openraft::impls::TokioRuntime;
use openraft::type_config::AsyncRuntime;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use self::executor::Executor;
pub(crate) use self::preemption::Preemption;
pub(crate) use self::time::SimInstant;
use self::time::{Elapsed, Sleep, Timeout};
use self::watch::SimWatch;

/// The runtime of one simulation. Dropping it drops all unfinished tasks.
#[derive(Debug)]
pub(crate) struct SimRuntime(Executor);

impl SimRuntime {
    pub(crate) fn with_seed(seed: u64) -> Self {
        Self(Executor::new(seed))
    }
}

/// The reason why a task has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("the task panicked")]
    Panicked,
    #[error("the task was dropped")]
    Dropped,
}

impl AsyncRuntime for SimRuntime {
    type JoinError = JoinError;
    type JoinHandle<T: Send + 'static> = BoxFuture<'static, Result<T, JoinError>>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, F: Future<Output = R> + Send> = Timeout<F>;
    type ThreadLocalRng = SmallRng;
    type Watch = SimWatch;
    // These need no tokio runtime, and serve their waiters in order.
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<F>(future: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let task = AssertUnwindSafe(future).catch_unwind().map(|result| {
            // The caller may have dropped the handle.
            drop(sender.send(result.map_err(|_| JoinError::Panicked)));
        });
        executor::spawn(task.boxed());
        receiver
            .map(|received| received.unwrap_or(Err(JoinError::Dropped)))
            .boxed()
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::until(executor::now().saturating_add(duration))
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Timeout::new(Self::sleep(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout::new(Self::sleep_until(deadline), future)
    }

    fn is_panic(error: &JoinError) -> bool {
        matches!(error, JoinError::Panicked)
    }

    fn thread_rng() -> SmallRng {
        SmallRng::seed_from_u64(executor::next_seed())
    }

    fn new(_threads: usize) -> Self {
        Self::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }

    /// Runs the work as a task, because a thread would make the run depend on the operating system.
    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Self::spawn(async move { work() }).map(|result| result.map_err(io::Error::other))
    }
}

#[test]
fn runtime_passes_the_suite_of_openraft() {
    openraft::testing::runtime::Suite::<SimRuntime>::test_all();
}

#[test]
#[should_panic(expected = "deadlock")]
fn deadlock_fails_the_test() {
    SimRuntime::run(std::future::pending::<()>());
}
