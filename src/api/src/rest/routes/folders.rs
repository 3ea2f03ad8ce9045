//! Routes for folders and the history of files. Older servers would ignore a moment as a parameter of their routes.

use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use zephyrfs_core::row::is_encrypted;
use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{
    FolderEntry, GetFileInfoResponse, GetFileVersionRequest, ListFolderRequest, ListFolderResponse,
};
use zephyrfs_service::{Limits, PageQuery};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::compression::compress;
use crate::rest::handler::{Handler, RawHandler};
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::saturate::to_i32;

impl FromQuery for ListFolderRequest {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        let (page, text) = (PageQuery::from_query(pairs, limits)?, |name| {
            pairs.one(name).map(Option::unwrap_or_default)
        });
        Ok(Self {
            limit: to_i32(page.limit),
            page_token: page.token,
            prefix: text("prefix")?,
            delimiter: text("delimiter")?,
            start_after: text("start_after")?,
            at: text("at")?,
            exact: pairs.flag("exact")?,
            with_sizes: pairs.flag("with_sizes")?,
            with_copies: pairs.flag("with_copies")?,
            with_later: pairs.flag("with_later")?,
            skip_unknown: pairs.flag("skip_unknown")?,
        })
    }
}

impl RawHandler for op::ListFolder {
    async fn respond(call: Call) -> Result<Response, ApiError> {
        let request: ListFolderRequest = call.parse_query()?;
        let context = call.read_context()?;
        let listed = call.service().history.list_folder(request, context).await;
        let response = respond(listed, |page| {
            let mut response = ListFolderResponse::convert(page);
            if prefers_short_seals(call.headers()) {
                response.items.iter_mut().for_each(shorten_seal);
            }
            response
        })?;
        Ok(compress(response.into_response(), call.headers()).await)
    }
}

fn prefers_short_seals(headers: &HeaderMap) -> bool {
    let values = headers.get_all("prefer").iter();
    let texts = values.filter_map(|value| value.to_str().ok());
    texts
        .flat_map(|text| text.split(','))
        .any(|preference| preference.trim().eq_ignore_ascii_case("short-seals"))
}

/// Replaces the seal and the content id of an encrypted file by one digest, because neither can be compressed.
///
/// The seal alone would not do: its author chooses it, so it proves nothing about the chunks.
fn shorten_seal(entry: &mut FolderEntry) {
    let Some(file) = entry.file.as_mut().filter(|file| is_encrypted(&file.file_hash)) else {
        return;
    };
    let digest = blake3::Hasher::new()
        .update(entry.content_id.as_bytes())
        .update(file.file_hash.as_bytes())
        .finalize();
    entry.content_id = format!("sealed-{digest}");
    let end_of_key_id = file.file_hash.match_indices('-').nth(1).map(|(dash, _)| dash);
    if let Some(dash) = end_of_key_id {
        file.file_hash.truncate(dash + 1);
    }
}

impl FromQuery for GetFileVersionRequest {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let text = |name| pairs.one(name).map(Option::unwrap_or_default);
        Ok(Self {
            file_id: text("id")?,
            version: text("version")?,
            upload_id: text("upload_id")?,
            at: text("at")?,
        })
    }
}

impl Handler for op::GetFileVersion {
    async fn handle(call: Call) -> ApiResult<GetFileInfoResponse> {
        let request: GetFileVersionRequest = call.parse_query()?;
        let context = call.read_context()?;
        let result = call.service().history.file_version(request, context).await;
        respond_or_reject(result, Convert::convert)
    }
}
