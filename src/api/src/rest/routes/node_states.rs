//! Routes to drain, decommission and activate nodes, and to announce maintenance.

use zephyrfs_operations as op;
use zephyrfs_service::{Limits, MAX_NAMED_CHUNKS, NodeStateRequest, RequestContext};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, DrainRecord, DrainRequest, NodeStateResponse};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::rest::state::RestState;

impl Handler for op::DrainNode {
    async fn handle(mut call: Call) -> ApiResult<NodeStateResponse> {
        let node = call.id();
        let context = call.write_context()?;
        let DrainRequest { force } = call.optional_body(Self)?;
        let force = force.unwrap_or_default();
        set(call.state(), node, NodeStateRequest::Drain { force }, context).await
    }
}

impl Handler for op::DecommissionNode {
    async fn handle(mut call: Call) -> ApiResult<NodeStateResponse> {
        let node = call.id();
        let context = call.write_context()?;
        let DrainRequest { force } = call.optional_body(Self)?;
        let force = force.unwrap_or_default();
        set(
            call.state(),
            node,
            NodeStateRequest::Decommission { force },
            context,
        )
        .await
    }
}

impl Handler for op::CancelDrain {
    async fn handle(call: Call) -> ApiResult<NodeStateResponse> {
        let node = call.id();
        let context = call.write_context()?;
        set(call.state(), node, NodeStateRequest::CancelDrain, context).await
    }
}

/// Maximum number of remaining chunks to list.
struct MaxChunks(u32);

impl FromQuery for MaxChunks {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let count = pairs.number("chunks", 0..=i64::from(MAX_NAMED_CHUNKS))?;
        let count = count.and_then(|count| u32::try_from(count).ok());
        Ok(Self(count.unwrap_or_default()))
    }
}

impl Handler for op::GetDrainStatus {
    async fn handle(call: Call) -> ApiResult<DrainRecord> {
        let node = call.id();
        let MaxChunks(max_chunks) = call.parse_query()?;
        let context = call.read_context()?;
        let result = call
            .service()
            .drains
            .drain_status(node, max_chunks, context)
            .await;
        respond(result, DrainRecord::convert)
    }
}

impl Handler for op::ActivateNode {
    async fn handle(call: Call) -> ApiResult<NodeStateResponse> {
        let node = call.id();
        let context = call.write_context()?;
        set(call.state(), node, NodeStateRequest::Activate, context).await
    }
}

impl Handler for op::MaintainNode {
    async fn handle(mut call: Call) -> ApiResult<NodeStateResponse> {
        let node = call.id();
        let context = call.write_context()?;
        let body = call.body(Self)?;
        set(call.state(), node, dto::maintenance(body)?, context).await
    }
}

async fn set(
    state: &RestState,
    node: String,
    request: NodeStateRequest,
    context: RequestContext,
) -> ApiResult<NodeStateResponse> {
    // The status alone can hide the change, because another state can take precedence.
    let what = match &request {
        NodeStateRequest::Drain { .. } => "Drain started",
        NodeStateRequest::Decommission { .. } => "Drain started; the node is unregistered when it is empty",
        NodeStateRequest::CancelDrain => "Drain cancelled",
        NodeStateRequest::Activate => "Drain and maintenance ended",
        NodeStateRequest::Maintain { .. } => "Maintenance started",
    };
    let set = state.service.drains.set_node_state(node, request, context).await;
    respond_or_reject(set, |set| NodeStateResponse {
        message: format!("{what}; the node's status is {set}"),
        ..Convert::convert(set)
    })
}
