//! Maintenance of nodes.

use serde::Deserialize;
use utoipa::ToSchema;
use zephyrfs_service::{InvalidField, NodeStateRequest};

use super::bounded::Span;
use crate::rest::span::parse_span;

/// Announced maintenance of a node.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(examples(json!({"for": "30m"})))]
pub(in crate::rest) struct MaintenanceRequest {
    /// Duration, such as `90s`, `30m`, `2h` or `7d`.
    #[serde(rename = "for")]
    #[schema(value_type = Span)]
    span: String,
}

impl TryFrom<MaintenanceRequest> for NodeStateRequest {
    type Error = InvalidField;

    fn try_from(request: MaintenanceRequest) -> Result<Self, InvalidField> {
        let MaintenanceRequest { span } = request;
        if parse_span(&span).is_none() {
            return Err(InvalidField::new(
                "for",
                "must be a duration of at most 366 days, such as 90s, 30m or 1h30m",
            ));
        }
        Ok(Self::Maintain { span })
    }
}
