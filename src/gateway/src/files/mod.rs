//! Files as both APIs see them.

mod batches;
mod budgets;
mod conditions;
mod description;
mod digests;
mod download;
mod incoming;
mod keys;
pub(crate) mod multipart;
mod object;
mod public;
pub(crate) mod ranges;

#[cfg(test)]
mod tests;
mod upload;
mod versions;

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::{HeaderMap, Uri};
use bytes::Bytes;
use futures::stream::BoxStream;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_client::api::FolderQuery;
use zephyrfs_client::proxy::{Caller, Condition, has_other_forms};
use zephyrfs_client::{Api, ClientError};
use zephyrfs_proto::coordinator::{ComposeFileRequest, FileSummary};

use crate::failure::{Code, Result};
use crate::gateway::Gateway;
pub(crate) use batches::Deletion;
pub(crate) use budgets::Budgets;
pub(crate) use conditions::Conditions;
pub(crate) use description::{CONTENT_HEADERS, check_size, content_type_of, describe, set};
pub(crate) use digests::{Algorithm, Checksum, DIGESTS, Digests};
pub(crate) use download::last_modified;
pub(crate) use incoming::{Expected, Incoming, stream_of};
pub(crate) use keys::ids_and_hashes;
pub(crate) use object::{LargeFiles, Object, Revision};
pub(crate) use upload::{StoredBody, WriteTarget, attributes_at};
pub(crate) use versions::{OpenedVersion, VersionEntry, is_symbolic_link};

/// Content in transit. It is complete only if it ends without an error.
pub(crate) type ByteStream = BoxStream<'static, Result<Bytes>>;

/// Calls to the coordinator that one request makes at the same time.
pub(crate) const CALLS: usize = 16;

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
pub(crate) struct CallerFiles {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) caller: Caller,
    /// The request is a `GET`, and probably reads the start of the file that it opens.
    pub(crate) wants_content: bool,
    /// Set for a reader of public files, who has one of a few turns.
    pub(crate) public_turn: Option<Arc<OwnedSemaphorePermit>>,
}

impl CallerFiles {
    pub(crate) const fn is_public(&self) -> bool {
        self.public_turn.is_some()
    }

    /// Returns the same rights for the holder of a link, who may use only the visitors' share of the nodes' traffic.
    pub(crate) fn into_visitor(self) -> Self {
        Self {
            caller: self.caller.into_visitor(),
            ..self
        }
    }

    fn budgets(&self) -> &Budgets {
        if self.is_public() {
            &self.gateway.public_budgets
        } else {
            &self.gateway.budgets
        }
    }

    /// Returns the client of the coordinator. Reads should go through [`Self::look_up`].
    pub(crate) fn api(&self) -> Api {
        self.caller.api()
    }

    /// Reads from the coordinator once the budget for lookups permits it.
    pub(crate) async fn look_up<T>(
        &self,
        read: impl IntoFuture<Output = Result<T, ClientError>>,
    ) -> Result<T> {
        let _turn = self.budgets().lookup().await?;
        Ok(read.await?)
    }

    /// Returns the id of the file's version; `None` without versioning.
    pub(crate) async fn compose(&self, request: &ComposeFileRequest) -> Result<Option<String>> {
        Ok(self.api().compose(request).await?.version_id)
    }

    pub(crate) async fn summary(&self, id: &str) -> Result<Option<FileSummary>> {
        self.look_up(self.api().file_summary(id)).await
    }

    /// Returns the first file below a prefix that sorts after an id.
    pub(crate) async fn first_file(&self, prefix: &str, after: &str) -> Result<Option<FileSummary>> {
        let query = FolderQuery {
            prefix,
            start_after: after,
            ..FolderQuery::default()
        };
        self.look_up(self.api().first_in_folder(&query)).await
    }

    /// Returns the only look-alike of an id that is not stored, so that a reader finds it.
    pub(crate) async fn other_spelling(&self, id: &str) -> Result<Option<String>> {
        if !has_other_forms(id) {
            return Ok(None);
        }
        let stored = self.look_up(Box::pin(self.caller.stored_spelling(id))).await?;
        Ok((stored != id).then_some(stored))
    }

    /// Like [`Self::write_condition`], without a lookup if the coordinator can decide alone. It knows no ETags.
    pub(crate) async fn put_condition(&self, id: &str, conditions: &Conditions) -> Result<Condition> {
        if conditions.forbids_file() {
            return Ok(Condition::Absent);
        }
        self.write_condition(id, conditions).await
    }

    /// Checks the conditions of a request. Returns the one that the coordinator checks again when the write takes effect.
    pub(crate) async fn write_condition(&self, id: &str, conditions: &Conditions) -> Result<Condition> {
        if !conditions.limits_writes() {
            return Ok(Condition::Any);
        }
        let Some(file) = self.summary(id).await? else {
            if conditions.needs_file() {
                return Code::NoSuchKey.fail(format!("there is no file {id}"));
            }
            return Ok(Condition::Absent);
        };
        let keys = self.keys_of(&[(id, file.file_hash.as_str())]).await?;
        let digests = Digests::of_summary(&file, keys.of(&file.file_hash));
        conditions.check_write(&digests.etag, file.written_at)?;
        Ok(Condition::Hash(file.file_hash))
    }
}
