//! Routes for uploads, deleted files and compositions.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{
    BeginUploadsResponse, CommitUploadsResponse, ComposeFileResponse, DeletedFile, FileSource,
    PurgeVersionsResponse, RestoreFileResponse, UploadLimits, UploadSummary,
};
use zephyrfs_service::{FileListQuery, FileResults, Limits, UploadFilter};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, List, Success};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};
use crate::rest::state::RestState;

/// Bytes of a chunk in a request, with room for the other fields.
const CHUNK_BYTES: usize = 120;

fn respond_to_files<T, B: Convert<FileResults<T>>>(results: FileResults<T>) -> JsonResponse<B> {
    JsonResponse::ok(results.index(), B::convert(results))
}

impl Handler for op::GetUploadLimits {
    async fn handle(call: Call) -> ApiResult<UploadLimits> {
        let id = call.query().not_empty("id")?;
        let context = call.read_context()?;
        respond(
            call.service()
                .uploads
                .upload_limits(id.unwrap_or_default(), context)
                .await,
            |limits| limits_of_rest(limits, call.state()),
        )
    }
}

/// Adds the limit that follows from the size of a request.
pub(super) fn limits_of_rest(mut limits: zephyrfs_service::UploadLimits, state: &RestState) -> UploadLimits {
    limits.max_chunks = limits.max_chunks.min(state.max_body_size / CHUNK_BYTES);
    UploadLimits::convert(limits)
}

impl Handler for op::BeginUploads {
    async fn handle(mut call: Call) -> ApiResult<BeginUploadsResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let uploads = body.uploads;
        Ok(respond_to_files(
            call.service()
                .uploads
                .begin_uploads(uploads, body.avoid_nodes, context)
                .await?,
        ))
    }
}

impl Handler for op::CommitUploads {
    async fn handle(mut call: Call) -> ApiResult<CommitUploadsResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let uploads = body.uploads;
        Ok(respond_to_files(
            call.service().uploads.commit_uploads(uploads, context).await?,
        ))
    }
}

impl Handler for op::AbortUpload {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let aborted = call
            .service()
            .uploads
            .abort_upload(body.file_id, body.upload_id, context)
            .await;
        respond_or_reject(aborted, |()| Success::new("Upload aborted"))
    }
}

impl Handler for op::ListUploads {
    async fn handle(call: Call) -> ApiResult<List<UploadSummary>> {
        let query: FileListQuery = call.parse_query()?;
        let filter: UploadFilter = call.parse_query()?;
        let context = call.read_context()?;
        let uploads = call.service().uploads.list_uploads(query, filter, context).await;
        respond(uploads, dto::list_page)
    }
}

impl FromQuery for UploadFilter {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            start_at: pairs.one("start_at")?.unwrap_or_default(),
            without_s3_parts: pairs.flag("without_s3_parts")?,
        })
    }
}

impl Handler for op::ListDeletedFiles {
    async fn handle(call: Call) -> ApiResult<List<DeletedFile>> {
        let query: FileListQuery = call.parse_query()?;
        let context = call.read_context()?;
        let result = call.service().history.list_deleted(query, context).await;
        respond(result, dto::list_page)
    }
}

impl Handler for op::RestoreFile {
    async fn handle(mut call: Call) -> ApiResult<RestoreFileResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let restored = call.service().uploads.restore_file(body, context).await;
        respond_or_reject(restored, RestoreFileResponse::convert)
    }
}

impl Handler for op::PurgeVersions {
    async fn handle(mut call: Call) -> ApiResult<PurgeVersionsResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let purged = call.service().history.purge_versions(body, context).await;
        respond_or_reject(purged, PurgeVersionsResponse::convert)
    }
}

/// The file that a composition moves, although its content was uploaded again.
struct Origin(Option<FileSource>);

impl FromQuery for Origin {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let file_hash = pairs.one("moved_hash")?;
        match pairs.not_empty("moved_from")? {
            Some(file_id) => Ok(Self(Some(FileSource {
                file_id,
                file_hash,
                ..FileSource::default()
            }))),
            None if file_hash.is_some() => Err(ApiError::invalid("moved_hash: needs moved_from")),
            None => Ok(Self(None)),
        }
    }
}

impl Handler for op::ComposeFile {
    async fn handle(mut call: Call) -> ApiResult<ComposeFileResponse> {
        let origin: Origin = call.parse_query()?;
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let composed = call
            .service()
            .uploads
            .compose_with_origin(body, origin.0, context)
            .await;
        respond_or_reject(composed, ComposeFileResponse::convert)
    }
}
