//! Serves the file manager, S3, the REST API and the status page under one host name.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use tower::ServiceExt as _;
use zephyrfs_gateway::embedded::{is_page_or_file, is_signed_for_s3};

/// The path below which the status page and the rest of the coordinator's own site are served.
pub const STATUS_PAGE: &str = "/status/";

/// The HTTP APIs of a hub.
#[derive(Clone)]
pub struct Apis {
    /// The coordinator's REST API, with its status page.
    pub rest: Router,
    /// The coordinator's health checks and metrics.
    pub probes: Router,
    /// The gateway's file manager and HTTP API.
    pub files: Router,
    /// The gateway's S3 API.
    pub s3: Router,
}

#[derive(Debug, PartialEq, Eq)]
enum Api {
    Rest,
    StatusPage,
    Probes,
    Files,
    S3,
}

/// Returns a router for all of them.
pub fn site(apis: Apis) -> Router {
    Router::new().fallback(dispatch).with_state(Arc::new(apis))
}

fn api_of(request: &Parts) -> Api {
    // A signature comes first, so that a bucket may have any name.
    if is_signed_for_s3(request) {
        return Api::S3;
    }
    match request.uri.path() {
        "/live" | "/ready" | "/metrics" => Api::Probes,
        "/health" | "/directory" => Api::Rest,
        path if path.starts_with("/api/v1/") => Api::Rest,
        path if path.starts_with(STATUS_PAGE) => Api::StatusPage,
        path if is_page_or_file(path) => Api::Files,
        _ => Api::S3,
    }
}

async fn dispatch(State(apis): State<Arc<Apis>>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let router = match api_of(&head) {
        Api::StatusPage => {
            let Some(uri) = below_status_page(&head.uri) else {
                return StatusCode::BAD_REQUEST.into_response();
            };
            head.uri = uri;
            &apis.rest
        }
        Api::Rest => &apis.rest,
        Api::Probes => &apis.probes,
        Api::Files => &apis.files,
        Api::S3 => &apis.s3,
    };
    let Ok(response) = router.clone().oneshot(Request::from_parts(head, body)).await;
    response
}

fn below_status_page(uri: &Uri) -> Option<Uri> {
    let rest = uri.path_and_query()?.as_str().strip_prefix(STATUS_PAGE)?;
    Uri::builder().path_and_query(format!("/{rest}")).build().ok()
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::{Api, api_of, below_status_page};

    #[test]
    fn signature_decides_before_the_path() {
        const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=a";
        for (target, authorization, expected) in [
            ("/", "", Api::Files),
            ("/", SIGNED, Api::S3),
            ("/files/a", "Bearer t", Api::Files),
            ("/files/a", SIGNED, Api::S3),
            ("/files/a?X-Amz-Algorithm=x", "", Api::S3),
            ("/api/folder", "Bearer t", Api::Files),
            ("/api/v1/nodes", "Bearer t", Api::Rest),
            ("/api/v1/nodes", SIGNED, Api::S3),
            ("/status", "", Api::Files),
            ("/status/", "", Api::StatusPage),
            ("/metrics", "Bearer t", Api::Probes),
            ("/photos/a.jpg", "", Api::S3),
        ] {
            let request = Request::get(target).header("authorization", authorization);
            let (head, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(api_of(&head), expected, "{target} {authorization}");
        }
    }

    #[test]
    fn status_page_keeps_its_query() {
        let below = below_status_page(&"/status/api/v1/nodes?limit=1".parse().unwrap());
        assert_eq!(below.unwrap(), "/api/v1/nodes?limit=1");
    }
}
