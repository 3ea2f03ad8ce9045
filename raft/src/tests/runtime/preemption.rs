//! Preemption in the middle of a poll. With real threads, other tasks can run between any two statements. Here they can run
//! before a task reads a watch channel, which is how openraft's tasks share their state.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::executor;

thread_local! {
    /// The preemption that the running code is subject to.
    static ACTIVE: RefCell<Option<Preemption>> = const { RefCell::new(None) };
}

/// Stops some code once, while the clock and the other tasks go on. The test's own future waits too.
#[derive(Debug, Clone)]
pub(crate) struct Preemption {
    /// Number of points that the code passes first; `None` after it was stopped.
    points_left: Arc<Mutex<Option<u64>>>,
    duration: Duration,
}

impl Preemption {
    pub(crate) fn new(after_points: u64, duration: Duration) -> Self {
        Self {
            points_left: Arc::new(Mutex::new(Some(after_points))),
            duration,
        }
    }

    /// Runs code that may be stopped. It must hold no blocking lock when it reads a watch channel.
    pub(crate) fn run<T>(&self, code: impl FnOnce() -> T) -> T {
        ACTIVE.set(Some(self.clone()));
        let _deactivate = scopeguard::guard((), |()| ACTIVE.set(None));
        code()
    }

    pub(crate) fn has_happened(&self) -> bool {
        self.points_left.lock().is_none()
    }

    /// Returns true if the code must stop at this point.
    fn pass_point(&self) -> bool {
        let mut left = self.points_left.lock();
        let is_due = *left == Some(0);
        *left = left.and_then(|left| left.checked_sub(1));
        is_due
    }
}

/// A point at which the running code may be stopped.
pub(super) fn point() {
    let due = ACTIVE.with_borrow_mut(|active| active.take_if(|preemption| preemption.pass_point()));
    if let Some(preemption) = due {
        executor::run_other_tasks(preemption.duration);
    }
}
