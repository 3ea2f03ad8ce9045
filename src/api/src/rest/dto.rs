//! The bodies in [`zephyrfs_proto::rest`], and conversions that only REST needs. The others are in [`crate::convert`].

pub(super) use zephyrfs_proto::rest::*;

pub(super) use crate::convert::cluster_status;

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{InvalidField, ListPage, NewToken, NodeStateRequest};

use crate::auth::Role;
use crate::convert::{Convert, Converted as _};
use crate::response_message::RejectionMessage;
use crate::rest::api_error::ApiError;
use crate::rest::span::parse_span;

/// List of the items with the id that the request names: one or none.
pub(super) fn list_of<T>(item: Option<T>) -> List<T> {
    whole_list(item.into_iter().collect())
}

/// List that has no further pages.
pub(super) const fn whole_list<T>(items: Vec<T>) -> List<T> {
    List {
        items,
        next_page_token: None,
    }
}

/// Converts a page and its items.
pub(super) fn list_page<S, T>(page: ListPage<S>) -> List<T>
where
    T: Convert<S>,
{
    let ListPage {
        items,
        next_page_token,
    } = page;
    List {
        items: items.into_iter().map(T::convert).collect(),
        next_page_token,
    }
}

impl RejectionMessage for Success {
    fn rejection(message: String) -> Self {
        let success = false;
        Self { success, message }
    }
}

/// Adds the chunk id from the path.
pub(super) fn location_update(
    request: UpdateChunkLocationsRequest,
    chunk_id: String,
) -> wire::UpdateChunkLocationsRequest {
    let UpdateChunkLocationsRequest {
        node_ids,
        operation,
        hash,
    } = request;
    wire::UpdateChunkLocationsRequest {
        chunk_id,
        node_ids,
        operation,
        hash: hash.unwrap_or_default(),
    }
}

/// Adds the node id from the path.
pub(super) fn node_removal(request: UnregisterNodeRequest, node_id: String) -> wire::UnregisterNodeRequest {
    let UnregisterNodeRequest { reason } = request;
    wire::UnregisterNodeRequest {
        node_id,
        reason: reason.unwrap_or_default(),
    }
}

pub(super) fn maintenance(request: MaintenanceRequest) -> Result<NodeStateRequest, InvalidField> {
    let MaintenanceRequest { span } = request;
    if parse_span(&span).is_none() {
        return Err(InvalidField::new(
            "for",
            "must be a duration of at most 366 days, such as 90s, 30m or 1h30m",
        ));
    }
    Ok(NodeStateRequest::Maintain { span })
}

/// Adds the node id from the path.
pub(super) fn heartbeat_report(
    request: &NodeHeartbeatRequest,
    node_id: String,
) -> wire::NodeHeartbeatRequest {
    let NodeHeartbeatRequest { stats } = *request;
    wire::NodeHeartbeatRequest {
        node_id,
        stats: stats.map(|Object(stats)| stats.converted()),
        connectivity: None,
    }
}

pub(super) fn heartbeat_received(tasks: Vec<String>, heartbeat_interval_ms: u32) -> NodeHeartbeatResponse {
    NodeHeartbeatResponse {
        success: true,
        message: "Heartbeat received".to_owned(),
        tasks,
        heartbeat_interval_ms,
    }
}

/// Converts the request.
///
/// # Errors
/// [`ApiError`] if the role or the duration is invalid.
pub(super) fn new_token(request: CreateTokenRequest) -> Result<NewToken, ApiError> {
    let CreateTokenRequest {
        name,
        role,
        node_id,
        valid_for,
        prefixes,
    } = request;
    let known = Role::named(&role).ok_or_else(|| {
        ApiError::invalid("role: must be viewer, client, node, operator, gateway or monitor")
    })?;
    if !prefixes.is_empty() && !known.takes_prefixes() {
        let details = format!(
            "prefixes: the role {role} cannot be limited; omit them, or use the role viewer or client"
        );
        return Err(ApiError::new(StatusCode::CONFLICT, "conflict", details));
    }
    if node_id.is_some() && role != Role::Node.as_str() {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            "conflict",
            format!(
                "node_id: a token of the role {role} belongs to no storage node; omit it, or use the role node"
            ),
        ));
    }
    let span = |text: String| -> Result<Duration, ApiError> {
        parse_span(&text)
            .ok_or_else(|| ApiError::invalid("valid_for: must be a duration of up to a year, such as 90d"))
    };
    Ok(NewToken {
        name,
        role,
        node_id,
        valid_for: valid_for.map(span).transpose()?,
        prefixes,
    })
}

pub(super) fn welcome() -> Welcome {
    Welcome {
        service: "zephyrfs-coordinator".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        endpoints: BTreeMap::from(
            [
                ("health", "/health"),
                ("nodes", "/api/v1/nodes"),
                ("files", "/api/v1/files"),
                ("tasks", "/api/v1/tasks"),
                ("network", "/api/v1/network/status"),
                ("cluster", "/api/v1/cluster"),
                ("admin", "/api/v1/admin/database/stats"),
                ("openapi", "/api/openapi.json"),
                ("docs", "/docs"),
            ]
            .map(|(topic, path)| (topic.to_owned(), path.to_owned())),
        ),
    }
}
