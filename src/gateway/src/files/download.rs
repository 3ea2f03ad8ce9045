//! Sends a file. Only verified chunks leave the gateway.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::Mutex;
use tokio_util::task::AbortOnDropHandle;
use zephyrfs_client::TransferError;
use zephyrfs_client::relay::Reader;
use zephyrfs_runtime::panics::isolate;

use super::description::headers_of;
use super::spool::Spool;
use super::{Conditions, Content, Files, Object, matching_id, ranges, set};
use crate::failure::{Failure, Result};

/// Chunks that are fetched at the same time.
const AHEAD: usize = 3;

/// Stored pages get an origin of their own and no scripts, so they cannot act as the file manager. Their address may be a secret.
const PROTECTION: [(&str, &str); 3] = [
    ("content-security-policy", "sandbox"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
];

impl Files {
    /// Answers `GET` or `HEAD`. A `part` takes the place of a requested range.
    pub(crate) async fn respond(
        &self,
        object: &Arc<Object>,
        request: &Parts,
        part: Option<Range<u64>>,
    ) -> Result<Response> {
        let (mut headers, written_at, size, etag) = (
            headers_of(&object.record)?,
            object.record.written_at,
            object.digests.size,
            &object.digests.etag,
        );
        set(&mut headers, "etag", &object.digests.quoted())?;
        set(
            &mut headers,
            "last-modified",
            &httpdate::fmt_http_date(
                UNIX_EPOCH + Duration::from_secs(written_at.unsigned_abs().min(u32::MAX.into())),
            ),
        )?;
        set(&mut headers, "accept-ranges", "bytes")?;
        if !Conditions::of(&request.headers, "").check_read(etag, written_at)? {
            return Ok((StatusCode::NOT_MODIFIED, PROTECTION, headers).into_response());
        }
        let (status, range) = match part.map_or_else(
            || ranges::to_read(&request.headers, size, etag),
            |part| Ok(Some(part)),
        )? {
            Some(range) if !range.is_empty() => {
                set(
                    &mut headers,
                    "content-range",
                    &format!("bytes {}-{}/{size}", range.start, range.end - 1),
                )?;
                (StatusCode::PARTIAL_CONTENT, range)
            }
            range => (StatusCode::OK, range.unwrap_or(0..size)),
        };
        set(
            &mut headers,
            "content-length",
            &(range.end - range.start).to_string(),
        )?;
        if request.method == Method::HEAD {
            return Ok((status, PROTECTION, headers).into_response());
        }
        let is_whole = range == (0..size);
        let (mut content, gateway, file_id) = (
            self.read(object, range),
            Arc::clone(&self.gateway),
            object.record.file_id.clone(),
        );
        if is_whole {
            content = matching_id(&file_id, content);
        }
        // Until here, a failure still has a status. A later one breaks the connection.
        let first = content.try_next().await?;
        let content = stream::iter(first.map(Ok))
            .chain(content)
            .inspect(move |block| match block {
                Ok(block) => gateway.metrics.sent.inc_by(block.len() as u64),
                Err(error) => {
                    gateway.metrics.broken_reads.inc();
                    tracing::warn!(file_id, %error, "A download failed midway");
                }
            });
        Ok((status, PROTECTION, headers, Body::from_stream(content)).into_response())
    }

    pub(crate) fn read(&self, object: &Arc<Object>, mut rest: Range<u64>) -> Content {
        let (files, object, reader) = (self.clone(), Arc::clone(object), Arc::new(self.caller.reader()));
        let start_next = move || {
            let chunk = object.layout.chunk_at(rest.start).filter(|_| !rest.is_empty())?;
            let wanted = std::mem::replace(&mut rest.start, chunk.end)..chunk.end.min(rest.end);
            let (files, object, reader) = (files.clone(), Arc::clone(&object), Arc::clone(&reader));
            // In a task, it finishes and returns its memory even while the client reads nothing.
            let fetching =
                async move { Box::pin(files.fetch(&reader, &object, wanted, chunk.end - chunk.start)).await };
            Some(AbortOnDropHandle::new(tokio::spawn(isolate(fetching))))
        };
        stream::iter(std::iter::from_fn(start_next))
            .buffered(AHEAD)
            .map(|fetched| fetched.map_err(Failure::internal)?.map_err(Failure::internal)?)
            .try_flatten()
            .fuse()
            .boxed()
    }

    async fn fetch(
        &self,
        reader: &Reader,
        object: &Object,
        range: Range<u64>,
        chunk_size: u64,
    ) -> Result<Content> {
        let (budgets, spool) = (&self.gateway.budgets, Mutex::new(Spool::default()));
        let _memory = budgets.transit(chunk_size).await?;
        let keep = |bytes: Vec<u8>| {
            let spool = &spool;
            async move {
                spool
                    .lock()
                    .await
                    .push(&bytes, budgets)
                    .await
                    .map_err(|failure| TransferError::Rejected(failure.message))
            }
        };
        reader.read(&object.layout, range, keep).await?;
        Ok(spool.into_inner().into_content())
    }

    /// Answers with a document, which may be long and have a slow reader.
    pub(crate) async fn document(&self, content_type: &str, text: String) -> Result<Response> {
        let mut spool = Spool::default();
        spool.push(text.as_bytes(), &self.gateway.budgets).await?;
        Ok((
            [
                ("content-type", content_type),
                ("content-length", &text.len().to_string()),
            ],
            PROTECTION,
            Body::from_stream(spool.into_content()),
        )
            .into_response())
    }
}
