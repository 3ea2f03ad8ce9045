//! Delivery of tasks to nodes, as JSON objects in heartbeat responses.

use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_core::command::{PAGE, StartDeletions, TaskRef};
use zephyrfs_core::copies::{NodeLookup, Standing, addresses_to_test, strength_by};
use zephyrfs_core::engine::{At, Freshness, TaskKey};
use zephyrfs_core::evidence::{copies_to_verify, holders_to_verify, spares_rest};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::TaskClass;
use zephyrfs_core::row::{
    ChunkRow, ClusterRow, CopyState, DiskEvidence, Form, NodeRow, Shard, TaskKind, TaskReason, TaskRow,
};
use zephyrfs_core::units::{AppliedIndex, Millis, Timestamp};
use zephyrfs_core::{NodeMap, ReadSet, View};
use zephyrfs_proto::task::{Source, Task};
use zephyrfs_runtime::clock;

use crate::base::{ServiceError, inconsistent_state, local_at};
use crate::copies::Copies;

/// Maximum number of tasks in a heartbeat response.
const MAX_TASKS: usize = 300;

/// Maximum number of tasks that are read to select these. Only nodes with a lot of replaced content have more.
const MAX_TASKS_READ: usize = 5_000;

/// Maximum total size of the tasks in the response to a window of heartbeats.
const MAX_BYTES: usize = 256 << 10;

/// Time in which the leader notices that a restarted node is empty.
const REVIEW_TIME: Millis = Millis::from_seconds(30);
/// Maximum number of sources with a whole copy in a task.
const MAX_SOURCES: usize = 5;

/// Maximum time that a heartbeat response waits for the leader. After that the next response delivers the tasks.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

impl Copies {
    /// Returns the current tasks of nodes with one read. Called for those that have tasks in this replica's state.
    ///
    /// The tasks are read linearizably: a stale replica must not tell a node to delete a copy that is needed again.
    ///
    /// `nodes` contains the number of tasks of each node. Tasks that exceed the size limit are left out and delivered with a
    /// later heartbeat.
    pub(crate) async fn tasks_for(
        &self,
        nodes: &[(NodeId, usize)],
        deadline: Option<Instant>,
    ) -> Result<Vec<(NodeId, Vec<String>)>, ServiceError> {
        let nodes = select_nodes(nodes, self.base.ids.seed());
        let delivery = self.load_delivery(&nodes, deadline).await?;
        let mut bytes_left = MAX_BYTES;
        let mut delivered = Vec::new();
        for node in nodes {
            let mut tasks = delivery.messages_for(&node)?;
            tasks.retain(|task| {
                let left = bytes_left.checked_sub(task.len());
                bytes_left = left.unwrap_or(bytes_left);
                left.is_some()
            });
            if !tasks.is_empty() {
                delivered.push((node, tasks));
            }
        }
        Ok(delivered)
    }

    /// Reads the data for the delivery of tasks.
    async fn load_delivery(
        &self,
        nodes: &[NodeId],
        deadline: Option<Instant>,
    ) -> Result<Delivery, ServiceError> {
        let all = ReadSet {
            node_tasks: nodes.iter().map(|node| (node.clone(), MAX_TASKS_READ)).collect(),
            // A witness need not have a copy, and its kind decides what it is told to read.
            nodes: nodes.to_vec(),
            copy_nodes: true,
            cluster: true,
            ..ReadSet::default()
        };
        let latest = clock::now() + LEADER_TIMEOUT;
        let deadline = Some(deadline.map_or(latest, |deadline| deadline.min(latest)));
        let node_map = self.placement.cached_node_map(deadline).await?;

        let At { index, value: view } = self
            .base
            .view("the nodes' tasks", all.clone(), Freshness::default(), deadline)
            .await?;
        let status = self.base.engine.status();
        let mut delivery = Delivery {
            view,
            node_map,
            wanted: self.base.settings().replication_factor as usize,
            now: self.base.now(),
            is_disputed: status.is_disputed(),
            cluster_id: status.cluster_id,
        };
        if let Some(index) = self.start_deletions(&delivery, index, deadline).await? {
            delivery.view = self
                .base
                .view("the nodes' tasks", all, local_at(index), deadline)
                .await?
                .value;
        }
        Ok(delivery)
    }

    /// Checks planned deletions again before the nodes are told. Returns the index of the result if there were any.
    async fn start_deletions(
        &self,
        delivery: &Delivery,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<Option<AppliedIndex>, ServiceError> {
        let is_due = |((node, chunk), task): &(&TaskKey, &TaskRow)| {
            task.is_planned
                && delivery.may_tell(node, chunk, task)
                && !delivery.depends_on_late_nodes(chunk, task)
        };
        let planned = delivery.view.tasks.iter().filter(is_due);
        let planned: Vec<TaskRef> = planned
            .map(|((node, chunk), task)| TaskRef {
                node: node.clone(),
                chunk: chunk.clone(),
                id: task.id,
            })
            .collect();
        if planned.is_empty() {
            return Ok(None);
        }
        let wanted = self.base.settings().replication_factor;
        let mut last = index;
        for tasks in planned.chunks(PAGE) {
            let tasks = tasks.to_vec();
            let command = StartDeletions { tasks, wanted };
            last = self.base.propose(command, None, deadline).await?.index;
        }
        Ok(Some(last))
    }
}

/// Data for the delivery of tasks.
struct Delivery {
    /// Tasks with their chunks and the nodes of these chunks.
    view: View,
    /// Recent heartbeats.
    node_map: Arc<NodeMap>,
    /// Desired copies of each chunk.
    wanted: usize,
    now: Timestamp,
    /// The replicas disagree about the rows.
    is_disputed: bool,
    cluster_id: String,
}

/// Selects as many nodes as one read can cover. `seed` selects the start in the list, so that no node is always left
/// out.
fn select_nodes(nodes: &[(NodeId, usize)], seed: u64) -> Vec<NodeId> {
    let start = usize::try_from(seed)
        .unwrap_or_default()
        .checked_rem(nodes.len())
        .unwrap_or_default();
    let mut tasks_read = 0;
    nodes
        .iter()
        .cycle()
        .skip(start)
        .take(nodes.len())
        .take_while(|(_, tasks)| {
            let fits = tasks_read < MAX_TASKS_READ;
            tasks_read += tasks;
            fits
        })
        .map(|(node, _)| node.clone())
        .collect()
}

impl Delivery {
    /// Returns a node's tasks as JSON, the most urgent first.
    fn messages_for(&self, node: &NodeId) -> Result<Vec<String>, ServiceError> {
        by_urgency(node, &self.view)
            .into_iter()
            .filter(|((_, chunk), task)| {
                !task.is_planned && self.may_tell(node, chunk, task) && self.is_still_safe(chunk, task)
            })
            .filter_map(|((_, chunk), task)| self.message(node, chunk, task))
            .take(MAX_TASKS)
            .map(|message| {
                serde_json::to_string(&message)
                    .map_err(|error| inconsistent_state(&format!("cannot write a task as JSON: {error}")))
            })
            .collect()
    }

    fn message(&self, node: &NodeId, chunk: &ChunkId, task: &TaskRow) -> Option<Task> {
        let mut message = task_message(node, chunk, task, &self.view)?;
        let sources = message
            .sources
            .iter()
            .map(|source| NodeId::from(source.node_id.as_str()));
        let involved = sources.chain([node.clone()]);
        let cluster = self.view.cluster.as_ref();
        message.spares_rest =
            message.is_audit && spares_rest(task, involved, &self.view, cluster, &self.node_map);
        Some(message)
    }

    /// Returns true unless the task is a deletion that a restored state does not justify, or whose verification is too old.
    /// A pause or the brake holds back all but audits.
    fn may_tell(&self, node: &NodeId, chunk: &ChunkId, task: &TaskRow) -> bool {
        if self.node_map.is_repair_stopped(self.view.cluster.as_ref()) {
            return task.kind == TaskKind::Verify && task.source.is_none();
        }
        let is_blind = |node: &Arc<NodeRow>| task.may_delete_unknown_content(chunk, node);
        if self.view.nodes.get(node).is_some_and(is_blind)
            || task.is_verified_deletion() && self.now >= task.deadline
        {
            return false;
        }
        let may_delete = |cluster: &ClusterRow| {
            let is_kept = self
                .view
                .chunks
                .get(chunk)
                .is_some_and(|row| cluster.is_kept(row));
            !is_kept && cluster.may_tell_deletion(&self.cluster_id, task.created_at)
        };
        task.kind != TaskKind::Delete
            || !self.is_disputed && self.view.cluster.as_ref().is_none_or(may_delete)
    }

    /// Returns true if a task can still be delivered. A copy that was surplus when the task was planned may be needed
    /// by now, because other nodes fell silent or are late.
    fn is_still_safe(&self, chunk: &ChunkId, task: &TaskRow) -> bool {
        if !task.deletes_surplus_copy() {
            return true;
        }
        self.has_enough_others(chunk, |other| !self.node_map.is_late(other))
    }

    /// Returns true if there are only enough other copies if late nodes send another heartbeat. Then it is too early to
    /// start or cancel the deletion.
    fn depends_on_late_nodes(&self, chunk: &ChunkId, task: &TaskRow) -> bool {
        !self.is_still_safe(chunk, task) && self.has_enough_others(chunk, |_| true)
    }

    /// Returns true if no file references the chunk, or if enough other copies are certainly stored on nodes that match
    /// `filter`.
    fn has_enough_others(&self, chunk: &ChunkId, filter: impl Fn(&NodeId) -> bool) -> bool {
        let Some(row) = self.view.chunks.get(chunk).filter(|row| row.is_referenced()) else {
            return true;
        };
        // The copy that is being deleted is not proven, and the shard that a cut leaves is.
        let proven = strength_by(row, &self.view, |other, copy| copy.is_proven && filter(other));
        proven >= row.wanted(self.wanted).max(1)
    }
}

/// Returns the tasks of a node by priority: copies before deletions, then by the fewest attempts.
fn by_urgency<'a>(node: &NodeId, view: &'a View) -> Vec<(&'a TaskKey, &'a TaskRow)> {
    // The empty id sorts before all others.
    let from = (node.clone(), ChunkId::from(""));
    let mut tasks: Vec<_> = view
        .tasks
        .range(from..)
        .take_while(|((of, _), _)| of == node)
        .collect();
    tasks.sort_by_key(|(_, task)| (task.kind, task.attempt, TaskClass::from(task.reason), task.reason));
    tasks
}

/// Returns a task in its JSON form; `None` if a copy task has no source or its chunk is no longer needed.
fn task_message(node: &NodeId, chunk: &ChunkId, task: &TaskRow, view: &View) -> Option<Task> {
    let row = view.chunks.get(chunk)?;
    let sources = match task.kind {
        TaskKind::Delete if !task.is_verified_deletion() => Vec::new(),
        TaskKind::Delete => {
            let others = holders_to_verify(row, view).filter(|id| *id != node);
            others
                .filter_map(|id| source(id, row.form_on(id).shard(), view))
                .collect()
        }
        TaskKind::Verify => {
            let untested = addresses_to_test(row, view).filter(|_| task.reason == TaskReason::Audit);
            copies_to_verify(row, node, task, view)
                .into_iter()
                .chain(untested.map(|id| (id, None)))
                .filter_map(|(id, shard)| source(id, shard, view))
                .collect()
        }
        TaskKind::Replicate => {
            let sources = sources(node, row, task, view);
            let has_own = row.state_on(node) == Some(CopyState::Stored);
            if sources.is_empty() && !has_own || !row.is_referenced() || may_be_emptied(node, view) {
                return None;
            }
            sources
        }
    };
    let shard = match row.form_on(node) {
        Form::Growing(_) | Form::Tidying(_) => None,
        form => form
            .named_shard()
            .filter(|_| task.kind == TaskKind::Replicate || task.is_cut()),
    };
    // An older release would make a whole copy, and the task would never end.
    if shard.is_some() && !view.node(node)?.handles_shards() {
        return None;
    }
    Some(Task {
        id: task.id.to_string(),
        kind: task.action().to_owned(),
        chunk_id: chunk.public().into(),
        hash: row.hash.as_str().to_owned(),
        size: row.size.to_wire().cast_unsigned(),
        sources,
        deadline: task.deadline.as_unix_seconds(),
        is_audit: task.kind == TaskKind::Verify && task.source.is_none(),
        spares_rest: false,
        shard: shard.map(|shard| shard.to_string()).unwrap_or_default(),
    })
}

/// Returns the nodes to fetch a chunk from: those that confirmed a copy, or if there are none, those that
/// may have one. The list starts with the source of the task, and with the next node at each further attempt.
fn sources(to: &NodeId, row: &ChunkRow, task: &TaskRow, view: &View) -> Vec<Source> {
    let shard_on = |id: &NodeId| row.form_on(id).shard();
    let matching = |filter: fn(Standing) -> bool| -> Vec<&NodeId> {
        // A shard that is to grow helps to restore its own chunk.
        let is_other = |id: &NodeId, copy: Standing| id != to || copy.is_source && shard_on(id).is_some();
        let copies = Standing::of_copies(row, view).filter(|(id, copy)| is_other(id, *copy) && filter(*copy));
        copies.map(|(id, _)| id).collect()
    };
    let mut sources = matching(|copy| copy.is_source);
    if row.strength(|copy| sources.contains(&&copy.node)) == 0 {
        sources = matching(|copy| copy.is_source || copy.is_last_resort);
    }
    let first = sources.iter().position(|id| Some(*id) == task.source.as_ref());
    let passed_over = task.attempt.saturating_sub(1) as usize;
    if let Some(count) = std::num::NonZeroUsize::new(sources.len()) {
        sources.rotate_left((first.unwrap_or_default() + passed_over) % count);
    }
    let (whole, shards): (Vec<_>, Vec<_>) = sources.into_iter().partition(|id| shard_on(id).is_none());
    let counted = whole.iter().take(MAX_SOURCES).chain(&shards);
    let further = shards
        .iter()
        .flat_map(|&id| row.further_on(id).iter().map(move |shard| (id, Some(shard))));
    // Its node may have replaced a false shard, and the report may have been lost. The chunk's hash tells.
    let refuted = row.replicas.iter().filter_map(|copy| match copy.form {
        Form::Refuted(shard) if task.attempt > 1 => Some((&copy.node, Some(shard))),
        _ => None,
    });
    counted
        .map(|&id| (id, shard_on(id)))
        .chain(further)
        .chain(refuted)
        .filter_map(|(id, shard)| source(id, shard, view))
        .collect()
}

fn source(id: &NodeId, shard: Option<Shard>, view: &View) -> Option<Source> {
    Some(Source {
        node_id: id.as_str().to_owned(),
        address: view.node(id)?.client_address().to_owned(),
        shard: shard.map(|shard| shard.to_string()).unwrap_or_default(),
    })
}

/// Returns true if all copies on a node without inventories may soon be recorded as lost. That would include a new one.
fn may_be_emptied(id: &NodeId, view: &View) -> bool {
    let (Some(node), Some(beat)) = (view.nodes.get(id), view.beats.get(id)) else {
        return false;
    };
    let disk = &node.disk;
    let is_unreviewed = disk.evidence == DiskEvidence::Missing
        && disk.chunks_before > 0
        && (beat.at <= disk.since
            || beat.stats.chunks_stored == 0 && beat.at.since(disk.since) < REVIEW_TIME);
    !node.kind().sends_inventories() && (is_unreviewed || disk.has_lost_copy(Timestamp::EPOCH))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use zephyrfs_core::id::NodeId;

    use super::{MAX_TASKS_READ, select_nodes};

    #[test]
    fn nodes_take_turns_if_they_have_too_many_tasks() {
        let half = MAX_TASKS_READ / 2;
        let nodes: Vec<_> = ["a", "b", "c", "d"].map(|id| (NodeId::from(id), half)).to_vec();
        let mut ever = BTreeSet::new();
        for seed in 0..4 {
            let some = select_nodes(&nodes, seed);
            assert_eq!(some.len(), 2, "{some:?}");
            ever.extend(some);
        }
        assert_eq!(ever.len(), 4);
        let few: Vec<_> = nodes.iter().map(|(id, _)| (id.clone(), 1)).collect();
        assert_eq!(select_nodes(&few, 7).len(), 4);
        let very_busy = [(NodeId::from("a"), 10 * MAX_TASKS_READ)];
        assert_eq!(select_nodes(&very_busy, 7), [NodeId::from("a")]);
        assert!(select_nodes(&[], 7).is_empty());
    }
}
