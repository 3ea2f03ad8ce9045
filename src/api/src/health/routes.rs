//! Routes of the health port.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use zephyrfs_operations::Resources;
use zephyrfs_tls::ClientInfo;

use super::Report;
use super::checks::HealthChecks;
use crate::auth::Gate;
use crate::metrics::Metrics;

/// Returns the routes `/live`, `/ready` and `/health`, and `/metrics` if `metrics` is given. Serve them with
/// [`zephyrfs_server::http::serve`].
pub fn router(checks: HealthChecks, metrics: Option<Metrics>, gate: Gate) -> Router {
    let health = Router::new()
        .route(
            "/live",
            get(async |State(checks): State<HealthChecks>| respond(checks.live())),
        )
        .route(
            "/ready",
            get(async |State(checks): State<HealthChecks>| respond(checks.ready())),
        )
        .route(
            "/health",
            get(async |State(checks): State<HealthChecks>| respond(checks.all())),
        )
        .with_state(checks);
    match metrics {
        Some(metrics) => health.route(
            "/metrics",
            get(async move |request: Request| respond_with(&metrics, &gate, request).await),
        ),
        None => health,
    }
}

fn respond(report: Report) -> Response {
    let status = if report.is_healthy() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    // A probe must never get an outdated response from a cache.
    (status, [(header::CACHE_CONTROL, "no-store")], axum::Json(report)).into_response()
}

/// Returns the metrics if the client may read.
async fn respond_with(metrics: &Metrics, gate: &Gate, request: Request) -> Response {
    let client = request.extensions().get::<ClientInfo>();
    let token = gate.checked_token(client, request.headers()).await;
    match gate.admit(Resources::OPERATION, client, request.headers(), token) {
        Ok(_) => render(metrics),
        Err(denied) => (denied.http_error().0, denied.to_string()).into_response(),
    }
}

fn render(metrics: &Metrics) -> Response {
    match metrics.render() {
        Ok(text) => ([(header::CONTENT_TYPE, Metrics::content_type())], text).into_response(),
        Err(error) => {
            tracing::error!(%error, "Cannot render the metrics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::{Gate, Metrics, Request, respond_with};
    use crate::auth::{AuthMode, TrustedProxies};

    #[tokio::test]
    async fn token_that_cannot_be_checked_is_not_called_invalid() {
        let gate = Gate::new(AuthMode::Enforce, TrustedProxies::default(), None, None);
        let request = Request::builder().header("authorization", "Bearer token");
        let response = respond_with(
            &Metrics::new().unwrap(),
            &gate,
            request.body(Body::empty()).unwrap(),
        )
        .await;
        assert_eq!(response.status(), 503);
    }
}
