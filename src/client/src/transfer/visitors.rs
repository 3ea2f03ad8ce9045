//! Downloads for visitors, who get only a share of a node's monthly traffic.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::MutexGuard;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use zephyrfs_api_client::Visit;

/// Time for which a node that has refused a visitor is spared new ones. Refusals cost traffic too.
const SPARED_FOR: Duration = Duration::from_secs(30);

/// The time at which each node has last refused a visitor. All calls of a proxy share it.
pub(crate) type Refusals = Mutex<HashMap<String, Instant>>;

/// One request of a visitor, which may read many chunks and files.
pub(crate) struct Visitor {
    refusals: Arc<Refusals>,
    /// Cancelled once a node has begun to send.
    begun: CancellationToken,
    first_chunk: tokio::sync::Mutex<()>,
}

impl Visitor {
    pub(crate) fn new(refusals: Arc<Refusals>) -> Self {
        Self {
            refusals,
            begun: CancellationToken::new(),
            first_chunk: tokio::sync::Mutex::default(),
        }
    }

    /// Lets one chunk at a time ask for the download, until it has begun. So the nodes accept or refuse it as a whole.
    pub(crate) async fn turn(&self) -> Option<MutexGuard<'_, ()>> {
        tokio::select! {
            biased;
            () = self.begun.cancelled() => None,
            turn = self.first_chunk.lock() => Some(turn),
        }
    }

    pub(crate) fn begin(&self) {
        self.begun.cancel();
    }

    pub(crate) fn stage(&self) -> Visit {
        if self.begun.is_cancelled() {
            Visit::Continued
        } else {
            Visit::New
        }
    }

    pub(crate) fn note_refusal(&self, node: &str) {
        let mut refusals = self.refusals.lock();
        refusals.retain(|_, at| at.elapsed() < SPARED_FOR);
        refusals.insert(node.to_owned(), Instant::now());
    }

    /// Returns true if a node would refuse this download, because it has just refused another one.
    pub(crate) fn is_unwelcome_at(&self, node: &str) -> bool {
        let refused_at = self.refusals.lock().get(node).copied();
        self.stage() == Visit::New && refused_at.is_some_and(|at| at.elapsed() < SPARED_FOR)
    }
}
