//! Records why nodes have not delivered a chunk, and explains that if none does.

use std::collections::{BTreeMap, BTreeSet};

use zephyrfs_api_client::{ClientError, NodeError};
use zephyrfs_coding::Shard;

use super::layout::StoredChunk;
use super::reader::{ChunkOwner, Reader};
use super::sources::Sources;
use crate::transfer::node_list::ListedNode;
use crate::transfer::suspects::NodeFailure;

/// The nodes that did not deliver a chunk, by their id.
#[derive(Default)]
pub(crate) struct Failures {
    pub(crate) reasons: BTreeMap<String, String>,
    /// The reasons from before the nodes with shards were asked for the whole chunk.
    about_shards: BTreeMap<String, String>,
    /// These have refused the whole chunk, and named the shard that they have instead.
    pub(super) shards: BTreeMap<String, Shard>,
    /// These have asked to try again. They get no further request before the next pause.
    busy: BTreeMap<String, NodeFailure>,
    /// These have no more traffic for visitors.
    closed_to_visitors: BTreeSet<String>,
}

impl Failures {
    /// A node that cannot assemble the chunk may well have a good shard. So later reasons do not count for nodes with shards.
    pub(super) fn keep_reasons_about_shards(&mut self) {
        self.about_shards.clone_from(&self.reasons);
    }

    /// Returns the failures of the busy ones among these nodes, which may then be asked again.
    pub(super) fn take_busy(&mut self, nodes: &[String]) -> Vec<NodeFailure> {
        nodes.iter().filter_map(|id| self.busy.remove(id)).collect()
    }

    /// Returns the error for a chunk that no node has delivered.
    pub(super) fn explain(self, chunk: &StoredChunk, Sources { holders, shards }: &Sources) -> ClientError {
        let mut listed = holders.iter().chain(shards.keys());
        if listed.any(|node| self.closed_to_visitors.contains(node)) {
            return ClientError::NoTrafficForVisitors;
        }
        let mut reasons = self.reasons;
        // That an unlisted node lacks the chunk is no news.
        reasons.retain(|node, _| holders.contains(node) || chunk.holders.contains(node));
        reasons.retain(|node, _| !shards.contains_key(node));
        let about_shards = self.about_shards.into_iter();
        reasons.extend(about_shards.filter(|(node, _)| shards.contains_key(node)));
        let any_shard = shards.values().flatten().next();
        let lack = any_shard.map(|shard| format!("fewer than {} of its shards can be read", shard.data()));
        ClientError::ChunkUnavailable {
            chunk_id: chunk.id.clone(),
            index: chunk.index,
            failures: lack.into_iter().chain(reasons.into_values()).collect(),
        }
    }
}

impl Reader {
    /// Returns false for a node that has hung, or wants no request now.
    pub(crate) fn may_ask(&self, node: &ListedNode, failures: &mut Failures) -> bool {
        let visitor = self.transfer.visitor();
        if visitor.is_some_and(|visitor| visitor.is_unwelcome_at(&node.id)) {
            failures.closed_to_visitors.insert(node.id.clone());
        }
        if failures.busy.contains_key(&node.id) || failures.closed_to_visitors.contains(&node.id) {
            return false;
        }
        match self.transfer.suspects.failure(&node.id) {
            Some(failure) if failure.has_hung => {
                failures.reasons.insert(node.id.clone(), failure.reason);
            }
            Some(failure) if failure.forbids_requests() => {
                failures.busy.insert(node.id.clone(), failure);
            }
            Some(_) | None => return true,
        }
        false
    }

    /// Records that a node has not begun to send.
    pub(crate) fn note_refusal(&self, node: &ListedNode, error: &NodeError, failures: &mut Failures) {
        let suspects = &self.transfer.suspects;
        // The node still serves users, so it is no suspect.
        if let Some(visitor) = self.transfer.visitor()
            && error.is_out_of_traffic()
        {
            visitor.note_refusal(&node.id);
            failures.closed_to_visitors.insert(node.id.clone());
            return;
        }
        if error.is_busy() {
            let failure = suspects.blame_for(&node.id, error);
            failures.busy.insert(node.id.clone(), failure);
            return;
        }
        // A node that lacks one chunk may serve others well.
        if !error.status().is_some_and(|status| status.is_client_error()) {
            suspects.blame_for(&node.id, error);
        }
        failures
            .shards
            .extend(error.only_shard().map(|shard| (node.id.clone(), shard)));
        // That also explains a transfer that has broken off.
        if error.is_out_of_traffic() {
            failures.reasons.remove(&node.id);
        }
        // A node that finds its copy damaged sets it aside, so its first answer says more.
        failures
            .reasons
            .entry(node.id.clone())
            .or_insert_with(|| error.to_string());
    }

    /// Records that a transfer has broken off.
    pub(super) fn note_break(&self, node: &ListedNode, error: &NodeError, failures: &mut Failures) {
        self.transfer.suspects.blame_for(&node.id, error);
        let reason = if error.is_stall() {
            error.to_string()
        } else {
            // A node closes the connection instead of sending the end of a damaged chunk.
            format!("{error} (its copy may be damaged)")
        };
        failures.reasons.insert(node.id.clone(), reason);
    }

    /// Records that a node has sent wrong content.
    pub(super) fn note_damage(&self, node: &ListedNode, failures: &mut Failures) {
        let reason = format!("{}: the content is damaged", node.address);
        self.transfer.suspects.blame(&node.id, reason.clone());
        failures.reasons.insert(node.id.clone(), reason);
    }

    /// Fails if the file no longer has the chunk, which explains why that cannot be read.
    pub(super) async fn check_current(&self, chunk: &StoredChunk) -> Result<(), ClientError> {
        if self.owner != ChunkOwner::CurrentFile || self.transfer.is_public() {
            return Ok(());
        }
        // Without an answer, the caller's own error stands.
        let Ok(file) = self.transfer.api.file(&chunk.file_id).await else {
            return Ok(());
        };
        if file.is_some_and(|file| file.chunks.iter().any(|current| current.chunk_id == chunk.id)) {
            return Ok(());
        }
        Err(ClientError::NotFound(format!(
            "{} was replaced or deleted while it was read",
            chunk.file_id
        )))
    }
}
