//! The state that everything within one call of [`Files`] shares: known nodes, their speeds and failures, and tickets.

pub(crate) mod backoff;
pub(crate) mod cluster_keys;
pub(crate) mod files;
pub(crate) mod growth;
pub(crate) mod node_list;
mod public;
pub(crate) mod shortcuts;
pub(crate) mod speeds;
pub(crate) mod suspects;
pub(crate) mod tickets;
pub(crate) mod upcoming;
pub(crate) mod visitors;
pub(crate) mod window;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Mutex;
use zephyrfs_api_client::Api;

use files::Files;
use growth::Growth;
use node_list::NodeList;
use suspects::Suspects;
use tickets::{KeptTickets, TicketQueue};
use upcoming::UpcomingReads;
use visitors::Visitor;
use window::Window;

/// State of one call of [`Files`].
pub(crate) struct Transfer {
    pub(crate) files: Files,
    /// Has a circuit breaker, which all requests of this call share.
    pub(crate) api: Api,
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
    /// Bytes that copies, moves and restores have sent to storage nodes.
    pub(crate) reencrypted_bytes: AtomicU64,
    pub(crate) node_list: Mutex<Option<Arc<NodeList>>>,
    /// Those that have come with the lookup of a file.
    pub(crate) some_nodes: OnceLock<Arc<NodeList>>,
    pub(crate) window: Window,
    pub(crate) suspects: Suspects,
    pub(crate) ticket_queue: TicketQueue,
    pub(crate) kept_tickets: KeptTickets,
    pub(crate) upcoming: UpcomingReads,
    pub(crate) growth: Growth,
}

impl Transfer {
    pub(crate) fn new(files: &Files) -> Self {
        let common_suspects = files
            .proxied
            .as_ref()
            .map(|proxied| Arc::clone(&proxied.suspects));
        Self {
            files: files.clone(),
            api: files.api().with_circuit_breaker(),
            done_bytes: AtomicU64::new(0),
            total_bytes: AtomicU64::new(0),
            reencrypted_bytes: AtomicU64::new(0),
            node_list: Mutex::default(),
            some_nodes: OnceLock::new(),
            window: Window::new(),
            suspects: Suspects::within(common_suspects),
            ticket_queue: TicketQueue::default(),
            kept_tickets: KeptTickets::default(),
            upcoming: UpcomingReads::default(),
            growth: Growth::default(),
        }
    }

    pub(crate) fn visitor(&self) -> Option<&Visitor> {
        self.files.proxied.as_ref()?.visitor.as_deref()
    }

    /// Begins to report progress.
    pub(crate) fn start(&self, total_bytes: u64) {
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
        self.advance(0);
    }

    pub(crate) fn add_total(&self, more_bytes: u64) {
        self.total_bytes.fetch_add(more_bytes, Ordering::Relaxed);
    }

    pub(crate) fn advance(&self, bytes: u64) {
        let done = self.done_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let total = self.total_bytes.load(Ordering::Relaxed);
        // Chunks that are sent again count twice.
        (self.files.progress)(done.min(total), total);
    }
}
