//! Limits and timeouts of an HTTP server.

use std::time::Duration;

use tokio::sync::watch;
use zephyrfs_tls::{Acceptor, Port};

/// Limits and timeouts of an HTTP server. The defaults are those of the configuration.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// Name of the listener in the log.
    pub name: &'static str,
    /// Accepts encrypted or plain connections.
    pub tls: Acceptor,
    /// Maximum size of a connection's read and write buffers, in bytes. A larger request head is rejected with 431.
    pub buffer_size: usize,
    /// Maximum number of open connections. Further ones wait in the kernel's queue.
    pub max_connections: usize,
    /// Maximum time from the first byte of a request to the end of its head. For the first request of a connection, the
    /// time starts when the connection is accepted.
    pub header_timeout: Duration,
    /// Maximum idle time between two requests. Longer than that of load balancers, so that a connection is not closed
    /// just as a request arrives.
    pub idle_timeout: Duration,
    /// Maximum time for which a client may read nothing of a response. Then the connection is closed.
    pub write_timeout: Duration,
    /// Maximum time for requests to finish when the server stops.
    pub drain_timeout: Duration,
    /// While this is false, each connection is closed after its request, so that a load balancer can move its client.
    pub keep_alive: Option<watch::Receiver<bool>>,
}

impl ServerOptions {
    /// Returns the defaults for a listener with this name.
    pub fn named(name: &'static str) -> Self {
        Self {
            name,
            tls: Acceptor::plain(Port::Http),
            buffer_size: 48 << 10,
            max_connections: 4_096,
            header_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(620),
            write_timeout: Duration::from_secs(30),
            drain_timeout: Duration::from_secs(10),
            keep_alive: None,
        }
    }
}
