//! The OpenAPI description. It is generated from the handlers, completed here with the parts that they share, and
//! served together with a page to browse it.

mod browser;
mod links;
mod responses;

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Bytes;
use axum::http::{StatusCode, header};
use axum::routing::{MethodRouter, get};
use utoipa::OpenApi as _;
use utoipa::openapi::path::{HttpMethod, Operation, ParameterBuilder, ParameterIn, PathItem};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Components, OpenApi, Ref, RefOr, Required, ServerBuilder};
use zephyrfs_service::Limits;

use super::api_error::ApiError;
use super::dto;

/// Paths of the description, and from there to the root of the API. All links are relative, because a proxy may serve the
/// API below a path.
const DESCRIPTIONS: [(&str, &str); 2] = [
    ("/api/openapi.json", ".."),
    // Below the prefix of the API.
    ("/api/v1/openapi.json", "../.."),
];

/// Name of the security scheme. With it, the page has a field for a token.
const TOKEN: &str = "token";

/// Prefix of the routes that call the service.
const PREFIX: &str = "/api/v1/";

#[derive(utoipa::OpenApi)]
#[openapi(
    info(
        title = "ZephyrFS Coordinator",
        description = "Storage nodes register here and send heartbeats. Clients register files and get the storage nodes for their \
            chunks.\n\n\
            Responses have the header `X-Applied-Index`: the index at which a write took effect or a read was answered. \
            Pass it as `at_least` to a later read on any replica to see at least the same state.\n\n\
            Every replica accepts every request. Writes are forwarded to the leader, and clients are never redirected. \
            The header `X-Leader` has the address of the leader's gRPC API.",
        license(name = "MIT", identifier = "MIT"),
    ),
    components(schemas(dto::ChunkMetadata, dto::WatchEvent, dto::WatchError)),
    tags(
        (name = "service", description = "Version and health of this replica"),
        (name = "nodes", description = "Storage nodes"),
        (name = "files", description = "Files, their uploads and their deleted versions"),
        (name = "policies", description = "Copies, retention and quotas by prefix"),
        (name = "chunks", description = "Chunks and the nodes that store them"),
        (name = "tasks", description = "Pending tasks of storage nodes"),
        (name = "changes", description = "Stream of changes"),
        (name = "repair", description = "Repair of under-replicated chunks"),
        (name = "why", description = "Explanations of the state of chunks, nodes and tasks"),
        (name = "network", description = "Statistics of the storage network"),
        (name = "cluster", description = "Replicas of the coordinator"),
        (name = "access", description = "Tokens that identify clients"),
        (name = "monitoring", description = "Receivers of messages, and scheduled mirrors"),
        (name = "admin", description = "Database statistics, backup and cleanup"),
    ),
)]
struct Description;

/// Returns the description without routes.
pub(super) fn begin() -> OpenApi {
    Description::openapi()
}

/// Completes a description that has all routes: adds the limits of values, and shared error responses, headers,
/// parameters and links.
pub(super) fn complete(description: &mut OpenApi, limits: &Limits) {
    let components = description.components.get_or_insert_with(Components::new);
    dto::fill_in(components, limits);
    components.security_schemes.insert(
        TOKEN.to_owned(),
        SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)).into(),
    );
    // Needed only if `auth.mode` is `enforce`, and then a certificate works too.
    description.security = Some(vec![
        SecurityRequirement::default(),
        SecurityRequirement::new(TOKEN, Vec::<String>::new()),
    ]);
    for (path, item) in &mut description.paths.paths {
        if path.starts_with(PREFIX) {
            for (method, operation) in operations(item) {
                responses::add_errors(&method, operation);
                responses::add_headers(operation);
                add_request_timeout(operation);
                links::add(operation);
            }
        }
    }
}

/// Returns the routes of the description and of the page to browse it.
pub(super) fn routes(description: OpenApi) -> Router {
    let mut routes = browser::routes();
    let description = Arc::new(description);
    for (path, root) in DESCRIPTIONS {
        let description = Arc::clone(&description);
        // Serializing it is a large part of a start, and most replicas are never asked for it.
        routes = routes.route(
            path,
            serve_lazily("application/json", move || serialize(&description, root)),
        );
    }
    routes
}

fn serialize(description: &OpenApi, root: &str) -> Content {
    let mut description = description.clone();
    let server = ServerBuilder::new().url(root);
    let server = server.description(Some("The replica that serves this description"));
    description.servers = Some(vec![server.build()]);
    Ok(serde_json::to_vec(&description)?)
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

fn operations(item: &mut PathItem) -> impl Iterator<Item = (HttpMethod, &mut Operation)> {
    [
        (HttpMethod::Get, item.get.as_mut()),
        (HttpMethod::Put, item.put.as_mut()),
        (HttpMethod::Post, item.post.as_mut()),
        (HttpMethod::Delete, item.delete.as_mut()),
    ]
    .into_iter()
    .filter_map(|(method, operation)| operation.map(|operation| (method, operation)))
}

/// Adds the header with the client's timeout.
fn add_request_timeout(operation: &mut Operation) {
    let is_stream = operation.operation_id.as_deref() == Some("watch");
    let parameter = ParameterBuilder::new()
        .name("Request-Timeout")
        .parameter_in(ParameterIn::Header)
        .required(Required::False)
        .description(Some(if is_stream {
            "Maximum duration of the stream, such as `1h`. The stream ends slightly earlier. Default: unlimited."
        } else {
            "Timeout of the client, such as `2s`. The response is sent slightly earlier. Default and maximum: \
             `limits.request_timeout` of the server."
        }))
        .schema(Some(Ref::from_schema_name("Span")))
        .build();
    operation
        .parameters
        .get_or_insert_default()
        .push(RefOr::T(parameter));
}
