//! Routes for storage nodes.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_core::row::route::Site;
use zephyrfs_service::{ActiveNodesQuery, Limits, NodeDetails, NodeListQuery, PageQuery, Scope};

use super::lists::PageParams;
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, ErrorBody, GetActiveNodesResponse, Id, List, NodeHeartbeatRequest, NodeHeartbeatResponse, NodeIds,
    NodeRecord, NodeStatusWord, RegisterNodeRequest, RegisterNodeResponse, Success, UnregisterNodeRequest,
};
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, OptionalJsonBody, PathId, Query, QueryPairs,
    ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(register))
        .routes(routes!(active))
        .routes(routes!(list))
        .routes(routes!(one))
        .routes(routes!(heartbeat))
        .routes(routes!(unregister))
}

/// Default for the maximum number of active nodes in a response.
const DEFAULT_ACTIVE_NODES: i64 = 50;

/// Register a node, or update its registration
#[utoipa::path(
    post, path = "/api/v1/nodes/register", operation_id = "register_node", tag = "nodes",
    params(IdempotencyParams), request_body = RegisterNodeRequest,
    responses((status = 200, description = "The node is registered.", body = RegisterNodeResponse)),
)]
pub(in crate::rest) async fn register(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<RegisterNodeRequest>,
) -> ApiResult<RegisterNodeResponse> {
    let registered = state
        .service
        .nodes
        .register_node(Convert::convert(body), context)
        .await;
    respond(registered, |node| {
        let message = if node.known {
            "Node registered again"
        } else {
            "Node registered"
        };
        RegisterNodeResponse {
            message: message.to_owned(),
            ..Convert::convert(node)
        }
    })
}

/// Send a heartbeat and get the tasks of the node
#[utoipa::path(
    post, path = "/api/v1/nodes/{id}/heartbeat", operation_id = "node_heartbeat", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node")), request_body = NodeHeartbeatRequest,
    responses(
        (status = 200, description = "The heartbeat was received.", body = NodeHeartbeatResponse),
        (status = 404, description = "The node is not registered and must register first.", body = NodeHeartbeatResponse),
    ),
)]
pub(in crate::rest) async fn heartbeat(
    State(state): State<RestState>,
    PathId(node): PathId,
    ReadContext(context): ReadContext,
    JsonBody(body): JsonBody<NodeHeartbeatRequest>,
) -> ApiResult<NodeHeartbeatResponse> {
    let tasks = state
        .service
        .nodes
        .heartbeat(dto::heartbeat_report(&body, node), context)
        .await;
    respond_or_reject(StatusCode::OK, tasks, |tasks| {
        dto::heartbeat_received(tasks, state.service.nodes.heartbeat_interval_ms())
    })
}

/// Unregister a node; its chunks are copied to other nodes
#[utoipa::path(
    post, path = "/api/v1/nodes/{id}/unregister", operation_id = "unregister_node", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), IdempotencyParams),
    request_body = Option<UnregisterNodeRequest>,
    responses(
        (status = 200, description = "The node is unregistered. Also returned if it was unregistered before.", body = Success),
        (status = 404, description = "The node is unknown.", body = Success),
    ),
)]
pub(in crate::rest) async fn unregister(
    State(state): State<RestState>,
    PathId(node): PathId,
    WriteContext(context): WriteContext,
    OptionalJsonBody(body): OptionalJsonBody<UnregisterNodeRequest>,
) -> ApiResult<Success> {
    let done = state
        .service
        .nodes
        .unregister_node(dto::node_removal(body, node), context)
        .await;
    respond_or_reject(StatusCode::OK, done, |()| Success::new("Node unregistered"))
}

/// Query parameters of the list of active nodes.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `ActiveNodesQuery` reads")]
pub(in crate::rest) struct ActiveNodesParams {
    /// Maximum number of nodes to return. 0 means all. Default: 50.
    #[param(minimum = 0, maximum = 2_147_483_647)]
    limit: Option<i32>,
    /// Ids of nodes to exclude.
    #[param(value_type = Option<NodeIds>)]
    exclude: Option<Vec<String>>,
}

impl FromQuery for ActiveNodesQuery {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let limit = pairs.number("limit", 0..=i64::from(i32::MAX))?;
        Ok(Self {
            limit: limit.unwrap_or(DEFAULT_ACTIVE_NODES),
            exclude: pairs.all("exclude")?,
        })
    }
}

/// List active nodes, longest uptime first
#[utoipa::path(
    get, path = "/api/v1/nodes/active", operation_id = "get_active_nodes", tag = "nodes", params(ActiveNodesParams, FreshnessParams),
    responses((status = 200, description = "Active nodes", body = GetActiveNodesResponse)),
)]
pub(in crate::rest) async fn active(
    State(state): State<RestState>,
    Query(query): Query<ActiveNodesQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<GetActiveNodesResponse> {
    let nodes = state.service.nodes.active_nodes(query, context).await;
    let nodes = nodes.map_err(|error| ApiError::with_renamed_field(error, "exclude_nodes", "exclude"));
    respond(nodes, GetActiveNodesResponse::convert)
}

/// Get a node
#[utoipa::path(
    get, path = "/api/v1/nodes/{id}", operation_id = "get_node", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), FreshnessParams),
    responses(
        (status = 200, description = "The node", body = NodeRecord),
        (status = 404, description = "The node is unknown.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn one(
    State(state): State<RestState>,
    PathId(node): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<NodeRecord> {
    respond(
        state.service.nodes.node_with_routes(node, context).await,
        NodeRecord::convert,
    )
}

/// Query parameters of the list of nodes.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `NodeListQuery` reads")]
pub(in crate::rest) struct NodeListParams {
    /// Return only the node with this id. Use this for ids that cannot be part of a path, such as `active` and `..`.
    #[param(value_type = Option<Id>)]
    id: Option<String>,
    /// Return only nodes with this status.
    #[param(value_type = Option<NodeStatusWord>)]
    status: Option<String>,
}

impl FromQuery for NodeListQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            id: pairs.not_empty("id")?,
            status: pairs.not_empty("status")?.unwrap_or_default(),
            page: PageQuery::from_query(pairs, limits)?,
        })
    }
}

/// Describes a node as a list shows it to a caller.
pub(super) fn listed_record(details: NodeDetails, caller: &Scope) -> NodeRecord {
    let site = caller.address().map(Site::of);
    NodeRecord {
        is_neighbour: (details.node.reports_routes() && details.node.site() == site).then_some(true),
        is_relayed: details.node.is_relayed_for(site).then_some(true),
        ..NodeRecord::convert(details)
    }
}

/// List nodes by id; unregistered nodes are included as inactive
///
/// Pages of nodes with long capabilities have fewer items than the limit. Continue until `next_page_token` is null.
#[utoipa::path(
    get, path = "/api/v1/nodes", operation_id = "list_nodes", tag = "nodes", params(NodeListParams, PageParams, FreshnessParams),
    responses((status = 200, description = "A page of nodes", body = List<NodeRecord>)),
)]
pub(in crate::rest) async fn list(
    State(state): State<RestState>,
    Query(query): Query<NodeListQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<NodeRecord>> {
    let caller = context.scope.clone();
    let describe = |details| listed_record(details, &caller);
    respond(state.service.nodes.list_nodes(query, context).await, |page| {
        List {
            items: page.items.into_iter().map(describe).collect(),
            next_page_token: page.next_page_token,
        }
    })
}
