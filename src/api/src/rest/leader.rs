//! The response header with the leader's address.

use axum::extract::{Request, State};
use axum::http::HeaderName;
use axum::middleware::Next;
use axum::response::Response;

use super::state::RestState;
use crate::leader::add_leader;

/// Header with the address of the leader's gRPC API.
pub(super) const LEADER: HeaderName = HeaderName::from_static("x-leader");

/// Middleware that adds the leader's address to every response. The address is looked up after the request, which may
/// have waited for a new leader.
pub(super) async fn add_leader_header(
    State(state): State<RestState>,
    request: Request,
    next: Next,
) -> Response {
    add_leader(next.run(request).await, LEADER, &state.service)
}
