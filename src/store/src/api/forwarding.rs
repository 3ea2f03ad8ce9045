//! Forwards an upload to the chunk's other nodes, so that it crosses the client's uplink only once.
//!
//! The client names only ids. The coordinator checks that they are assigned the chunk, and supplies addresses, CAs and tickets.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::join_all;
use futures::stream::once;
use tokio::time::timeout;
use tonic::Status;
use zephyrfs_agent::Storage as _;
use zephyrfs_api_client::forwarding::{FORWARD_RATE, FORWARD_TO, MAX_PROBE, UNLIMITED, listed_nodes};
use zephyrfs_api_client::{ClientError, NodeClient, NodeError};
use zephyrfs_proto::coordinator as wire;

use super::chunks::{MAX_SILENCE, stream};
use super::error::ApiError;
use super::state::ApiState;
use crate::chunk_id::ChunkId;
use crate::disk::PART;
use crate::node::{ChunkError, Node};
use crate::traffic::Allowance;

/// Further ids in a header are ignored.
const MAX_TARGETS: usize = 9;

/// Failure to forward one copy.
#[derive(Debug, thiserror::Error)]
enum ForwardError {
    #[error("the coordinator does not permit it: {}", .0.message())]
    Coordinator(#[from] Status),
    #[error("the node has no address")]
    NoAddress,
    #[error("the chunk is gone")]
    Gone,
    #[error(transparent)]
    Chunk(#[from] ChunkError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Returns the value of [`FORWARD_RATE`]; `None` if the node does not forward now.
fn offer(node: &Node) -> Option<String> {
    node.traffic().require(Allowance::Available).ok()?;
    let limits = node.traffic().limits();
    // A client that comes near the limit on downloads is slowed by this node, and not by its own uplink.
    let near_download_rate = limits.download_rate.map(|rate| rate / 4 * 3);
    let rate = limits.upload_rate.into_iter().chain(near_download_rate).min();
    Some(rate.map_or_else(|| UNLIMITED.to_owned(), |rate| rate.to_string()))
}

/// Says if this node forwards, and returns the body. The time for that shows a client which nodes have a slow line.
pub(super) async fn probe(State(state): State<ApiState>, body: Body) -> Result<Response, ApiError> {
    let Ok(Ok(content)) = timeout(MAX_SILENCE, to_bytes(body, MAX_PROBE)).await else {
        let rule = format!("send a complete body of at most {MAX_PROBE} bytes");
        return Err(ApiError::new(StatusCode::BAD_REQUEST, &rule));
    };
    let offer = offer(&state.node).map(|rate| [(FORWARD_RATE, rate)]);
    Ok((offer, content).into_response())
}

/// Returns the response to an upload that was just stored; `None` unless this node forwards it.
///
/// The response begins at once, and its empty body ends with the forwarding. So the work ends if the client leaves.
pub(super) fn forward(state: &ApiState, id: ChunkId, request: &HeaderMap) -> Option<Response> {
    let header = request.get(FORWARD_TO)?;
    offer(&state.node)?;
    let mut targets: BTreeSet<_> = listed_nodes(header.to_str().ok()?).take(MAX_TARGETS).collect();
    targets.remove(&state.node.id());
    let size = request.get(CONTENT_LENGTH);
    let size = size.and_then(|size| size.to_str().ok()?.parse::<usize>().ok());
    let is_small = size.is_some_and(|size| size < PART);
    let room = state.room_for_forwarding(targets.len() as u32, is_small)?;
    let state = state.clone();
    let forwarding = async move {
        let _room = room;
        let results = join_all(targets.iter().map(|target| send(&state, id, target))).await;
        for (node_id, result) in targets.iter().zip(results) {
            // The client notices the missing copy.
            if let Err(error) = result {
                tracing::debug!(%error, chunk_id = %id, node_id, "Cannot forward a chunk");
            }
        }
        Ok::<_, Infallible>(Bytes::new())
    };
    Some(
        (
            [(FORWARD_TO, header.clone())],
            Body::from_stream(once(forwarding)),
        )
            .into_response(),
    )
}

async fn send(state: &ApiState, id: ChunkId, target: &str) -> Result<(), ForwardError> {
    let node = &state.node;
    let (client, address) = Box::pin(reach(node, id, target)).await?;
    let reader = node
        .open(id.into(), |reader| reader)
        .await?
        .ok_or(ForwardError::Gone)?;
    let size = reader.size();
    let content = stream(Arc::clone(node), id, reader, state.lane(Some(size), PART));
    let content = node.traffic().forward(content).map_err(ChunkError::from)?;
    let chunk = NodeClient::on_node(&id.to_string(), target);
    Ok(Box::pin(client.put_stream(&address, &chunk, size, content)).await?)
}

/// Returns the client and the address with which this node may send a chunk to another one.
async fn reach(node: &Node, id: ChunkId, target: &str) -> Result<(NodeClient, String), ForwardError> {
    let links = node.links();
    let permission = wire::IssueTicketsRequest {
        operation: "forward".to_owned(),
        chunks: vec![wire::ChunkOnNode {
            chunk_id: id.to_string(),
            node_id: target.to_owned(),
            ..wire::ChunkOnNode::default()
        }],
        ..wire::IssueTicketsRequest::default()
    };
    let lookup = wire::GetNodeRequest {
        node_id: target.to_owned(),
    };
    let coordinators = &links.coordinators;
    let (issued, known) = tokio::try_join!(
        biased;
        coordinators.call(permission, |mut client, request| async move {
            client.issue_tickets(request).await
        }),
        coordinators.call(lookup, |mut client, request| async move { client.get_node(request).await }),
    )?;
    let address = known.node.and_then(|known| known.addresses.into_iter().next());
    let address = address.ok_or(ForwardError::NoAddress)?;
    Ok((links.nodes.with_issued(&issued, 0)?, address))
}
