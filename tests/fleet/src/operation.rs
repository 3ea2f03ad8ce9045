//! The RPCs that the fleet calls, used as keys for latencies and errors.

use std::fmt;

/// An RPC of `CoordinatorService`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// Registers a node.
    RegisterNode,
    /// Reports that a node is alive, and fetches its tasks.
    NodeHeartbeat,
    /// Reports that many nodes are alive, and fetches their tasks: one window of a stream.
    HeartbeatStream,
    /// Registers a file.
    RegisterFile,
    /// Registers several files.
    RegisterFiles,
    /// Reports that a node stores a chunk, or no longer does.
    UpdateChunkLocations,
    /// Looks up the nodes that store a chunk.
    FindChunkLocations,
    /// Reports that a node stores several chunks.
    ReportChunks,
}

impl Operation {
    /// All operations, in the order of their declaration and of reports.
    pub const ALL: [Operation; 8] = [
        Operation::RegisterNode,
        Operation::NodeHeartbeat,
        Operation::HeartbeatStream,
        Operation::RegisterFile,
        Operation::RegisterFiles,
        Operation::UpdateChunkLocations,
        Operation::FindChunkLocations,
        Operation::ReportChunks,
    ];

    /// Returns the name in the `.proto` file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Operation::RegisterNode => "RegisterNode",
            Operation::NodeHeartbeat => "NodeHeartbeat",
            Operation::HeartbeatStream => "HeartbeatStream",
            Operation::RegisterFile => "RegisterFile",
            Operation::RegisterFiles => "RegisterFiles",
            Operation::UpdateChunkLocations => "UpdateChunkLocations",
            Operation::FindChunkLocations => "FindChunkLocations",
            Operation::ReportChunks => "ReportChunks",
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.name())
    }
}
