//! Routes for chunks and their locations.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::FindChunksResponse;
use zephyrfs_service::LocationsQuery;

use crate::convert::Convert;
use crate::rest::dto::{self, ChunkDetails, ChunkExplanation, FindChunkLocationsResponse, Success};
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond, respond_or_reject};

impl Handler for op::GetChunk {
    async fn handle(call: Call) -> ApiResult<ChunkDetails> {
        let chunk = call.id();
        let context = call.read_context()?;
        let result = call.service().copies.chunk(chunk, false, context).await;
        respond(result, ChunkDetails::convert)
    }
}

impl Handler for op::FindChunkLocations {
    async fn handle(call: Call) -> ApiResult<FindChunkLocationsResponse> {
        let chunk_id = call.id();
        let preferred_count = call.query().number("preferred_count", 0..=i64::from(i32::MAX))?;
        let context = call.read_context()?;
        let query = LocationsQuery {
            chunk_id,
            preferred_count: preferred_count.unwrap_or_default(),
        };
        let locations = call.service().copies.find_chunk_locations(query, context).await;
        respond_or_reject(locations, |locations| FindChunkLocationsResponse {
            message: "Chunk found".to_owned(),
            ..Convert::convert(locations)
        })
    }
}

impl Handler for op::FindChunks {
    async fn handle(mut call: Call) -> ApiResult<FindChunksResponse> {
        let context = call.read_context()?;
        let body = call.body(Self)?;
        let result = call
            .service()
            .copies
            .find_chunks(body.chunk_ids, body.skip_forbidden, context)
            .await;
        respond(result, FindChunksResponse::convert)
    }
}

impl Handler for op::UpdateChunkLocations {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let chunk = call.id();
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let done = call
            .service()
            .copies
            .update_chunk_locations(dto::location_update(body, chunk), context)
            .await;
        respond_or_reject(done, |()| Success::new("Chunk locations updated"))
    }
}

impl Handler for op::ExplainChunk {
    async fn handle(call: Call) -> ApiResult<ChunkExplanation> {
        let chunk = call.id();
        let context = call.read_context()?;
        let result = call.service().copies.explain_chunk(chunk, context).await;
        respond(result, ChunkExplanation::convert)
    }
}
