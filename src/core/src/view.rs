//! Rows that a decision or a query needs: their keys, and the loaded rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::id::{ChunkId, FileId, NodeId, RequestId};
use crate::row::Usage;
use crate::row::{
    ChunkRow, ClusterRow, CopyState, FileRow, FolderKeys, HeartbeatRow, KeyRecord, NamedRow, NodeRow,
    Policies, ReleaseRow, RequestRow, TaskRow, TokenRow, WrappedSecret,
};
use crate::units::Timestamp;

/// Keys of the rows that an engine loads before a decision. They follow from the command alone.
///
/// Duplicate keys and keys of missing rows are allowed; missing rows are absent from the [`View`]. Every store loads
/// exactly the rows described here. [`crate::model::Model::view`] is the reference.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadSet {
    /// Nodes with their last heartbeats.
    pub nodes: Vec<NodeId>,
    /// Files, without the rows of their chunks.
    pub files: Vec<FileId>,
    /// Files with the rows of their first chunks, up to the given number. The row of the file is included. If a file is
    /// listed twice, the larger number counts.
    pub file_chunks: Vec<(FileId, usize)>,
    /// Chunks.
    pub chunks: Vec<ChunkId>,
    /// Sharers to load for every loaded chunk with `sharers > 0`: its first sharer (the one with the smallest
    /// [`FileId`]), and its sharer rows for these files and for the files of the loaded releases. `None` loads no
    /// sharers.
    pub sharers: Option<Vec<FileId>>,
    /// Load the nodes of all replicas of the loaded chunks, with their last heartbeats.
    pub copy_nodes: bool,
    /// Unfinished releases with the given number of their next chunks ([`ReleaseRow::next_page`]). The row of the file
    /// that referenced the chunks is included, if that file exists.
    pub releases: Vec<(RequestId, usize)>,
    /// Tasks, without the rows of their chunks.
    pub tasks: Vec<(NodeId, ChunkId)>,
    /// Nodes with the maximum number of tasks to load: the first ones by [`ChunkId`], each with the row of its chunk.
    pub node_tasks: Vec<(NodeId, usize)>,
    /// Nodes whose usage to load. Nodes that are not registered have none.
    pub usage: Vec<NodeId>,
    /// Idempotency keys of remembered requests. Expired requests are loaded too: the decision checks the expiry.
    pub requests: Vec<String>,
    /// Idempotency keys whose expiry times to load, without the responses, which can have megabytes.
    pub request_expiries: Vec<String>,
    /// Tokens, links and other named rows. Expired ones are loaded too.
    pub named: Vec<String>,
    /// Load the state of the whole cluster.
    pub cluster: bool,
    /// Load all policies.
    pub policies: bool,
    /// Files whose policies to load; see [`Policies::selected_by`].
    pub file_policies: Vec<FileId>,
}

/// Requested rows that exist, from one consistent state.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct View {
    /// Nodes.
    pub nodes: BTreeMap<NodeId, Arc<NodeRow>>,
    /// Last heartbeats of the nodes.
    pub beats: BTreeMap<NodeId, HeartbeatRow>,
    /// Files.
    pub files: BTreeMap<FileId, FileRow>,
    /// Chunks.
    pub chunks: BTreeMap<ChunkId, ChunkRow>,
    /// Sharers of chunks, with the index of the chunk in each file.
    pub sharers: BTreeMap<(ChunkId, FileId), u32>,
    /// Unfinished releases.
    pub releases: BTreeMap<RequestId, ReleaseRow>,
    /// Tasks of nodes.
    pub tasks: BTreeMap<(NodeId, ChunkId), TaskRow>,
    /// Usage of nodes.
    pub usage: BTreeMap<NodeId, Usage>,
    /// Remembered requests.
    pub requests: BTreeMap<String, RequestRow>,
    /// Expiry times of remembered requests.
    pub request_expiries: BTreeMap<String, Timestamp>,
    /// Tokens, links and other named rows.
    pub named: BTreeMap<String, NamedRow>,
    /// State of the whole cluster; `None` if no leader has supervised it yet.
    pub cluster: Option<ClusterRow>,
    /// Policies.
    pub policies: Policies,
}

impl View {
    /// Returns a chunk if a file references it. Clients see only such chunks.
    pub fn referenced_chunk(&self, id: &ChunkId) -> Option<&ChunkRow> {
        self.chunks.get(id).filter(|chunk| chunk.is_referenced())
    }

    /// Returns the named row with this id if it is a token, even an expired one.
    pub fn token(&self, id: &str) -> Option<&TokenRow> {
        match self.named.get(id)? {
            NamedRow::Token(token) => Some(token),
            _ => None,
        }
    }

    /// Returns the master secret, if the cluster encrypts.
    pub fn master_secret(&self) -> Option<&WrappedSecret> {
        match self.key_record(WrappedSecret::ID)? {
            KeyRecord::Master(secret) => Some(secret),
            _ => None,
        }
    }

    /// Returns the keys of a top-level name; `None` if it has only its first one.
    pub fn folder_keys(&self, name: &str) -> Option<&FolderKeys> {
        match self.key_record(&FolderKeys::id_of(name))? {
            KeyRecord::Folder(keys) => Some(keys),
            _ => None,
        }
    }

    fn key_record(&self, id: &str) -> Option<&KeyRecord> {
        match self.named.get(id)? {
            NamedRow::Keys(row) => Some(&row.record),
            _ => None,
        }
    }

    /// Returns the first loaded sharer of a chunk, with the index of the chunk in that file.
    pub fn first_sharer(&self, chunk: &ChunkId) -> Option<(&FileId, u32)> {
        // The empty text sorts before all other ids.
        let from = (chunk.clone(), FileId::from(""));
        let ((found, file), index) = self.sharers.range(from..).next()?;
        (found == chunk).then_some((file, *index))
    }

    /// Returns true if a file references a chunk, as its home or as a sharer.
    pub fn holds(&self, file: &FileId, chunk: &ChunkId) -> bool {
        self.chunks
            .get(chunk)
            .is_some_and(|row| row.home.as_ref() == Some(file))
            || self.sharers.contains_key(&(chunk.clone(), file.clone()))
    }

    /// Returns the nodes from which clients can read a chunk, those with a stored copy first. `successors` names the loaded nodes that
    /// may have the chunks of silent ones. They rank with the expected copies.
    pub fn readable_nodes<'a>(
        &'a self,
        chunk: &'a ChunkRow,
        successors: &BTreeMap<NodeId, NodeId>,
    ) -> Vec<(&'a NodeId, &'a NodeRow)> {
        let serving = |id: &NodeId| {
            let (id, node) = self.nodes.get_key_value(id)?;
            node.serves_reads().then_some((id, node.as_ref()))
        };
        let mut nodes: Vec<_> = chunk.nodes_in(CopyState::Stored).filter_map(serving).collect();
        nodes.sort_by_key(|(id, node)| (chunk.form_on(id).shard().is_some(), node.terms.is_in_reserve()));
        let stored = nodes.len();
        for id in chunk.nodes_stored_first() {
            let successor = || serving(successors.get(id)?).filter(|(_, node)| !node.kind().keeps_its_id());
            let node = serving(id).or_else(successor);
            nodes.extend(node.filter(|(id, _)| nodes.iter().all(|(named, _)| named != id)));
        }
        // The others confirm each chunk that they receive, so they hardly have this one.
        nodes[stored..].sort_by_key(|(_, node)| node.kind().confirms_uploads());
        nodes
    }
}
