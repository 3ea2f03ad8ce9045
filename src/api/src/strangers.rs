//! Connections that have shown no credentials. They give way when all slots are taken.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Context;
use std::time::Duration;

use futures::task::AtomicWaker;
use tokio::time::{Instant, sleep_until};
use zephyrfs_tls::ClientInfo;

/// Time that a new connection has for its handshake and its first request.
const GRACE: Duration = Duration::from_secs(2);

/// The connections that may be strangers, the oldest first.
#[derive(Default)]
pub(crate) struct Strangers(VecDeque<(Instant, Weak<Eviction>)>);

/// Tells a connection that it must close.
pub(crate) struct Eviction {
    client: ClientInfo,
    is_due: AtomicBool,
    waker: AtomicWaker,
}

impl Strangers {
    /// Adds a new connection, which keeps the result while it is open.
    pub(crate) fn add(&mut self, client: ClientInfo) -> Arc<Eviction> {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|(_, eviction)| stranger(eviction).is_some());
            self.0.reserve(self.0.len());
        }
        let eviction = Arc::new(Eviction {
            client,
            is_due: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        });
        self.0
            .push_back((Instant::now() + GRACE, Arc::downgrade(&eviction)));
        eviction
    }

    /// Closes the oldest stranger once its grace period is over, if there is one.
    pub(crate) async fn evict_one(&mut self) {
        while let Some(&(until, _)) = self.0.front() {
            if Instant::now() < until {
                sleep_until(until).await;
            }
            if let Some(eviction) = self.0.pop_front().and_then(|(_, eviction)| stranger(&eviction)) {
                eviction.is_due.store(true, Ordering::SeqCst);
                eviction.waker.wake();
                return;
            }
        }
    }
}

fn stranger(eviction: &Weak<Eviction>) -> Option<Arc<Eviction>> {
    eviction
        .upgrade()
        .filter(|eviction| eviction.client.is_stranger())
}

impl Eviction {
    /// Fails if the connection must close. Otherwise the task is woken when it must.
    pub(crate) fn check(&self, context: &Context<'_>) -> io::Result<()> {
        if self.client.is_stranger() {
            self.waker.register(context.waker());
        }
        if self.is_due.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}
