//! Stores one small file with two requests to the coordinator.
//!
//! The first one has the upload together with the checks that would otherwise need lookups. If anything stands in its way, nothing
//! is begun, and the caller takes the usual steps. So only those apply the rules, and word the refusals.

use bytes::Bytes;
use zephyrfs_proto::coordinator::FileAttributes;
use zephyrfs_proto::rest::{BeginCheckedUploadRequest, UploadChecks};
use zephyrfs_runtime::panics::blocking;
use zephyrfs_tls::ChunkOperation;

use super::chunker::USUAL_CHUNK;
use super::content::HashedFile;
use super::local_files::{LocalFile, LocalFiles, Source};
use super::parts::Parts;
use super::requests::{MAX_AVOIDED, plans_of};
use super::sender::Plan;
use super::stream::Ending;
use super::upload::Upload;
use super::writer::Writer;
use super::{StoreOptions, pipeline};
use crate::files::attributes::Kind;
use crate::files::budget::Budget;
use crate::files::chunking::ChunkFormat;
use crate::{ClientError, Files, Outcome, Report};

/// Largest file that is stored with two requests. A larger one is checked before it is read, and its transfer takes longer than the lookups.
pub const MAX_SMALL_FILE: u64 = 1 << 20;

impl Files {
    /// Stores a single small file. Returns `None`, and has changed nothing, if it needs the usual steps.
    pub(super) async fn store_small(
        &self,
        local: &LocalFiles,
        options: &StoreOptions,
    ) -> Result<Option<Report>, ClientError> {
        let Some(file) = only_small_file(local).filter(|_| is_usual(options)) else {
            return Ok(None);
        };
        let mut writer = Writer::before_limits(self, options)?;
        let mut checks = UploadChecks::default();
        if file.id.is_some() {
            checks.has_free_name = !local.has_literal_id || options.refuse_name_of_folder;
            checks.spares_encrypted = writer.options.keep_encrypted;
            checks.known_keys = writer.compares_keys.then(|| self.keys.ids());
        }
        let Some((file, plan)) = begin(&mut writer, file.clone(), None, None, checks).await? else {
            return Ok(None);
        };
        writer.transfer.start(file.size);
        let mut upload = Upload::begun(&writer, file, plan, None);
        upload.ask_for_vouchers();
        Ok(Some(pipeline::complete(&writer, upload).await))
    }

    /// Stores a small body for the caller of a proxy. Returns `None`, and has changed nothing, if it needs the usual steps.
    pub(in crate::files) async fn store_small_body(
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

fn only_small_file(local: &LocalFiles) -> Option<&LocalFile> {
    let [file] = &local.files[..] else {
        return None;
    };
    let is_alone = local.folders.is_empty() && local.failures.is_empty() && local.skipped.is_empty();
    let has_name_of_file = file.id.as_ref().is_none_or(|id| !id.ends_with('/'));
    (is_alone && has_name_of_file && file.kind() == Kind::File && file.size <= MAX_SMALL_FILE).then_some(file)
}

/// Returns true if the content is one chunk whatever the limits are, and is really stored.
const fn is_usual(options: &StoreOptions) -> bool {
    options.chunk_size.is_none() && !options.content_defined_chunks && !options.dry_run
}

/// Hashes a file and begins its upload. This gives the writer its limits and the tickets. A body has no attributes of its own.
async fn begin(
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
