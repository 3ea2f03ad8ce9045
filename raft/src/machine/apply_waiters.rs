//! Waiting for the log to be applied up to an index.
//!
//! Each waiter is woken once, when its index is reached. The order is deterministic, as simulations require.

use std::collections::BTreeMap;

use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};

/// Requests that wait for an index to be applied.
#[derive(Default)]
pub(super) struct ApplyWaiters(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    is_closed: bool,
    /// By index, then by order of arrival.
    waiting: BTreeMap<(u64, u64), oneshot::Sender<()>>,
    next: u64,
}

/// No more entries will be applied.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Closed;

impl ApplyWaiters {
    /// Wakes everything that waits for this index or an earlier one.
    pub(super) fn notify(&self, index: u64) {
        let reached = {
            let mut inner = self.inner();
            let later = inner.waiting.split_off(&(index.saturating_add(1), 0));
            std::mem::replace(&mut inner.waiting, later)
        };
        for waiting in reached.into_values() {
            // The waiter may have timed out.
            let _ = waiting.send(());
        }
    }

    /// Fails all waiters, because no more entries will be applied.
    pub(super) fn close(&self) {
        let mut inner = self.inner();
        inner.is_closed = true;
        inner.waiting.clear();
    }

    /// Waits until the log is applied up to `index`. `applied` returns the last applied index.
    pub(super) async fn wait(&self, index: u64, applied: impl FnOnce() -> u64) -> Result<(), Closed> {
        let (reply, response) = oneshot::channel();
        let key = {
            let mut inner = self.inner();
            // Checked under the lock, so that a concurrent `notify` cannot be missed.
            if applied() >= index {
                return Ok(());
            }
            if inner.is_closed {
                return Err(Closed);
            }
            inner.next += 1;
            let key = (index, inner.next);
            inner.waiting.insert(key, reply);
            key
        };
        let _cleanup = scopeguard::guard((), |()| {
            self.inner().waiting.remove(&key);
        });
        response.await.map_err(|_| Closed)
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::executor::block_on;

    use super::{ApplyWaiters, Closed};

    #[test]
    fn waiters_wake_when_their_index_is_reached() {
        let waiters = ApplyWaiters::default();
        assert_eq!(block_on(waiters.wait(3, || 3)), Ok(()), "already applied");
        let mut near = Box::pin(waiters.wait(4, || 3));
        let mut far = Box::pin(waiters.wait(6, || 3));
        assert!(near.as_mut().now_or_never().is_none() && far.as_mut().now_or_never().is_none());
        waiters.notify(5);
        assert_eq!(near.now_or_never(), Some(Ok(())));
        assert!(far.as_mut().now_or_never().is_none());
        waiters.close();
        assert_eq!(far.now_or_never(), Some(Err(Closed)));
        assert_eq!(block_on(waiters.wait(6, || 5)), Err(Closed));
    }

    #[test]
    fn cancelled_waiter_is_removed() {
        let waiters = ApplyWaiters::default();
        let mut waiting = Box::pin(waiters.wait(u64::MAX, || 0));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert_eq!(waiters.inner().waiting.len(), 1);
        drop(waiting);
        assert!(waiters.inner().waiting.is_empty());
        waiters.notify(u64::MAX);
    }
}
