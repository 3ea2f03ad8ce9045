//! Begins that are only planned, and take effect with their commit. That saves a small upload one of its two log entries.
//!
//! The coordinator remembers nothing in between, so any replica can take the commit. It makes all checks of a begin again.

use std::collections::BTreeSet;

use zephyrfs_core::command::{Author, BeginUpload, ChunkPlan, PromoteFile, RegisterFile};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{NodeMap, ReadSet, UploadTargets};
use zephyrfs_proto::{capability, coordinator as wire};
use zephyrfs_tls::Voucher;

use super::begin::CheckedUpload;
use super::registration::PlacingCommand;
use super::{Uploads, validate};
use crate::base::validate::{at_most, invalid};
use crate::base::{RequestContext, ServiceError, local};

/// A larger upload takes so long that it should be listed, and resumed after an interruption. This also bounds the garbage that the
/// tickets of one request can make.
const MAX_CHUNKS: usize = 4;
const MAX_SIZE: ByteSize = ByteSize::new(16 << 20);

impl Uploads {
    pub(super) fn may_defer(&self, upload: &CheckedUpload) -> bool {
        upload.file.places().count() <= MAX_CHUNKS
            && upload.file.size <= MAX_SIZE
            // A node must not choose itself as the holder of a chunk that it has only named.
            && !matches!(upload.author, Author::Node(..))
    }

    /// Returns the result that a begin would have; `None` if it has to be proposed.
    pub(super) async fn plan_only<C: PlacingCommand>(
        &self,
        begin: C,
        needed_copies: u32,
        node_map: &NodeMap,
        context: &RequestContext,
    ) -> Option<At<C::Output>> {
        // The proposal meets the same error, and its caller knows what to do about each.
        let planned = self.base.rehearse(begin, context).await.ok()?;
        let chunks = C::upload_targets(&planned.value)?;
        let is_settled = |chunk: &UploadTargets| {
            !chunk.is_waiting && chunk.stored.len() + chunk.assigned.len() >= needed_copies as usize
        };
        // Other nodes report at once, and the chunk would count as unknown if the commit never came.
        let assigned = Vec::from_iter(chunks.iter().flat_map(|chunk| &chunk.assigned));
        let are_vouched = assigned.len() <= Voucher::MAX_PER_COMMIT
            && assigned
                .iter()
                .all(|node| node_map.has_capability(node, capability::VOUCHER_KEY));
        (are_vouched && chunks.iter().all(is_settled)).then_some(planned)
    }

    /// Checks the begin that a commit brings. The rules accept its nodes only if they still take copies.
    pub(super) async fn deferred_begin(
        &self,
        deferred: Option<wire::DeferredBegin>,
        context: &RequestContext,
    ) -> Result<Option<Box<BeginUpload>>, ServiceError> {
        let Some(wire::DeferredBegin { upload, chunks }) = deferred else {
            return Ok(None);
        };
        let upload = Box::pin(self.check_upload(upload.unwrap_or_default(), context)).await?;
        let file = &upload.file;
        if !self.may_defer(&upload) || chunks.len() != file.places().count() {
            return invalid(
                "deferred",
                "must repeat a begin that was deferred, and its chunks",
            );
        }
        let settings = self.base.settings();
        let mut assigned = vec![Vec::new(); file.chunks.len()];
        for (at, targets) in file.places().zip(chunks) {
            let max = settings.max_nodes_per_chunk as usize;
            at_most("deferred.chunks.assigned", "nodes", targets.assigned.len(), max)?;
            assigned[at] =
                validate::node_ids(&self.base.limits, "deferred.chunks.assigned", targets.assigned)?;
        }
        let nodes = Vec::from_iter(assigned.iter().flatten().cloned().collect::<BTreeSet<NodeId>>());
        let position = |node: &NodeId| u32::try_from(nodes.binary_search(node).ok()?).ok();
        let plans = file.chunks.iter().zip(&assigned).map(|(chunk, own)| ChunkPlan {
            id: chunk.id.clone(),
            hash: chunk.hash.clone(),
            size: chunk.size,
            index: chunk.index,
            targets: own.iter().filter_map(position).collect(),
        });
        let plans = plans.collect();

        let reads = ReadSet {
            file_policies: vec![file.id.clone()],
            ..ReadSet::default()
        };
        let reading = self.base.view("the policies", reads, local(), context.deadline);
        let policy_copies = reading.await?.value.policies.copies(&file.id);
        let needed = PromoteFile::copies_for(upload.copies, policy_copies);
        let registration = RegisterFile {
            nodes,
            wanted: policy_copies.unwrap_or(settings.replication_factor).max(needed),
            ..self.registration(file, plans, &upload.author, &context.scope)
        };
        Ok(Some(Box::new(upload.begin(registration, &[]))))
    }
}
