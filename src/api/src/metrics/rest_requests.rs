//! Middleware that counts REST requests and measures their duration. It covers the whole router, including requests
//! without a matching route.

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use zephyrfs_runtime::clock;

use super::Metrics;
use super::labels::{self, Api};

/// Counts a request by its route and measures its duration. For `axum::middleware::from_fn_with_state`.
pub async fn count_rest_request(State(metrics): State<Metrics>, request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let method = labels::rest_method(request.method(), route);
    let start = clock::now();
    let response = next.run(request).await;
    let took = Some(clock::since(start));
    metrics.request(Api::Rest, &method, response.status().as_str(), took);
    response
}
