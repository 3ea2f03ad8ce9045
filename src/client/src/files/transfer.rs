//! The state that everything within one call of [`Files`] shares.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Mutex;

use super::Files;
use super::dry_run::Growth;
use super::node_list::NodeList;
use super::suspects::Suspects;
use super::tickets::{KeptTickets, TicketQueue};
use super::window::Window;
use crate::Api;

/// State of one call of [`Files`].
pub(super) struct Transfer {
    pub(super) files: Files,
    /// Has a circuit breaker, which all requests of this call share.
    pub(super) api: Api,
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
    pub(super) node_list: Mutex<Option<Arc<NodeList>>>,
    /// Those that have come with the lookup of a file.
    pub(super) some_nodes: OnceLock<Arc<NodeList>>,
    pub(super) window: Window,
    pub(super) suspects: Suspects,
    pub(super) ticket_queue: TicketQueue,
    pub(super) kept_tickets: KeptTickets,
    pub(super) growth: Growth,
}

impl Transfer {
    pub(super) fn new(files: &Files) -> Self {
        let common_suspects = files
            .proxied
            .as_ref()
            .map(|proxied| Arc::clone(&proxied.suspects));
        Self {
            files: files.clone(),
            api: files.api().with_circuit_breaker(),
            done_bytes: AtomicU64::new(0),
            total_bytes: AtomicU64::new(0),
            node_list: Mutex::default(),
            some_nodes: OnceLock::new(),
            window: Window::new(),
            suspects: Suspects::within(common_suspects),
            ticket_queue: TicketQueue::default(),
            kept_tickets: KeptTickets::default(),
            growth: Growth::default(),
        }
    }

    /// Begins to report progress.
    pub(super) fn start(&self, total_bytes: u64) {
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
        self.advance(0);
    }

    pub(super) fn add_total(&self, more_bytes: u64) {
        self.total_bytes.fetch_add(more_bytes, Ordering::Relaxed);
    }

    pub(super) fn advance(&self, bytes: u64) {
        let done = self.done_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let total = self.total_bytes.load(Ordering::Relaxed);
        // Chunks that are sent again count twice.
        (self.files.progress)(done.min(total), total);
    }
}
