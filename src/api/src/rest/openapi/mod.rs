//! The OpenAPI description. `scripts/generate-openapi` writes its routes and types to a file. This module adds the limits of this
//! replica and what the middleware does for all routes, and serves it together with a page to browse it.

mod browser;
mod limits;
mod responses;

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Bytes;
use axum::http::{Method, StatusCode, header};
use axum::routing::{MethodRouter, get};
use serde_json::{Value, json};
use zephyrfs_operations::{Flag, PREFIX, Route};
use zephyrfs_proto::rest::bounded::Span;
use zephyrfs_service::Limits;

use super::api_error::ApiError;

const GENERATED: &str = include_str!("../../../generated/openapi.json");

/// Paths of the description, and from there to the root of the API. All links are relative, because a proxy may serve the
/// API below a path.
const DESCRIPTIONS: [(&str, &str); 2] = [
    ("/api/openapi.json", ".."),
    // Below the prefix of the API.
    ("/api/v1/openapi.json", "../.."),
];

/// The description of the API of this replica.
pub(super) struct Description {
    /// It still lacks the shared responses. They would triple its size, and most replicas are never asked for them.
    document: Value,
    routes: Vec<Route>,
}

impl Description {
    pub(super) fn new(routes: &[Route], limits: &Limits) -> Result<Self, serde_json::Error> {
        let mut document: Value = serde_json::from_str(GENERATED)?;
        limits::fill_in(&mut document["components"]["schemas"], limits);
        for route in routes.iter().filter(|route| calls_service(route)) {
            let operation = &mut document["paths"][route.path][method_key(route)];
            push(&mut operation["parameters"], request_timeout(route));
        }
        Ok(Self {
            document,
            routes: routes.to_vec(),
        })
    }

    /// Returns the description of a route.
    pub(super) fn operation(&self, route: &Route) -> &Value {
        &self.document["paths"][route.path][method_key(route)]
    }

    /// Returns the schema that a `$ref` names.
    pub(super) fn resolve(&self, reference: &str) -> Option<&Value> {
        self.document.pointer(reference.strip_prefix('#')?)
    }

    /// Returns the routes of the description and of the page to browse it.
    pub(super) fn into_router(self) -> Router {
        let mut router = browser::routes();
        let description = Arc::new(self);
        for (path, root) in DESCRIPTIONS {
            let description = Arc::clone(&description);
            router = router.route(
                path,
                serve_lazily("application/json", move || description.serialize(root)),
            );
        }
        router
    }

    fn serialize(&self, root: &str) -> Content {
        let mut document = self.document.clone();
        for route in self.routes.iter().filter(|route| calls_service(route)) {
            responses::add_shared(route, &mut document["paths"][route.path][method_key(route)]);
        }
        document["servers"] =
            json!([{"url": root, "description": "The replica that serves this description"}]);
        Ok(serde_json::to_vec(&document)?)
    }
}

fn calls_service(route: &Route) -> bool {
    route.path.starts_with(PREFIX)
}

fn method_key(route: &Route) -> String {
    Method::from(route.method).as_str().to_ascii_lowercase()
}

/// Returns the schema that refers to a component.
fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// Appends to a list, which is missing while it is empty.
fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = Value::Array(vec![item]),
    }
}

/// Describes the header with the client's timeout.
fn request_timeout(route: &Route) -> Value {
    let description = if route.operation.has(Flag::Stream) {
        "Maximum duration of the stream, such as `1h`. The stream ends slightly earlier. Default: unlimited."
    } else {
        "Timeout of the client, such as `2s`. The response is sent slightly earlier. Default and maximum: \
         `limits.request_timeout` of the server."
    };
    json!({
        "name": "Request-Timeout",
        "in": "header",
        "description": description,
        "required": false,
        "schema": reference(Span::NAME),
    })
}

type Content = Result<Vec<u8>, axum::BoxError>;

/// Serves content that the first request creates.
fn serve_lazily(
    content_type: &'static str,
    create: impl FnOnce() -> Content + Send + 'static,
) -> MethodRouter {
    let content = Arc::new(LazyLock::new(|| create().map(Bytes::from)));
    get(async move || match &**content {
        Ok(content) => Ok(([(header::CONTENT_TYPE, content_type)], content.clone())),
        Err(error) => Err(ApiError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal error",
            format!("cannot create the API documentation: {error}"),
        )),
    })
}
