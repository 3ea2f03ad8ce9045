//! Generates the OpenAPI description of the routes and their types. The server completes it with its limits, and with the errors
//! and headers that all routes have.

mod links;
pub(crate) mod parameters;

use utoipa::OpenApi as _;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, ObjectBuilder, OpenApi, RefOr, Response, Type};
use zephyrfs_proto::rest;

use crate::{Welcome, table};

/// Name of the security scheme. With it, the page has a field for a token.
const TOKEN: &str = "token";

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
    components(schemas(rest::ChunkMetadata, rest::WatchEvent, rest::WatchError)),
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

/// Returns the description of all routes.
pub fn generate() -> OpenApi {
    let mut description = Description::openapi();
    for topic in table::descriptions() {
        description.merge(topic);
    }
    add_security(&mut description);
    for operation in description.paths.paths.values_mut().flat_map(operations) {
        // utoipa has taken the name of the row.
        let name = operation.operation_id.take().unwrap_or_default();
        operation.operation_id = Some(operation_id(&name));
        links::add(&name, operation);
        if name == Welcome::OPERATION.name {
            add_status_page(operation);
        }
    }
    description
}

fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    [&mut item.get, &mut item.put, &mut item.post, &mut item.delete]
        .into_iter()
        .flatten()
}

/// Converts the name of an operation, such as `GetNode`, to its id: `get_node`.
fn operation_id(name: &str) -> String {
    let mut id = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !id.is_empty() {
            id.push('_');
        }
        id.push(letter.to_ascii_lowercase());
    }
    id
}

fn add_security(description: &mut OpenApi) {
    let components = description.components.get_or_insert_default();
    components.add_security_scheme(TOKEN, SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)));
    // Needed only if `auth.mode` is `enforce`, and then a certificate works too.
    description.security = Some(vec![
        SecurityRequirement::default(),
        SecurityRequirement::new(TOKEN, Vec::<String>::new()),
    ]);
}

/// Adds the responses for browsers. A row has only one type for each status.
fn add_status_page(welcome: &mut Operation) {
    let responses = &mut welcome.responses.responses;
    if let Some(RefOr::T(overview)) = responses.get_mut("200") {
        let page = Content::new(Some(ObjectBuilder::new().schema_type(Type::String)));
        overview.content.insert("text/html".to_owned(), page.into());
    }
    let unchanged = Response::new("The status page has not changed.");
    responses.insert("304".to_owned(), unchanged.into());
}
