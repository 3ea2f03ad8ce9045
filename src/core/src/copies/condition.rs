//! Whether a chunk or a file can be read, and how safe it is. All reports about health come from here.

use serde::{Deserialize, Serialize};

use super::{Access, NodeLookup, strength_by};
use crate::row::ChunkRow;

/// Condition of a chunk, from best to worst. A file has that of its worst chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The desired number of confirmed copies can be read.
    Healthy,
    /// Fewer can be read, but at least one.
    Degraded,
    /// No copy is certain: the upload is incomplete, the nodes do not confirm, the state was restored, or witnesses conflict.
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
        let readable = strength_by(chunk, nodes, |_, copy| copy.access == Access::Readable);
        // Whether the chunk could be read with the help of further copies.
        let suffices_with = |is_added: fn(Access) -> bool| {
            strength_by(chunk, nodes, |_, copy| {
                copy.access == Access::Readable || is_added(copy.access)
            }) > 0
        };
        let is_presumed = || suffices_with(|access| matches!(access, Access::Presumed { .. }));
        let may_be_read = || suffices_with(|access| access == Access::Presumed { is_up: true });
        match readable {
            1.. if readable >= chunk.wanted(wanted) => Self::Healthy,
            1.. => Self::Degraded,
            0 if suffices_with(|access| access == Access::Unknown) => Self::Unconfirmed,
            // Earlier data versions left only this trace of damaged copies.
            0 if chunk.replicas.is_empty() => Self::Lost,
            0 if !chunk.was_stored() && (may_be_read() || !is_presumed()) => Self::Unconfirmed,
            0 if suffices_with(|access| access != Access::Absent) => Self::Unavailable,
            0 => Self::Lost,
        }
    }

    /// Returns true if data that clients rely on cannot be read.
    pub const fn is_unreadable(self) -> bool {
        matches!(self, Self::Unavailable | Self::Lost)
    }

    /// Returns true if copies that were stored are missing.
    pub const fn is_at_risk(self) -> bool {
        matches!(self, Self::Degraded | Self::Unavailable | Self::Lost)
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
