//! Links from responses with an id to the operations that accept this id.

use utoipa::openapi::RefOr;
use utoipa::openapi::link::Link;
use utoipa::openapi::path::Operation as Described;

use super::operation_id;
use crate::{self as op, Operation};

/// An id in a response or request, and the operations with this id in their path.
struct LinkSource {
    from: Operation,
    status: &'static str,
    /// Runtime expression that selects the id.
    id: &'static str,
    to: &'static [Operation],
    /// Name of the path parameter.
    parameter: &'static str,
}

const LINK_SOURCES: [LinkSource; 4] = [
    LinkSource {
        from: op::RegisterNode::OPERATION,
        status: "200",
        id: "$response.body#/assigned_node_id",
        to: &[
            op::GetNode::OPERATION,
            op::NodeHeartbeat::OPERATION,
            op::DrainNode::OPERATION,
            op::DecommissionNode::OPERATION,
            op::CancelDrain::OPERATION,
            op::GetDrainStatus::OPERATION,
            op::WhyNode::OPERATION,
            op::ActivateNode::OPERATION,
            op::MaintainNode::OPERATION,
            op::UnregisterNode::OPERATION,
        ],
        parameter: "id",
    },
    LinkSource {
        from: op::RegisterFile::OPERATION,
        status: "201",
        id: "$request.body#/file_id",
        to: &[op::GetFileInfo::OPERATION, op::DeleteFile::OPERATION],
        parameter: "id",
    },
    LinkSource {
        from: op::RegisterFile::OPERATION,
        status: "201",
        id: "$response.body#/chunk_placements/0/chunk_id",
        to: &[
            op::GetChunk::OPERATION,
            op::FindChunkLocations::OPERATION,
            op::UpdateChunkLocations::OPERATION,
            op::ExplainChunk::OPERATION,
            op::WhyChunk::OPERATION,
        ],
        parameter: "id",
    },
    LinkSource {
        from: op::GetClusterStatus::OPERATION,
        status: "200",
        id: "$response.body#/members/0/name",
        to: &[op::RemoveMember::OPERATION],
        parameter: "name",
    },
];

/// Adds links to the responses of an operation.
pub(super) fn add(name: &str, operation: &mut Described) {
    for source in LINK_SOURCES.iter().filter(|source| source.from.name == name) {
        let Some(RefOr::T(response)) = operation.responses.responses.get_mut(source.status) else {
            continue;
        };
        for to in source.to {
            let id = operation_id(to.name);
            let link = Link::builder()
                .operation_id(&id)
                .parameter(source.parameter, source.id)
                .build();
            response.links.insert(id, RefOr::T(link));
        }
    }
}
