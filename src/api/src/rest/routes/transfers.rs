//! Routes that do the work of several others, so that a small transfer needs few round trips.

use zephyrfs_core::row::route::is_encrypted;
use zephyrfs_operations as op;
use zephyrfs_proto::capability::{CHUNKS_HTTP, REGION, UPLOAD_RATE, ZONE};
use zephyrfs_proto::coordinator::{
    BeginUploadsResponse, ChunkOnNode, GetFileInfoResponse, IssueTicketsRequest, IssueTicketsResponse,
};
use zephyrfs_proto::rest::{BeginCheckedUploadResponse, ChunkTickets, FileAccess, NodeRecord};
use zephyrfs_service::{At, RequestContext};
use zephyrfs_tls::ChunkOperation;

use super::nodes::listed_record;
use super::uploads::limits_of_rest;
use crate::convert::Convert;
use crate::response_message::RejectionMessage;
use crate::rest::api_error::ApiError;
use crate::rest::handler::Handler;
use crate::rest::request::{Call, Rights};
use crate::rest::response::{ApiResult, JsonResponse, respond_or_reject};
use crate::rest::state::RestState;

/// A chunk on more nodes comes without them, because each costs a lookup and a ticket.
const MAX_NODES: usize = 8;

impl Handler for op::BeginCheckedUpload {
    async fn handle(mut call: Call) -> ApiResult<BeginCheckedUploadResponse> {
        let context = call.write_context()?;
        let rights = Rights::of(&call);
        let body = call.body(Self)?;
        let for_limits = rights
            .for_read(op::GetUploadLimits::OPERATION, None, &context)
            .await?;
        let for_tickets =
            async { optional(rights.for_read(op::IssueTickets::OPERATION, None, &context).await) };
        let opening = call
            .service()
            .uploads
            .open_write(body, for_limits, for_tickets, context.clone());
        let opened = opening.await?;
        let index = match &opened.begun {
            Some(begun) => begun.index(),
            None => Some(opened.limits.index),
        };
        let response = BeginCheckedUploadResponse {
            limits: limits_of_rest(opened.limits.value, call.state()),
            notices: opened.notices,
            begun: opened.begun.map(BeginUploadsResponse::convert),
            tickets: opened.tickets.map(|(chunks, issued)| ChunkTickets {
                chunks,
                issued: IssueTicketsResponse::convert(issued),
            }),
        };
        Ok(JsonResponse::ok(index, response))
    }
}

impl Handler for op::GetFileAccess {
    async fn handle(call: Call) -> ApiResult<FileAccess> {
        let file = call.id();
        let context = call.read_context()?;
        let rights = Rights::of(&call);
        let At { index, value } = match call.service().catalogue.file(file, context.clone()).await {
            Ok(found) => found,
            Err(error) => return respond_or_reject(Err(error), |access| access),
        };
        let mut access = without_nodes(GetFileInfoResponse::convert(value));
        let chunks = places_to_read(&access);
        if (1..=MAX_NODES).contains(&chunks.len())
            && let Some(listing) = optional(
                rights
                    .for_read(op::ListNodes::OPERATION, Some(index), &context)
                    .await,
            )
            && let Some(nodes) = optional(describe_nodes(call.state(), &listing, &chunks).await)
        {
            // A gateway takes the tickets as proof that its caller may read, even if the nodes do not ask for them.
            let mut addresses = nodes.iter().flat_map(|node| &node.addresses);
            if context.scope.identity().is_some() || addresses.any(|address| is_encrypted(address)) {
                access.tickets = tickets_to_read(call.state(), &rights, &context, chunks).await;
            }
            access.nodes = nodes;
        }
        Ok(JsonResponse::ok(Some(index), access))
    }
}

pub(super) fn without_nodes(found: GetFileInfoResponse) -> FileAccess {
    FileAccess {
        success: true,
        message: "File found".to_owned(),
        file_info: found.file_info,
        ..FileAccess::default()
    }
}

pub(super) fn places_to_read(access: &FileAccess) -> Vec<ChunkOnNode> {
    let Some(file) = &access.file_info else {
        return Vec::new();
    };
    let Some(chunk) = file.chunks.first() else {
        return Vec::new();
    };
    let place = |node: &String| ChunkOnNode {
        chunk_id: chunk.chunk_id.clone(),
        node_id: node.clone(),
        file_id: file.file_id.clone(),
        upload_id: String::new(),
    };
    chunk.stored_at_nodes.iter().map(place).collect()
}

pub(super) async fn describe_nodes(
    state: &RestState,
    context: &RequestContext,
    places: &[ChunkOnNode],
) -> Result<Vec<NodeRecord>, ApiError> {
    let mut records = Vec::new();
    for place in places {
        let node = state.service.nodes.node(place.node_id.clone(), context.clone());
        records.push(for_reader(listed_record(node.await?.value, &context.scope)));
    }
    Ok(records)
}

/// Keeps only what a reader needs in order to choose a node. The rest would make each lookup slower, and is not for strangers.
fn for_reader(mut node: NodeRecord) -> NodeRecord {
    node.addresses.truncate(1);
    node.capabilities
        .retain(|name, _| [CHUNKS_HTTP, REGION, UPLOAD_RATE, ZONE].contains(&name.as_str()));
    NodeRecord {
        node_id: node.node_id,
        addresses: node.addresses,
        capabilities: node.capabilities,
        status: node.status,
        // The description of the API demands a valid time.
        registered_at: node.registered_at,
        is_neighbour: node.is_neighbour,
        is_relayed: node.is_relayed,
        ..NodeRecord::default()
    }
}

pub(super) async fn issue(
    state: &RestState,
    context: RequestContext,
    operation: ChunkOperation,
    chunks: Vec<ChunkOnNode>,
) -> Result<ChunkTickets, ApiError> {
    let wanted = IssueTicketsRequest {
        operation: operation.as_str().to_owned(),
        chunks: chunks.clone(),
        ..IssueTicketsRequest::default()
    };
    let issued = state.service.access.issue_tickets(wanted, context).await?;
    Ok(ChunkTickets {
        chunks,
        issued: IssueTicketsResponse::convert(issued.value),
    })
}

/// Returns the tickets that come with a lookup, if the caller may have them.
async fn tickets_to_read(
    state: &RestState,
    rights: &Rights,
    request: &RequestContext,
    chunks: Vec<ChunkOnNode>,
) -> Option<ChunkTickets> {
    let context = optional(rights.for_read(op::IssueTickets::OPERATION, None, request).await)?;
    optional(issue(state, context, ChunkOperation::Read, chunks).await)
}

/// A client that lacks an addition asks its own route for it, and gets the error there.
fn optional<T>(addition: Result<T, ApiError>) -> Option<T> {
    addition
        .inspect_err(|error| tracing::debug!(?error, "A response lacks its nodes or tickets"))
        .ok()
}

impl RejectionMessage for FileAccess {
    fn rejection(message: String) -> Self {
        Self {
            message,
            ..Self::default()
        }
    }
}
