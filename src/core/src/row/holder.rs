//! The nodes that keep backups, and the cluster that a recovery has replaced.

use serde::{Deserialize, Serialize};

use crate::changed_rows::ChangeMark;
use crate::id::NodeId;
use crate::units::Timestamp;

/// A node that was chosen to keep a current backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Id of the node.
    pub node: NodeId,
    /// Time of the choice.
    pub since: Timestamp,
    /// A change is acknowledged only when this holder or another such one has it.
    pub is_awaited: bool,
}

/// The lost cluster from whose backup this one was recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// The number that stands for it in the labels of its backups.
    pub cluster: u64,
    /// The last change in the backup.
    pub through: ChangeMark,
    /// Time at which this cluster took over.
    pub replaced_at: Timestamp,
}
