//! Errors for requests that match no route.

use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::api_error::ApiError;

/// Maximum length of path and query in bytes. The longest useful query is a list of excluded node ids.
const MAX_TARGET_LENGTH: usize = 32 << 10;

/// Returns the error for an unknown path. Clients recognize an older coordinator by its name, so no other error may have it.
pub(super) async fn unknown_route(uri: Uri) -> ApiError {
    let details = format!("there is no resource at {}; see /docs", uri.path());
    ApiError::new(StatusCode::NOT_FOUND, "not found", details)
}

/// Returns the error for a known path with an unsupported method. axum adds the header `Allow`.
pub(super) async fn unknown_method(request: Request) -> ApiError {
    let details = format!(
        "{} is not supported for {}; see the Allow header",
        request.method(),
        request.uri().path()
    );
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed", details)
}

/// Middleware that rejects long paths and queries.
pub(super) async fn reject_long_targets(request: Request, next: Next) -> Response {
    let uri = request.uri();
    let length = uri.path().len() + uri.query().map_or(0, str::len);
    if length > MAX_TARGET_LENGTH {
        let details =
            format!("path and query must be at most {MAX_TARGET_LENGTH} bytes together, got {length}");
        return ApiError::new(StatusCode::URI_TOO_LONG, "request target too long", details).into_response();
    }
    next.run(request).await
}
