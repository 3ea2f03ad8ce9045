//! Reads samples of the chunks on nodes, and proposes the audits that the core plans for them.

use std::time::Instant;

use zephyrfs_core::command::{AssignVerifications, PAGE, ReviewDisks, VerificationPlan};
use zephyrfs_core::copies::{NodeLiveness, NodeLookup as _};
use zephyrfs_core::engine::ScanCursor;
use zephyrfs_core::evidence::{
    AuditRound, AuditSchedule, MAX_AUDITS, Pardon, ReadBacks, is_waking_time, matches_usage,
};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::NodeRow;
use zephyrfs_core::{NodeMap, ReadSet};
use zephyrfs_runtime::clock;

use super::Repairer;
use crate::base::{ServiceError, local};

/// Chunks among which one is chosen. The next audit continues after them.
const SAMPLE: usize = 32;

/// Progress of the audits.
#[derive(Debug, Default)]
pub(super) struct Audits {
    last_round: Option<Instant>,
    schedule: AuditSchedule,
}

impl Repairer {
    /// Starts the audits that are due, once in each heartbeat interval.
    pub(super) async fn audit(
        &self,
        node_map: &NodeMap,
        audits: &mut Audits,
        read_backs: &mut ReadBacks,
    ) -> Result<(), ServiceError> {
        let interval = self.base.settings().heartbeat_interval;
        if audits
            .last_round
            .is_some_and(|last| clock::since(last) < interval)
        {
            return Ok(());
        }
        let round = self.audit_round(node_map);
        if !round.context.tracks_copies() {
            return Ok(());
        }
        audits.last_round = Some(clock::now());
        let schedule = &mut audits.schedule;
        schedule.forget_removed(node_map);

        let mut review = round.review();
        review.confined = round.confinements(self.base.settings().replication_factor as usize);
        log_shared_addresses(&review, node_map);
        review
            .to_list
            .extend(self.outdated_nodes(node_map, schedule).await?);

        let mut plans = Vec::new();
        for node in schedule.due_nodes(&round) {
            if plans.len() >= MAX_AUDITS {
                break;
            }
            let mut witnesses = schedule.next_witnesses(node, node_map.witnesses());
            if let Some(outsider) = schedule.next_outsider(node, &round)
                && !witnesses.contains(&outsider)
            {
                witnesses.push(outsider);
            }
            let of_node = self
                .plan_audits(&round, node.id, &witnesses, schedule.cursor_mut(node.id))
                .await?;
            schedule.record_audit(node.id, round.context.now, !of_node.is_empty());
            // The other direction shows whether the node or the link is at fault.
            if node.row.reach.is_accused() {
                for witness in witnesses {
                    plans.extend(self.plan_audits(&round, witness, &[node.id], &mut None).await?);
                }
            }
            if of_node.is_empty() && self.is_pardoned(&round, node).await? {
                review.pardoned.push(node.id.clone());
            }
            plans.extend(of_node);
        }
        plans.extend(self.plan_self_test(node_map, schedule).await?);
        plans.extend(self.plan_read_backs(node_map, read_backs).await?);

        if review != ReviewDisks::default() {
            self.base.propose_internal(review).await?;
        }
        self.propose_verifications(&plans).await
    }

    fn audit_round<'n>(&self, nodes: &'n NodeMap) -> AuditRound<'n> {
        let context = self.base.rules_context();
        let cluster = self.base.cluster_state.get();
        AuditRound {
            nodes,
            context,
            is_waking_time: is_waking_time(context.now, cluster.as_ref(), nodes),
            heartbeat_interval: self.base.settings().heartbeat_interval.into(),
        }
    }

    async fn is_pardoned(
        &self,
        round: &AuditRound<'_>,
        node: NodeLiveness<'_>,
    ) -> Result<bool, ServiceError> {
        Ok(match round.pardon(node) {
            Pardon::No => false,
            Pardon::IfEmpty => self.base.usage_of(node.id).await?.is_empty(),
            Pardon::Yes => true,
        })
    }

    async fn plan_self_test(
        &self,
        node_map: &NodeMap,
        schedule: &mut AuditSchedule,
    ) -> Result<Vec<VerificationPlan>, ServiceError> {
        let round = self.audit_round(node_map);
        let Some(node) = schedule.due_self_test(&round) else {
            return Ok(Vec::new());
        };
        let plans = self
            .plan_audits(&round, node, &[node], schedule.cursor_mut(node))
            .await?;
        if !plans.is_empty() {
            schedule.record_self_test(round.context.now);
        }
        Ok(plans)
    }

    async fn plan_read_backs(
        &self,
        node_map: &NodeMap,
        read_backs: &mut ReadBacks,
    ) -> Result<Vec<VerificationPlan>, ServiceError> {
        let Some(reads) = read_backs.reads() else {
            return Ok(Vec::new());
        };
        let view = self.base.view("repaired copies", reads, local(), None).await?;
        Ok(read_backs.plan(&view.value, node_map, || self.base.ids.seed()))
    }

    /// Returns the nodes that have to send an inventory, because their disks may differ from the state.
    async fn outdated_nodes(
        &self,
        node_map: &NodeMap,
        schedule: &mut AuditSchedule,
    ) -> Result<Vec<NodeId>, ServiceError> {
        let Some(cluster) = self.base.cluster_state.get() else {
            return Ok(Vec::new());
        };
        let outdated = schedule.take_outdated(node_map, &cluster);
        let mut to_list = outdated.to_list;
        if outdated.to_compare.is_empty() {
            return Ok(to_list);
        }
        let reads = ReadSet {
            usage: outdated.to_compare,
            ..ReadSet::default()
        };
        let view = self.base.view("the usage of nodes", reads, local(), None).await?;
        let unreferenced = self.base.engine.totals().value.unreferenced_chunks;
        for (id, usage) in view.value.usage {
            let reported = node_map.last_beat(&id).map_or(0, |beat| beat.stats.chunks_stored);
            if !matches_usage(reported, usage, unreferenced) {
                to_list.push(id);
            }
        }
        Ok(to_list)
    }

    /// Has each of `witnesses`, or else any other node, read a chunk from `node`.
    async fn plan_audits(
        &self,
        round: &AuditRound<'_>,
        node: &NodeId,
        witnesses: &[&NodeId],
        cursor: &mut Option<ScanCursor>,
    ) -> Result<Vec<VerificationPlan>, ServiceError> {
        let page = self.base.engine.chunks_on(node, cursor.take(), SAMPLE);
        let page = self.base.read("the chunks of a node", None, page).await?;
        *cursor = page.next;
        Ok(round.plan(node, witnesses, page.items, || self.base.ids.seed()))
    }

    pub(super) async fn propose_verifications(&self, plans: &[VerificationPlan]) -> Result<(), ServiceError> {
        for plans in plans.chunks(PAGE) {
            self.base
                .propose_internal(AssignVerifications {
                    plans: plans.to_vec(),
                    time: self.base.settings().task_time(),
                })
                .await?;
        }
        Ok(())
    }
}

fn log_shared_addresses(review: &ReviewDisks, node_map: &NodeMap) {
    for (id, _) in review.sharing.iter().filter(|(_, shares)| *shares) {
        let address = node_map.node(id).map_or("", NodeRow::first_address);
        tracing::warn!(
            node_id = %id,
            address,
            "Another node has the same address. They count as one until each has its own"
        );
    }
}
