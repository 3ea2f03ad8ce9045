//! Sends a file. Only verified chunks leave the gateway.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_client::proxy::Spool;

use super::description::headers_of;
use super::{ByteStream, CallerFiles, Conditions, Object, ranges, set};
use crate::failure::{Failure, Result};

/// Stored pages get an origin of their own and no scripts, so they cannot act as the file manager. Their address may be a secret.
const PROTECTION: [(&str, &str); 3] = [
    ("content-security-policy", "sandbox"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
];

impl CallerFiles {
    /// Answers `GET` or `HEAD`. A `part` takes the place of a requested range.
    pub(crate) async fn respond(
        &self,
        object: &Arc<Object>,
        request: &Parts,
        part: Option<Range<u64>>,
    ) -> Result<Response> {
        let size = object.digests.size;
        let etag = &object.digests.etag;
        let mut headers = file_headers(object)?;
        let conditions = Conditions::of(&request.headers, "");
        if !conditions.check_read(etag, object.record.written_at)? {
            return Ok((StatusCode::NOT_MODIFIED, PROTECTION, headers).into_response());
        }

        let requested = match part {
            Some(part) => Some(part),
            None => ranges::to_read(&request.headers, size, etag)?,
        };
        let mut status = StatusCode::OK;
        // An empty part has no range that a header could state.
        if let Some(range) = &requested
            && !range.is_empty()
        {
            status = StatusCode::PARTIAL_CONTENT;
            let content_range = format!("bytes {}-{}/{size}", range.start, range.end - 1);
            set(&mut headers, "content-range", &content_range)?;
        }
        let range = requested.unwrap_or(0..size);
        let length = range.end - range.start;
        set(&mut headers, "content-length", &length.to_string())?;
        if request.method == Method::HEAD {
            return Ok((status, PROTECTION, headers).into_response());
        }
        let body = self.body(object, range).await?;
        Ok((status, PROTECTION, headers, body).into_response())
    }

    /// Waits for the first bytes, because a failure until then can still have a status. A later one breaks the connection.
    async fn body(&self, object: &Arc<Object>, range: Range<u64>) -> Result<Body> {
        let mut rest = self.read(object, range);
        let first = rest.try_next().await?;
        let gateway = Arc::clone(&self.gateway);
        let file_id = object.record.file_id.clone();
        let content = stream::iter(first.map(Ok)).chain(rest);
        let counted = content.inspect(move |block| match block {
            Ok(block) => gateway.metrics.sent.inc_by(block.len() as u64),
            Err(error) => {
                gateway.metrics.broken_reads.inc();
                tracing::warn!(file_id, %error, "A download failed midway");
            }
        });
        Ok(Body::from_stream(counted))
    }

    /// Returns the verified bytes of a range.
    pub(crate) fn read(&self, object: &Arc<Object>, range: Range<u64>) -> ByteStream {
        let layout = Arc::clone(&object.layout);
        let bytes = self.caller.read(layout, range, &self.budgets().content);
        let in_use = (Arc::clone(object), self.public_turn.clone());
        let convert = move |error| {
            // The object has the budget for its list of chunks. It and the turn must live as long as the stream.
            let _in_use = &in_use;
            Failure::of_transfer(error)
        };
        bytes.map_err(convert).boxed()
    }

    /// Answers with a document, which may be long and have a slow reader.
    pub(crate) async fn document(&self, content_type: &str, text: String) -> Result<Response> {
        let mut spool = Spool::new(&self.gateway.budgets.content, text.len() as u64);
        spool.push(text.as_bytes()).await?;
        let length = text.len().to_string();
        let headers = [("content-type", content_type), ("content-length", &length)];
        Ok((headers, PROTECTION, Body::from_stream(spool.into_stream())).into_response())
    }
}

/// Returns the headers that do not depend on the request.
fn file_headers(object: &Object) -> Result<HeaderMap> {
    let mut headers = headers_of(&object.record)?;
    set(&mut headers, "etag", &object.digests.quoted())?;
    set(&mut headers, "last-modified", &last_modified(object))?;
    set(&mut headers, "accept-ranges", "bytes")?;
    Ok(headers)
}

pub(crate) fn last_modified(object: &Object) -> String {
    // An HTTP date cannot state every time that a record can have.
    let seconds = object.record.written_at.unsigned_abs().min(u32::MAX.into());
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(seconds))
}
