//! Routes for files.

use zephyrfs_operations::{self as op, RestOperation as _};
use zephyrfs_service::{
    At, FileListQuery, FileRegistration, Limits, PageQuery, RegisteredFile, ServiceError,
};

use super::lists::if_found;
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, FileItem, GetFileInfoResponse, List, RegisterFileBody, RegisterFileResponse, RegisterFileResult,
    RegisterFilesResponse, Success,
};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, Condition, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};

impl Handler for op::RegisterFile {
    async fn handle(mut call: Call) -> ApiResult<RegisterFileResponse> {
        let context = call.write_context()?;
        let condition = Condition::of(call.headers())?;
        let body = call.body(Self)?;
        let registration = condition.add_to(FileRegistration::convert(body))?;
        respond_to_registration(call.service().uploads.register_file(registration, context).await)
    }
}

fn respond_to_registration(
    registered: Result<At<RegisteredFile>, ServiceError>,
) -> ApiResult<RegisterFileResponse> {
    respond_or_reject(registered, |file| RegisterFileResponse {
        message: "File registered".to_owned(),
        ..Convert::convert(file)
    })
}

impl Handler for op::RegisterFiles {
    async fn handle(mut call: Call) -> ApiResult<RegisterFilesResponse> {
        let context = call.write_context()?;
        let condition = Condition::of(call.headers())?;
        let body = call.body(Self)?;
        let files = Vec::<FileRegistration>::convert(body.files)
            .into_iter()
            .map(|file| condition.add_to(file).map(Ok));
        let files = files.collect::<Result<_, _>>()?;
        let registered = call.service().uploads.register_files(files, context).await?;
        let index = registered.index();
        let results = registered.results.into_iter().map(file_result).collect();
        Ok(JsonResponse::ok(index, RegisterFilesResponse { results }))
    }
}

fn file_result(registered: Result<At<RegisteredFile>, ServiceError>) -> RegisterFileResult {
    let (status, body) = match respond_to_registration(registered) {
        Ok(response) => {
            let (status, body) = response
                .with_success(op::RegisterFile::ROUTE.success)
                .into_parts();
            (status, RegisterFileBody::Response(body))
        }
        Err(error) => {
            let (status, body) = error.into_parts();
            (status, RegisterFileBody::Error(body))
        }
    };
    RegisterFileResult {
        status: status.as_u16(),
        body,
    }
}

impl Handler for op::GetFileInfo {
    async fn handle(call: Call) -> ApiResult<GetFileInfoResponse> {
        let file = call.id();
        let context = call.read_context()?;
        let file = call.service().catalogue.file(file, context).await;
        respond_or_reject(file, |file| GetFileInfoResponse {
            message: "File found".to_owned(),
            ..Convert::convert(file)
        })
    }
}

impl Handler for op::DeleteFile {
    async fn handle(call: Call) -> ApiResult<Success> {
        let file = call.id();
        let context = call.write_context()?;
        let folder = call.query().one("with_folder")?;
        let condition = Condition::of(call.headers())?;
        let done = call
            .service()
            .catalogue
            .delete_file_with(file, condition.expected_hash(), folder, context)
            .await;
        respond_or_reject(done, |()| Success::new("File deleted"))
    }
}

impl FromQuery for FileListQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            prefix: pairs.one("prefix")?.unwrap_or_default(),
            page: PageQuery::from_query(pairs, limits)?,
            all_kinds: pairs.flag("all_kinds")?,
            with_updates: pairs.flag("with_updates")?,
        })
    }
}

impl Handler for op::ListFiles {
    async fn handle(call: Call) -> ApiResult<List<FileItem>> {
        let id = call.query().not_empty("id")?;
        let query: FileListQuery = call.parse_query()?;
        let context = call.read_context()?;
        if let Some(id) = id {
            let found = if_found(call.service().catalogue.file(id, context).await);
            return respond(found, |file| dto::list_of(file.map(FileItem::convert)));
        }
        let result = call.service().catalogue.list_files(query, context).await;
        respond(result, dto::list_page)
    }
}
