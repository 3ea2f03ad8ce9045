//! Chunks: store, read, look for and delete them.

use std::io;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::ok;
use futures::stream::{once, try_unfold};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use http_range_header::{EndPosition, StartPosition, parse_range_header};
use tokio::time::timeout;
use zephyrfs_agent::Storage as _;
use zephyrfs_api_client::proofs::{CHALLENGE, Challenge, PROVEN_RANGE, ProvenRange, Tree, TreeBuilder};
use zephyrfs_api_client::{READER_VERIFIES, RECEIPT, RECEIVED_BYTES, RESTING, VOUCHER};
use zephyrfs_runtime::direct::Block;

use super::error::ApiError;
use super::forwarding::forward;
use super::shards;
use super::state::{ApiState, Lane, SMALL_PART};
use crate::chunk_id::ChunkId;
use crate::disk::{ChunkReader, PART, RangeReader};
use crate::node::{Confirmation, Node};

/// Time without data after which an upload fails. A client that has lost its network never closes its connection.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(120);

/// Each part of an upload costs a change of threads and a wait for the disk.
const WRITTEN_PART: usize = 1 << 20;

/// The same holds for a whole chunk that is sent.
const SENT_PART: usize = 512 << 10;

/// Two usual leaves, which a range of 16 KiB needs.
const SHORT_RANGE: u64 = 32 << 10;

/// Stores the body. The response comes when it is durable, and the coordinator knows it or the client gets a voucher.
pub(super) async fn put(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let id: ChunkId = id.parse()?;
    let size = headers.get(header::CONTENT_LENGTH);
    let size = size.and_then(|size| size.to_str().ok()?.parse().ok());
    let (lane, upload) = (state.lane(size, WRITTEN_PART), state.begin_upload(id));
    let content = pin!(until_silent(body).inspect_ok(|part| upload.add(part.len())));
    let confirmation = Confirmation::of(headers.contains_key(VOUCHER));
    let voucher = state
        .node
        .store(id, size, lane.part, content, confirmation)
        .await?;
    let voucher = voucher.map(|voucher| [(VOUCHER, voucher)]);
    let receipt = if headers.contains_key(RECEIPT) {
        Some([(RECEIPT, state.gate.receipt(&headers, &id.to_string()).await?)])
    } else {
        None
    };
    let response = forward(&state, id, &headers).unwrap_or_else(|| "chunk stored\n".into_response());
    Ok((StatusCode::CREATED, receipt, voucher, response).into_response())
}

fn until_silent(body: Body) -> impl Stream<Item = io::Result<Bytes>> {
    try_unfold(body.into_data_stream(), |mut parts| async move {
        let part = timeout(MAX_SILENCE, parts.try_next())
            .await?
            .map_err(io::Error::other)?;
        Ok(part.map(|part| (part, parts)))
    })
}

/// Stores a chunk that the node has already. Clients ask this before they send a large one.
pub(super) async fn confirm(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    if state.node.confirm(id.parse()?).await? {
        Ok("chunk stored\n".into_response())
    } else {
        Err(ApiError::not_found())
    }
}

/// Returns the size of a chunk, and the progress of its uploads; or only whether the node rests.
pub(super) async fn head(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let id: ChunkId = id.parse()?;
    if headers.contains_key(RESTING) {
        let answer = state.node.is_resting().to_string();
        return Ok((StatusCode::NO_CONTENT, [(RESTING, answer)]).into_response());
    }
    if let Some(shard) = shards::requested(&headers)? {
        return shards::head(&state.node, id, shard).await;
    }
    let received = [(RECEIVED_BYTES, state.received(id))];
    let size = state.node.open(id.into(), |reader| reader.size()).await?;
    let response = size.map(|size| with_length(Body::empty(), size));
    Ok((received, response.ok_or_else(ApiError::not_found)).into_response())
}

/// Returns a chunk, or a part of it. Damaged content is never sent completely, unless the reader says that it verifies.
pub(super) async fn get(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let id: ChunkId = id.parse()?;
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let range = text(header::RANGE.as_str());
    let is_whole = range.is_none();
    let is_proof = text(CHALLENGE).is_some() || text(header::CACHE_CONTROL.as_str()) == Some("no-cache");
    if let Some(shard) = shards::requested(&headers)? {
        return shards::get(&state, (id, shard), &headers, is_proof).await;
    }
    let reader_verifies = headers.contains_key(READER_VERIFIES) && !is_proof;
    let proven = text(PROVEN_RANGE).and_then(ProvenRange::parse);
    let short = proven.as_ref().filter(|_| reader_verifies);
    let short = short.and_then(|range| ShortRange::of(&state, id, range));
    let open = move |reader: ChunkReader| {
        if is_proof && let Err(error) = reader.forget_cached() {
            return Begun::Chunk(Opened::Content(Err(error)));
        }
        match &short {
            Some(short) if short.range.chunk_size() == reader.size() => {
                Begun::Range(short.range.clone(), short.read(reader))
            }
            Some(_) | None => Begun::Chunk(Opened::of(reader, is_whole)),
        }
    };
    let Some(begun) = state.node.open(id.into(), open).await? else {
        return shards::assemble(&state.node, id, &headers, is_proof).await;
    };
    let reader = match begun {
        Begun::Range(range, body) => {
            let body = body.map_err(|error| unreadable(&state.node, id, &error))?;
            state.node.metrics().sent(range.bytes().end - range.bytes().start);
            let length = body.len() as u64;
            let response = with_length(body.into(), length);
            return Ok(([(PROVEN_RANGE, range.to_string())], response).into_response());
        }
        Begun::Chunk(Opened::Reader(reader)) => reader,
        Begun::Chunk(Opened::Content(content)) => {
            let content = whole(&state.node, id, content)?;
            let size = content.len() as u64;

            return Ok(with_length(content.into(), size));
        }
    };
    let size = reader.size();
    // A caller that expects another size gets the whole chunk, and judges that.
    if let Some(proven) = proven
        && proven.chunk_size() == size
    {
        let challenge = text(CHALLENGE).and_then(Challenge::parse);
        return with_proof(&state, id, reader, &proven, challenge, reader_verifies).await;
    }
    let lane = state.lane(Some(size), SENT_PART);
    match range.map_or(Requested::Whole, |range| requested_range(range, size)) {
        Requested::Whole if reader_verifies => {
            let parts = stream(state.node, id, reader.unchecked(0..size), lane);
            Ok(with_length(Body::from_stream(parts), size))
        }
        Requested::Whole => Ok(with_length(
            Body::from_stream(stream(state.node, id, reader, lane)),
            size,
        )),
        Requested::Part(range) => part(&state.node, id, reader, range, lane).await,
        Requested::Nothing => {
            // The file may be shorter than the chunk.
            restrict(&state.node, id, reader, 0..0).await?;
            let length = [(header::CONTENT_RANGE, format!("bytes */{size}"))];
            Ok((StatusCode::RANGE_NOT_SATISFIABLE, length).into_response())
        }
    }
}

/// What the thread that opens a chunk has done with it.
enum Begun {
    Chunk(Opened),
    /// The body for a [`ShortRange`].
    Range(ProvenRange, io::Result<Vec<u8>>),
}

/// A few leaves whose proof is known, for a reader that verifies. They are read at once, like a small chunk.
struct ShortRange {
    range: ProvenRange,
    proof: Vec<u8>,
}

impl ShortRange {
    fn of(state: &ApiState, id: ChunkId, range: &ProvenRange) -> Option<Self> {
        if range.bytes().end - range.bytes().start > SHORT_RANGE {
            return None;
        }
        let tree = state.trees.lock().get(id)?;
        Some(Self {
            proof: tree.proof(range)?,
            range: range.clone(),
        })
    }

    /// Returns the proof, followed by the leaves. It blocks.
    fn read(&self, reader: ChunkReader) -> io::Result<Vec<u8>> {
        let mut leaves = Block::new(SHORT_RANGE as usize);
        reader.unchecked(self.range.bytes()).read(&mut leaves)?;
        Ok([self.proof.as_slice(), &leaves].concat())
    }
}

/// A chunk to send. A small one is read at once, because changing threads costs more than reading it.
pub(super) enum Opened {
    Content(io::Result<Block>),
    Reader(ChunkReader),
}

impl Opened {
    pub(super) fn of(mut reader: ChunkReader, is_whole: bool) -> Self {
        if !is_whole || reader.size() > SMALL_PART as u64 {
            return Self::Reader(reader);
        }
        let mut content = Block::new(reader.size() as usize);
        Self::Content(reader.read(&mut content).map(|()| content))
    }
}

/// Returns a small chunk that is about to be sent.
pub(super) fn whole(node: &Node, id: ChunkId, content: io::Result<Block>) -> Result<Bytes, ApiError> {
    let content = content.map_err(|error| unreadable(node, id, &error))?;
    node.metrics().sent(content.len() as u64);
    Ok(Bytes::from_owner(content))
}

pub(super) fn unreadable(node: &Node, id: ChunkId, error: &io::Error) -> ApiError {
    node.suspect(id);
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error)
}

/// Deletes a chunk that no file needs.
pub(super) async fn delete(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    if state.node.delete_unneeded(id.parse()?).await? {
        Ok("chunk deleted\n".into_response())
    } else {
        Err(ApiError::not_found())
    }
}

/// Part of a chunk that a request names.
#[derive(Debug, PartialEq, Eq)]
enum Requested {
    Whole,
    Part(Range<u64>),
    /// It is outside of the chunk.
    Nothing,
}

/// Several ranges at once, and malformed ones, are ignored, as the standard permits.
fn requested_range(header: &str, size: u64) -> Requested {
    let Ok(parsed) = parse_range_header(header) else {
        return Requested::Whole;
    };
    let [range] = parsed.ranges[..] else {
        return Requested::Whole;
    };
    let start = match range.start {
        StartPosition::Index(start) => start,
        StartPosition::FromLast(_) if size == 0 => return Requested::Whole,
        StartPosition::FromLast(length) => size.saturating_sub(length),
    };
    let end = match range.end {
        EndPosition::Index(last) => last.saturating_add(1).min(size),
        EndPosition::LastByte => size,
    };
    if start < end {
        Requested::Part(start..end)
    } else {
        Requested::Nothing
    }
}

/// Checks a whole chunk, and returns a reader for a part of it.
async fn restrict(
    node: &Node,
    id: ChunkId,
    reader: ChunkReader,
    range: Range<u64>,
) -> Result<RangeReader, ApiError> {
    let checked = node.on_disks(move |_| reader.restrict(range)).await?;
    checked.map_err(|error| unreadable(node, id, &error))
}

async fn part(
    node: &Arc<Node>,
    id: ChunkId,
    reader: ChunkReader,
    range: Range<u64>,
    lane: Lane,
) -> Result<Response, ApiError> {
    let content_range = format!("bytes {}-{}/{}", range.start, range.end - 1, reader.size());
    let length = range.end - range.start;
    let body = stream(
        Arc::clone(node),
        id,
        restrict(node, id, reader, range).await?,
        lane,
    );
    let mut response = with_length(Body::from_stream(body), length);
    *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    if let Ok(value) = HeaderValue::try_from(content_range) {
        response.headers_mut().insert(header::CONTENT_RANGE, value);
    }
    Ok(response)
}

/// Returns a range with its proof, and the answer to a challenge.
async fn with_proof(
    state: &ApiState,
    id: ChunkId,
    reader: ChunkReader,
    range: &ProvenRange,
    challenge: Option<Challenge>,
    reader_verifies: bool,
) -> Result<Response, ApiError> {
    let node = &state.node;
    // A challenge is about the whole file as it is now.
    let known = state.trees.lock().get(id).filter(|_| challenge.is_none());
    let (reader, tree, answer) = match known {
        Some(tree) => (reader, tree, None),
        None => {
            let hasher = challenge.map(|challenge| Box::new(challenge.hasher_for(&node.id())));
            let examined = node.on_disks(move |_| examine(reader, hasher)).await?;
            examined.map_err(|error| unreadable(node, id, &error))?
        }
    };
    let wrong_size = || io::Error::new(io::ErrorKind::InvalidData, "the file has a wrong size");
    let proof = tree
        .proof(range)
        .ok_or_else(|| unreadable(node, id, &wrong_size()))?;
    // A proof depends on every leaf, so this also checks a new tree, and with it the whole file.
    let mut leaves = reader
        .leaves(range, &proof)
        .map_err(|error| unreadable(node, id, &error))?;
    if reader_verifies {
        leaves = leaves.unchecked();
    }
    // Audits choose their chunks at random, and would only displace the trees of readers.
    if challenge.is_none() {
        state.trees.lock().insert(id, tree);
    }

    let size = range.bytes().end - range.bytes().start;
    let length = proof.len() as u64 + size;
    let leaves = stream(
        Arc::clone(node),
        id,
        leaves,
        state.lane(Some(size), size.min(PART as u64) as usize),
    );
    let body = Body::from_stream(once(ok(Bytes::from(proof))).chain(leaves));
    let answer = answer.map(|answer| [(CHALLENGE, answer.to_string())]);
    Ok((
        [(PROVEN_RANGE, range.to_string())],
        answer,
        with_length(body, length),
    )
        .into_response())
}

/// Reads a whole chunk. Returns its tree, which is not checked yet, and the result of the hasher. It blocks.
fn examine(
    reader: ChunkReader,
    mut hasher: Option<Box<blake3::Hasher>>,
) -> io::Result<(ChunkReader, Arc<Tree>, Option<blake3::Hash>)> {
    let mut builder = TreeBuilder::new(reader.size());
    reader.visit_unchecked(|part| {
        builder.update(part);
        if let Some(hasher) = &mut hasher {
            hasher.update(part);
        }
    })?;
    Ok((
        reader,
        Arc::new(builder.finish()),
        hasher.map(|hasher| hasher.finalize()),
    ))
}

/// Reads parts of a chunk.
pub(super) trait Parts: Send + 'static {
    fn read(&mut self, part: &mut Block) -> io::Result<()>;
}

impl Parts for ChunkReader {
    fn read(&mut self, part: &mut Block) -> io::Result<()> {
        Self::read(self, part)
    }
}

impl Parts for RangeReader {
    fn read(&mut self, part: &mut Block) -> io::Result<()> {
        Self::read(self, part)
    }
}

/// Sends all parts. The memory for them is allocated here, because threads that only allocate keep too much of it.
pub(super) fn stream<R: Parts>(
    node: Arc<Node>,
    id: ChunkId,
    reader: R,
    lane: Lane,
) -> impl Stream<Item = io::Result<Bytes>> {
    try_unfold((node, reader, lane), move |(node, mut reader, lane)| async move {
        let mut part = Block::new(lane.part);
        let (read, part, reader) = node
            .on_disks(move |_| (reader.read(&mut part), part, reader))
            .await
            .map_err(io::Error::other)?;
        if let Err(error) = read {
            node.suspect(id);
            return Err(error);
        }
        node.metrics().sent(part.len() as u64);
        let is_end = part.is_empty();
        Ok((!is_end).then(|| (Bytes::from_owner(part), (node, reader, lane))))
    })
}

pub(super) fn with_length(body: Body, length: u64) -> Response {
    let headers = [
        (
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/octet-stream"),
        ),
        (header::CONTENT_LENGTH, HeaderValue::from(length)),
        (header::ACCEPT_RANGES, HeaderValue::from_static("bytes")),
    ];
    (headers, body).into_response()
}

#[cfg(test)]
mod tests {
    use super::{Requested, requested_range};

    #[test]
    fn ranges_follow_the_standard() {
        for (header, expected) in [
            ("bytes=0-0", Requested::Part(0..1)),
            ("bytes=2-", Requested::Part(2..10)),
            ("bytes=-3", Requested::Part(7..10)),
            ("bytes=5-99", Requested::Part(5..10)),
            ("bytes=-100", Requested::Part(0..10)),
            ("bytes=0-18446744073709551615", Requested::Part(0..10)),
            ("bytes=0-1,50-60", Requested::Whole),
            ("bytes=0-5,2-7", Requested::Whole),
            ("bytes=10-", Requested::Nothing),
            ("bytes=0-1,4-5", Requested::Whole),
            ("lines=1-2", Requested::Whole),
            ("bytes=x", Requested::Whole),
        ] {
            assert_eq!(requested_range(header, 10), expected, "{header}");
        }
        assert_eq!(requested_range("bytes=0-", 0), Requested::Nothing);
        assert_eq!(requested_range("bytes=-1", 0), Requested::Whole);
    }
}
