//! State that all handlers share.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use zephyrfs_service::Service;

use crate::auth::Gate;
use crate::health::HealthChecks;

/// State that all handlers share.
#[derive(Clone)]
pub(super) struct RestState {
    pub(super) service: Arc<Service>,
    /// Health checks for `/health`.
    pub(super) health: HealthChecks,
    pub(super) bodies: BodyLimits,
    /// Maximum duration of a request.
    pub(super) request_timeout: Duration,
    pub(super) gate: Gate,
    /// Addresses at which everybody may change data.
    pub(super) open_addresses: Arc<[String]>,
}

/// Number of bodies of the maximum size that can be received at the same time.
const MAX_LARGE_BODIES: usize = 16;

/// Limits on request bodies.
#[derive(Debug, Clone)]
pub(super) struct BodyLimits {
    /// Maximum size of one body in bytes.
    pub(super) max_size: usize,
    /// Memory for all bodies together, in bytes. The first bytes of each body do not count.
    pub(super) budget: Arc<Semaphore>,
}

impl BodyLimits {
    /// Creates the limits for bodies of up to `max_size` bytes.
    pub(super) fn new(max_size: usize) -> Self {
        let budget = max_size
            .saturating_mul(MAX_LARGE_BODIES)
            .min(Semaphore::MAX_PERMITS);
        Self {
            max_size,
            budget: Arc::new(Semaphore::new(budget)),
        }
    }
}
