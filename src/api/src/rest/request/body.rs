//! Reads request bodies, with limits on their size, their duration, and the memory of all bodies together.

use std::pin::pin;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};
use zephyrfs_operations::{Flag, Operation, PREFIX};
use zephyrfs_runtime::text;
use zephyrfs_service::{Scope, ServiceError};
use zephyrfs_trace::{Stage, StageTimer};

use super::deadline::Deadline;
use super::json;
use crate::block_buffer::BlockBuffer;
use crate::memory::{Reservation, SMALL_BODY, max_entries};
use crate::rest::api_error::ApiError;
use crate::rest::state::RestState;

/// Part of a body that the audit log may show, in bytes.
const MAX_DESCRIBED: usize = 500;

/// The complete body of a request.
#[derive(Clone)]
struct Received(Bytes);

/// Middleware that checks the parameters of each request, and reads and checks its body, also if its route takes none.
pub(in crate::rest) async fn receive(
    State(state): State<RestState>,
    request: Request,
) -> Result<Request, ApiError> {
    let (mut parts, body) = request.into_parts();
    let operation = *parts
        .extensions
        .get::<Operation>()
        .ok_or(ServiceError::Internal)?;
    // The status page and the probe have no parameters, and other programs add theirs to these addresses.
    if parts.method.is_safe() && operation.permission.is_nothing() && !parts.uri.path().starts_with(PREFIX) {
        return Ok(Request::from_parts(parts, body));
    }
    state.routes.check_head(&parts)?;
    if parts.method.is_safe() && body.is_end_stream() {
        return Ok(Request::from_parts(parts, body));
    }
    let Deadline(deadline) = Deadline::of(&parts, &state);
    let announced = body.size_hint().exact().unwrap_or(0);
    if announced > state.max_body_size as u64 {
        return Err(too_large(state.max_body_size));
    }
    let reservation = parts
        .extensions
        .get::<Arc<Reservation>>()
        .ok_or(ServiceError::Internal)?;
    let receiving = StageTimer::start(Stage::RequestBody);
    let bytes = read_all(body, state.max_body_size, reservation, deadline.into()).await?;
    drop(receiving);
    // The parser reports a wrong encoding.
    if let Ok(text) = text::decode(&bytes) {
        state
            .routes
            .check_body(&parts, &text, max_entries(text.len() as u64))?;
    }
    parts.extensions.insert(Received(bytes));
    Ok(Request::from_parts(parts, Body::empty()))
}

/// Parses the body as a second type. `None` if it is invalid, which [`parse`] reports.
pub(in crate::rest) fn peek<T: DeserializeOwned>(parts: &Parts) -> Option<T> {
    let Received(bytes) = parts.extensions.get()?;
    json::read(bytes).ok()
}

/// Parses the received body. `None` if it is empty.
pub(super) fn parse<T: DeserializeOwned>(parts: &mut Parts) -> Result<Option<T>, ApiError> {
    take_json(parts)?.map(|bytes| json::read(&bytes)).transpose()
}

/// Takes the received body, and adds it to the audit log. `None` if it is empty.
fn take_json(parts: &mut Parts) -> Result<Option<Bytes>, ApiError> {
    let Received(bytes) = parts.extensions.remove().ok_or(ServiceError::Internal)?;
    if bytes.is_empty() {
        return Ok(None);
    }
    require_json(&parts.headers)?;
    let operation = parts.extensions.get::<Operation>();
    let is_secret = operation.is_some_and(|operation| operation.has(Flag::SecretBody));
    if !is_secret && let Some(scope) = parts.extensions.get::<Scope>() {
        scope.describe(format_args!(
            "{}",
            String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_DESCRIBED)])
        ));
    }
    Ok(Some(bytes))
}

async fn read_all(
    body: Body,
    max_size: usize,
    reservation: &Reservation,
    deadline: Instant,
) -> Result<Bytes, ApiError> {
    let mut body = pin!(body);
    let mut bytes = BlockBuffer::default();
    let mut reserved = 0;
    loop {
        let frame = match timeout_at(deadline, body.frame()).await {
            Err(_) => return Err(too_slow()),
            Ok(None) => return Ok(bytes.into_bytes()),
            Ok(Some(Err(error))) => return Err(ApiError::invalid(format!("body: ends early: {error}"))),
            Ok(Some(Ok(frame))) => frame,
        };
        // Ignore trailers.
        let Ok(data) = frame.into_data() else { continue };
        let length = bytes.len() + data.len();
        if length > max_size {
            return Err(too_large(max_size));
        }
        // Small requests, such as heartbeats, succeed regardless of others.
        if length > SMALL_BODY {
            reservation.grow(length - reserved)?;
            reserved = length;
        }
        bytes.extend_from_slice(&data);
    }
}

/// Rejects a body that is not declared as JSON. Web pages must declare it: a browser asks for permission before it sends JSON
/// to another site, but not before it sends a body without a type.
fn require_json(headers: &HeaderMap) -> Result<(), ApiError> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else {
        if !headers.contains_key(header::ORIGIN) {
            return Ok(());
        }
        return Err(unsupported(
            "the Content-Type header is missing; send application/json",
        ));
    };
    let text = value.to_str().unwrap_or_default();
    let essence = text.split(';').next().unwrap_or_default().trim();
    let is_json = essence.eq_ignore_ascii_case("application/json")
        || essence.split_once('/').is_some_and(|(kind, form)| {
            kind.eq_ignore_ascii_case("application") && form.to_ascii_lowercase().ends_with("+json")
        });
    if is_json {
        Ok(())
    } else {
        Err(unsupported(format!(
            "the body is {text:?}; send application/json"
        )))
    }
}

fn unsupported(details: impl Into<String>) -> ApiError {
    ApiError::new(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "unsupported media type",
        details,
    )
}

fn too_large(max: usize) -> ApiError {
    let details = format!("body: must be at most {max} bytes long (limits.max_body_size)");
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "request too large", details)
}

fn too_slow() -> ApiError {
    let details = "the body did not arrive in time (Request-Timeout or limits.request_timeout)";
    ApiError::new(StatusCode::REQUEST_TIMEOUT, "request timeout", details)
}
