//! Explanations of the state of a chunk, a node or a task: its current state, the obstacles, and its recent changes.
//!
//! The assessment comes from the same planners in the core that repair uses. Limits on concurrent work and pauses for
//! failing nodes are only known to the leader; work that waits for them is reported as "queued for repair".

mod chunk;
mod chunk_facts;
mod format;
mod node;
mod node_facts;
mod task;

use zephyrfs_core::engine::At;
use zephyrfs_core::units::AppliedIndex;

pub use chunk_facts::{ChunkFacts, WhyReplica};
pub use node_facts::{NodeFacts, TaskCount};

use crate::error::{InvalidField, ServiceError};
use crate::request::RequestContext;
use crate::state::Service;
use crate::tasks::TaskDetails;
use crate::validate::quoted;
use crate::watch::ChangeDetails;

/// Maximum number of tasks in an explanation.
const MAX_TASKS: usize = 100;

/// Explanation of an object's state.
#[derive(Debug, Clone, PartialEq)]
pub struct Why {
    /// Summary in one sentence.
    pub summary: String,
    /// `chunk`, `node` or `task`.
    pub kind: &'static str,
    /// Id of the object.
    pub id: String,
    /// Reasons why the object is not in its desired state, and conditions that it waits for.
    pub obstacles: Vec<String>,
    /// Set for a chunk, and for the chunk of a task.
    pub chunk: Option<ChunkFacts>,
    /// Set for a node, and for the node of a task.
    pub node: Option<NodeFacts>,
    /// Tasks of the object, or the task itself.
    pub tasks: Vec<TaskDetails>,
    /// Recent changes, oldest first.
    pub events: Vec<ChangeDetails>,
    /// The events cover the changes after this index.
    pub events_after: AppliedIndex,
}

impl Service {
    /// Explains the state of a `chunk`, a `node` or a `task`.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` or `NoSuchTask` if it does not exist, and `Invalid` for any other kind.
    pub async fn why(
        &self,
        kind: &str,
        id: String,
        context: RequestContext,
    ) -> Result<At<Why>, ServiceError> {
        match kind {
            "chunk" => self.why_chunk(id, &context).await,
            "node" => self.why_node(id, context).await,
            "task" => self.why_task(id, &context).await,
            other => Err(ServiceError::Invalid(InvalidField::new(
                "kind",
                format!("must be chunk, node or task, got {:?}", quoted(other)),
            ))),
        }
    }
}
