//! Trims surplus copies.

use super::Planner;
use crate::command::{TrimPlan, VerificationPlan};
use crate::copies::{Layout, NodeLookup};
use crate::evidence::{choose_verifier, holders_to_verify};
use crate::id::{ChunkId, NodeId, digest};
use crate::placement::steady_copies;
use crate::repair::{ChunkHealth, TaskClass};
use crate::row::{ChunkRow, TaskKind, TaskReason};
use crate::units::ByteSize;

impl<N: NodeLookup> Planner<'_, N> {
    /// Drops the surplus copies of a chunk that has enough healthy ones. Only proven copies on nodes that are not late count
    /// here.
    pub(super) fn trim(&mut self, id: &ChunkId, row: &ChunkRow, health: &ChunkHealth, target: Layout) {
        let wanted = row.wanted(self.round.policy.wanted);
        let is_late = |node: &&NodeId| self.round.nodes.is_late(node);
        let mut left: Vec<NodeId> = health
            .proven
            .iter()
            .filter(|node| !is_late(node))
            .cloned()
            .collect();
        // A late node is about to send a heartbeat or to become inactive, and only the latter is an event. Doubts may last.
        if row.strength_on(&left) < wanted {
            self.finding.has_work |= row.strength_on(&health.proven) >= wanted;
            return;
        }
        self.finding.has_work |= left.len() < health.proven.len();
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
        let topology = self.round.topology;
        let (to_keep, spare_of_coded) = if row.has_shards() {
            let spare = self.spare_copy(id, row, &left, target);
            (left.len() - usize::from(spare.is_some()), spare)
        } else {
            (topology.copies_to_keep(&left, wanted), None)
        };
        let surplus = left.len().saturating_sub(to_keep);
        if surplus == 0 {
            if health.counted.len() > health.available.len() || health.proven.len() > to_keep {
                self.memory.keep_surplus(id);
            } else {
                self.memory.clear_surplus(id);
            }
            return;
        }
        let known = self.memory.surplus_since(id, self.round.now);
        let bytes = match &spare_of_coded {
            Some(node) => row.form_on(node).size(row.size),
            None => ByteSize::new(row.size.get().saturating_mul(surplus as u64)),
        };
        let since = known.as_ref().map(|(since, _)| *since);
        self.finding.summary.set_pending(TaskClass::Trim, bytes, since);
        self.finding.has_work |= known.is_none();
        let Some((since, moved_from)) = known else { return };
        if self.round.now.since(since) < self.round.trim_after {
            self.note_due(Some(since.plus(self.round.trim_after)));
            return;
        }

        if let Some(node) = spare_of_coded {
            return self.drop_copy(id, row, &node, TaskReason::Surplus);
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
            let other = left.iter().find(|other| **other != node);
            let node = other
                .filter(|_| self.is_last_dependable_copy(&node, &left))
                .cloned()
                .unwrap_or(node);
            let node = unverifiable.filter(|_| self.is_verifiable(&node)).unwrap_or(node);
            let (sleepers, steady): (Vec<_>, Vec<_>) = left.iter().partition(|node| topology.may_sleep(node));
            let node = match sleepers.last() {
                Some(&sleeper) if steady.len() <= steady_copies(wanted) && steady.contains(&&node) => {
                    sleeper.clone()
                }
                _ => node,
            };
            self.drop_copy(id, row, &node, TaskReason::Surplus);
            left.retain(|other| *other != node);
        }
    }

    /// Returns true if there are other `holders`, and each of them may return to another cluster, or is out of reach for some clients.
    pub(super) fn is_last_dependable_copy(&self, node: &NodeId, holders: &[NodeId]) -> bool {
        let is_doubtful = |id| {
            let node = self.round.nodes.node(id);
            node.is_some_and(|node| node.disk.foreign_since.is_some()) || self.round.nodes.is_local(id)
        };
        holders.len() > 1
            && holders
                .iter()
                .all(|holder| is_doubtful(holder) != (holder == node))
    }

    pub(super) fn is_verifiable(&self, node: &NodeId) -> bool {
        self.round
            .nodes
            .node(node)
            .is_some_and(|node| node.kind().can_be_verified())
    }

    pub(super) fn needs_verification(&self, row: &ChunkRow) -> bool {
        !self.round.nodes.verifiers().is_empty() && holders_to_verify(row, self.round.nodes).next().is_some()
    }

    pub(super) fn verify_others(
        &mut self,
        chunk: &ChunkId,
        row: &ChunkRow,
        leaving: &NodeId,
        reason: TaskReason,
    ) {
        if self.workload.is_verifying(chunk) {
            return;
        }
        self.finding.has_work = true;
        let has_room = |node: &NodeId| self.workload.has_room_for_deletion(node, reason);
        let is_eligible = |node: &NodeId| {
            has_room(node) && (reason != TaskReason::Coding || self.can_verify_conversion(row, node))
        };
        let verifier = has_room(leaving).then(|| {
            choose_verifier(
                row,
                Some(leaving),
                self.round.nodes,
                self.round.seed ^ digest(chunk),
                is_eligible,
            )
        });
        let Some(verifier) = verifier.flatten() else {
            return;
        };
        self.workload
            .count(verifier, None, TaskKind::Verify, reason, None);
        if reason == TaskReason::Coding {
            self.memory.budget.spend(verifier, None, row.size, self.round.now);
            self.workload.queue_transfer(verifier, Some(leaving), row.size);
            self.memory.conversions.enter(chunk, row, None, self.round.now);
        }
        self.plan.verifications.push(VerificationPlan {
            chunk: chunk.clone(),
            verifier: verifier.clone(),
            leaving: Some(leaving.clone()),
            reason,
        });
    }

    pub(super) fn drop_copy(&mut self, chunk: &ChunkId, row: &ChunkRow, node: &NodeId, reason: TaskReason) {
        let holder = self.round.nodes.node(node);
        if self.round.is_on_hold || holder.is_some_and(|node| node.disk.may_be_foreign(row.created_at)) {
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::command::LocationChange;
    use crate::copies::NodeLookup;
    use crate::id::NodeId;
    use crate::placement::{Candidate, PlacementPolicy, Topology};
    use crate::repair::{
        Imbalance, RepairMemory, RepairPlan, RepairPolicy, RepairRound, TaskLimits, Workload, plan,
    };
    use crate::row::NodeRow;
    use crate::testing::{NewFile, World, locations};
    use crate::units::{ByteSize, Millis, Timestamp};

    const NODES: [&str; 3] = ["n1", "n2", "n3"];

    struct Nodes<'a> {
        rows: BTreeMap<NodeId, NodeRow>,
        late: &'a [&'a str],
    }

    impl NodeLookup for Nodes<'_> {
        fn node(&self, id: &NodeId) -> Option<&NodeRow> {
            self.rows.get(id)
        }

        fn is_late(&self, id: &NodeId) -> bool {
            self.late.contains(&id.as_str())
        }

        fn verifiers(&self) -> &[NodeId] {
            &[]
        }
    }

    /// Plans a chunk with three copies, of which one is wanted.
    fn plan_with(late: &[&str], foreign: &[&str]) -> RepairPlan {
        plan_of(NODES, 1, late, foreign)
    }

    /// Plans a chunk that is assigned to three nodes, and `stored` on some of them.
    fn plan_of<const N: usize>(
        stored: [&str; N],
        wanted: usize,
        late: &[&str],
        foreign: &[&str],
    ) -> RepairPlan {
        let mut world = World::with_nodes(NODES);
        world.advance(Millis::new(1));
        world.apply(NewFile::new("f", ["a"]).on(NODES)).unwrap();
        world.apply(locations("a", LocationChange::Add, stored)).unwrap();
        let chunk = world.chunk("a").unwrap();
        let rows = NODES.map(|id| {
            let mut row = world.node(id);
            row.disk.foreign_since = foreign.contains(&id).then_some(Timestamp::EPOCH);
            (NodeId::from(id), row)
        });
        let now = chunk.created_at;
        let candidate =
            |(id, row): &(NodeId, NodeRow)| Candidate::new(id.clone(), row, None, ByteSize::ZERO, now);
        let delay = Millis::new(0);
        let round = RepairRound {
            topology: &Topology::new(rows.iter().map(candidate)),
            nodes: &Nodes {
                rows: rows.into(),
                late,
            },
            policy: &RepairPolicy {
                wanted,
                delay,
                delay_few: delay,
                delay_last: delay,
                max_away: delay,
                outage_ended_at: now,
            },
            placement: PlacementPolicy {
                geographic_spread: true,
            },
            coding: crate::test_nodes::CODING,
            trim_after: delay,
            is_on_hold: false,
            now,
            seed: 0,
            promised: &BTreeMap::new(),
        };
        plan(
            &[("a".into(), chunk)],
            &round,
            &mut Workload::new(TaskLimits::default()),
            &mut RepairMemory::default(),
            &mut Imbalance::default(),
        )
    }

    #[test]
    fn surplus_copies_on_late_nodes_are_planned_again() {
        let plan = plan_with(&["n2", "n3"], &[]);
        assert!(plan.trims.is_empty() && plan.findings[0].has_work);
    }

    #[test]
    fn last_copy_on_an_own_node_is_not_given_up_for_those_of_another_cluster() {
        for foreign in [["n1", "n2"], ["n1", "n3"], ["n2", "n3"]] {
            let plan = plan_with(&[], &foreign);
            let mut trimmed: Vec<_> = plan.trims.iter().map(|trim| trim.node.as_str()).collect();
            trimmed.sort_unstable();
            assert_eq!(trimmed, foreign);
        }
    }

    #[test]
    fn copy_that_a_client_never_delivered_is_pending_work() {
        let summary = plan_of(["n1", "n2"], 3, &[], &[]).findings[0].summary;
        assert!(summary.pending.unwrap().is_under_replicated() && summary.since.is_some());
    }
}
