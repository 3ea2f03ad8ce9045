//! Registers each route together with the parameters that it reads, and refuses requests whose parameters it would ignore.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::middleware::map_request_with_state;
use axum::routing::MethodRouter;
use zephyrfs_server::parameters::{ParameterError, Route, Routes};

use crate::failure::{Code, Failure, Result};
use crate::gateway::Gateway;

/// Limits for the body of a request that needs none. Its sender is not authenticated yet.
const MAX_UNUSED_BODY: usize = 32 << 10;
const UNUSED_BODY_TIMEOUT: Duration = Duration::from_secs(2);

/// The routes of the HTTP API.
#[derive(Default)]
pub(super) struct RouteTable {
    router: Router<Arc<Gateway>>,
    pub(super) declared: Vec<Route>,
}

impl RouteTable {
    pub(super) fn add(mut self, route: Route, handler: MethodRouter<Arc<Gateway>>) -> Self {
        self.router = self.router.route(route.path(), handler);
        self.declared.push(route);
        self
    }

    pub(super) fn into_router(self) -> Router<Arc<Gateway>> {
        let routes = Arc::new(Routes::from_iter(self.declared));
        self.router.route_layer(map_request_with_state(routes, check))
    }
}

async fn check(State(routes): State<Arc<Routes>>, request: Request) -> Result<Request> {
    let (head, body) = request.into_parts();
    routes.check_head(&head)?;
    if let Some(route) = routes.find(&head) {
        refuse_repetitions(route, &head)?;
    }
    // The body of `PUT` is content, and the handlers of `POST` refuse all unknown fields.
    if matches!(head.method.as_str(), "PUT" | "POST") {
        return Ok(Request::from_parts(head, body));
    }
    let received = tokio::time::timeout(UNUSED_BODY_TIMEOUT, to_bytes(body, MAX_UNUSED_BODY)).await;
    let Ok(Ok(bytes)) = received else {
        return Code::InvalidArgument.fail(format!(
            "{} takes no body; send the request without one",
            head.method
        ));
    };
    routes.check_body(&head, &String::from_utf8_lossy(&bytes), u64::MAX)?;
    Ok(Request::from_parts(head, Body::empty()))
}

/// Handlers read one value of each parameter, and would ignore another one.
fn refuse_repetitions(route: &Route, head: &Parts) -> Result<()> {
    let query = head.uri.query().unwrap_or_default();
    for name in route.query_names() {
        let pairs = form_urlencoded::parse(query.as_bytes());
        let mut values = pairs.filter(|(key, _)| key == name).map(|(_, value)| value);
        if let Some(first) = values.next()
            && values.any(|other| other != first)
        {
            return Code::InvalidArgument.fail(format!("{name}: has several values; give it once"));
        }
    }
    Ok(())
}

impl From<ParameterError> for Failure {
    fn from(error: ParameterError) -> Self {
        Code::InvalidArgument.with(error)
    }
}
