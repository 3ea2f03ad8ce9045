//! Conversion of engine errors to service errors. Details that only operators may see go to the log.

use tracing::error;
use zephyrfs_core::engine::{ClusterError, EngineError};

use super::error::ServiceError;

/// Converts an engine error. `is_keyed` says that the request had an idempotency key.
pub(crate) fn translate(error: EngineError, is_keyed: bool) -> ServiceError {
    match error {
        EngineError::Rejected { rejection, index } => ServiceError::Rejected { rejection, index },
        EngineError::Unavailable { reason } => ServiceError::Unavailable { reason },
        EngineError::Overloaded { reason } => ServiceError::Overloaded { reason },
        EngineError::UnknownOutcome { reason } => unknown_outcome(&reason, is_keyed),
        EngineError::TimedOut { reason } => ServiceError::DeadlineExceeded { reason },
        EngineError::Unsupported { reason } => ServiceError::Unsupported { reason },
        EngineError::Failed { reason } => {
            error!(reason, "The engine failed to answer a request");
            ServiceError::Internal
        }
    }
}

/// Converts the error of a membership or leadership change.
pub(crate) fn translate_cluster(error: ClusterError) -> ServiceError {
    match error {
        error @ ClusterError::NoSuchMember { .. } => ServiceError::NoSuchMember {
            reason: error.to_string(),
        },
        ClusterError::Refused { reason } => ServiceError::ClusterRefused { reason },
        ClusterError::Unavailable { reason } => ServiceError::Unavailable { reason },
        ClusterError::UnknownOutcome { reason } => ServiceError::UnknownOutcome {
            reason: format!(
                "{reason}; the change may or may not take effect: check the cluster status before you retry"
            ),
        },
    }
}

/// Error for a write that was sent and not answered.
pub(crate) fn unknown_outcome(reason: &str, is_keyed: bool) -> ServiceError {
    let advice = if is_keyed {
        "retry with the same idempotency key; the write cannot take effect twice"
    } else {
        "check whether it did before you retry; a write with an idempotency key can be retried safely"
    };
    ServiceError::UnknownOutcome {
        reason: format!("{reason}; the write may or may not take effect: {advice}"),
    }
}

/// Logs a missing row that other rows refer to, which is a bug.
pub(crate) fn inconsistent_state(what: &str) -> ServiceError {
    error!(
        what,
        "The stored rows are inconsistent; write a backup and compare it with other replicas"
    );
    ServiceError::Internal
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::Rejection;
    use zephyrfs_core::engine::EngineError;
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::units::AppliedIndex;

    use super::translate;
    use crate::base::error::ServiceError;

    #[test]
    fn unknown_outcome_explains_how_to_retry() {
        let lost = || EngineError::UnknownOutcome {
            reason: "the leader did not answer".to_owned(),
        };
        let keyed = translate(lost(), true).to_string();
        assert!(keyed.contains("may or may not take effect"), "{keyed}");
        assert!(keyed.contains("retry with the same idempotency key"), "{keyed}");
        let bare = translate(lost(), false).to_string();
        assert!(bare.contains("check whether it did"), "{bare}");
    }

    #[test]
    fn engine_failure_hides_its_details_from_clients() {
        let failed = EngineError::Failed {
            reason: "disk /data is broken".to_owned(),
        };
        let error = translate(failed, false);
        assert_eq!(error, ServiceError::Internal);
        assert!(!error.to_string().contains("disk"));
    }

    #[test]
    fn rejection_keeps_its_applied_index() {
        let rejection = Rejection::NodeNotFound {
            node: NodeId::from("n"),
        };
        let index = AppliedIndex::new(7);
        let error = translate(EngineError::Rejected { rejection, index }, false);
        assert_eq!(error.applied_index(), Some(index));
    }
}
