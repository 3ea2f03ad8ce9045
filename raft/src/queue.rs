//! A queue whose reader takes all waiting items at once, so that many writes share one disk sync.

use std::future::poll_fn;
use std::task::{Poll, Waker};

use parking_lot::{Mutex, MutexGuard};

/// Items for one worker. The queue is unbounded; its writers limit what they add.
pub(crate) struct Queue<T>(Mutex<Inner<T>>);

struct Inner<T> {
    waiting: Vec<T>,
    closed: bool,
    waker: Option<Waker>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(Mutex::new(Inner {
            waiting: Vec::new(),
            closed: false,
            waker: None,
        }))
    }
}

impl<T> Queue<T> {
    /// Adds an item. Returns it if the queue is closed.
    pub(crate) fn push(&self, item: T) -> Result<(), T> {
        self.change(|inner| {
            if inner.closed {
                return Err(item);
            }
            inner.waiting.push(item);
            Ok(())
        })
    }

    /// Closes the queue. The worker processes the remaining items and then stops.
    pub(crate) fn close(&self) {
        self.change(|inner| inner.closed = true);
    }

    /// Closes the queue after its worker has stopped, and returns the remaining items.
    pub(crate) fn end(&self) -> Vec<T> {
        self.change(|inner| {
            inner.closed = true;
            std::mem::take(&mut inner.waiting)
        })
    }

    /// Takes all items. If there are none, it waits for one if `wait` is set, and otherwise returns an empty list.
    /// Returns `None` when the queue is closed and empty.
    pub(crate) async fn take_all(&self, wait: bool) -> Option<Vec<T>> {
        poll_fn(|context| {
            let mut inner = self.lock();
            if !inner.waiting.is_empty() {
                return Poll::Ready(Some(std::mem::take(&mut inner.waiting)));
            }
            if inner.closed {
                return Poll::Ready(None);
            }
            if !wait {
                return Poll::Ready(Some(Vec::new()));
            }
            inner.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, Inner<T>> {
        self.0.lock()
    }

    fn change<A>(&self, change: impl FnOnce(&mut Inner<T>) -> A) -> A {
        let (answer, waker) = {
            let mut inner = self.lock();
            (change(&mut inner), inner.waker.take())
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        answer
    }
}
