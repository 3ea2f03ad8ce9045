//! Connections to peers that were used recently.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::api::PeerService;
use super::transport::{ConnectionPurpose, Transport};

/// Connections to peers for one purpose, one for each address.
pub(crate) struct Connections {
    transport: Arc<dyn Transport>,
    purpose: ConnectionPurpose,
    open: Mutex<HashMap<String, Connection>>,
}

struct Connection {
    service: Arc<dyn PeerService>,
    timeout: Duration,
}

/// Bounds memory. More than any cluster has members. When it is reached, all connections are dropped, including unused
/// ones.
const MAX_CONNECTIONS: usize = 64;

impl Connections {
    pub(crate) fn new(transport: &Arc<dyn Transport>, purpose: ConnectionPurpose) -> Self {
        Self {
            transport: Arc::clone(transport),
            purpose,
            open: Mutex::default(),
        }
    }

    /// Returns the connection to an address. A connection cannot change its timeout, so it is replaced if that is off by
    /// more than a factor of two. Running requests finish on the old one.
    pub(crate) fn get_or_connect(&self, address: &str, timeout: Duration) -> Arc<dyn PeerService> {
        let mut open = self.open.lock();
        if let Some(connection) = open.get(address)
            && (timeout / 2..=timeout * 2).contains(&connection.timeout)
        {
            return Arc::clone(&connection.service);
        }
        if open.len() >= MAX_CONNECTIONS {
            open.clear();
        }
        let service = self.transport.reach(address, self.purpose, timeout);
        open.insert(
            address.to_owned(),
            Connection {
                service: Arc::clone(&service),
                timeout,
            },
        );
        service
    }
}
