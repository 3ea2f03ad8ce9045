//! Effect of a panic on a server.
//!
//! A panic aborts the process, unless it happens within one of these functions. So Raft, the journal and database writes
//! need no handling of their own, and never continue with half a change. Requests and background jobs are isolated.
//! Tasks and threads do not inherit the isolation.

use std::any::Any;
use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// Limits of the delay before a job restarts.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

thread_local! {
    static IS_ISOLATED: Cell<bool> = const { Cell::new(false) };
    static BLOCKS_IN_PLACE: Cell<bool> = const { Cell::new(false) };
}

/// The work ended with a panic, which was logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("internal error; see the log of the server")]
pub struct Panicked;

/// Returns true if the process survives a panic at this point.
pub fn is_isolated() -> bool {
    IS_ISOLATED.get()
}

/// Runs a function.
///
/// # Errors
/// If it panics.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    let outer = IS_ISOLATED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_ISOLATED.set(outer);
    result.map_err(|_| Panicked)
}

/// Isolates everything that this thread does from now on. Only for threads that belong to one optional job.
pub fn isolate_thread() {
    IS_ISOLATED.set(true);
}

/// Makes [`blocking`] run functions on this thread from now on. A simulation needs that, because other threads finish in any order.
pub fn block_in_place() {
    BLOCKS_IN_PLACE.set(true);
}

/// Runs a blocking function on the runtime's thread pool.
///
/// # Errors
/// If it panics.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Panicked> {
    // Without the boxes, each caller would compile its own copy of tokio's task code.
    let work: BlockingWork = Box::new(|| Box::new(work()));
    let result = if BLOCKS_IN_PLACE.get() {
        catch(work)
    } else {
        match spawn_blocking(work).await {
            // The runtime is shutting down and will drop the caller, which must not report a panic meanwhile.
            Err(error) if error.is_cancelled() => pending().await,
            ended => ended.unwrap_or(Err(Panicked)),
        }
    };
    match result?.downcast() {
        Ok(value) => Ok(*value),
        Err(_) => Err(Panicked),
    }
}

type BlockingWork = Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>;

fn spawn_blocking(work: BlockingWork) -> JoinHandle<Result<Box<dyn Any + Send>, Panicked>> {
    tokio::task::spawn_blocking(|| catch(work))
}

/// Like [`blocking_async`], but it also works in a simulation.
///
/// # Errors
/// If it panics.
pub async fn blocking_future<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Panicked> {
    if BLOCKS_IN_PLACE.get() {
        return Ok(work.await);
    }
    blocking_async(async move || work.await).await
}

/// Runs a future that also blocks, on the runtime's thread pool. It continues if the caller stops waiting, and is dropped
/// when the runtime shuts down.
///
/// # Errors
/// If it panics.
#[expect(clippy::disallowed_methods, reason = "this is the safe way to call it")]
pub async fn blocking_async<T: Send + 'static>(
    work: impl AsyncFnOnce() -> T + Send + 'static,
) -> Result<T, Panicked> {
    let runtime = Handle::current();
    let may_poll = Arc::new(Mutex::new(true));
    let (running, ended) = oneshot::channel::<()>();
    // Timers panic if they are polled after the shutdown. A runtime drops all tasks before it stops its timers, so
    // this task delays that until the current poll has ended.
    let guard = StopPollingOnDrop(Arc::clone(&may_poll));
    let mut guard_task = tokio::spawn(async move {
        let _guard = guard;
        ended.await
    });
    let result = blocking(move || {
        let _running = running;
        let mut work = pin!(work());
        runtime.block_on(poll_fn(|context| {
            let is_shut_down = Pin::new(&mut guard_task).poll(context).is_ready();
            let may_poll = may_poll.lock();
            if is_shut_down || !*may_poll {
                return Poll::Ready(None);
            }
            work.as_mut().poll(context).map(Some)
        }))
    });
    match result.await? {
        Some(value) => Ok(value),
        // The runtime is about to drop the caller too.
        None => pending().await,
    }
}

/// Waits for the poll that holds the lock, and forbids further ones.
struct StopPollingOnDrop(Arc<Mutex<bool>>);

impl Drop for StopPollingOnDrop {
    fn drop(&mut self) {
        *self.0.lock() = false;
    }
}

/// Turns a panic of a future into an error.
pub const fn isolate<F: Future>(work: F) -> Isolated<F> {
    Isolated { work }
}

pin_project! {
    /// Future of [`isolate`].
    pub struct Isolated<F> {
        #[pin]
        work: F,
    }
}

impl<F: Future> Future for Isolated<F> {
    type Output = Result<F::Output, Panicked>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        catch(|| self.project().work.poll(context))?.map(Ok)
    }
}

/// Runs a background job until it returns. Restarts it with backoff after each panic.
pub async fn supervise<F: Future<Output = ()>>(job: &'static str, mut start: impl FnMut() -> F) {
    let mut backoff = MIN_BACKOFF;
    loop {
        let started = Instant::now();
        if isolate(start()).await.is_ok() {
            return;
        }
        if started.elapsed() > MAX_BACKOFF {
            backoff = MIN_BACKOFF;
        }
        tracing::error!(
            job,
            ?backoff,
            "A background job failed with a panic and will restart; report this bug"
        );
        sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::{Context, Waker};
    use std::time::Duration;

    use tokio::runtime::{Builder, Runtime};
    use tokio::time::{Instant, sleep};

    use super::{Panicked, blocking, blocking_async, catch, is_isolated, isolate, supervise};

    fn runtime() -> Runtime {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(2).enable_time().build().unwrap()
    }

    /// Shuts a runtime down while its thread pool runs `block` and then a long timer. Returns the result of the timer,
    /// or `None` if it was dropped.
    fn shut_down_during(block: fn(mpsc::Receiver<()>)) -> Option<Result<(), Panicked>> {
        let runtime = runtime();
        let (start, started) = mpsc::channel();
        let (release, released) = mpsc::channel();
        let (report, reported) = mpsc::channel();
        runtime.spawn(blocking_async(async move || {
            start.send(()).unwrap();
            block(released);
            let slept = isolate(sleep(Duration::from_hours(1))).await;
            report.send(slept).unwrap();
        }));
        started.recv().unwrap();
        runtime.shutdown_timeout(Duration::from_millis(200));
        drop(release);
        reported.recv().ok()
    }

    #[test]
    fn shutdown_drops_blocking_future_that_waits_for_a_timer() {
        assert_eq!(shut_down_during(drop), None);
    }

    #[test]
    fn future_that_blocks_beyond_the_shutdown_can_still_start_a_timer() {
        assert_eq!(
            shut_down_during(|released| assert!(released.recv().is_err())),
            None
        );
    }

    #[test]
    fn shutdown_is_not_reported_as_a_panic() {
        let handle = runtime().handle().clone();
        let _context = handle.enter();
        let polled = pin!(blocking(|| ())).poll(&mut Context::from_waker(Waker::noop()));
        assert!(polled.is_pending(), "{polled:?}");
    }

    #[tokio::test]
    async fn blocking_future_returns_its_value_or_its_panic() {
        let slept = blocking_async(async || sleep(Duration::from_millis(1)).await);
        assert_eq!(slept.await, Ok(()));
        let failed = blocking_async(async || panic!("on purpose"));
        assert_eq!(failed.await, Err::<(), _>(Panicked));
    }

    #[tokio::test]
    async fn isolation_covers_neither_spawned_tasks_nor_later_code() {
        let seen = isolate(async {
            assert_eq!(catch(|| panic!("on purpose")), Err::<(), _>(Panicked));
            (
                is_isolated(),
                tokio::spawn(async { is_isolated() }).await.unwrap(),
            )
        });
        assert_eq!(seen.await, Ok((true, false)));
        assert!(!is_isolated());
    }

    #[tokio::test(start_paused = true)]
    async fn job_restarts_with_limited_backoff() {
        let (began, mut starts) = (Instant::now(), Vec::new());
        supervise("test", || {
            starts.push(began.elapsed().as_secs());
            let runs = starts.len();
            async move { assert!(runs > 8, "on purpose") }
        })
        .await;
        assert_eq!(starts, [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    }
}
