//! Explanations of why a chunk has too few copies.

use std::time::Instant;

use zephyrfs_core::copies::Condition;
use zephyrfs_core::health::first_names;
use zephyrfs_core::id::ChunkId;
use zephyrfs_core::placement::{Purpose, explain};
use zephyrfs_core::repair::{Brake, ChunkHealth, LackOfRoom};
use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, Form, TaskReason};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{NodeMap, ReadSet};

use super::Repairer;
use crate::base::{ServiceError, local};

/// Reason why a chunk is not where it should be.
pub(crate) enum Wait {
    /// It is a matter of repair's speed.
    InProgress(String),
    /// Something else has to happen first, so that speed says nothing about the end.
    HeldUp(String),
}

impl Wait {
    pub(crate) fn into_text(self) -> String {
        let (Self::InProgress(text) | Self::HeldUp(text)) = self;
        text
    }
}

/// Describes the brake that stops repair of all chunks.
pub(crate) fn brake_summary(brake: &Brake) -> String {
    format!(
        "repair is stopped: {} of {} nodes failed together",
        brake.silent.len(),
        brake.of
    )
}

impl Repairer {
    /// Returns the reason why a chunk does not have another copy yet.
    pub(crate) async fn missing_copy_reason(
        &self,
        id: &ChunkId,
        row: &ChunkRow,
        health: &ChunkHealth,
        node_map: &NodeMap,
        deadline: Option<Instant>,
    ) -> Result<Wait, ServiceError> {
        let condition = Condition::of(row, node_map, self.base.settings().replication_factor as usize);
        if condition == Condition::Lost {
            let nodes = node_map.nodes().map(|node| node.id);
            let nodes: Vec<_> = nodes
                .filter(|id| self.hidden_copies(id, node_map).is_some())
                .collect();
            return Ok(Wait::HeldUp(if nodes.is_empty() && row.has_shards() {
                "too few shards are left; if `file get` fails and no disk can return, upload the file again, or delete it".to_owned()
            } else if nodes.is_empty() {
                "all copies are lost; if `file get` fails and no disk can return, upload the file again, or delete it".to_owned()
            } else {
                format!(
                    "all known copies are lost, but drained or faulty nodes may have others: {}; start them, and check their disks",
                    first_names(&nodes)
                )
            }));
        }
        if let Some(brake) = &node_map.brake {
            return Ok(Wait::HeldUp(brake_summary(brake)));
        }
        if !health.has_source {
            return Ok(Wait::HeldUp(
                match condition {
                    Condition::Unconfirmed => "no node has confirmed a copy; the upload is incomplete",
                    _ if row.nodes_in(CopyState::Deleting).next().is_some() => {
                        "no node with a confirmed copy is available; a copy that was to be deleted may count again when its task ends"
                    }
                    _ if row.has_shards() => "too few nodes with a shard are available",
                    _ => "no node with a copy is available",
                }
                .to_owned(),
            ));
        }
        if self
            .base
            .cluster_state
            .get()
            .is_some_and(|cluster| cluster.repair.is_paused)
        {
            return Ok(Wait::HeldUp(
                "repair is paused until `coordinator repair resume`".to_owned(),
            ));
        }
        let under_way = row
            .replicas
            .iter()
            .filter(|replica| replica.state.is_expected() || matches!(replica.form, Form::Growing(_)));
        let reads = ReadSet {
            tasks: under_way
                .map(|replica| (replica.node.clone(), id.clone()))
                .collect(),
            ..ReadSet::default()
        };
        let tasks = self
            .base
            .view("the chunk's tasks", reads, local(), deadline)
            .await?
            .value
            .tasks;
        if let Some(((target, _), task)) = tasks.first_key_value() {
            return Ok(Wait::InProgress(format!(
                "node {target} is assigned to fetch a copy (attempt {})",
                task.attempt
            )));
        }
        if health.missing == 0 {
            return Ok(Wait::HeldUp(awaited_copy(row, health, self.base.now())));
        }
        if row.has_shards() {
            let policy = self.base.repair_policy();
            let target = self
                .base
                .coding_rules()
                .target(id, row, &node_map.topology, &policy);
            let placement = self.base.settings().placement();
            return Ok(
                match LackOfRoom::of((id, row), health, target, node_map, placement) {
                    Some(lack) => Wait::HeldUp(lack.to_string()),
                    None => Wait::InProgress("queued for repair".to_owned()),
                },
            );
        }
        let explained = explain(
            row,
            &node_map.candidates,
            &node_map.topology,
            self.base.settings().placement(),
            if health.reason == TaskReason::LastCopy {
                Purpose::LastCopy
            } else {
                Purpose::Repair
            },
        );
        if explained.iter().any(|(_, verdict)| verdict.is_ok()) {
            return Ok(Wait::InProgress("queued for repair".to_owned()));
        }
        let mut reasons: Vec<String> = explained
            .into_iter()
            .filter_map(|(_, verdict)| verdict.err().map(|exclusion| exclusion.to_string()))
            .collect();
        reasons.sort();
        let counted = reasons
            .chunk_by(|one, other| one == other)
            .map(|group| format!("{} x {}", group.len(), group.first().map_or("", String::as_str)));
        Ok(Wait::HeldUp(format!(
            "no node can take a copy: {}",
            counted.collect::<Vec<_>>().join("; ")
        )))
    }
}

/// Returns the copy that is awaited if enough nodes have one or were assigned one.
fn awaited_copy(row: &ChunkRow, health: &ChunkHealth, now: Timestamp) -> String {
    if let Some(until) = health.waits_until {
        let left = until.since(now).get() / 1_000;
        let away: Vec<_> = row
            .nodes_in(CopyState::Stored)
            .chain(row.nodes_in(CopyState::Missing))
            .filter(|node| health.counted.contains(node) && !health.available.contains(node))
            .collect();
        let away = first_names(&away);
        return format!("waiting {left} s more for a node or disk with a copy to return: {away}");
    }
    let is_expected =
        |replica: &ChunkCopy| replica.state == CopyState::Assigned && health.counted.contains(&replica.node);
    if row.replicas.iter().any(is_expected) {
        "waiting for a client to upload a copy; otherwise repair begins within `coordinator.repair_delay`"
            .to_owned()
    } else {
        "waiting for a node with a copy to return".to_owned()
    }
}
