//! Maximum age of streams. An open stream keeps its connection, and so its client on this replica, beyond the maximum age
//! of connections.

use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;

/// Returns the time at which a new stream ends. It is a little later than the end of its connection, and random: clients
/// that connected together, after a restart, must not do so again and again.
pub(super) fn end_of_stream(max_connection_age: Duration) -> Instant {
    Instant::now() + max_connection_age.mul_f64(rand::random_range(1.0..1.25))
}

pub(super) fn too_old(what_next: &str) -> Status {
    Status::unavailable(format!("the stream reached its maximum age; {what_next}"))
}
