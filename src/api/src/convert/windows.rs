//! Converts the results of heartbeat windows.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::heartbeat_result::Outcome;
use zephyrfs_service::{At, HeartbeatOutcome, ServiceError};

use crate::error::error_status;
use crate::saturate::to_u32;

/// Builds the acknowledgement of a window.
pub(crate) fn acknowledgement(
    sequence: u64,
    At { index, value }: At<Vec<HeartbeatOutcome>>,
) -> wire::HeartbeatWindowAck {
    wire::HeartbeatWindowAck {
        sequence,
        applied_index: index.get(),
        results: value.into_iter().map(result).collect(),
    }
}

fn result(
    HeartbeatOutcome {
        position,
        node,
        outcome,
    }: HeartbeatOutcome,
) -> wire::HeartbeatResult {
    let (outcome, message, tasks) = match outcome {
        Ok(tasks) => (Outcome::Tasks, String::new(), tasks),
        Err(error) => (outcome_of(&error), error.to_string(), Vec::new()),
    };
    wire::HeartbeatResult {
        // The size of a window is limited, so this fits.
        position: to_u32(position),
        node_id: node.map(String::from).unwrap_or_default(),
        outcome: outcome.into(),
        message,
        tasks,
    }
}

fn outcome_of(error: &ServiceError) -> Outcome {
    match error {
        ServiceError::Invalid(_) | ServiceError::TooLarge(_) => Outcome::Malformed,
        error if error_status(error).is_domain_error => Outcome::Register,
        // Also if the outcome is unknown, because duplicate heartbeats are harmless.
        _ => Outcome::Again,
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::Rejection;
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::units::AppliedIndex;
    use zephyrfs_proto::coordinator::heartbeat_result::Outcome;

    use super::outcome_of;
    use zephyrfs_service::{InvalidField, ServiceError};

    #[test]
    fn only_unregistered_nodes_must_register_and_others_retry() {
        let node = NodeId::from("n");
        let index = AppliedIndex::new(1);
        for rejection in [
            Rejection::NodeNotFound { node: node.clone() },
            Rejection::NodeRemoved { node },
        ] {
            let error = ServiceError::Rejected { rejection, index };
            assert_eq!(outcome_of(&error), Outcome::Register);
        }
        let malformed = ServiceError::Invalid(InvalidField::new("node_id", "must not be empty"));
        assert_eq!(outcome_of(&malformed), Outcome::Malformed);
        let reason = || "later".to_owned();
        for error in [
            ServiceError::Unavailable { reason: reason() },
            ServiceError::Overloaded { reason: reason() },
            ServiceError::UnknownOutcome { reason: reason() },
            ServiceError::DeadlineExceeded { reason: reason() },
            ServiceError::Internal,
        ] {
            assert_eq!(outcome_of(&error), Outcome::Again, "{error:?}");
        }
    }
}
