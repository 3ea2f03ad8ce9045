//! Logs clients that cannot connect.

use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::warn;

use crate::client_info::ClientInfo;
use crate::loaded::Port;

/// Minimum time between two log lines of a port. Anyone can cause failures.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Failures of one port.
#[derive(Debug, Default)]
pub(crate) struct FailureLog(Mutex<Counted>);

#[derive(Debug, Default)]
struct Counted {
    last_logged: Option<Instant>,
    /// Number of failures since then.
    skipped: u64,
}

impl FailureLog {
    pub(crate) fn note(&self, port: Port, client: &ClientInfo, error: &io::Error) {
        // Load balancers and scanners connect and send nothing.
        if error.kind() == io::ErrorKind::UnexpectedEof || error.kind() == io::ErrorKind::NotConnected {
            return;
        }
        let mut counted = self.0.lock();
        let now = Instant::now();
        if counted
            .last_logged
            .is_some_and(|last| now.saturating_duration_since(last) < LOG_INTERVAL)
        {
            counted.skipped += 1;
            return;
        }
        let skipped = std::mem::take(&mut counted.skipped);
        counted.last_logged = Some(now);
        drop(counted);
        let address = client.address.map(|address| address.to_string());
        warn!(
            %error,
            ?port,
            client = address.as_deref().unwrap_or("unknown"),
            skipped,
            "Refused a connection"
        );
    }
}
