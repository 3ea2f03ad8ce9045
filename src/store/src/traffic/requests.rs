//! Applies the owner's limits to all requests that cross the line.

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use futures::TryStreamExt as _;
use percent_encoding::percent_decode_str;
use zephyrfs_api_client::Visit;
use zephyrfs_api_client::proofs::{CHALLENGE, PROVEN_RANGE, ProvenRange};
use zephyrfs_api_client::shards::SHARD;
use zephyrfs_coding::Shard;
use zephyrfs_server::http::Direct;
use zephyrfs_tls::ClientInfo;

use super::visitors::{ShareUsedUp, visit_of};
use super::{Allowance, Direction, Flow, OutOfTraffic, Queue};
use crate::chunk_id::ChunkId;
use crate::node::{MAX_DOWNLOADED, Node};

/// Clients neither wait for this status nor blame the copy, and verifiers report the node as unreachable.
const BANDWIDTH_LIMIT_EXCEEDED: u16 = 509;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Read(ChunkId),
    Write,
    /// Reads or writes. After a refusal, clients send single requests.
    Batch,
    /// A client asks to count a copy that exists already.
    Confirmation,
    /// A client measures the line before an upload, so it should meet the limits.
    Probe,
    Other,
}

impl Kind {
    fn of(request: &Request) -> Self {
        let Some(name) = request.uri().path().strip_prefix("/chunks/") else {
            return Self::Other;
        };
        match *request.method() {
            Method::GET => percent_decode_str(name)
                .decode_utf8_lossy()
                .parse()
                .map_or(Self::Other, Self::Read),
            Method::PUT => Self::Write,
            Method::POST if name == "batch" => Self::Batch,
            Method::POST => Self::Confirmation,
            Method::OPTIONS => Self::Probe,
            _ => Self::Other,
        }
    }

    /// Returns the worst allowance at which such a request may be served.
    const fn worst_allowance(self) -> Allowance {
        match self {
            Self::Write | Self::Batch | Self::Probe => Allowance::Available,
            Self::Read(_) | Self::Confirmation => Allowance::Reserve,
            Self::Other => Allowance::Exhausted,
        }
    }

    fn refuse(self, error: &dyn Display) -> Response {
        let status = match (self, StatusCode::from_u16(BANDWIDTH_LIMIT_EXCEEDED)) {
            (Self::Read(_), Ok(status)) => status,
            _ => StatusCode::INSUFFICIENT_STORAGE,
        };
        (status, format!("{error}\n")).into_response()
    }
}

/// Counts, paces and refuses the requests of all routes.
pub(crate) fn limit_requests(app: Router, node: Arc<Node>) -> Router {
    app.layer(from_fn_with_state(node, limit))
}

async fn limit(State(node): State<Arc<Node>>, mut request: Request, next: Next) -> Response {
    let traffic = node.traffic();
    let client = request.extensions().get::<ClientInfo>();
    let ip = client
        .and_then(|client| client.address)
        .map(|address| address.ip());
    if is_direct(&request) && ip.is_some_and(|ip| traffic.is_in_lan(ip)) {
        return next.run(request).await;
    }
    let kind = Kind::of(&request);
    let queue = if request.headers().contains_key(CHALLENGE) {
        Queue::Challenges(ip)
    } else {
        Queue::Client(ip)
    };
    if matches!(kind, Kind::Write | Kind::Batch | Kind::Probe) {
        request = request.map(|body| {
            let parts = body.into_data_stream();
            Body::from_stream(traffic.pace(Direction::Received, queue.clone(), kind.worst_allowance(), parts))
        });
    }
    let visit = visit_of(request.headers()).filter(|_| matches!(kind, Kind::Read(_)));
    let responded = match visit {
        Some(visit) => respond_to_visitor(&node, visit, request, next)
            .await
            .map_err(|error| kind.refuse(&error)),
        None => respond(&node, kind, ip, request, next)
            .await
            .map_err(|error| kind.refuse(&error)),
    };
    let mut response = responded.unwrap_or_else(|refusal| refusal);

    let size = response.body().size_hint().exact();
    let has_chunks =
        matches!(kind, Kind::Read(_) | Kind::Batch | Kind::Probe) && response.status().is_success();
    let sent = size.filter(|_| !has_chunks).unwrap_or_default();
    traffic.note_requests(1, Flow { sent, received: 0 });
    if !has_chunks {
        return response;
    }
    if let Some(size) = size {
        response.headers_mut().insert(header::CONTENT_LENGTH, size.into());
    }
    let worst = if visit.is_some() {
        Allowance::Available
    } else {
        Allowance::Reserve
    };
    response.map(|body| {
        let parts = body.into_data_stream();
        Body::from_stream(traffic.pace(Direction::Sent, queue, worst, parts))
    })
}

async fn respond_to_visitor(
    node: &Node,
    visit: Visit,
    request: Request,
    next: Next,
) -> Result<Response, ShareUsedUp> {
    let response = next.run(request).await;
    if !response.status().is_success() {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let stated = head.headers.get(header::CONTENT_LENGTH);
    let stated = stated.and_then(|length| length.to_str().ok()?.parse().ok());
    // A response without a length cannot be counted in advance.
    let size = stated.or(body.size_hint().exact()).ok_or(ShareUsedUp)?;
    let mut claim = node.traffic().claim_for_visitor(visit, size)?;
    head.headers.insert(header::CONTENT_LENGTH, size.into());
    let parts = body.into_data_stream().map_ok(move |part| {
        claim.note_sent(part.len());
        part
    });
    Ok(Response::from_parts(head, Body::from_stream(parts)))
}

async fn respond(
    node: &Node,
    kind: Kind,
    ip: Option<IpAddr>,
    request: Request,
    next: Next,
) -> Result<Response, OutOfTraffic> {
    node.traffic().require(kind.worst_allowance())?;
    let response = next.run(request).await;
    match kind {
        // Only now is the caller known to be authorized, and the chunk to exist.
        Kind::Read(id) if response.status().is_success() && !may_be_audit(response.headers()) => {
            let shard = response
                .headers()
                .get(SHARD)
                .and_then(|name| name.to_str().ok()?.parse().ok());
            node.may_send(id, shard.map_or(1, Shard::data), ip).await?;
        }
        // The upload may have been cut off, and its client would look for the fault in its own file.
        Kind::Write if response.status() == StatusCode::BAD_REQUEST => {
            node.traffic().require(kind.worst_allowance())?;
        }
        _ => {}
    }
    Ok(response)
}

/// Returns true for a response with the answer to a challenge and one leaf, or with a chunk that audits read whole.
fn may_be_audit(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    if let Some(range) = text(PROVEN_RANGE).and_then(ProvenRange::parse) {
        let start = range.bytes().start;
        let first_leaf = ProvenRange::around(start..start + 1, range.chunk_size());
        return headers.contains_key(CHALLENGE) && first_leaf == Some(range);
    }
    let length = text(header::CONTENT_LENGTH.as_str()).and_then(|length| length.parse::<u64>().ok());
    !headers.contains_key(header::CONTENT_RANGE) && length.is_some_and(|length| length <= MAX_DOWNLOADED)
}

/// Returns false if a relay or a proxy stands between the client and this node.
fn is_direct(request: &Request) -> bool {
    let headers = request.headers();
    request.extensions().get::<Direct>().is_some()
        && !headers.contains_key(header::FORWARDED)
        && !headers.contains_key("x-forwarded-for")
}
