//! Trims surplus copies.

use super::Planner;
use crate::command::{TrimPlan, VerificationPlan};
use crate::id::{ChunkId, NodeId, digest};
use crate::repair::{ChunkHealth, NodeLookup, TaskClass, choose_verifier, holders_to_verify};
use crate::row::{ChunkRow, NodeRow, TaskKind, TaskReason};
use crate::units::ByteSize;

impl<N: NodeLookup> Planner<'_, N> {
    /// Drops the surplus copies of a chunk that has enough healthy ones. Only proven copies on nodes that are not late count
    /// here.
    pub(super) fn trim(&mut self, id: &ChunkId, row: &ChunkRow, health: &ChunkHealth) {
        let wanted = self.round.policy.wanted;
        let is_late = |node: &&NodeId| self.round.nodes.is_late(node);
        let mut left: Vec<NodeId> = health
            .proven
            .iter()
            .filter(|node| !is_late(node))
            .cloned()
            .collect();
        if left.len() < wanted {
            // A late node is about to send a heartbeat or to become inactive. Doubts may last.
            self.finding.has_work |= health.proven.len() >= wanted;
            return;
        }
        for node in &health.draining {
            self.drop_copy(id, row, node, TaskReason::Draining);
        }
        for replica in &row.replicas {
            let is_obsolete = replica.state.is_expected()
                && self
                    .workload
                    .copy_reason(&replica.node, id)
                    .is_some_and(|reason| TaskClass::from(reason).is_under_replicated());
            if is_obsolete {
                self.drop_copy(id, row, &replica.node, TaskReason::Surplus);
            }
        }
        let surplus = left.len() - wanted;
        if surplus == 0 {
            if health.kept.len() > health.sure.len() {
                self.memory.keep_surplus(id);
            } else {
                self.memory.clear_surplus(id);
            }
            return;
        }
        let known = self.memory.surplus_since(id, self.round.now);
        let bytes = ByteSize::new(row.size.get().saturating_mul(surplus as u64));
        let since = known.as_ref().map(|(since, _)| *since);
        self.finding.summary.set_pending(TaskClass::Trim, bytes, since);
        self.finding.has_work |= known.is_none();
        let Some((since, moved_from)) = known else { return };
        if self.round.now.since(since) < self.round.trim_after {
            self.note_due(Some(since.plus(self.round.trim_after)));
            return;
        }

        for _ in 0..surplus {
            // A copy that can be verified is never given up for one that cannot.
            let unverifiable = left
                .iter()
                .find(|node| !self.is_verifiable(node))
                .filter(|_| left.iter().any(|node| self.is_verifiable(node)))
                .cloned();
            let geographic_spread = self.round.placement.geographic_spread;
            let worst = || {
                self.round
                    .topology
                    .worst_placed(&left, geographic_spread)
                    .cloned()
            };
            let Some(node) = moved_from
                .clone()
                .filter(|from| left.contains(from))
                .or_else(worst)
            else {
                break;
            };
            let node = unverifiable.filter(|_| self.is_verifiable(&node)).unwrap_or(node);
            self.drop_copy(id, row, &node, TaskReason::Surplus);
            left.retain(|other| *other != node);
        }
    }

    pub(super) fn is_verifiable(&self, node: &NodeId) -> bool {
        self.round
            .nodes
            .node(node)
            .is_some_and(NodeRow::exchanges_over_http)
    }

    pub(super) fn needs_verification(&self, row: &ChunkRow) -> bool {
        !self.round.nodes.verifiers().is_empty() && holders_to_verify(row, self.round.nodes).next().is_some()
    }

    fn verify_others(&mut self, chunk: &ChunkId, row: &ChunkRow, leaving: &NodeId, reason: TaskReason) {
        if self.workload.is_verifying(chunk) {
            return;
        }
        self.finding.has_work = true;
        let has_room = |node: &NodeId| self.workload.has_room_for_deletion(node, reason);
        let verifier = has_room(leaving).then(|| {
            choose_verifier(
                row,
                Some(leaving),
                self.round.nodes,
                self.round.seed ^ digest(chunk),
                has_room,
            )
        });
        let Some(verifier) = verifier.flatten() else {
            return;
        };
        self.workload
            .count(verifier, None, TaskKind::Verify, reason, None);
        self.plan.verifications.push(VerificationPlan {
            chunk: chunk.clone(),
            verifier: verifier.clone(),
            leaving: Some(leaving.clone()),
            reason,
        });
    }

    pub(super) fn drop_copy(&mut self, chunk: &ChunkId, row: &ChunkRow, node: &NodeId, reason: TaskReason) {
        if self
            .round
            .nodes
            .node(node)
            .is_some_and(|node| node.disk.may_be_foreign(row.created_at))
        {
            return;
        }
        if self.needs_verification(row) {
            return self.verify_others(chunk, row, node, reason);
        }
        self.finding.has_work = true;
        if !self.workload.has_room_for_deletion(node, reason) {
            return;
        }
        self.workload.count(node, None, TaskKind::Delete, reason, None);
        self.plan.trims.push(TrimPlan {
            chunk: chunk.clone(),
            node: node.clone(),
            reason,
        });
    }
}
