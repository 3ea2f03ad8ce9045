//! Validation of a node's desired state.

use std::time::Duration;

use zephyrfs_core::command::NodeStateChange;
use zephyrfs_core::row::AfterDrain;
use zephyrfs_core::units::Millis;
use zephyrfs_runtime::duration;

use super::states::NodeStateRequest;
use crate::base::ServiceError;
use crate::base::validate::invalid;

pub(super) use crate::base::validate::id;

/// Maximum duration of maintenance. A node that is away for longer should be drained.
const MAX_MAINTENANCE: Duration = Duration::from_hours(366 * 24);

/// Maximum length of a duration in bytes, longer than any sensible value.
const MAX_DURATION_LENGTH: usize = 64;

/// Validates a change of a node's desired state.
pub(crate) fn node_state(request: &NodeStateRequest) -> Result<NodeStateChange, ServiceError> {
    Ok(match request {
        NodeStateRequest::Activate => NodeStateChange::Activate,
        NodeStateRequest::Drain { .. } => NodeStateChange::Drain {
            then: AfterDrain::Stay,
        },
        NodeStateRequest::Decommission { .. } => NodeStateChange::Drain {
            then: AfterDrain::Remove,
        },
        NodeStateRequest::CancelDrain => NodeStateChange::CancelDrain,
        NodeStateRequest::Maintain { span } => NodeStateChange::Maintain {
            span: maintenance(span)?,
        },
    })
}

/// Converts a change that a node asks for itself. `limit` is the operator's for a pause.
pub(super) fn own_request(change: NodeStateChange, limit: Duration) -> Result<NodeStateChange, ServiceError> {
    Ok(match change {
        NodeStateChange::Activate => NodeStateChange::Resume,
        NodeStateChange::CancelDrain => NodeStateChange::CancelLeave,
        NodeStateChange::Drain { .. } => NodeStateChange::Leave,
        NodeStateChange::Maintain { span } if span > Millis::from(limit) => {
            let limit = duration::with_spaces(limit);
            return invalid(
                "for",
                format!("must be at most {limit}, the operator's `coordinator.max_away`"),
            );
        }
        NodeStateChange::Maintain { span } => NodeStateChange::Pause {
            span,
            limit: limit.into(),
        },
        own @ (NodeStateChange::Pause { .. }
        | NodeStateChange::Leave
        | NodeStateChange::Resume
        | NodeStateChange::CancelLeave) => own,
    })
}

fn maintenance(text: &str) -> Result<Millis, ServiceError> {
    let span = Some(text)
        .filter(|text| text.len() <= MAX_DURATION_LENGTH)
        .and_then(duration::parse)
        .map(Millis::from);
    match span {
        None => invalid("for", "must be a duration such as 90s, 30m or 2h"),
        Some(span) if span == Millis::new(0) => invalid("for", "must be longer than 0s"),
        Some(span) if span > Millis::from(MAX_MAINTENANCE) => invalid(
            "for",
            "must be at most 366 days; drain a node that is gone for longer",
        ),
        Some(span) => Ok(span),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maintenance_duration_is_limited() {
        let maintain = |span: &str| {
            node_state(&NodeStateRequest::Maintain {
                span: span.to_owned(),
            })
        };
        assert_eq!(
            maintain("30m"),
            Ok(NodeStateChange::Maintain {
                span: Millis::from_seconds(1_800)
            })
        );
        for (text, expected) in [
            ("", "for: must be a duration such as 90s, 30m or 2h"),
            ("soon", "for: must be a duration such as 90s, 30m or 2h"),
            ("-5m", "for: must be a duration such as 90s, 30m or 2h"),
            (
                "99999999999999999999h",
                "for: must be a duration such as 90s, 30m or 2h",
            ),
            ("0s", "for: must be longer than 0s"),
            (
                "367days",
                "for: must be at most 366 days; drain a node that is gone for longer",
            ),
        ] {
            assert_eq!(maintain(text).expect_err(text).to_string(), expected);
        }
        assert!(maintain(&" ".repeat(65)).is_err());
    }
}
