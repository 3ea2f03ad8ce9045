//! Simulated processes. Every task belongs to the process of the task that started it, so a process can be halted or
//! killed at any time. Tasks of the test itself belong to no process and always run.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::tests::runtime::{SimInstant, SimRuntime};
use futures::channel::oneshot;
use openraft::type_config::AsyncRuntime;
use parking_lot::{Mutex, MutexGuard};

#[derive(Debug, Default)]
pub(super) struct Process(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    state: ProcessState,
    next_task: u64,
    /// Unfinished tasks.
    tasks: BTreeMap<u64, Waker>,
    panic: Option<String>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum ProcessState {
    #[default]
    Running,
    Halted,
    Dead,
}

/// The process ended before it returned a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProcessEnded;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Process>>> = const { RefCell::new(None) };
}

impl Process {
    /// Starts a task in this process.
    pub(super) fn spawn(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) {
        drop(SimRuntime::spawn(ProcessTask::new(
            Some(Arc::clone(self)),
            future,
        )));
    }

    /// Runs a future in this process and returns its result.
    pub(super) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ProcessEnded> {
        let (sender, receiver) = oneshot::channel();
        self.spawn(async move {
            drop(sender.send(future.await));
        });
        receiver.await.map_err(|_| ProcessEnded)
    }

    /// Halts the process, as with SIGSTOP. Time continues.
    pub(super) fn halt(&self) {
        self.change(ProcessState::Halted);
    }

    pub(super) fn resume(&self) {
        self.change(ProcessState::Running);
    }

    /// Kills the process. None of its tasks is polled again.
    pub(super) fn kill(&self) {
        self.change(ProcessState::Dead);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.inner().state == ProcessState::Dead
    }

    pub(super) fn is_halted(&self) -> bool {
        self.inner().state == ProcessState::Halted
    }

    /// Returns the message of the first panic, which would have ended a real process.
    pub(super) fn panic(&self) -> Option<String> {
        self.inner().panic.clone()
    }

    fn change(&self, state: ProcessState) {
        let wakers: Vec<Waker> = {
            let mut inner = self.inner();
            if inner.state != ProcessState::Dead {
                inner.state = state;
            }
            inner.tasks.values().cloned().collect()
        };
        wakers.into_iter().for_each(Waker::wake);
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

struct ProcessTask<F> {
    process: Option<Arc<Process>>,
    number: Option<u64>,
    future: Option<Pin<Box<F>>>,
}

impl<F> ProcessTask<F> {
    fn new(process: Option<Arc<Process>>, future: F) -> Self {
        Self {
            process,
            number: None,
            future: Some(Box::pin(future)),
        }
    }
}

/// Sets the current process while one of its tasks is polled.
struct CurrentProcess(Option<Arc<Process>>);

impl CurrentProcess {
    fn new(process: Option<&Arc<Process>>) -> Self {
        Self(CURRENT.replace(process.cloned()))
    }
}

impl Drop for CurrentProcess {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl<F: Future> Future for ProcessTask<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = &mut *self;
        let _current = CurrentProcess::new(this.process.as_ref());
        if let Some(process) = &this.process {
            let state = {
                let mut inner = process.inner();
                if this.number.is_none() {
                    this.number = Some(inner.next_task);
                    inner.next_task += 1;
                    let number = inner.next_task - 1;
                    inner.tasks.insert(number, context.waker().clone());
                }
                inner.state
            };
            match state {
                ProcessState::Running => {}
                ProcessState::Halted => return Poll::Pending,
                ProcessState::Dead => {
                    drop(this.future.take());
                    return Poll::Pending;
                }
            }
        }
        let Some(future) = &mut this.future else {
            return Poll::Pending;
        };
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)));
        let polled = polled.unwrap_or_else(|panic| {
            if let Some(process) = &this.process {
                process.inner().panic.get_or_insert(panic_message(&*panic));
            }
            resume_unwind(panic)
        });
        if let (Some(process), Some(number), true) = (&this.process, this.number, polled.is_ready()) {
            process.inner().tasks.remove(&number);
        }
        polled
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("panic without a message").to_owned()
}

/// The simulator's runtime. New tasks belong to the current process. Tests without processes use it too, because each
/// further runtime compiles openraft again.
#[derive(Debug)]
pub(super) struct ProcessRuntime;

impl AsyncRuntime for ProcessRuntime {
    type JoinError = <SimRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = <SimRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <SimRuntime as AsyncRuntime>::Sleep;
    type Instant = SimInstant;
    type TimeoutError = <SimRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + Send> = <SimRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <SimRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <SimRuntime as AsyncRuntime>::Mpsc;
    type Watch = <SimRuntime as AsyncRuntime>::Watch;
    type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <SimRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        let process = CURRENT.with_borrow(Clone::clone);
        SimRuntime::spawn(ProcessTask::new(process, future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        SimRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        SimRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        SimRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        SimRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        SimRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SimRuntime::thread_rng()
    }

    fn new(_threads: usize) -> Self {
        Self
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        SimRuntime::run(future)
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        SimRuntime::spawn_blocking(work)
    }
}
