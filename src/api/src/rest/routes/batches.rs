//! Routes that look up or change many files.

use axum::http::StatusCode;
use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::{ChangeFilesResponse, ChangedFile, FindFilesResponse, FoundFile};
use zephyrfs_service::{At, ChangeResult, FileDetails, ServiceError};

use crate::convert::{Convert as _, refusal};
use crate::error::error_status;
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, JsonResponse};

pub(super) fn status_of<T>(result: &Result<T, ServiceError>) -> u16 {
    let status = result
        .as_ref()
        .map_or_else(|error| error_status(error).http, |_| StatusCode::OK);
    status.as_u16()
}

impl Handler for op::ChangeFiles {
    async fn handle(mut call: Call) -> ApiResult<ChangeFilesResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let results = call.service().uploads.change_files(body, context).await?;
        let index_of = |result: &ChangeResult| match &result.outcome {
            Ok(outcome) => Some(outcome.index),
            Err(error) => error.applied_index(),
        };
        let index = results.iter().filter_map(index_of).max();
        let convert = |result: ChangeResult| ChangedFile {
            status: status_of(&result.outcome),
            refusal: result.outcome.as_ref().err().and_then(refusal),
            outcome: result.outcome.map_or("", |outcome| outcome.value).to_owned(),
            quota: result.quota,
            source_quota: result.source_quota,
            version_id: result.version.map(|id| id.to_string()),
        };
        let results = results.into_iter().map(convert).collect();
        Ok(JsonResponse::ok(index, ChangeFilesResponse { results }))
    }
}

impl Handler for op::FindFiles {
    async fn handle(mut call: Call) -> ApiResult<FindFilesResponse> {
        let context = call.read_context()?;
        let body = call.body(Self)?;
        let found = call.service().history.find_files(body.files, context).await?;
        let index = found.index();
        let convert = |result: Result<At<FileDetails>, ServiceError>| FoundFile {
            status: status_of(&result),
            refusal: result.as_ref().err().and_then(refusal),
            file: result.ok().map(|details| FileRecord::convert(details.value)),
        };
        let results = found.results.into_iter().map(convert).collect();
        Ok(JsonResponse::ok(index, FindFilesResponse { results }))
    }
}
