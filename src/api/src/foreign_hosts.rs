//! Refuses requests under host names that a foreign web page may own, on all HTTP ports.

use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use zephyrfs_proto::rest::ErrorBody;
use zephyrfs_server::http::{AllowedHosts, ForeignHost};

/// Middleware that refuses requests under foreign host names.
pub async fn refuse_foreign_hosts(
    State(hosts): State<AllowedHosts>,
    request: Request,
    next: Next,
) -> Response {
    let Err(ForeignHost(name)) = hosts.check(request.headers()) else {
        return next.run(request).await;
    };
    let body = ErrorBody {
        error: "foreign host".to_owned(),
        details: format!(
            "without authentication, the coordinator does not answer under the name {name:.253}; \
             to allow it, add the name to http.allowed_hosts (HTTP_ALLOWED_HOSTS), which must then list all its names"
        ),
    };
    (StatusCode::FORBIDDEN, Json(body)).into_response()
}
