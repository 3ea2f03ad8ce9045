//! The first request of a write. It does the work of several others, so that a small upload needs only one more, its commit.

use zephyrfs_core::engine::At;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::route::is_encrypted;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::BeginCheckedUploadRequest;

use super::Uploads;
use super::begin::{BegunUpload, UploadLimits};
use crate::access::Tickets;
use crate::base::validate::invalid;
use crate::base::{FileResults, RequestContext, ServiceError};

/// Chunks whose tickets come with a begin. A deferred one has no more.
const MAX_FIRST_CHUNKS: usize = 4;

/// A write that has passed its rules.
pub struct OpenedWrite {
    /// The limits for its file.
    pub limits: At<UploadLimits>,
    /// What the rules permit, but the user should know.
    pub notices: Vec<String>,
    /// The result for its only upload; `None` if the request begins nothing.
    pub begun: Option<FileResults<BegunUpload>>,
    /// Tickets to write the first chunks, with their places. `None` if none are needed, or if the client must ask for them.
    pub tickets: Option<(Vec<wire::ChunkOnNode>, Tickets)>,
}

impl Uploads {
    /// Reads the limits of a file, applies its rules, begins its upload, and issues the tickets for its first chunks.
    ///
    /// The first and the last step have permissions of their own. `for_limits` has the caller's right to read limits, and
    /// `for_tickets` is awaited only if tickets are needed.
    ///
    /// # Errors
    /// [`ServiceError`]; `Name`, `FileEncrypted`, `OtherKey`, `NoFolder` or `Rejected` if a rule or the condition refuses the file.
    pub async fn open_write(
        &self,
        request: BeginCheckedUploadRequest,
        for_limits: RequestContext,
        for_tickets: impl Future<Output = Option<RequestContext>>,
        context: RequestContext,
    ) -> Result<OpenedWrite, ServiceError> {
        let BeginCheckedUploadRequest {
            upload,
            avoid_nodes,
            checks,
            rules,
            current_hash,
            without_begin,
            may_defer,
        } = request;
        let file_id = upload.file_id.clone();
        let limits = self.upload_limits(file_id.clone(), for_limits).await?;
        let following = context.following(limits.index);
        let notices = match &rules {
            Some(rules) => {
                self.check_write(file_id.clone(), rules, current_hash, &following)
                    .await?
            }
            None if current_hash.is_some() => return invalid("current_hash", "needs rules"),
            // Ignoring them could overwrite a file that the caller meant to spare.
            None if checks.is_some() => {
                return invalid(
                    "checks",
                    "are no longer supported; send rules instead, or upgrade the client",
                );
            }
            None => Vec::new(),
        };
        let mut opened = OpenedWrite {
            limits,
            notices,
            begun: None,
            tickets: None,
        };
        if without_begin {
            return Ok(opened);
        }

        let first_chunks = Vec::from_iter(upload.chunks.iter().take(MAX_FIRST_CHUNKS).cloned());
        // The commit does not repeat which nodes to avoid.
        let deferral = (may_defer && avoid_nodes.is_empty()).then_some(&following);
        let begun = self
            .begin_all(vec![upload], avoid_nodes, deferral, context)
            .await?;
        if let Some(Ok(upload)) = begun.results.first() {
            opened.tickets = self
                .first_tickets(&file_id, &first_chunks, &upload.value, for_tickets)
                .await;
        }
        opened.begun = Some(begun);
        Ok(opened)
    }

    /// Returns the tickets for those nodes of the chunks that want one, if the caller may have them.
    async fn first_tickets(
        &self,
        file_id: &str,
        chunks: &[wire::UploadChunk],
        upload: &BegunUpload,
        context: impl Future<Output = Option<RequestContext>>,
    ) -> Option<(Vec<wire::ChunkOnNode>, Tickets)> {
        let wants_ticket = |node: &&NodeId| {
            upload
                .addresses
                .get(*node)
                .is_some_and(|address| is_encrypted(address))
        };
        let mut places = Vec::new();
        let mut named = Vec::new();
        for (chunk, targets) in chunks.iter().zip(&upload.chunks) {
            let nodes = targets.stored.iter().chain(&targets.assigned);
            for node in nodes.filter(wants_ticket) {
                places.push((
                    ChunkId::from(chunk.hash.as_str()),
                    chunk.size.unsigned_abs(),
                    node.clone(),
                ));
                named.push(wire::ChunkOnNode {
                    chunk_id: chunk.hash.clone(),
                    node_id: node.as_str().to_owned(),
                    file_id: file_id.to_owned(),
                    upload_id: upload.upload_id.clone(),
                });
            }
        }
        if places.is_empty() {
            return None;
        }
        let context = context.await?;
        match self.access.tickets_of_plan(file_id, &places, &context).await {
            Ok(issued) => Some((named, issued.value)),
            // The client asks the route for tickets, and gets the error there.
            Err(error) => {
                tracing::debug!(?error, "A response lacks its nodes or tickets");
                None
            }
        }
    }
}
