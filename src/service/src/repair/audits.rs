//! Finds nodes whose copies cannot be read: by samples that other nodes verify, and by their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use zephyrfs_core::command::{AssignVerifications, PAGE, ReviewDisks, VerificationPlan};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::ScanCursor;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{
    NodeLiveness, NodeLookup, Witnesses, address_sharers, addresses_to_test, choose_verifier,
};
use zephyrfs_core::row::{Complaint, CopyState, NodeRow, TaskReason};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, NodeMap, ReadSet};
use zephyrfs_runtime::clock;

use super::Repairer;
use super::read_backs::ReadBacks;
use crate::base::{ServiceError, local};

/// Heartbeat intervals between two audits of a node, and the same while it is in doubt.
const USUAL_PAUSE: u32 = 30;
const SHORT_PAUSE: u32 = 2;

/// The same while some nodes can read from it, and others cannot.
const CONFLICT_PAUSE: u32 = 6;
/// Maximum number of audits in one heartbeat interval.
const MAX_AUDITS: usize = 50;
/// Chunks among which one is chosen. The next audit continues after them.
const SAMPLE: usize = 32;
/// Longest time that an inventory may take.
const INVENTORY_TIME: Millis = Millis::from_seconds(3_600);

/// Progress of the audits.
#[derive(Debug, Default)]
pub(super) struct Audits {
    last_round: Option<Instant>,
    /// Last time at which a node without witnesses was told to read from itself.
    self_tested_at: Timestamp,
    nodes: BTreeMap<NodeId, Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    at: Timestamp,
    /// The last attempt found a copy to verify.
    had_copy: bool,
    /// End of the last pause of the supervision after which the number of its chunks was compared.
    compared_after: Timestamp,
    cursor: Option<ScanCursor>,
    /// The complaints at the last audit, and the number of audits.
    complaints: Vec<Complaint>,
    turn: usize,
}

impl Progress {
    /// Returns the heartbeat intervals until the next audit.
    fn pause(&self, node: &NodeRow, witnesses: &Witnesses) -> u32 {
        if !self.had_copy
            || node.disk.reach.failures > 0
            || self.at < node.disk.since
            || self.has_news(node, witnesses)
        {
            SHORT_PAUSE
        } else if self.complaints.is_empty() {
            USUAL_PAUSE
        } else {
            CONFLICT_PAUSE
        }
    }

    fn has_news(&self, node: &NodeRow, witnesses: &Witnesses) -> bool {
        witnesses
            .complaints(node)
            .map(|(_, complaint)| complaint)
            .ne(&self.complaints)
    }

    /// Returns the witnesses to ask about a node: all that matter while the evidence changes, and otherwise one in turn.
    /// Empty if any node will do.
    fn next_witnesses<'w>(&mut self, node: NodeLiveness<'w>, witnesses: &'w Witnesses) -> Vec<&'w NodeId> {
        let is_open = self.has_news(node.row, witnesses)
            || node.row.disk.reach.is_accused() && !node.row.is_unreachable();
        let mut asked: BTreeSet<_>;
        (asked, self.complaints) = witnesses
            .complaints(node.row)
            .map(|(id, complaint)| (id, *complaint))
            .unzip();
        if !asked.is_empty() {
            asked.extend(witnesses.panel(node.id, node.row));
        }
        if is_open {
            return asked.into_iter().collect();
        }
        self.turn = (self.turn + 1) % (asked.len() + 1);
        asked.into_iter().nth(self.turn).into_iter().collect()
    }
}

impl Repairer {
    /// Starts the audits that are due, once in each heartbeat interval.
    pub(super) async fn audit(
        &self,
        node_map: &NodeMap,
        audits: &mut Audits,
        read_backs: &mut ReadBacks,
    ) -> Result<(), ServiceError> {
        let beat = self.base.settings().heartbeat_interval;
        if audits.last_round.is_some_and(|last| clock::since(last) < beat)
            || !self.base.rules_context().tracks_copies()
        {
            return Ok(());
        }
        audits.last_round = Some(clock::now());
        let (now, beat) = (self.base.now(), Millis::from(beat));
        let mut review = review_of(node_map, now);
        audits
            .nodes
            .retain(|id, _| node_map.node(id).is_some_and(|node| !node.is_removed()));
        review
            .to_list
            .extend(self.outdated_nodes(node_map, audits).await?);
        let due_at = |node: &NodeLiveness<'_>| {
            audits.nodes.get(node.id).map_or(Timestamp::EPOCH, |last| {
                last.at
                    .plus(beat.times(last.pause(node.row, node_map.witnesses())))
            })
        };
        let context = self.base.rules_context();
        let can_verify = !node_map.verifiers().is_empty();
        let mut due: Vec<_> = node_map
            .nodes()
            .filter(|node| {
                node.row.kind().can_be_verified()
                    && node.row.serves_reads()
                    && (can_verify || node.row.disk.reach.pardoned(&context) != node.row.disk.reach)
                    && due_at(node) <= now
            })
            .collect();
        due.sort_by_cached_key(due_at);
        let mut plans = Vec::new();
        for node in due.into_iter().take(MAX_AUDITS) {
            if plans.len() >= MAX_AUDITS {
                break;
            }
            let progress = audits.nodes.entry(node.id.clone()).or_default();
            let asked = progress.next_witnesses(node, node_map.witnesses());
            let plan = self
                .plan_audits(node.id, &asked, node_map, &mut progress.cursor)
                .await?;
            (progress.at, progress.had_copy) = (now, !plan.is_empty());
            // The other direction shows whether the node or the link is at fault.
            for witness in asked.into_iter().filter(|_| node.row.disk.reach.is_accused()) {
                plans.extend(self.plan_audits(witness, &[node.id], node_map, &mut None).await?);
            }
            let reach = node.row.disk.reach;
            if plan.is_empty()
                && reach.pardoned(&context) != reach
                && now.since(reach.failed_at) > beat.times(USUAL_PAUSE)
                && (node_map.verifiers().iter().all(|other| other == node.id)
                    || self.base.usage_of(node.id).await?.is_empty())
            {
                review.pardoned.push(node.id.clone());
            }
            plans.extend(plan);
        }
        plans.extend(self.plan_self_test(node_map, audits).await?);
        plans.extend(self.plan_read_backs(node_map, read_backs).await?);
        if review != ReviewDisks::default() {
            self.base.propose_internal(Command::ReviewDisks(review)).await?;
        }
        self.propose_verifications(&plans).await
    }

    /// Has the only running witness read from its own address. Neither result is a verdict, but a failure is reason for doubt.
    async fn plan_self_test(
        &self,
        node_map: &NodeMap,
        audits: &mut Audits,
    ) -> Result<Vec<VerificationPlan>, ServiceError> {
        let (now, beat) = (
            self.base.now(),
            Millis::from(self.base.settings().heartbeat_interval),
        );
        let is_due = |node: &NodeLiveness<'_>| {
            let pause = if node.row.disk.reach.fails_self_test {
                CONFLICT_PAUSE
            } else {
                USUAL_PAUSE
            };
            self.base.has_version(Version::WITNESSES)
                && (now.since(audits.self_tested_at) >= beat.times(pause)
                    || audits.self_tested_at < node.row.disk.since)
        };
        let Some(node) = node_map.only_witness().filter(is_due) else {
            return Ok(Vec::new());
        };
        let cursor = &mut audits.nodes.entry(node.id.clone()).or_default().cursor;
        let plans = self.plan_audits(node.id, &[node.id], node_map, cursor).await?;
        if !plans.is_empty() {
            audits.self_tested_at = now;
        }
        Ok(plans)
    }

    /// Returns nodes whose disks may differ from the state since an upgrade, or since a rollback that no node revealed.
    async fn outdated_nodes(
        &self,
        node_map: &NodeMap,
        audits: &mut Audits,
    ) -> Result<Vec<NodeId>, ServiceError> {
        let Some(cluster) = self.base.cluster_state.get() else {
            return Ok(Vec::new());
        };
        let resumed_at = cluster.gaps.last().map_or(Timestamp::EPOCH, |(_, after)| *after);
        let (mut outdated, mut reads) = (Vec::new(), ReadSet::default());
        for NodeLiveness { id, row, last, .. } in node_map.nodes() {
            let disk = &row.disk;
            if !row.kind().sends_inventories()
                || !row.serves_reads()
                || disk.needs_inventory
                || outdated.len() + reads.usage.len() >= MAX_AUDITS
            {
                continue;
            }
            let compared_after = &mut audits.nodes.entry(id.clone()).or_default().compared_after;
            if self.base.lacks_first_inventory(row) && cluster.predates_tracking(disk.since) {
                outdated.push(id.clone());
            } else if disk.listed_at > Timestamp::EPOCH
                && disk.listed_at.max(disk.since).max(*compared_after) < resumed_at
                && last > Some(resumed_at)
            {
                *compared_after = resumed_at;
                reads.usage.push(id.clone());
            }
        }
        if !reads.usage.is_empty() {
            let view = self
                .base
                .view("the usage of nodes", reads, local(), None)
                .await?
                .value;
            let garbage = self.base.engine.totals().value.unreferenced_chunks;
            for (id, usage) in view.usage {
                let reported = node_map.last_beat(&id).map_or(0, |beat| beat.stats.chunks_stored);
                if !(usage.copies..=usage.copies + garbage).contains(&reported) {
                    outdated.push(id);
                }
            }
        }
        Ok(outdated)
    }

    /// Has each of `witnesses`, or else any other node, read a chunk from `node`.
    async fn plan_audits(
        &self,
        node: &NodeId,
        witnesses: &[&NodeId],
        node_map: &NodeMap,
        cursor: &mut Option<ScanCursor>,
    ) -> Result<Vec<VerificationPlan>, ServiceError> {
        let page = self.base.engine.chunks_on(node, cursor.take(), SAMPLE);
        let mut page = self.base.read("the chunks of a node", None, page).await?;
        *cursor = page.next;
        let tests_addresses = self.base.has_version(Version::WITNESSES);
        page.items.retain(|(_, row)| {
            row.is_referenced()
                && (row.state_on(node) == Some(CopyState::Stored)
                    || tests_addresses && addresses_to_test(row, node_map).any(|id| id == node))
        });
        let plan = |witness: Option<&NodeId>| {
            let position = self.base.ids.seed().checked_rem(page.items.len() as u64)?;
            let (chunk, row) = &page.items[position as usize];
            let any = || choose_verifier(row, None, node_map, self.base.ids.seed(), |other| other != node);
            Some(VerificationPlan {
                chunk: chunk.clone(),
                verifier: witness.or_else(any)?.clone(),
                leaving: None,
                reason: TaskReason::Audit,
            })
        };
        let witnesses = witnesses
            .iter()
            .copied()
            .map(Some)
            .chain(witnesses.is_empty().then_some(None));
        Ok(witnesses.filter_map(plan).collect())
    }

    pub(super) async fn propose_verifications(&self, plans: &[VerificationPlan]) -> Result<(), ServiceError> {
        for plans in plans.chunks(PAGE) {
            self.base
                .propose_internal(Command::AssignVerifications(AssignVerifications {
                    plans: plans.to_vec(),
                    time: self.base.settings().task_time(),
                }))
                .await?;
        }
        Ok(())
    }
}

/// Finds unreachable nodes, changes of shared addresses, and nodes in doubt from which no inventory is on its way.
fn review_of(node_map: &NodeMap, now: Timestamp) -> ReviewDisks {
    let (mut review, sharers) = (ReviewDisks::default(), address_sharers(node_map.nodes()));
    for NodeLiveness { id, row, .. } in node_map.nodes().filter(|node| node.row.serves_reads()) {
        let (disk, shares) = (&row.disk, sharers.contains(id));
        if shares != disk.reach.shares_address && review.sharing.len() < PAGE {
            if shares {
                tracing::warn!(node_id = %id, address = row.first_address(), "Another node has the same address. They count as one until each has its own");
            }
            review.sharing.push((id.clone(), shares));
        }
        if review.unreachable.len() < PAGE
            && let Some(is_contested) = node_map.witnesses().verdict(id, row, node_map)
            && disk.reach.condemned(is_contested, now) != disk.reach
        {
            review.unreachable.push((id.clone(), is_contested));
        }
        let is_stuck = disk.awaits_evidence()
            && (disk.listed_at >= disk.since || now.since(disk.since) > INVENTORY_TIME);
        if is_stuck && row.kind().verifies() && !disk.needs_inventory && review.to_list.len() < PAGE {
            review.to_list.push(id.clone());
        }
    }
    review
}
