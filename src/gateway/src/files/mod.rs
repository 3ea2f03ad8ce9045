//! Files as both APIs see them.

mod budgets;
mod conditions;
mod description;
mod digests;
mod download;
mod hash_ids;
mod incoming;
mod object;
pub(crate) mod ranges;
mod spool;
mod upload;

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::header::IF_MATCH;
use axum::http::{HeaderMap, Uri};
use bytes::Bytes;
use futures::stream::BoxStream;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use zephyrfs_client::relay::Caller;
use zephyrfs_client::{IdempotencyKey, Request, RetrySafety};
use zephyrfs_proto::coordinator::{ComposeFileRequest, FileSummary, ListFolderResponse};

use crate::failure::{Code, Failure, Result};
use crate::gateway::Gateway;
pub(crate) use budgets::Budgets;
pub(crate) use conditions::Conditions;
pub(crate) use description::{CONTENT_HEADERS, describe, set};
pub(crate) use digests::{Algorithm, Checksum, DIGESTS, Digests};
pub(crate) use hash_ids::matching_id;
pub(crate) use incoming::{Expected, Incoming, stream_of};
pub(crate) use object::{LargeFiles, Object, Revision};
pub(crate) use upload::{MAX_FILE_SIZE, Target};

/// Content in transit. It is complete only if it ends without an error.
pub(crate) type Content = BoxStream<'static, Result<Bytes>>;

/// Characters to encode in a part of a URL, and in a path.
pub(crate) const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
pub(crate) const PATH: &AsciiSet = &COMPONENT.remove(b'/');

/// Returns a header. One that is not UTF-8 counts as empty rather than absent, so it fails checks instead of skipping them.
pub(crate) fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers
        .get(name)
        .map(|value| str::from_utf8(value.as_bytes()).unwrap_or_default())
}

pub(crate) fn query_of(uri: &Uri) -> HashMap<String, String> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .collect()
}

/// The files, with the rights of one caller.
#[derive(Clone)]
pub(crate) struct Files {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) caller: Caller,
}

impl Files {
    pub(crate) async fn ask<T: DeserializeOwned>(&self, request: Request<'_>) -> Result<T> {
        let _turn = self.gateway.budgets.lookup().await?;
        Ok(self.caller.ask(request).await?)
    }

    /// Sends a write that takes effect at most once.
    pub(crate) async fn post(&self, path: &[&str], body: &impl Serialize) -> Result<()> {
        let request = Request::post(path, body, RetrySafety::Keyed(IdempotencyKey::random()))
            .map_err(Failure::internal)?;
        Ok(self.caller.ask::<IgnoredAny>(request).await.map(drop)?)
    }

    pub(crate) async fn compose(&self, request: &ComposeFileRequest) -> Result<()> {
        self.post(&["compositions"], request).await
    }

    pub(crate) async fn summary(&self, id: &str) -> Result<Option<FileSummary>> {
        let mut page: ListFolderResponse = self
            .ask(
                Request::get(["folder"])
                    .query("prefix", id)
                    .query("exact", "true"),
            )
            .await?;
        Ok(page.items.pop().and_then(|entry| entry.file))
    }

    /// Returns the first file below a prefix that sorts after an id.
    pub(crate) async fn first_file(&self, prefix: &str, after: &str) -> Result<Option<FileSummary>> {
        let mut page: ListFolderResponse = self
            .ask(
                Request::get(["folder"])
                    .query("prefix", prefix)
                    .query("start_after", after)
                    .query("limit", "1"),
            )
            .await?;
        Ok(page.items.pop().and_then(|entry| entry.file))
    }

    /// Refuses to replace an encrypted file because a key was forgotten, as `file put` does.
    pub(crate) async fn keep_encrypted(&self, id: &str) -> Result<()> {
        if self.gateway.keeps_encrypted
            && self
                .summary(id)
                .await?
                .is_some_and(|file| zephyrfs_cipher::key_id_of(&file.file_hash).is_some())
        {
            return Code::InvalidObjectState.fail(format!("{id} is encrypted; use a gateway with --encryption-key or --allow-unencrypted, or delete it first"));
        }
        Ok(())
    }

    /// Checks the conditions of a write. Returns the hash that the file must still have when the write takes effect.
    pub(crate) async fn replaces(&self, id: &str, conditions: &Conditions) -> Result<Option<String>> {
        if !conditions.limits_writes() {
            return Ok(None);
        }
        match self.summary(id).await? {
            None if conditions.needs_file() => Code::NoSuchKey.fail(format!("there is no file {id}")),
            None => Ok(Some(String::new())),
            Some(file) => conditions
                .check_write(&self.digests_of(&file).etag, file.written_at)
                .map(|()| Some(file.file_hash)),
        }
    }

    pub(crate) async fn delete(&self, id: &str, conditions: &Conditions) -> Result<()> {
        let mut request = Request::delete(["files", id], RetrySafety::Keyed(IdempotencyKey::random()));
        match self.replaces(id, conditions).await?.as_deref() {
            None => {}
            Some("") => return Code::NoSuchKey.fail(format!("there is no file {id} with a hash to compare")),
            Some(hash) => {
                request = request.header(
                    IF_MATCH,
                    format!("\"{hash}\"").try_into().map_err(Failure::internal)?,
                )
            }
        }
        Ok(self.caller.ask::<IgnoredAny>(request).await.map(drop)?)
    }
}
