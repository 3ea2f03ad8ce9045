//! Limits the number of open connections, and makes room for new clients.
//!
//! Clients and proxies keep idle connections for many minutes. Without this, a few of them could keep out everyone else.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::http::{HeaderValue, header};
use axum::response::Response;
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
    is_anyone_waiting: AtomicBool,
    log_throttle: Throttle,
}

impl Slots {
    /// Creates this number of free slots.
    pub(super) fn new(listener: &'static str, count: usize) -> Self {
        Self {
            listener,
            free: Arc::new(Semaphore::new(count)),
            needed: Arc::new(Notify::new()),
            is_anyone_waiting: AtomicBool::new(false),
            log_throttle: Throttle::new(LOG_INTERVAL),
        }
    }

    /// Returns the signal for idle connections.
    pub(super) fn needed(&self) -> Arc<Notify> {
        Arc::clone(&self.needed)
    }

    /// Makes a response the last of its connection if another client waits. A busy connection is never idle for long.
    pub(super) fn take_turns(&self, mut response: Response) -> Response {
        if self.is_anyone_waiting.load(Ordering::Relaxed) {
            response
                .headers_mut()
                .insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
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
                "All connections are in use; clients take turns"
            );
        }
        self.needed.notify_one();
        self.is_anyone_waiting.store(true, Ordering::Relaxed);
        let slot = Arc::clone(&self.free).acquire_owned().await;
        self.is_anyone_waiting.store(false, Ordering::Relaxed);
        // If another connection ended first, no idle one needs to close later.
        let _withdrawn = self.needed.notified().now_or_never();
        slot.map_err(io::Error::other)
    }
}
