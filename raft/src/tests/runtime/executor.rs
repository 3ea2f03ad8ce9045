//! Runs tasks in the order in which they were woken. When none is ready, the clock jumps to the next timer.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::time::{SimInstant, Sleep};

/// Tasks that are polled this often at one instant keep the clock from ever moving.
const MAX_POLLS_PER_INSTANT: u64 = 5_000_000;

/// Id of the future that `block_on` waits for.
const ROOT: u64 = 0;

/// A deadline, and a number that orders the timers with equal deadlines.
pub(super) type TimerKey = (SimInstant, u64);

type ReadyQueue = Arc<Mutex<VecDeque<Arc<Wakeup>>>>;

thread_local! {
    static CURRENT: RefCell<Option<Rc<RefCell<State>>>> = const { RefCell::new(None) };
}

struct State {
    now: SimInstant,
    /// Number of polls since the clock last moved.
    polls: u64,
    /// The last id of a task or timer.
    last_id: u64,
    /// Unfinished tasks, except the one that is being polled.
    tasks: BTreeMap<u64, BoxFuture<'static, ()>>,
    ready: ReadyQueue,
    timers: BTreeMap<TimerKey, Waker>,
    random: SmallRng,
}

impl State {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn enqueue(&self, task: u64) {
        let wakeup = Wakeup {
            task,
            is_queued: AtomicBool::new(false),
            ready: Arc::downgrade(&self.ready),
        };
        Arc::new(wakeup).wake();
    }

    /// Returns the id and the waker of the next task. Moves the clock until one is ready.
    fn next_ready(&mut self) -> (u64, Waker) {
        loop {
            if let Some(wakeup) = self.ready.lock().pop_front() {
                self.polls += 1;
                assert!(
                    self.polls < MAX_POLLS_PER_INSTANT,
                    "livelock: the tasks never wait"
                );
                wakeup.is_queued.store(false, Ordering::Relaxed);
                return (wakeup.task, wakeup.into());
            }
            let Some(((deadline, _), waker)) = self.timers.pop_first() else {
                panic!("deadlock: all tasks wait, and no timer is set");
            };
            if deadline > self.now {
                self.now = deadline;
                self.polls = 0;
            }
            waker.wake();
        }
    }
}

/// The waker of a task.
struct Wakeup {
    task: u64,
    is_queued: AtomicBool,
    ready: std::sync::Weak<Mutex<VecDeque<Arc<Self>>>>,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::Relaxed)
            && let Some(ready) = self.ready.upgrade()
        {
            ready.lock().push_back(self);
        }
    }
}

pub(super) struct Executor(Rc<RefCell<State>>);

impl Executor {
    pub(super) fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(State {
            now: SimInstant::START,
            polls: 0,
            last_id: ROOT,
            tasks: BTreeMap::new(),
            ready: ReadyQueue::default(),
            timers: BTreeMap::new(),
            random: SmallRng::seed_from_u64(seed),
        })))
    }

    /// Runs all tasks until `root` has finished.
    pub(super) fn block_on<F: Future>(&self, root: F) -> F::Output {
        let _entered = self.enter();
        let mut root = pin!(root);
        self.0.borrow().enqueue(ROOT);
        loop {
            let (id, waker) = with_state(State::next_ready);
            if id != ROOT {
                poll_task(id, &waker);
            } else if let Poll::Ready(output) = root.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
        }
    }

    /// Makes this the executor of the current thread, until the result is dropped.
    fn enter(&self) -> impl Drop + use<> {
        let outer = CURRENT.replace(Some(Rc::clone(&self.0)));
        scopeguard::guard(outer, |outer| CURRENT.set(outer))
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        // Destructors may read the clock and start tasks.
        let _entered = self.enter();
        loop {
            let task = self.0.borrow_mut().tasks.pop_first();
            if task.is_none() {
                return;
            }
        }
    }
}

impl fmt::Debug for Executor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Executor")
    }
}

fn with_state<T>(action: impl FnOnce(&mut State) -> T) -> T {
    CURRENT.with_borrow(|current| {
        let state = current.as_ref().expect("this works only inside a simulation");
        action(&mut state.borrow_mut())
    })
}

/// Returns false if the task has finished earlier, or is being polled already.
fn poll_task(id: u64, waker: &Waker) -> bool {
    // The task uses the state while it runs, and while it is dropped.
    let Some(mut task) = with_state(|state| state.tasks.remove(&id)) else {
        return false;
    };
    if task.as_mut().poll(&mut Context::from_waker(waker)).is_pending() {
        with_state(|state| state.tasks.insert(id, task));
    }
    true
}

/// Runs the other tasks for a time, in the middle of a poll.
pub(super) fn run_other_tasks(duration: Duration) {
    let until = now() + duration;
    // Keeps the clock from jumping past the end.
    spawn(Box::pin(Sleep::until(until)));
    let mut postponed = Vec::new();
    while now() < until {
        let (id, waker) = with_state(State::next_ready);
        if !poll_task(id, &waker) {
            postponed.push(waker);
        }
    }
    postponed.into_iter().for_each(Waker::wake);
}

pub(super) fn now() -> SimInstant {
    with_state(|state| state.now)
}

pub(super) fn next_seed() -> u64 {
    with_state(|state| state.random.next_u64())
}

pub(super) fn spawn(task: BoxFuture<'static, ()>) {
    with_state(|state| {
        let id = state.next_id();
        state.tasks.insert(id, task);
        state.enqueue(id);
    });
}

pub(super) fn set_timer(deadline: SimInstant, waker: Waker) -> TimerKey {
    with_state(|state| {
        let key = (deadline, state.next_id());
        state.timers.insert(key, waker);
        key
    })
}

/// Does nothing outside a simulation, because a timer may outlive it.
pub(super) fn cancel_timer(key: TimerKey) {
    CURRENT.with_borrow(|current| {
        if let Some(state) = current {
            state.borrow_mut().timers.remove(&key);
        }
    });
}
