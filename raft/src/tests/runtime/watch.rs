//! A watch channel that wakes its receivers in the order in which they began to wait.

use std::sync::Arc;

use openraft::async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use tokio::sync::{Notify, watch};

use super::preemption;

/// tokio's channel holds the value and knows who has seen it. Only the waiting is ours.
pub(crate) struct SimWatch;

impl Watch for SimWatch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = watch::Ref<'a, T>;

    fn channel<T: Send + Sync>(initial: T) -> (Sender<T>, Receiver<T>) {
        let sender = Sender {
            value: watch::Sender::new(initial),
            changes: NotifyOnDrop(Arc::default()),
        };
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

/// Lets receivers notice that the last sender is gone.
#[derive(Clone)]
struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

pub(crate) struct Sender<T> {
    value: watch::Sender<T>,
    changes: NotifyOnDrop,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self {
            value: self.value.clone(),
            changes: self.changes.clone(),
        }
    }
}

impl<T: Send + Sync> WatchSender<SimWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.value.send(value).map_err(|error| SendError(error.0))?;
        self.changes.0.notify_waiters();
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let is_modified = self.value.send_if_modified(modify);
        if is_modified {
            self.changes.0.notify_waiters();
        }
        is_modified
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver {
            value: self.value.subscribe(),
            changes: Arc::clone(&self.changes.0),
        }
    }
}

pub(crate) struct Receiver<T> {
    value: watch::Receiver<T>,
    changes: Arc<Notify>,
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self {
            value: self.value.clone(),
            changes: Arc::clone(&self.changes),
        }
    }
}

impl<T: Send + Sync> WatchReceiver<SimWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        // Unlike the receiver's own method, this reports a last change before it reports a closed channel.
        while !self.value.borrow_and_update().has_changed() {
            self.value.has_changed().map_err(|_| RecvError(()))?;
            self.changes.notified().await;
        }
        Ok(())
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        preemption::point();
        self.value.borrow()
    }

    fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        preemption::point();
        self.value.borrow_and_update()
    }
}
