//! Routes for the keys that the cluster keeps.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use zephyrfs_operations as op;
use zephyrfs_proto::rest::{FileKey, FileKeysResponse, Success};
use zephyrfs_service::{At, IssuedKey, KeyRefusal};

use crate::error::error_status;
use crate::rest::api_error::ApiError;
use crate::rest::handler::{Handler, RawHandler};
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, JsonResponse, respond};

fn describe(result: Result<Option<IssuedKey>, KeyRefusal>) -> FileKey {
    match result {
        Ok(issued) => FileKey {
            status: StatusCode::OK.as_u16(),
            message: String::new(),
            key: issued.as_ref().map(|issued| issued.key.expose_text()),
            folder: issued.map(|issued| issued.folder).unwrap_or_default(),
        },
        Err(refusal) => {
            let status = match &refusal {
                KeyRefusal::Refused(error) => error_status(error).http,
                KeyRefusal::Unknown { .. } => StatusCode::NOT_FOUND,
            };
            FileKey {
                status: status.as_u16(),
                message: refusal.to_string(),
                ..FileKey::default()
            }
        }
    }
}

impl RawHandler for op::FindFileKeys {
    async fn respond(mut call: Call) -> Result<Response, ApiError> {
        let context = call.read_context()?;
        let body = call.body(Self)?;
        let At { index, value } = call.service().history.file_keys(body.files, &context).await?;
        let results = value.into_iter().map(describe).collect();
        let response = JsonResponse::ok(Some(index), FileKeysResponse { results });
        Ok(([(header::CACHE_CONTROL, "no-store")], response).into_response())
    }
}

impl Handler for op::RenameKeys {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let renamed = call.service().keys.rename(body.from, body.to, &context).await;
        respond(renamed, |()| Success::new("Keys handed over"))
    }
}

impl Handler for op::ReplaceKey {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let replaced = call.service().keys.replace(body.folder, &context).await;
        respond(replaced, |()| Success::new("Key replaced"))
    }
}

impl Handler for op::BeginEncryption {
    async fn handle(call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let begun = call.service().keys.begin(&context).await;
        respond(begun, |()| Success::new("The cluster encrypts new files"))
    }
}
