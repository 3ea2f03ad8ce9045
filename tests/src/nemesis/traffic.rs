//! The clients of a run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::client::Client;
use super::registers::Registers;
use super::shared::{Counts, Shared};
use crate::history::Recorder;
use crate::rest::Rest;

/// Running clients.
pub(super) struct Traffic {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

impl Traffic {
    /// Starts `clients` clients for each replica.
    pub(super) fn start(seed: u64, replicas: Vec<(String, Rest)>, clients: u64) -> Self {
        let shared = Arc::new(Shared {
            recorder: Recorder::begin(),
            registers: Registers::new(seed),
            replicas,
            is_stopping: AtomicBool::new(false),
            counts: Mutex::default(),
            unexpected: Mutex::default(),
        });
        let homes = 0..shared.replicas.len();
        let all = homes.flat_map(|home| (0..clients).map(move |number| (home, number)));
        let start =
            |(home, number)| tokio::spawn(Client::new(Arc::clone(&shared), home, number, seed).work());
        let clients = all.map(start).collect();
        Self { shared, clients }
    }

    /// Returns the operation counts of a replica so far.
    pub(super) fn counts(&self, replica: &str) -> Counts {
        self.shared
            .counts
            .lock()
            .get(replica)
            .copied()
            .unwrap_or_default()
    }

    /// Returns the unexpected responses so far.
    pub(super) fn unexpected(&self) -> Vec<String> {
        self.shared.unexpected.lock().clone()
    }

    /// Records an unexpected response.
    pub(super) fn add_unexpected(&self, response: String) {
        self.shared.add_unexpected(response);
    }

    /// Returns the recorder of the history.
    pub(super) fn recorder(&self) -> &Recorder {
        &self.shared.recorder
    }

    /// Lets the clients finish their current operations.
    #[allow(clippy::panic, reason = "a client that panics fails the test")]
    pub(super) async fn stop(&mut self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client
                .await
                .unwrap_or_else(|error| panic!("a client failed: {error}"));
        }
    }
}
