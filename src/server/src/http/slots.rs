//! Limits the number of open connections, and makes room for new clients.
//!
//! Clients and proxies keep idle connections for many minutes. Without this, a few of them could keep out everyone else.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::Throttle;

/// Minimum time between two log lines about the limit.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The slots of a listener. Each open connection has one.
#[derive(Debug)]
pub(super) struct Slots {
    listener: &'static str,
    free: Arc<Semaphore>,
    /// Wakes the connection that has been idle for the longest time. It closes itself.
    needed: Arc<Notify>,
    log_throttle: Throttle,
}

impl Slots {
    /// Creates this number of free slots.
    pub(super) fn new(listener: &'static str, count: usize) -> Self {
        Self {
            listener,
            free: Arc::new(Semaphore::new(count)),
            needed: Arc::new(Notify::new()),
            log_throttle: Throttle::new(LOG_INTERVAL),
        }
    }

    /// Returns the signal for idle connections.
    pub(super) fn needed(&self) -> Arc<Notify> {
        Arc::clone(&self.needed)
    }

    /// Waits for a free slot. If there is none, the connection that has been idle for the longest time is closed.
    ///
    /// # Errors
    /// None in practice, because the semaphore is never closed.
    pub(super) async fn take(&self) -> io::Result<OwnedSemaphorePermit> {
        if let Ok(slot) = Arc::clone(&self.free).try_acquire_owned() {
            return Ok(slot);
        }
        if self.log_throttle.allows(Instant::now()) {
            tracing::warn!(
                listener = self.listener,
                "limits.max_connections is reached; new clients wait until others disconnect or are idle"
            );
        }
        self.needed.notify_one();
        let slot = Arc::clone(&self.free).acquire_owned().await;
        // If another connection ended first, no idle one needs to close later.
        let _withdrawn = self.needed.notified().now_or_never();
        slot.map_err(io::Error::other)
    }
}
