//! Explanation of a task's state.

use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::engine::{At, TaskKey};
use zephyrfs_core::id::TaskId;
use zephyrfs_core::repair::assess;
use zephyrfs_core::row::{ObservedState, TaskKind, TaskRow};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{NodeMap, ReadSet};

use super::{Why, rfc3339};
use crate::base::{InvalidField, RequestContext, ServiceError, local_at};
use crate::copies::TaskDetails;
use crate::health::Health;
use crate::repair::brake_summary;
use crate::watch::{ChangeDetails, RecentChanges};

/// Maximum number of pages to search. Nodes have slots for far fewer tasks.
const MAX_PAGES: usize = 2_000;

impl Health {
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
        let RecentChanges { changes, after } =
            self.watch.recent_changes(&["task"], &task.to_string()).await?;
        let Some(((node, chunk), row)) = value else {
            let reason = describe_past_task(task, &changes, after);
            return Err(ServiceError::NoSuchTask { reason, index });
        };
        let local = RequestContext {
            freshness: local_at(index),
            ..context.clone()
        };
        let node_map = self
            .placement
            .fresh_node_map(local_at(index), context.deadline)
            .await?;
        let reads = ReadSet {
            chunks: vec![chunk.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the task's chunk", reads, local_at(index), context.deadline)
            .await?
            .value;
        let chunk_row = view.chunks.get(&chunk);
        let has_source = chunk_row.is_some_and(|row| {
            assess(row, &*node_map, self.base.now(), &self.base.repair_policy()).has_source
        });
        let chunk_facts = match chunk_row {
            Some(row) => Some(
                self.chunk_facts(&chunk, row, &node_map, context.deadline)
                    .await?
                    .0,
            ),
            None => None,
        };
        let details = self.nodes.node(node.to_string(), local.clone()).await?.value;
        let (node_facts, _) = self
            .node_facts(&details, &node_map, index, context.deadline)
            .await?;
        let tasks = vec![((node, chunk), row)];
        let tasks = self.copies.task_details(tasks, &local, local_at(index)).await?;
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
        let At { index, .. } = self
            .base
            .view(
                "the tasks",
                ReadSet::default(),
                context.freshness,
                context.deadline,
            )
            .await?;
        let mut scan = self
            .base
            .scan_tasks(None, local_at(index), context.deadline)
            .at_most(MAX_PAGES);
        let mut value = None;
        while value.is_none()
            && let Some(page) = scan.next_page().await?
        {
            value = page.into_iter().find(|(_, task)| task.id == id);
        }
        Ok(At { index, value })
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
