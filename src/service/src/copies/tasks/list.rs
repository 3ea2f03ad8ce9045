//! Lists of tasks for operators.

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{At, Freshness, Page, TaskKey};
use zephyrfs_core::id::{ChunkId, NodeId, TaskId};
use zephyrfs_core::repair::TaskClass;
use zephyrfs_core::row::TaskRow;
use zephyrfs_core::units::Timestamp;

use crate::base::{ListPage, RequestContext, ServiceError, decode_token_pair, encode_token_pair, local_at};
use crate::copies::request::TaskListQuery;
use crate::copies::validate::TaskState;
use crate::copies::{Copies, validate};

/// Maximum number of pages that a filtered list reads before it returns its findings and a page token.
const MAX_PAGES: usize = 10;

/// A task as shown to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskDetails {
    /// Task id.
    pub id: TaskId,
    /// `replicate` or `delete`.
    pub kind: &'static str,
    /// Chunk id.
    pub chunk: ChunkId,
    /// Node that does the task.
    pub node: NodeId,
    /// `pending`, or `issued` after the next heartbeat of the node, whose response contained the task.
    pub state: &'static str,
    /// Reason for the task.
    pub reason: String,
    /// Urgency of the reason.
    pub class: TaskClass,
    /// Preferred node to fetch the chunk from.
    pub source: Option<NodeId>,
    /// Number of times that the node was given time for the task.
    pub attempt: u32,
    /// Creation time.
    pub created_at: Timestamp,
    /// Time at which the task is renewed or abandoned.
    pub deadline: Timestamp,
}

impl Copies {
    /// Returns a page of unfinished tasks.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_tasks(
        &self,
        query: TaskListQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<TaskDetails>>, ServiceError> {
        let TaskListQuery { node_id, state, page } = query;
        let node: Option<NodeId> = validate::optional_id(&self.base.limits, "node_id", node_id)?;
        let state = validate::task_state(&state)?;
        let limit = validate::page_size(&self.base.limits, page.limit)?;
        let mut after: Option<TaskKey> = decode_token_pair(&self.base.limits, &page.token)?;
        let mut freshness = context.freshness;
        let mut items = Vec::new();
        let mut first = None;
        for _ in 0..MAX_PAGES {
            let left = limit - items.len();
            let tasks = self.base.engine.tasks(node.clone(), after, left, freshness);
            let At { index, value } = self
                .base
                .read("the list of tasks", context.deadline, tasks)
                .await?;
            let index = *first.get_or_insert(index);
            // Further pages are read from this replica, which now has the requested freshness.
            freshness = local_at(index);
            let Page { items: tasks, next } = value;
            let tasks = self.task_details(tasks, &context, freshness).await?;
            items.extend(
                tasks
                    .into_iter()
                    .filter(|task| state.is_none_or(|state| state.as_str() == task.state)),
            );
            after = next;
            if after.is_none() || items.len() >= limit {
                break;
            }
        }
        let next_page_token = after.map(|(node, chunk)| encode_token_pair(node.as_str(), chunk.as_str()));
        Ok(At {
            index: first.unwrap_or_default(),
            value: ListPage {
                items,
                next_page_token,
            },
        })
    }

    /// Adds the details for operators. The state of a task depends on the last heartbeat of its node.
    pub(crate) async fn task_details(
        &self,
        tasks: Vec<(TaskKey, TaskRow)>,
        context: &RequestContext,
        freshness: Freshness,
    ) -> Result<Vec<TaskDetails>, ServiceError> {
        let reads = ReadSet {
            nodes: tasks.iter().map(|((node, _), _)| node.clone()).collect(),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the tasks' nodes", reads, freshness, context.deadline)
            .await?
            .value;
        let details = |((node, chunk), task): (TaskKey, TaskRow)| {
            let heard = view
                .beats
                .get(&node)
                .is_some_and(|beat| beat.at > task.created_at);
            let state = if heard {
                TaskState::Issued
            } else {
                TaskState::Pending
            };
            TaskDetails {
                id: task.id,
                kind: task.action(),
                chunk: chunk.public(),
                node,
                state: state.as_str(),
                reason: task.reason.as_str().to_owned(),
                class: TaskClass::from(task.reason),
                source: task.source,
                attempt: task.attempt,
                created_at: task.created_at,
                deadline: task.deadline,
            }
        };
        Ok(tasks.into_iter().map(details).collect())
    }
}
