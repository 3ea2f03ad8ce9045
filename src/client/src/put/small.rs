//! Stores one small file with two requests to the coordinator.
//!
//! The first one has the upload together with the checks that would otherwise need lookups. If anything stands in its way, nothing
//! is begun, and the caller takes the usual steps. So only those apply the rules, and word the refusals.

use bytes::Bytes;
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::FileAttributes;
use zephyrfs_proto::rest::{BeginCheckedUploadRequest, UploadChecks};
use zephyrfs_runtime::panics::blocking;
use zephyrfs_tls::ChunkOperation;

use super::chunker::USUAL_CHUNK;
use super::content::HashedFile;
use super::options::StoreOptions;
use super::parts::Parts;
use super::requests::{MAX_AVOIDED, plans_of};
use super::sender::Plan;
use super::source::{LocalFile, Source};
use super::stream::Ending;
use super::upload::Upload;
use super::writer::Writer;
use crate::content::budget::Budget;
use crate::content::chunking::ChunkFormat;
use crate::report::Outcome;
use crate::transfer::files::Files;

/// Largest file that is stored with two requests. A larger one is checked before it is read, and its transfer takes longer than the lookups.
pub const MAX_SMALL_FILE: u64 = 1 << 20;

impl Files {
    /// Stores a small body for the caller of a proxy. Returns `None`, and has changed nothing, if it needs the usual steps.
    pub(crate) async fn store_small_body(
        &self,
        id: &str,
        content: Bytes,
        attributes: Option<FileAttributes>,
        ending: Ending,
        checks: UploadChecks,
        budget: &Budget,
    ) -> Result<Option<Outcome>, ClientError> {
        let mut writer = Writer::before_limits(self, &StoreOptions::default())?;
        let size = content.len() as u64;
        let file = LocalFile {
            path: id.into(),
            source: Source::Memory(content),
            id: Some(id.to_owned()),
            size,
        };
        // Equal bodies may differ in their endings, so each has an upload of its own.
        let nonce = writer.random_name();
        let Some((file, plan)) = begin(&mut writer, file, attributes, Some(&nonce), checks).await? else {
            return Ok(None);
        };
        // Encryption makes a copy.
        let copies = if writer.key().is_some() { 2 } else { 1 };
        let _memory = budget.transit(size * copies).await?;
        let content_hash = file.plain_hash;
        let upload = Upload::begun(&writer, file, plan, Some(nonce));
        let mut parts = Parts::new(&writer, id);
        parts.finish_with(upload, content_hash, ending).await.map(Some)
    }
}

/// Hashes a file and begins its upload. This gives the writer its limits and the tickets. A body has no attributes of its own.
pub(crate) async fn begin(
    writer: &mut Writer,
    file: LocalFile,
    attributes: Option<FileAttributes>,
    nonce: Option<&str>,
    checks: UploadChecks,
) -> Result<Option<(HashedFile, Plan)>, ClientError> {
    let key = writer.key().cloned();
    let read = move || HashedFile::read(file, ChunkFormat::fixed(USUAL_CHUNK, key.as_ref()));
    // The usual steps report a file that cannot be read, after the refusals that come first.
    let Ok(Ok(mut file)) = blocking(read).await else {
        return Ok(None);
    };
    if file.size > MAX_SMALL_FILE {
        return Ok(None);
    }
    file.attributes = attributes.or(file.attributes);
    let mut avoid_nodes = writer.suspected_nodes();
    avoid_nodes.truncate(MAX_AVOIDED);
    let request = BeginCheckedUploadRequest {
        upload: writer.describe(&file, nonce),
        avoid_nodes,
        checks,
    };
    let call = writer.transfer.api.begin_checked_upload(&request);
    let Some(response) = writer.transfer.try_shortcut(call).await? else {
        return Ok(None);
    };
    let Some(Ok(plan)) = response.begun.and_then(|begun| plans_of(begun).pop()) else {
        return Ok(None);
    };
    writer.set_limits(response.limits)?;
    writer
        .transfer
        .keep_tickets(ChunkOperation::Write, response.tickets);
    Ok(Some((file, plan)))
}
