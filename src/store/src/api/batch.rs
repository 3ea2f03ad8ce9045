//! Many small chunks in one request. Each is authorized, verified and answered as if it came alone.

use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use zephyrfs_proto::batch::{self, Item, MAX_CHUNK, MAX_ITEMS, MAX_MESSAGE, Reply};
use zephyrfs_tls::{ChunkOperation, ClientInfo};

use super::access::Denied;
use super::chunks::{Opened, whole};
use super::error::ApiError;
use super::shards::not_found;
use super::state::ApiState;
use crate::chunk_id::ChunkId;
use crate::node::Confirmation;
use crate::traffic::visit_of;

/// Time for the body to arrive. Clients on slow lines send single chunks.
const READ_TIME: Duration = Duration::from_secs(10);

#[derive(serde::Deserialize)]
pub(super) struct Size {
    chunks: u8,
}

/// The body of a response. It counts against the limit until it is sent.
struct Replies {
    encoded: Vec<u8>,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Replies {
    fn as_ref(&self) -> &[u8] {
        &self.encoded
    }
}

/// A permitted item, and its position in the batch.
struct Permitted {
    at: usize,
    id: ChunkId,
    headers: HeaderMap,
    item: Item,
}

type Outcomes = Vec<(usize, Result<Reply, ApiError>)>;

fn reply(status: StatusCode, body: impl Into<Bytes>) -> Reply {
    Reply {
        status: status.as_u16().into(),
        body: body.into(),
        voucher: String::new(),
    }
}

pub(super) async fn post(
    State(state): State<ApiState>,
    Query(Size { chunks }): Query<Size>,
    request: Request,
) -> Result<Bytes, ApiError> {
    let ((head, body), count) = (request.into_parts(), usize::from(chunks));
    state.check_named_node(&head.uri)?;
    let invalid = || {
        ApiError::new(
            StatusCode::BAD_REQUEST,
            &format!(
                "expected as many items as `chunks` says: 1 to {MAX_ITEMS}, each with at most {MAX_CHUNK} bytes"
            ),
        )
    };
    if !(1..=MAX_ITEMS).contains(&count) {
        return Err(invalid());
    }
    let room = state.room_for_batch(chunks.into()).ok_or_else(|| {
        ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "too many batches are in progress; send single chunks",
        )
    })?;
    let body = timeout(READ_TIME, to_bytes(body, count * MAX_MESSAGE))
        .await
        .map_err(|_| {
            ApiError::new(
                StatusCode::REQUEST_TIMEOUT,
                "the batch arrives too slowly; send single chunks",
            )
        })?;
    let items = body
        .ok()
        .and_then(|body| batch::decode(body, count))
        .ok_or_else(invalid)?;
    let (mut outcomes, mut reads, mut writes) = (Outcomes::new(), Vec::new(), Vec::new());
    // In turn, so that one answer of the coordinator serves all, and a guesser gains nothing from a batch.
    for (at, item) in items.into_iter().enumerate() {
        match permit(&state, head.extensions.get(), at, item).await {
            Ok(permitted) if permitted.item.content.is_some() => writes.push(permitted),
            Ok(permitted) => reads.push(permitted),
            // Each further item would wait for a coordinator too.
            Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE => return Err(error),
            Err(error) => outcomes.push((at, Err(error))),
        }
    }
    if !writes.is_empty() {
        outcomes.extend(write(&state, writes).await?);
    }
    if !reads.is_empty() {
        outcomes.extend(read(&state, reads).await?);
    }
    outcomes.sort_by_key(|(at, _)| *at);
    let replies = outcomes
        .into_iter()
        .map(|(_, outcome)| outcome.unwrap_or_else(|error| reply(error.status, error.reason)));
    Ok(Bytes::from_owner(Replies {
        encoded: batch::encode(&replies.collect::<Vec<_>>()),
        _room: room,
    }))
}

async fn permit(
    state: &ApiState,
    client: Option<&ClientInfo>,
    at: usize,
    item: Item,
) -> Result<Permitted, ApiError> {
    let (id, mut headers) = (item.chunk_id.parse()?, HeaderMap::new());
    if !item.authorization.is_empty() {
        headers.insert(
            header::AUTHORIZATION,
            HeaderValue::from_bytes(&item.authorization).map_err(|_| Denied::Unknown)?,
        );
    }
    let operation = match &item.content {
        Some(content) if content.len() > MAX_CHUNK => return Err(too_large()),
        Some(content) => {
            headers.insert(header::CONTENT_LENGTH, content.len().into());
            ChunkOperation::Write
        }
        // Only single reads are counted for visitors, and clients repeat this one as such.
        None if visit_of(&headers).is_some() => return Err(too_large()),
        None => ChunkOperation::Read,
    };
    state
        .gate
        .check(client, &headers, Some(operation), &item.chunk_id)
        .await?;
    Ok(Permitted {
        at,
        id,
        headers,
        item,
    })
}

async fn write(state: &ApiState, items: Vec<Permitted>) -> Result<Outcomes, ApiError> {
    let chunks = items.iter().map(|Permitted { id, item, .. }| {
        let content = item.content.clone().unwrap_or_default();
        (*id, content, Confirmation::of(item.wants_voucher))
    });
    let stored = state.node.store_all(chunks.collect()).await?;
    let outcomes = items.into_iter().zip(stored).map(|(one, stored)| async move {
        let answer = async {
            let voucher = stored?.unwrap_or_default();
            let mut receipt = String::new();
            if one.item.wants_receipt {
                receipt = state.gate.receipt(&one.headers, &one.item.chunk_id).await?;
            }
            Ok(Reply {
                voucher,
                ..reply(StatusCode::CREATED, receipt)
            })
        };
        (one.at, answer.await)
    });
    Ok(join_all(outcomes).await)
}

async fn read(state: &ApiState, items: Vec<Permitted>) -> Result<Outcomes, ApiError> {
    let ids = items.iter().map(|one| one.id.into()).collect();
    let opened = state
        .node
        .open_all(ids, |reader| Opened::of(reader, true))
        .await?;
    let mut outcomes = Outcomes::new();
    for (Permitted { at, id, .. }, opened) in items.into_iter().zip(opened) {
        let content = match opened {
            Ok(Some(Opened::Content(content))) => whole(&state.node, id, content),
            Ok(Some(Opened::Reader(_))) => Err(too_large()),
            Ok(None) => match not_found(&state.node, id).await {
                // Only a response of its own has a header for the shard.
                refusal if refusal.only_shard.is_some() => Err(too_large()),
                refusal => Err(refusal),
            },
            Err(error) => Err(error.into()),
        };
        outcomes.push((at, content.map(|content| reply(StatusCode::OK, content))));
    }
    Ok(outcomes)
}

fn too_large() -> ApiError {
    ApiError::new(
        StatusCode::PAYLOAD_TOO_LARGE,
        "the chunk is too large for a batch",
    )
}
