//! Whether a chunk or a file can be read, and how safe it is. All reports about health come from here.

use serde::{Deserialize, Serialize};

use super::NodeLookup;
use crate::row::{ChunkRow, CopyState};

/// Condition of a chunk, from best to worst. A file has that of its worst chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The desired number of confirmed copies can be read.
    Healthy,
    /// Fewer can be read, but at least one.
    Degraded,
    /// No node has confirmed a copy: the upload is incomplete, the nodes do not confirm, or the state was restored since.
    Unconfirmed,
    /// No copy can be read now, but one may return with its node or disk.
    Unavailable,
    /// The chunk was stored, and no copy is expected back.
    Lost,
}

impl Condition {
    /// All conditions, from best to worst.
    pub const ALL: [Self; 5] = [
        Self::Healthy,
        Self::Degraded,
        Self::Unconfirmed,
        Self::Unavailable,
        Self::Lost,
    ];

    /// Returns the condition of a chunk. `wanted` is the replication factor.
    pub fn of(chunk: &ChunkRow, nodes: &impl NodeLookup, wanted: usize) -> Self {
        let (mut readable, mut is_presumed, mut may_be_read, mut may_return) = (0, false, false, false);
        let mut is_restored = false;
        for replica in &chunk.replicas {
            let Some(node) = nodes.node(&replica.node) else {
                // It registered after the caller read the nodes.
                readable += usize::from(replica.state == CopyState::Stored);
                continue;
            };
            let is_up = node.serves_reads() && !node.is_unreachable();
            let is_expected = !node.is_removed() && !node.is_written_off();
            match replica.state {
                CopyState::Stored if is_up && node.disk.has_restored_copy(chunk.created_at) => {
                    is_restored = true;
                }
                CopyState::Stored => {
                    readable += usize::from(is_up && !node.disk.may_have_lost_copy(chunk.created_at));
                    may_return |= is_expected;
                }
                CopyState::Assigned if node.may_serve(chunk, replica.state) => {
                    is_presumed = true;
                    may_be_read |= is_up;
                }
                CopyState::Missing | CopyState::Assigned | CopyState::Fetching => {
                    // A fault is registered only after reads begin to fail, and ends before the disk is listed.
                    let owes_inventory = node.verifies() && node.disk.owes_inventory();
                    may_return |= is_expected && (node.disk_fault().is_some() || owes_inventory);
                }
                // Such a node may put its copy back if the others have vanished.
                CopyState::Deleting => may_return |= is_up && node.verifies(),
            }
        }
        match readable {
            1.. if readable >= chunk.wanted(wanted) => Self::Healthy,
            1.. => Self::Degraded,
            0 if is_restored => Self::Unconfirmed,
            // Earlier data versions left only this trace of damaged copies.
            0 if chunk.replicas.is_empty() => Self::Lost,
            0 if !chunk.was_stored() && (may_be_read || !is_presumed) => Self::Unconfirmed,
            0 if may_return || is_presumed => Self::Unavailable,
            0 => Self::Lost,
        }
    }

    /// Returns true if data that clients rely on cannot be read.
    pub const fn is_unreadable(self) -> bool {
        matches!(self, Self::Unavailable | Self::Lost)
    }

    /// Returns the name in the APIs and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unconfirmed => "unconfirmed",
            Self::Unavailable => "unavailable",
            Self::Lost => "lost",
        }
    }
}
