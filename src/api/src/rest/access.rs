//! Middleware that decides who may call which route.

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use utoipa::openapi::OpenApi;

use super::api_error::ApiError;
use super::request::Deadline;
use crate::auth::{Denied, Gate, Operation, UntilLapse, rpc_name};

/// Permissions of all routes.
#[derive(Clone)]
pub(super) struct RouteAccess {
    gate: Gate,
    operations: Arc<HashMap<(Method, String), Operation>>,
}

impl RouteAccess {
    /// Takes the operations from the description of the API.
    pub(super) fn new(gate: Gate, description: &OpenApi) -> Self {
        let mut operations = HashMap::new();
        for (path, item) in &description.paths.paths {
            for (method, operation) in [
                (Method::GET, &item.get),
                (Method::HEAD, &item.get),
                (Method::PUT, &item.put),
                (Method::POST, &item.post),
                (Method::DELETE, &item.delete),
            ] {
                if let Some(operation) = operation {
                    let id = operation.operation_id.as_deref().unwrap_or_default();
                    operations.insert((method, path.clone()), Operation::of_rpc(&rpc_name(id)));
                }
            }
        }
        Self {
            gate,
            operations: Arc::new(operations),
        }
    }

    fn operation(&self, request: &Request) -> Operation {
        let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
        let key = (request.method().clone(), route.unwrap_or_default().to_owned());
        self.operations
            .get(&key)
            .copied()
            .unwrap_or(Operation::of_rpc(""))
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
