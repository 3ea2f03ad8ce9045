//! The leader's address, which both APIs send with every response. Clients that use it save one hop.

use axum::http::{HeaderName, HeaderValue, Response};
use zephyrfs_service::Service;

/// Adds the address of the leader's gRPC API to a response, in the header `name`. Does nothing if there is no leader or
/// it has not announced an address.
pub fn add_leader<B>(mut response: Response<B>, name: HeaderName, service: &Service) -> Response<B> {
    // An address that is no valid header value is unusable anyway.
    let address = service.cluster.leader_address();
    if let Some(Ok(address)) = address.map(|address| HeaderValue::from_str(&address)) {
        response.headers_mut().insert(name, address);
    }
    response
}
