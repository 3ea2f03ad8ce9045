//! Operations for chunks and their locations.

use zephyrfs_proto::coordinator::{
    ChunkDetails, FindChunkLocationsResponse, FindChunksRequest, FindChunksResponse,
};
use zephyrfs_proto::rest::{ChunkExplanation, Success, UpdateChunkLocationsRequest};

routes! {
    /// Get a chunk
    GetChunk {
        route: get "/api/v1/chunks/{id}",
        tag: "chunks",
        permission: UseNodes,
        retry: ReadOnly,
        path: "id": Id = "Id of the chunk",
        shared: [FreshnessParams],
        response: 200 ChunkDetails = "The chunk",
        errors: [404 ErrorBody = "The chunk is unknown."],
    }

    /// Find the active nodes that have a chunk
    FindChunkLocations {
        route: get "/api/v1/chunks/{id}/locations",
        tag: "chunks",
        permission: Read,
        retry: ReadOnly,
        path: "id": Id = "Id of the chunk",
        query: ["preferred_count": Option<i32> [minimum = 0, maximum = 2_147_483_647] = "Maximum number of nodes to return. 0 or omitted: all."],
        shared: [FreshnessParams],
        response: 200 FindChunkLocationsResponse = "The active nodes that have the chunk",
        errors: [404 FindChunkLocationsResponse = "The chunk is unknown."],
    }

    /// Find the active nodes of up to 1,000 chunks
    FindChunks {
        route: post "/api/v1/chunk-locations",
        tag: "chunks",
        permission: Read,
        retry: ReadOnly,
        shared: [FreshnessParams],
        request: FindChunksRequest,
        response: 200 FindChunksResponse = "The nodes of each chunk",
    }

    /// Report that nodes store a chunk, or no longer store it
    UpdateChunkLocations {
        route: put "/api/v1/chunks/{id}/locations",
        tag: "chunks",
        permission: ActForNode,
        retry: Keyed,
        path: "id": Id = "Id of the chunk",
        shared: [IdempotencyParams],
        request: UpdateChunkLocationsRequest,
        response: 200 Success = "The locations are updated.",
        errors: [
            400 SuccessOrError = "The operation is unknown, or the request is malformed.",
            404 Success = "The chunk or a node is unknown.",
            409 Success = "The chunk would have too many copies.",
        ],
    }

    /// Explain the placement of a chunk
    ExplainChunk {
        route: get "/api/v1/chunks/{id}/explain",
        tag: "chunks",
        permission: ExplainChunks,
        retry: ReadOnly,
        path: "id": Id = "Id of the chunk",
        shared: [FreshnessParams],
        response: 200 ChunkExplanation = "The copies of the chunk, and for every other node why it could or could not store one",
        errors: [404 ErrorBody = "The chunk is unknown."],
    }
}
