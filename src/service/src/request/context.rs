//! Context of a request, independent of the API.

use std::time::Instant;

use zephyrfs_core::engine::Freshness;

use super::scope::Scope;

/// Options that a client sends along with any request.
#[derive(Debug, Clone, Default)]
pub struct RequestContext {
    /// Ensures that a repeated write takes effect once. Ignored by reads and heartbeats.
    pub idempotency_key: Option<String>,
    /// Required freshness of a read. Ignored by writes.
    pub freshness: Freshness,
    /// Time at which the client stops waiting. Without it writes have the default timeout, and reads wait as long as
    /// the engine does.
    pub deadline: Option<Instant>,
    /// Storage nodes that the request may act for.
    pub scope: Scope,
}
