//! Shards: sends them and their fingerprints, and assembles whole chunks for clients that know no shards.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_api_client::proofs::{CHALLENGE, Challenge};
use zephyrfs_api_client::shards::{SHARD, ShardPart};
use zephyrfs_coding::Shard;

use super::access::ticket_in;
use super::chunks::{stream, unreadable, with_length};
use super::error::ApiError;
use super::state::ApiState;
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::{ChunkReader, PART};
use crate::node::{ChunkError, Node, read_checked};
use crate::traffic::visit_of;

/// Returns the shard that a request asks for; `None` if it wants the whole chunk.
pub(super) fn requested(headers: &HeaderMap) -> Result<Option<Shard>, ApiError> {
    let parse = |name: &[u8]| String::from_utf8_lossy(name).parse();
    let shard = headers.get(SHARD).map(|name| parse(name.as_bytes())).transpose();
    shard.map_err(|error| ApiError::new(StatusCode::BAD_REQUEST, &error))
}

/// Returns the length of a shard.
pub(super) async fn head(node: &Node, id: ChunkId, shard: Shard) -> Result<Response, ApiError> {
    let size = node
        .open(CopyName::of_shard(id, shard), |reader| reader.size())
        .await?;
    let response = with_length(Body::empty(), size.ok_or_else(ApiError::not_found)?);
    Ok(([(SHARD, shard.to_string())], response).into_response())
}

/// Returns the stored bytes of a shard, or their fingerprint. Nothing is computed from a whole copy, so a verifier sees the file.
pub(super) async fn get(
    state: &ApiState,
    (id, shard): (ChunkId, Shard),
    headers: &HeaderMap,
    is_proof: bool,
) -> Result<Response, ApiError> {
    let node = &state.node;
    let name = CopyName::of_shard(id, shard);
    let opened = node.open(name, move |reader: ChunkReader| {
        if is_proof {
            reader.forget_cached().map(|()| reader)
        } else {
            Ok(reader)
        }
    });
    let Some(reader) = opened.await? else {
        return Err(not_found(node, id).await);
    };
    let reader = reader.map_err(|error| unreadable(node, id, &error))?;
    let seed = headers
        .get(CHALLENGE)
        .and_then(|seed| Challenge::parse(seed.to_str().ok()?));
    let response = if let Some(seed) = seed {
        let computed = node
            .on_disks(move |_| read_checked(reader, ShardPart::Fingerprint(seed)))
            .await?;
        let fingerprint = computed.map_err(|error| unreadable(node, id, &error))?;
        let length = fingerprint.len() as u64;
        with_length(fingerprint.into(), length)
    } else {
        let size = reader.size();
        let parts = stream(Arc::clone(node), id, reader, state.lane(Some(size), PART));
        with_length(Body::from_stream(parts), size)
    };
    Ok(([(SHARD, shard.to_string())], response).into_response())
}

/// Returns the refusal of a file that the node lacks. It names the node's shard, which the coordinator may not know.
pub(super) async fn not_found(node: &Node, id: ChunkId) -> ApiError {
    match node.shard_of(id).await {
        Ok(Some(shard)) => ApiError::only_shard(shard, None),
        Ok(None) => ApiError::not_found(),
        Err(error) => error.into(),
    }
}

/// An assembled chunk. It counts against the limit until it is sent.
struct Assembled {
    content: Vec<u8>,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Assembled {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

/// Returns a chunk of which the node has no whole copy. The headers go out at once, because clients soon ask another node otherwise.
///
/// A verifier gets nothing: content from other nodes says nothing about this one.
pub(super) async fn assemble(
    node: &Arc<Node>,
    id: ChunkId,
    headers: &HeaderMap,
    is_proof: bool,
) -> Result<Response, ApiError> {
    let Some(shard) = node.shard_of(id).await?.filter(|_| !is_proof) else {
        return Err(not_found(node, id).await);
    };
    let size = node
        .open(CopyName::of_shard(id, shard), |reader| reader.chunk_size())
        .await?;
    let size = size.ok_or_else(ApiError::not_found)?;
    let ticket = ticket_in(headers).unwrap_or_default();
    let prepared = Arc::clone(node).prepare_assembly((id, size), ticket, visit_of(headers));
    let assembling = match Box::pin(prepared).await {
        Ok(assembling) => assembling,
        Err(error @ (ChunkError::NoSource(_) | ChunkError::Traffic(_))) => {
            return Err(ApiError::only_shard(shard, Some(&error)));
        }
        Err(error) => return Err(error.into()),
    };
    let node = Arc::clone(node);
    let parts =
        stream::once(Box::pin(assembling))
            .map_ok(move |(content, memory)| {
                node.metrics().sent(size);
                node.metrics().assembled.inc();
                let content = Bytes::from_owner(Assembled {
                    content,
                    _memory: memory,
                });
                let starts = (0..content.len()).step_by(PART);
                stream::iter(starts.map(move |start| {
                    Ok::<_, io::Error>(content.slice(start..content.len().min(start + PART)))
                }))
            })
            .map_err(move |error| {
                tracing::debug!(%error, chunk_id = %id, "Cannot assemble a chunk for a client");
                io::Error::other(error)
            })
            .try_flatten();
    Ok(with_length(Body::from_stream(parts), size))
}
