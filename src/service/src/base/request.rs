//! The context of a request, and the parts that requests to several components share.

use std::time::Instant;

use zephyrfs_core::command::ReportOrder;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::row::ClusterRow;
use zephyrfs_core::units::{AppliedIndex, Timestamp};

use super::scope::Scope;

/// Options that a client sends along with any request.
#[derive(Debug, Clone, Default)]
pub struct RequestContext {
    /// Ensures that a repeated write takes effect once. Ignored by reads and heartbeats.
    pub idempotency_key: Option<String>,
    /// Required freshness of a read. Ignored by writes.
    pub freshness: Freshness,
    /// Time at which the client stops waiting. Without it writes have the default timeout, and reads wait as long as
    /// the engine does.
    pub deadline: Option<Instant>,
    /// Targets that the request may touch.
    pub scope: Scope,
    /// The process of a storage node that sent the request, if it names itself.
    pub process: Option<Box<NodeProcess>>,
}

impl RequestContext {
    /// Returns the context for a further read of this request. Its last step has seen `index`, so the state of this replica
    /// suffices from there on.
    #[must_use]
    pub fn following(&self, index: AppliedIndex) -> Self {
        Self {
            freshness: super::local_at(index),
            ..self.clone()
        }
    }
}

/// Requested page of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PageQuery {
    /// Page size; 0 means 100, and the maximum is 1,000.
    pub limit: i64,
    /// Token from the previous page; empty for the first page.
    pub token: String,
}

/// Description of a chunk by a client or node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChunkDescription {
    /// Chunk id, chosen by the client.
    pub chunk_id: String,
    /// Hash of the content.
    pub hash: String,
    /// Length in bytes.
    pub size: i64,
    /// Index in the file.
    pub index: i64,
}

/// What the process of a storage node says about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeProcess {
    /// Its id, and the position of the report.
    pub order: ReportOrder,
    /// It was registered before.
    pub resumes: bool,
    /// This is its last heartbeat.
    pub is_stopping: bool,
    /// Highest applied index that the node has seen.
    pub seen_index: u64,
    /// Highest `Base::state_time` that it has seen.
    pub seen_time: u64,
}

impl NodeProcess {
    pub(crate) fn is_ahead_of(&self, index: AppliedIndex, cluster: Option<&ClusterRow>) -> bool {
        AppliedIndex::new(self.seen_index) > index
            || cluster.is_some_and(|cluster| cluster.never_had(Timestamp::from_millis(self.seen_time)))
    }
}
