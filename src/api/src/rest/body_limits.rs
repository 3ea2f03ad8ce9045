//! Limits on request bodies.

use std::sync::Arc;

use tokio::sync::Semaphore;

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
