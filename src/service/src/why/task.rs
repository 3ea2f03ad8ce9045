//! Explanation of a task's state.

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{At, Page, TaskKey};
use zephyrfs_core::id::TaskId;
use zephyrfs_core::repair::{NodeLookup as _, judge};
use zephyrfs_core::row::{ObservedState, TaskKind, TaskRow};
use zephyrfs_core::units::AppliedIndex;

use super::{Why, rfc3339};
use crate::engine::local_at;
use crate::error::{InvalidField, ServiceError};
use crate::missing_copies::brake_summary;
use crate::node_map::NodeMap;
use crate::request::RequestContext;
use crate::state::Service;
use crate::tasks::TaskDetails;
use crate::watch::{ChangeDetails, RecentChanges};

/// Tasks per read.
const PAGE: usize = 1_000;

/// Maximum number of pages to search. Nodes have slots for far fewer tasks.
const MAX_PAGES: usize = 2_000;

impl Service {
    /// Explains the state of a task.
    pub(super) async fn why_task(
        &self,
        id: String,
        context: &RequestContext,
    ) -> Result<At<Why>, ServiceError> {
        let Ok(task) = id.parse::<TaskId>() else {
            let problem = "must be 32 hex digits, as in the list of tasks";
            return Err(ServiceError::Invalid(InvalidField::new("id", problem)));
        };
        let At { index, value } = self.find_task(task, context).await?;
        let RecentChanges { changes, after } = self.recent_changes(&["task"], &task.to_string()).await?;
        let Some(((node, chunk), row)) = value else {
            let reason = describe_past_task(task, &changes, after);
            return Err(ServiceError::NoSuchTask { reason, index });
        };
        let local = RequestContext {
            freshness: local_at(index),
            ..context.clone()
        };
        let node_map = self.fresh_node_map(local_at(index), context.deadline).await?;
        let reads = ReadSet {
            chunks: vec![chunk.clone()],
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, local_at(index));
        let view = self.read("the task's chunk", context.deadline, view).await?.value;
        let chunk_row = view.chunks.get(&chunk);
        let has_source = chunk_row
            .is_some_and(|row| judge(row, &*node_map, self.engine.now(), &self.policy().repair()).has_source);
        let chunk_facts = match chunk_row {
            Some(row) => Some(
                self.chunk_facts(&chunk, row, &node_map, context.deadline)
                    .await?
                    .0,
            ),
            None => None,
        };
        let details = self.node(node.to_string(), local.clone()).await?.value;
        let (node_facts, _) = self
            .node_facts(&details, &node_map, index, context.deadline)
            .await?;
        let tasks = vec![((node, chunk), row)];
        let tasks = self.task_details(tasks, &local, local_at(index)).await?;
        let obstacles = tasks
            .first()
            .map(|task| obstacles(task, has_source, &node_map))
            .unwrap_or_default();
        let value = Why {
            summary: tasks
                .first()
                .map(|task| summary(task, &obstacles))
                .unwrap_or_default(),
            kind: "task",
            id: task.to_string(),
            obstacles,
            chunk: chunk_facts,
            node: Some(node_facts),
            tasks,
            events: changes,
            events_after: after,
        };
        Ok(At { index, value })
    }

    /// Finds a task by its id. This reads all tasks, since they are stored by node and chunk.
    async fn find_task(
        &self,
        id: TaskId,
        context: &RequestContext,
    ) -> Result<At<Option<(TaskKey, TaskRow)>>, ServiceError> {
        let (mut after, mut freshness) = (None, context.freshness);
        let mut first = None;
        for _ in 0..MAX_PAGES {
            let tasks = self.engine.tasks(None, after, PAGE, freshness);
            let At { index, value } = self.read("the tasks", context.deadline, tasks).await?;
            let index = *first.get_or_insert(index);
            freshness = local_at(index);
            let Page { items, next } = value;
            let found = items.into_iter().find(|(_, task)| task.id == id);
            if found.is_some() {
                return Ok(At { index, value: found });
            }
            after = next;
            if after.is_none() {
                break;
            }
        }
        Ok(At {
            index: first.unwrap_or_default(),
            value: None,
        })
    }
}

/// Describes a task that no longer exists by its recent events.
fn describe_past_task(id: TaskId, changes: &[ChangeDetails], after: AppliedIndex) -> String {
    let Some(last) = changes.last() else {
        return format!("task {id} does not exist, and no event after index {after} mentions it");
    };
    let about = |details: &ChangeDetails| {
        let name = |id: Option<&str>| id.unwrap_or_default().to_owned();
        format!(
            "{} chunk {} on node {}",
            details.task_type.unwrap_or("process"),
            name(details.chunk.as_ref().map(|id| id.as_str())),
            name(details.node.as_ref().map(|id| id.as_str()))
        )
    };
    let reason = changes.iter().find_map(|details| details.reason.as_deref());
    let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
    format!(
        "task {id} no longer exists: it was to {}{reason}, and was {} at {}, index {}",
        about(last),
        last.change,
        rfc3339(last.at),
        last.index
    )
}

/// Returns the reasons why a task is not finished.
fn obstacles(task: &TaskDetails, has_source: bool, node_map: &NodeMap) -> Vec<String> {
    let mut obstacles = Vec::new();
    let node = node_map.node(&task.node);
    if let Some(ObservedState::Inactive { since, .. }) = node.map(|node| node.observed) {
        obstacles.push(format!("its node has been inactive since {}", rfc3339(since)));
    }
    if let Some(brake) = &node_map.brake {
        obstacles.push(format!(
            "{}, so tasks are neither renewed nor abandoned",
            brake_summary(brake)
        ));
    }
    if task.kind == TaskKind::Replicate.as_str() {
        if !has_source {
            obstacles.push("no node with a copy is available".to_owned());
        } else if let Some(source) = &task.source
            && !node_map.node(source).is_some_and(|node| node.serves_reads())
        {
            obstacles.push(format!("node {source}, the preferred source, is not available"));
        }
    }
    if obstacles.is_empty() {
        obstacles.push(match task.state {
            "pending" => "its node receives it with the next heartbeat".to_owned(),
            _ => format!(
                "its node has received it and must finish by {}",
                rfc3339(task.deadline)
            ),
        });
    }
    obstacles
}

fn summary(task: &TaskDetails, obstacles: &[String]) -> String {
    let TaskDetails {
        id,
        kind,
        chunk,
        node,
        reason,
        attempt,
        ..
    } = task;
    let obstacle = obstacles.first().map_or("", String::as_str);
    format!("Task {id} tells node {node} to {kind} chunk {chunk} ({reason}), attempt {attempt}; {obstacle}.")
}
