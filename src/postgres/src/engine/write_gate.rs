//! Whether the database accepts writes. While it does not, reads are still served.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::StoreError;

/// Interval between attempts of the poller to write while the database accepts no writes.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which operators are told about a write that found the disk full.
const FULL_DISK_TIME: Duration = Duration::from_secs(15);

#[derive(Debug, Clone)]
struct Refusal {
    reason: String,
    tried_at: Instant,
}

/// The poller closes the gate when one of its writes is refused or not confirmed, and opens it when one succeeds.
#[derive(Debug, Default)]
pub(super) struct WriteGate {
    refusal: watch::Sender<Option<Refusal>>,
    /// The last write that found the disk full. It does not close the gate, because smaller ones may fit.
    full_disk: Mutex<Option<Refusal>>,
}

impl WriteGate {
    /// Reason why writes should fail at once.
    pub(super) fn refusal(&self) -> Option<String> {
        self.refusal
            .borrow()
            .as_ref()
            .map(|refusal| refusal.reason.clone())
    }

    /// Reason why writes fail, for operators.
    pub(super) fn problem(&self) -> Option<String> {
        let full_disk = self
            .full_disk
            .lock()
            .clone()
            .filter(|last| last.tried_at.elapsed() < FULL_DISK_TIME);
        self.refusal().or(full_disk.map(|last| last.reason))
    }

    pub(super) fn note_full_disk(&self, error: &StoreError) {
        *self.full_disk.lock() = Some(Refusal {
            reason: error.to_string(),
            tried_at: Instant::now(),
        });
    }

    /// Returns true if the poller should write: the gate is open, or the last attempt was long enough ago.
    pub(super) fn is_attempt_due(&self) -> bool {
        let refusal = self.refusal.borrow();
        refusal
            .as_ref()
            .is_none_or(|refusal| refusal.tried_at.elapsed() >= RETRY_INTERVAL)
    }

    /// The database refused a write, or did not confirm it.
    pub(super) fn close(&self, error: &StoreError) {
        let refusal = Refusal {
            reason: error.to_string(),
            tried_at: Instant::now(),
        };
        if self.refusal.send_replace(Some(refusal)).is_none() {
            tracing::warn!(%error, "The database accepts no writes; reads are still served");
        }
    }

    /// A write succeeded. Returns true if the gate was closed.
    pub(super) fn open(&self) -> bool {
        let was_closed = self.refusal.send_if_modified(|refusal| refusal.take().is_some());
        if was_closed {
            tracing::info!("The database accepts writes again");
        }
        was_closed
    }

    /// Waits until the gate is closed.
    pub(super) async fn closed(&self) {
        let mut refusal = self.refusal.subscribe();
        // The sender is in `self`, so this cannot fail.
        drop(refusal.wait_for(Option::is_some).await);
    }
}
