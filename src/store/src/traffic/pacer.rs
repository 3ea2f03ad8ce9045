//! Keeps one direction of the line at its rate, and shares it equally between peers.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// Smallest slice of a body in bytes. Clients count this much as progress.
const MIN_SLICE: u64 = 16 << 10;
const SLICES_PER_SECOND: u64 = 50;

/// Unused time that a transfer may catch up on. Timers are too coarse for high rates without it.
const BURST: Duration = Duration::from_millis(100);

/// The debt covers at most this many seconds, so that a flood of requests does not stop repair for long.
const MAX_DEBT_SECONDS: u64 = 3_600;

/// Transfers in one queue share one turn, so a client with many connections cannot stall a client with one.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Queue {
    Client(Option<IpAddr>),
    /// Verifiers have deadlines, so their challenges do not wait behind their other reads.
    Challenges(Option<IpAddr>),
    /// Uploads that this node passes on.
    Forwarding,
}

/// The place of a transfer in its queue; empty without a limit.
pub(super) struct Turns(Option<Arc<tokio::sync::Mutex<()>>>);

pub(super) struct Pacer {
    /// In bytes per second.
    rate: Option<u64>,
    /// End of the last reserved time on the line.
    free_at: Mutex<Instant>,
    queues: Mutex<HashMap<Queue, Weak<tokio::sync::Mutex<()>>>>,
    /// Bytes that have crossed the line without waiting.
    debt: watch::Sender<u64>,
}

impl Pacer {
    pub(super) fn new(rate: Option<u64>) -> Self {
        Self {
            rate: rate.map(|rate| rate.max(1)),
            free_at: Mutex::new(Instant::now()),
            queues: Mutex::default(),
            debt: watch::Sender::new(0),
        }
    }

    pub(super) fn slice_size(&self) -> usize {
        let size = self.rate.map(|rate| (rate / SLICES_PER_SECOND).max(MIN_SLICE));
        size.and_then(|size| size.try_into().ok()).unwrap_or(usize::MAX)
    }

    pub(super) fn join(&self, queue: Queue) -> Turns {
        if self.rate.is_none() {
            return Turns(None);
        }
        let mut queues = self.queues.lock();
        let turns = queues.get(&queue).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::default();
            queues.retain(|_, other| other.strong_count() > 0);
            queues.insert(queue, Arc::downgrade(&new));
            new
        });
        Turns(Some(turns))
    }

    /// Waits until a transfer may move these bytes.
    pub(super) async fn wait(&self, turns: &Turns, bytes: u64) {
        if let Some(turns) = &turns.0 {
            let _turn = turns.lock().await;
            self.use_line(bytes).await;
        }
    }

    /// Reserves time instead of holding a lock, so a transfer that is no longer polled delays only its own queue.
    async fn use_line(&self, bytes: u64) {
        let Some(rate) = self.rate else { return };
        let now = Instant::now();
        let end = {
            let mut free_at = self.free_at.lock();
            let start = now.checked_sub(BURST).unwrap_or(now).max(*free_at);
            *free_at = start + Duration::from_secs_f64(bytes as f64 / rate as f64);
            *free_at
        };
        if end > now {
            sleep_until(end).await;
        }
    }

    /// Records bytes that have not waited.
    pub(super) fn owe(&self, bytes: u64) {
        if let Some(rate) = self.rate {
            let max_debt = rate.saturating_mul(MAX_DEBT_SECONDS);
            self.debt
                .send_modify(|debt| *debt = debt.saturating_add(bytes).min(max_debt));
        }
    }

    /// Leaves the line unused for the debt, as one more queue. Runs until the future is dropped.
    pub(super) async fn repay(&self) {
        let mut debt = self.debt.subscribe();
        while let Ok(owed) = debt.wait_for(|debt| *debt > 0).await.map(|debt| *debt) {
            let bytes = owed.min(self.slice_size() as u64);
            self.use_line(bytes).await;
            self.debt.send_modify(|debt| *debt = debt.saturating_sub(bytes));
        }
    }

    /// Waits until at most one slice is owed.
    pub(super) async fn wait_until_repaid(&self) {
        let slice = self.slice_size() as u64;
        // The sender outlives this call.
        let _is_open = self
            .debt
            .subscribe()
            .wait_for(|debt| *debt <= slice)
            .await
            .is_ok();
    }
}
