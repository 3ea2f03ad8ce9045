//! Connections to peers that were used recently.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::api::PeerService;

/// Connections to peers, one for each address.
#[derive(Default)]
pub(crate) struct Connections(Mutex<HashMap<String, Arc<dyn PeerService>>>);

/// Bounds memory. More than any cluster has members. When it is reached, all connections are dropped, including unused
/// ones.
const MAX_CONNECTIONS: usize = 64;

impl Connections {
    /// Returns the connection to an address, and creates it with `make` if there is none.
    pub(crate) fn get_or_connect(
        &self,
        address: &str,
        make: impl FnOnce() -> Arc<dyn PeerService>,
    ) -> Arc<dyn PeerService> {
        let mut connections = self.0.lock();
        if let Some(connection) = connections.get(address) {
            return Arc::clone(connection);
        }
        if connections.len() >= MAX_CONNECTIONS {
            connections.clear();
        }
        let connection = make();
        connections.insert(address.to_owned(), Arc::clone(&connection));
        connection
    }
}
