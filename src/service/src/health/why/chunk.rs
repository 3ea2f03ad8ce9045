//! Explanation of a chunk's state.

use std::time::Instant;

use zephyrfs_core::copies::{Access, Condition, NodeLookup as _, Reason, Standing, readable_on};
use zephyrfs_core::engine::{At, TaskKey};
use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::repair::{ChunkHealth, TaskClass, assess};
use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, NodeRow, NodeStatus, TaskRow};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_core::{NodeMap, ReadSet, Rejection};

use super::coding::{Coding, describe_form};
use super::{MAX_TASKS, Why, poor_spread, rfc3339};
use crate::base::{RequestContext, ServiceError, local_at, validate};
use crate::copies::is_waiting;
use crate::health::Health;
use crate::watch::RecentChanges;

impl Health {
    /// Explains the state of a chunk.
    pub(super) async fn why_chunk(
        &self,
        id: String,
        context: &RequestContext,
    ) -> Result<At<Why>, ServiceError> {
        let id: ChunkId = validate::id(&self.base.limits, "id", id)?;
        let reads = ReadSet {
            chunks: vec![id.clone(), id.previous()],
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view("the chunk", reads, context.freshness, context.deadline)
            .await?;
        let Some(row) = view.chunks.get(&id) else {
            let rejection = Rejection::ChunkNotFound { chunk: id };
            return Err(ServiceError::Rejected { rejection, index });
        };
        let node_map = self
            .placement
            .fresh_node_map(local_at(index), context.deadline)
            .await?;
        let (facts, mut obstacles) = self.chunk_facts(&id, row, &node_map, context.deadline).await?;
        if let Some(previous) = view.chunks.get(&id.previous()) {
            obstacles.push(format!(
                "{} copies of its previous content ({}) are kept until the new one is stored, and then for gc_grace",
                previous.copies(),
                previous.hash
            ));
        }
        let reads = ReadSet {
            tasks: row
                .replicas
                .iter()
                .map(|replica| (replica.node.clone(), id.clone()))
                .collect(),
            ..ReadSet::default()
        };
        let tasks = self
            .base
            .view("the chunk's tasks", reads, local_at(index), context.deadline)
            .await?;
        let tasks: Vec<(TaskKey, TaskRow)> = tasks.value.tasks.into_iter().take(MAX_TASKS).collect();
        let tasks = self.copies.task_details(tasks, context, local_at(index)).await?;
        let RecentChanges { changes, after } =
            self.watch.recent_changes(&["chunk", "task"], id.as_str()).await?;
        let mut summary = summary(&id, &facts, &obstacles);
        if let Some(coding) = self.coding_of(&id, row, &node_map) {
            let state = coding.describe(false);
            summary += &format!(" It {state}.");
            if matches!(coding, Coding::Waits(_) | Coding::Whole(_)) {
                obstacles.push(format!("it {state}"));
            }
        }
        let value = Why {
            summary,
            kind: "chunk",
            id: id.into(),
            obstacles,
            chunk: Some(facts),
            node: None,
            tasks,
            events: changes,
            events_after: after,
        };
        Ok(At { index, value })
    }

    /// Returns the facts about a chunk, and the reasons why it has too few copies or will be deleted.
    pub(super) async fn chunk_facts(
        &self,
        id: &ChunkId,
        row: &ChunkRow,
        node_map: &NodeMap,
        deadline: Option<Instant>,
    ) -> Result<(ChunkFacts, Vec<String>), ServiceError> {
        let now = self.base.now();
        let health = assess(row, node_map, now, &self.base.repair_policy());
        let wanted = row.wanted(self.base.settings().replication_factor as usize);
        let readable = row.strength_on(&readable_on(row, node_map));
        let doubt = Standing::of_copies(row, node_map)
            .find(|(_, copy)| copy.access == Access::Unknown && readable < wanted);
        let in_quarantine = row.unreferenced_since.is_some_and(|until| now < until);
        let doubt = doubt.filter(|_| row.is_referenced());
        let mut obstacles =
            Vec::from_iter(doubt.map(|(node, copy)| format!("a copy is {} ({node})", copy.reason.as_str())));
        match row.unreferenced_since {
            Some(_) if is_waiting(row, self.base.cluster_state.get().as_ref()) => {
                obstacles.push(waiting_reason(row));
            }
            Some(_)
                if self
                    .base
                    .cluster_state
                    .get()
                    .is_some_and(|cluster| cluster.is_kept(row)) =>
            {
                obstacles.push("no known file contains it: an operator decided to keep it".to_owned());
            }
            Some(until) if in_quarantine => obstacles.push(format!(
                "a node reported it and no known file contains it: it is kept until {}",
                rfc3339(until)
            )),
            Some(since) => obstacles.push(format!(
                "no file contains it: its copies are deleted after {}",
                rfc3339(since.plus(Millis::from(self.base.settings().gc_grace)))
            )),

            None if row.strength_on(&health.available) < wanted => {
                let waits = self
                    .repair
                    .missing_copy_reason(id, row, &health, node_map, deadline);
                obstacles.push(waits.await?.into_text());
            }
            None => {
                obstacles.extend(self.shared_domain(row, node_map).map(poor_spread));
                obstacles.extend(
                    extra_copies(&health, wanted, node_map)
                        .filter(|_| !row.has_shards())
                        .map(str::to_owned),
                );
            }
        }
        let facts = ChunkFacts {
            size: row.size,
            created_at: row.created_at,
            home: row.home.clone(),
            sharers: row.sharers,
            unreferenced_since: row.unreferenced_since.filter(|_| !in_quarantine),
            quarantine_until: row.unreferenced_since.filter(|_| in_quarantine),
            replicas: row
                .replicas
                .iter()
                .map(|replica| WhyCopy {
                    node: replica.node.clone(),
                    state: replica.state,
                    node_status: node_map.node(&replica.node).map(|node| node.status()),
                    counts: counts(row, replica, node_map.node(&replica.node), &health),
                })
                .collect(),
            wanted,
            available: row.strength_on(&health.available),
            missing: health.missing,
            has_shards: row.replicas.iter().any(|copy| copy.form.shard().is_some()),
            condition: Condition::of(row, node_map, self.base.settings().replication_factor as usize),
            class: health.lacking_since.map(|_| TaskClass::from(health.reason)),
            lacking_since: health.lacking_since,
            waits_until: health.waits_until,
        };
        Ok((facts, obstacles))
    }
}

/// Explains why a chunk has more copies than desired, or will get them.
fn extra_copies(health: &ChunkHealth, wanted: usize, node_map: &NodeMap) -> Option<&'static str> {
    let topology = &node_map.topology;
    if topology.missing_extra_copies(&health.counted, wanted) > 0 {
        Some("too few copies would be present while its nodes sleep, so it needs an extra copy")
    } else if topology
        .copies_to_keep(&health.counted, wanted)
        .min(health.counted.len())
        > wanted
    {
        Some("it keeps extra copies, so that enough are present while its nodes sleep")
    } else {
        None
    }
}

/// Explains how a copy counts for repair.
fn counts(row: &ChunkRow, replica: &ChunkCopy, node: Option<&NodeRow>, health: &ChunkHealth) -> String {
    let copy = Standing::of(row, replica.state, node);
    let effect = match copy.access {
        _ if !row.is_referenced() && copy.reason != Reason::Deleting => {
            return "not counted: no file contains the chunk".to_owned();
        }
        Access::Readable if !copy.is_kept => "source for further copies",
        Access::Readable if copy.is_proven => "counted",
        Access::Readable => "counted, but not certain",
        Access::Unknown => "not certain",
        _ if health.counted.contains(&replica.node) => "expected",
        _ => "not counted",
    };
    let form = describe_form(replica).map(|form| format!(" ({form})"));
    format!("{effect}: {}{}", copy.reason.as_str(), form.unwrap_or_default())
}

fn summary(id: &ChunkId, facts: &ChunkFacts, obstacles: &[String]) -> String {
    let obstacle = obstacles.first().map_or("", String::as_str);
    let Some(home) = &facts.home else {
        return format!("Chunk {id} ({}): {obstacle}.", facts.size);
    };
    let ChunkFacts {
        size,
        wanted,
        available,
        ..
    } = facts;
    let holders = match facts.sharers {
        0 => format!("of {}", home.describe()),
        sharers => format!("of {} and {sharers} others", home.describe()),
    };
    let copies = |state| {
        facts
            .replicas
            .iter()
            .filter(move |replica| replica.state == state)
    };
    // The time of a loss is stored for nodes, but not for single copies.
    let is_exact = copies(CopyState::Missing).count() == 0 && facts.lacking_since != Some(facts.created_at);
    let caveat = if is_exact { "" } else { " (estimated)" };
    let draining =
        copies(CopyState::Stored).filter(|replica| replica.node_status == Some(NodeStatus::Draining));
    let draining = match draining.count() {
        0 => String::new(),
        count => format!(", not counting {count} on draining nodes"),
    };
    match facts.lacking_since {
        None if facts.condition != Condition::Healthy => format!(
            "Chunk {id} ({size}, {holders}) is {}: {obstacle}.",
            facts.condition.as_str()
        ),
        None if facts.has_shards => format!(
            "Chunk {id} ({size}, {holders}) is as safe as {available} copies, and {wanted} are desired."
        ),
        Some(since) if facts.has_shards => format!(
            "Chunk {id} ({size}, {holders}) has lacked shards since {}{caveat}: it is as safe as {available} of {wanted} \
             copies{draining}; {obstacle}.",
            rfc3339(since)
        ),
        None => format!(
            "Chunk {id} ({size}, {holders}) has enough copies: {available} are available, {wanted} are desired."
        ),
        Some(since) => format!(
            "Chunk {id} ({size}, {holders}) has been under-replicated since {}{caveat}: {available} of {wanted} copies are \
             available{draining}; {obstacle}.",
            rfc3339(since)
        ),
    }
}

/// State of a chunk and its assessment by repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkFacts {
    /// Length.
    pub size: ByteSize,
    /// Registration time.
    pub created_at: Timestamp,
    /// File under which the chunk is listed; `None` if no file contains it.
    pub home: Option<FileId>,
    /// Number of other files that contain it.
    pub sharers: u32,
    /// Time since which no file contains it.
    pub unreferenced_since: Option<Timestamp>,
    /// Time until which an unknown chunk is kept.
    pub quarantine_until: Option<Timestamp>,
    /// Copies with their assessment.
    pub replicas: Vec<WhyCopy>,
    /// Desired number of copies.
    pub wanted: usize,
    /// Health, as `fsck` shows it.
    pub condition: Condition,
    /// Copies on nodes that are in service and send heartbeats.
    pub available: usize,
    /// Missing copies that are not assigned to a node yet.
    pub missing: usize,
    /// Some copies are shards. The numbers of copies are then strengths.
    pub has_shards: bool,
    /// Urgency of the repair; `None` if no copies are missing.
    pub class: Option<TaskClass>,
    /// Time since which copies are missing.
    pub lacking_since: Option<Timestamp>,
    /// Time until which repair waits for a silent node.
    pub waits_until: Option<Timestamp>,
}

/// A copy with its assessment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WhyCopy {
    /// Node id.
    pub node: NodeId,
    /// State of the copy.
    pub state: CopyState,
    /// Status of the node; `None` if it does not exist.
    pub node_status: Option<NodeStatus>,
    /// Explanation of how the copy counts for repair.
    pub counts: String,
}

/// A restored state also keeps the chunks of an aborted upload that never arrived.
fn waiting_reason(chunk: &ChunkRow) -> String {
    let kept = if chunk.was_stored() {
        "its copies are kept"
    } else {
        "no node has confirmed a copy, and its record is kept"
    };
    format!(
        "no known file contains it, but the coordinator's state may be incomplete: {kept} until an operator decides, see \
         `coordinator deletions status`"
    )
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, Form};
    use zephyrfs_core::units::{ByteSize, Timestamp};

    use super::waiting_reason;

    #[test]
    fn waiting_chunk_has_copies_only_if_a_node_confirmed_one() {
        let reason = |state| {
            waiting_reason(&ChunkRow {
                hash: "h".into(),
                size: ByteSize::new(1),
                created_at: Timestamp::EPOCH,
                home: None,
                index: 0,
                sharers: 0,
                unreferenced_since: Some(Timestamp::EPOCH),
                replicas: vec![ChunkCopy {
                    node: "a".into(),
                    state,
                    form: Form::Whole,
                    further: Default::default(),
                }],
                is_lost: false,
                needs: Vec::new(),
                other_sizes: Vec::new(),
                codings: Vec::new(),
            })
        };
        assert!(reason(CopyState::Stored).contains("its copies are kept"));
        assert!(reason(CopyState::Assigned).contains("no node has confirmed a copy"));
    }
}
