//! Admission control: limits the writes that wait for the engine. Excess writes are rejected before they use resources.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::error::ServiceError;

/// Counts waiting writes. Their memory is limited by the engine.
pub(crate) struct Admission(Semaphore);

impl Admission {
    /// Creates a limit on waiting writes.
    pub(crate) fn new(max_pending_writes: usize) -> Self {
        Self(Semaphore::new(max_pending_writes.min(Semaphore::MAX_PERMITS)))
    }

    /// Acquires a permit for a write; dropping it releases the permit.
    ///
    /// # Errors
    /// `Overloaded` if the limit is reached.
    pub(crate) fn admit(&self) -> Result<SemaphorePermit<'_>, ServiceError> {
        self.0.try_acquire().map_err(|_| ServiceError::Overloaded {
            reason: "too many writes are waiting; nothing was changed, retry in a moment".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Admission;

    #[test]
    fn write_over_the_limit_is_rejected_until_another_finishes() {
        let admission = Admission::new(2);
        let first = admission.admit().unwrap();
        let _second = admission.admit().unwrap();
        assert!(admission.admit().is_err());
        drop(first);
        assert!(admission.admit().is_ok());
    }
}
