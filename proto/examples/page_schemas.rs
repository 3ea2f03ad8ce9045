//! Prints the OpenAPI schemas of the responses that the status page reads. `scripts/lint-scripts` generates the page's
//! types from them, without building the coordinator.

use std::io::Write as _;

use utoipa::OpenApi;
use zephyrfs_proto::{coordinator, rest};

#[derive(OpenApi)]
#[openapi(components(schemas(
    coordinator::ChangePolicyResponse,
    rest::CallerRecord,
    rest::ClusterStatus,
    rest::DeletionRecord,
    rest::FileHealth,
    rest::GetFileInfoResponse,
    rest::NetworkStatsResponse,
    rest::NodeRecord,
    rest::RepairRecord,
    rest::TokenRecord,
    rest::UserRecord,
    rest::WhyAnswer,
)))]
struct Page;

fn main() -> std::io::Result<()> {
    let schemas = Page::openapi().components.unwrap_or_default().schemas;
    // The generator reads plain JSON Schema.
    let schema = serde_json::json!({"title": "Api", "type": "object", "$defs": schemas}).to_string();
    std::io::stdout().write_all(schema.replace("#/components/schemas/", "#/$defs/").as_bytes())
}
