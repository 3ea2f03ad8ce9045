//! Explanations of the state of a file, chunk, node or task: its current state, the obstacles, and its recent changes.
//!
//! The assessment comes from the same planners in the core that repair uses. Limits on concurrent work and pauses for
//! failing nodes are only known to the leader; work that waits for them is reported as "queued for repair".

mod chunk;
mod coding;
mod file;
mod node;
mod task;

use zephyrfs_core::engine::At;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_runtime::UtcTime;

use super::Health;
use crate::base::validate::quoted;
use crate::base::{InvalidField, RequestContext, ServiceError};
use crate::copies::TaskDetails;
use crate::watch::ChangeDetails;

pub use chunk::{ChunkFacts, WhyCopy};
pub use node::{NodeFacts, TaskCount};

/// Maximum number of tasks in an explanation.
const MAX_TASKS: usize = 100;

/// Explanation of an object's state.
#[derive(Debug, Clone, PartialEq)]
pub struct Why {
    /// Summary in one sentence.
    pub summary: String,
    /// `file`, `chunk`, `node` or `task`.
    pub kind: &'static str,
    /// Id of the object.
    pub id: String,
    /// Reasons why the object is not in its desired state, and conditions that it waits for.
    pub obstacles: Vec<String>,
    /// Set for a chunk, for the chunk of a task, and for an unhealthy file's worst chunk.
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

impl Health {
    /// Explains the state of a `file`, a `chunk`, a `node` or a `task`.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` or `NoSuchTask` if it does not exist, and `Invalid` for any other kind.
    pub async fn why(
        &self,
        kind: &str,
        id: String,
        context: RequestContext,
    ) -> Result<At<Why>, ServiceError> {
        let is_about_others = matches!(kind, "chunk" | "node" | "task");
        context
            .scope
            .require(!is_about_others, format_args!("why {kind}"))?;
        let _turn = self.base.search_turn(&context).await?;
        match kind {
            "file" => self.why_file(id, &context).await,
            "chunk" => self.why_chunk(id, &context).await,
            "node" => self.why_node(id, context).await,
            "task" => self.why_task(id, &context).await,
            other => Err(ServiceError::Invalid(InvalidField::new(
                "kind",
                format!("must be file, chunk, node or task, got {:?}", quoted(other)),
            ))),
        }
    }
}

/// Formats a time in RFC 3339, in UTC and whole seconds.
pub(super) fn rfc3339(time: Timestamp) -> String {
    UtcTime::from_millis(time.as_millis()).rfc3339_seconds()
}

fn poor_spread(level: &str) -> String {
    format!("copies share a {level}; repair moves them when another {level} has space")
}
