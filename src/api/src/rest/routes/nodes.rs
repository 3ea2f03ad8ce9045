//! Routes for storage nodes.

use zephyrfs_core::row::route::Site;
use zephyrfs_operations as op;
use zephyrfs_service::{ActiveNodesQuery, Limits, NodeDetails, NodeListQuery, PageQuery, Scope};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, GetActiveNodesResponse, List, NodeHeartbeatResponse, NodeRecord, RegisterNodeResponse, Success,
};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, respond, respond_or_reject};

/// Default for the maximum number of active nodes in a response.
const DEFAULT_ACTIVE_NODES: i64 = 50;

impl Handler for op::RegisterNode {
    async fn handle(mut call: Call) -> ApiResult<RegisterNodeResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let registered = call
            .service()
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
}

impl Handler for op::NodeHeartbeat {
    async fn handle(mut call: Call) -> ApiResult<NodeHeartbeatResponse> {
        let node = call.id();
        let context = call.read_context()?;
        let body = call.body(Self)?;
        let tasks = call
            .service()
            .nodes
            .heartbeat(dto::heartbeat_report(&body, node), context)
            .await;
        respond_or_reject(tasks, |tasks| {
            dto::heartbeat_received(tasks, call.service().nodes.heartbeat_interval_ms())
        })
    }
}

impl Handler for op::UnregisterNode {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let node = call.id();
        let context = call.write_context()?;
        let body = call.optional_body(Self)?;
        let done = call
            .service()
            .nodes
            .unregister_node(dto::node_removal(body, node), context)
            .await;
        respond_or_reject(done, |()| Success::new("Node unregistered"))
    }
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

impl Handler for op::GetActiveNodes {
    async fn handle(call: Call) -> ApiResult<GetActiveNodesResponse> {
        let query: ActiveNodesQuery = call.parse_query()?;
        let context = call.read_context()?;
        let nodes = call.service().nodes.active_nodes(query, context).await;
        let nodes = nodes.map_err(|error| ApiError::with_renamed_field(error, "exclude_nodes", "exclude"));
        respond(nodes, GetActiveNodesResponse::convert)
    }
}

impl Handler for op::GetNode {
    async fn handle(call: Call) -> ApiResult<NodeRecord> {
        let node = call.id();
        let context = call.read_context()?;
        let result = call.service().nodes.node_with_routes(node, context).await;
        respond(result, NodeRecord::convert)
    }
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

impl Handler for op::ListNodes {
    async fn handle(call: Call) -> ApiResult<List<NodeRecord>> {
        let query: NodeListQuery = call.parse_query()?;
        let context = call.read_context()?;
        let caller = context.scope.clone();
        let describe = |details| listed_record(details, &caller);
        respond(call.service().nodes.list_nodes(query, context).await, |page| {
            List {
                items: page.items.into_iter().map(describe).collect(),
                next_page_token: page.next_page_token,
            }
        })
    }
}
