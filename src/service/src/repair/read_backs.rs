//! Has repaired copies read back from nodes that verify nothing themselves. Samples would take too long to find a false confirmation.

use std::collections::BTreeMap;

use zephyrfs_core::command::{PAGE, VerificationPlan};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{NodeLookup as _, choose_verifier};
use zephyrfs_core::row::{ChunkRow, CopyState, NodeRow, Reach, TaskReason};
use zephyrfs_core::{NodeMap, ReadSet};

use super::Repairer;
use crate::base::{ServiceError, local};

/// Copies beyond this number are left to the samples.
const MAX_COPIES: usize = PAGE;

/// Attempts for one copy. After that, the audits of its node decide.
const MAX_ATTEMPTS: u8 = 5;

/// Copies that such nodes were told to fetch, and that no other node has read yet.
#[derive(Debug, Default)]
pub(super) struct ReadBacks(BTreeMap<(NodeId, ChunkId), Attempts>);

#[derive(Debug, Default)]
struct Attempts {
    count: u8,
    last_reader: Option<NodeId>,
}

impl ReadBacks {
    /// Follows the current rows, which also show the tasks of an earlier leader. Returns the nodes whose confirmations were false.
    pub(super) fn follow<'p>(&mut self, page: &'p [(ChunkId, ChunkRow)], nodes: &NodeMap) -> Vec<&'p NodeId> {
        let mut refuted = Vec::new();
        for (chunk, row) in page {
            row.nodes_in(CopyState::Fetching)
                .for_each(|node| self.note_fetch(node, chunk, nodes));
            refuted.extend(row.nodes_in(CopyState::Missing).filter(|&node| {
                self.0
                    .remove(&(node.clone(), chunk.clone()))
                    .is_some_and(|attempts| attempts.count > 0)
            }));
        }
        refuted
    }

    /// Notes that a node has the task to fetch a chunk.
    pub(super) fn note_fetch(&mut self, node: &NodeId, chunk: &ChunkId, nodes: &NodeMap) {
        let is_unchecked = |row: &NodeRow| row.kind().can_be_verified() && !row.kind().verifies();
        if self.0.len() < MAX_COPIES
            && !nodes.verifiers().is_empty()
            && nodes.node(node).is_some_and(is_unchecked)
        {
            self.0.insert((node.clone(), chunk.clone()), Attempts::default());
        }
    }
}

impl Repairer {
    /// Returns audits of the copies that were confirmed since the last call, or whose reader has failed.
    pub(super) async fn plan_read_backs(
        &self,
        nodes: &NodeMap,
        ReadBacks(copies): &mut ReadBacks,
    ) -> Result<Vec<VerificationPlan>, ServiceError> {
        let mut plans = Vec::new();
        if copies.is_empty() {
            return Ok(plans);
        }
        let reads = ReadSet {
            chunks: copies.keys().map(|(_, chunk)| chunk.clone()).collect(),
            tasks: copies
                .iter()
                .filter_map(|((_, chunk), attempts)| Some((attempts.last_reader.clone()?, chunk.clone())))
                .collect(),
            copy_nodes: true,
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("repaired copies", reads, local(), None)
            .await?
            .value;
        copies.retain(|(id, chunk), attempts| {
            let Some((row, node)) = view.referenced_chunk(chunk).zip(view.node(id)) else {
                return false;
            };
            if row.state_on(id) != Some(CopyState::Stored) {
                return row.state_on(id) == Some(CopyState::Fetching);
            }
            if let Some(reader) = attempts
                .last_reader
                .as_ref()
                .filter(|reader| !nodes.is_late(reader))
            {
                if view.tasks.contains_key(&(reader.clone(), chunk.clone())) {
                    return true;
                } else if node.disk.reach.complaint_of(Reach::digest(reader)).is_none() {
                    return false;
                }
            }
            let choose = |avoided: Option<&NodeId>| {
                choose_verifier(row, None, nodes, self.base.ids.seed(), |other| {
                    Some(other) != avoided
                })
            };
            if node.serves_reads()
                && let Some(reader) = choose(attempts.last_reader.as_ref()).or_else(|| choose(None))
            {
                attempts.count += 1;
                attempts.last_reader = Some(reader.clone());
                plans.push(VerificationPlan {
                    chunk: chunk.clone(),
                    verifier: reader.clone(),
                    leaving: None,
                    reason: TaskReason::Audit,
                });
            }
            attempts.count < MAX_ATTEMPTS && !node.is_removed()
        });
        Ok(plans)
    }
}
