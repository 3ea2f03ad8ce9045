//! Links from responses with an id to the operations that accept this id.

use utoipa::openapi::RefOr;
use utoipa::openapi::link::Link;
use utoipa::openapi::path::Operation;

/// An id in a response or request, and the operations with this id in their path.
struct LinkSource {
    from: &'static str,
    status: &'static str,
    /// Runtime expression that selects the id.
    id: &'static str,
    to: &'static [&'static str],
    /// Name of the path parameter.
    parameter: &'static str,
}

const LINK_SOURCES: [LinkSource; 4] = [
    LinkSource {
        from: "register_node",
        status: "200",
        id: "$response.body#/assigned_node_id",
        to: &[
            "get_node",
            "node_heartbeat",
            "drain_node",
            "decommission_node",
            "cancel_drain",
            "get_drain_status",
            "why_node",
            "activate_node",
            "maintain_node",
            "unregister_node",
        ],
        parameter: "id",
    },
    LinkSource {
        from: "register_file",
        status: "201",
        id: "$request.body#/file_id",
        to: &["get_file_info", "delete_file"],
        parameter: "id",
    },
    LinkSource {
        from: "register_file",
        status: "201",
        id: "$response.body#/chunk_placements/0/chunk_id",
        to: &[
            "get_chunk",
            "find_chunk_locations",
            "update_chunk_locations",
            "explain_chunk",
            "why_chunk",
        ],
        parameter: "id",
    },
    LinkSource {
        from: "get_cluster_status",
        status: "200",
        id: "$response.body#/members/0/name",
        to: &["remove_member"],
        parameter: "name",
    },
];

/// Adds links to the responses of an operation.
pub(super) fn add(operation: &mut Operation) {
    let name = operation.operation_id.clone().unwrap_or_default();
    for source in LINK_SOURCES.iter().filter(|source| source.from == name) {
        let Some(RefOr::T(response)) = operation.responses.responses.get_mut(source.status) else {
            continue;
        };
        for to in source.to {
            let link = Link::builder()
                .operation_id(*to)
                .parameter(source.parameter, source.id)
                .build();
            response.links.insert((*to).to_owned(), RefOr::T(link));
        }
    }
}
