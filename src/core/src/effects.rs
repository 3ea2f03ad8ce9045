//! Result of a decision: rows to write and the response.

use crate::response::Response;
use crate::row::{
    ChunkRow, ClusterRow, FileRow, HeartbeatRow, NamedRow, NodeRow, PolicyRow, ReleaseRow, RequestRow,
    TaskRow,
};
use crate::{id::ChunkId, id::FileId, id::NodeId, id::RequestId};

/// Effects of a command. The engine writes them atomically.
#[derive(Debug, Clone, PartialEq)]
pub struct Effects {
    /// Rows to write or delete. There is at most one mutation per row.
    pub mutations: Vec<Mutation>,
    /// Response to the caller.
    pub response: Response,
}

/// Writes or deletes one row. Most mutations concern chunks, so large rows of other kinds are boxed.
#[derive(Debug, Clone, PartialEq)]
pub enum Mutation {
    /// Writes a node. Nodes are never deleted: an unregistered one remains as a tombstone.
    PutNode(NodeId, Box<NodeRow>),
    /// Writes a node's last heartbeat.
    PutBeat(NodeId, HeartbeatRow),
    /// Writes a file.
    PutFile(FileId, FileRow),
    /// Deletes a file.
    DeleteFile(FileId),
    /// Writes a chunk.
    PutChunk(ChunkId, ChunkRow),
    /// Deletes a chunk.
    DeleteChunk(ChunkId),
    /// Writes a sharer of a chunk, with the index of the chunk in that file.
    PutSharer(ChunkId, FileId, u32),
    /// Deletes a sharer of a chunk.
    DeleteSharer(ChunkId, FileId),
    /// Writes an unfinished release.
    PutRelease(RequestId, ReleaseRow),
    /// Deletes a finished release.
    DeleteRelease(RequestId),
    /// Writes the response to a request with an idempotency key.
    PutRequest(String, RequestRow),
    /// Deletes such a response.
    DeleteRequest(String),
    /// Writes a task of a node for a chunk.
    PutTask(NodeId, ChunkId, TaskRow),
    /// Deletes the task of a node for a chunk, if there is one.
    DeleteTask(NodeId, ChunkId),
    /// Writes a named row.
    PutNamed(String, NamedRow),
    /// Deletes a named row.
    DeleteNamed(String),
    /// Writes the state of the whole cluster.
    PutCluster(Box<ClusterRow>),
    /// Writes a policy.
    PutPolicy(String, PolicyRow),
    /// Deletes a policy.
    DeletePolicy(String),
}

impl Effects {
    /// Returns a response without mutations.
    pub const fn answer(response: Response) -> Self {
        Self {
            mutations: Vec::new(),
            response,
        }
    }
}
