//! Connects the trace of a request with its headers, for both APIs.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use zephyrfs_trace::{RequestId, Trace};

/// Header that identifies a request in the logs of proxies, clients and the coordinator.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Starts the trace of a request.
pub(crate) fn start_trace(headers: &HeaderMap) -> Trace {
    let id = headers.get(REQUEST_ID);
    Trace::new(id.and_then(|id| RequestId::from_client(id.as_bytes())))
}

/// Adds the id of the request to the headers of its response. A request without one gets one only if it is needed: for an error,
/// or because a log line contains it.
pub(crate) fn add_request_id(headers: &mut HeaderMap, trace: &Trace, is_error: bool) {
    let id = if is_error {
        Some(trace.id())
    } else {
        trace.known_id()
    };
    // Ids are printable ASCII, so they are valid values.
    if let Some(Ok(id)) = id.map(|id| HeaderValue::from_str(id.as_str())) {
        headers.insert(REQUEST_ID, id);
    }
}
