//! Middleware that decides who may call which route.

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use zephyrfs_operations::{Operation, Route};

use super::api_error::ApiError;
use super::request::Deadline;
use crate::auth::{Denied, Gate, UntilLapse};

/// Permissions of all routes.
#[derive(Clone)]
pub(super) struct RouteAccess {
    gate: Gate,
    operations: Arc<HashMap<(Method, &'static str), Operation>>,
}

impl RouteAccess {
    pub(super) fn new(gate: Gate, routes: &[Route]) -> Self {
        let operations = routes
            .iter()
            .map(|route| ((route.method.into(), route.path), route.operation));
        Self {
            gate,
            operations: Arc::new(operations.collect()),
        }
    }

    fn operation(&self, request: &Request) -> Operation {
        let method = match *request.method() {
            Method::HEAD => Method::GET,
            _ => request.method().clone(),
        };
        let path = request.extensions().get().map_or("", MatchedPath::as_str);
        let operation = self.operations.get(&(method, path));
        operation.copied().unwrap_or(Operation::UNKNOWN)
    }
}

/// Middleware that denies requests without the necessary permission.
pub(super) async fn check_access(
    State(access): State<RouteAccess>,
    mut request: Request,
    next: Next,
) -> Response {
    let operation = access.operation(&request);
    let client = request.extensions().get();
    let token = access.gate.checked_token(client, request.headers()).await;
    let client = request.extensions().get();
    let admitted = match access.gate.admit(operation, client, request.headers(), token) {
        Ok(admitted) => admitted,
        Err(denied) => return denial(&denied).into_response(),
    };
    let (scope, lapse) = (admitted.scope(), admitted.lapse(request.headers()));
    scope.describe(format_args!("{}", request.uri()));
    request.extensions_mut().insert(scope);
    request.extensions_mut().insert(operation);
    let response = match admitted.doubt() {
        None => next.run(request).await,
        Some(doubt) => {
            let deadline = request.extensions().get().map(|Deadline(deadline)| *deadline);
            let guarded = Box::pin(doubt.guard(deadline, next.run(request))).await;
            guarded.unwrap_or_else(|denied| denial(&denied).into_response())
        }
    };
    admitted.finish(response.status().as_str());
    match lapse.filter(|_| response.status().is_success()) {
        Some(lapse) => response.map(|body| Body::new(UntilLapse::new(body, lapse, |_| None))),
        None => response,
    }
}

pub(super) fn denial(denied: &Denied) -> ApiError {
    let (status, error) = denied.http_error();
    ApiError::new(status, error, denied.to_string())
}
