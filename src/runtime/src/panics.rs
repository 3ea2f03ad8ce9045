//! Effect of a panic on a server.
//!
//! A panic aborts the process, unless it happens within one of these functions. So Raft, the journal and database writes
//! need no handling of their own, and never continue with half a change. Requests and background jobs are isolated.
//! Tasks and threads do not inherit the isolation.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use pin_project_lite::pin_project;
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
/// If it panics, or if the runtime shuts down first.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Panicked> {
    // Without the boxes, each caller would compile its own copy of tokio's task code.
    let work: BlockingWork = Box::new(|| Box::new(work()));
    let result = if BLOCKS_IN_PLACE.get() {
        catch(work)
    } else {
        spawn_blocking(work).await.unwrap_or(Err(Panicked))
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
    use tokio::time::Instant;

    use super::{Panicked, catch, is_isolated, isolate, supervise};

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
