//! Plans the repair of a page of chunks.
//!
//! Each chunk is assessed on its own. Then nodes are chosen for the missing copies, most urgent first, within the
//! limits on tasks and bandwidth. A [`Finding`] tells the caller when to plan a chunk again.

mod admission;
mod coding;
mod further_shards;
#[cfg(test)]
mod outage_tests;
mod rehearsal;
mod remedy;
mod targets;
#[cfg(test)]
mod tests;
mod trim;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::{
    ChunkHealth, ChunkSummary, CodingRules, Imbalance, Progress, RepairMemory, RepairPolicy, TaskClass,
    Workload, assess,
};
use crate::command::{CopyPlan, TrimPlan, VerificationPlan};
use crate::copies::{Condition, Layout, NodeLookup, Reason, Standing, drains_verifiable_copy, readable_on};
use crate::id::{ChunkId, NodeId, Stage, digest};
use crate::placement::{self, Purpose, Topology};
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form, NodeRow, Shard, TaskReason};
use crate::units::{ByteSize, Millis, Timestamp};
use remedy::{Network, is_draining};

pub use rehearsal::DrainRehearsal;
pub use remedy::LackOfRoom;

/// Input for planning a page.
pub struct RepairRound<'a, N> {
    /// Rows of the storage nodes.
    pub nodes: &'a N,
    /// The same nodes, arranged for placement.
    pub topology: &'a Topology,
    /// Repair settings.
    pub policy: &'a RepairPolicy,
    /// Placement settings.
    pub placement: placement::PlacementPolicy,
    /// Time for which surplus copies are kept.
    pub trim_after: Millis,
    /// Deletions are [on hold](crate::row::ClusterRow::is_on_hold), so no chunk is trimmed or converted.
    pub is_on_hold: bool,
    /// Settings that decide which chunks are coded.
    pub coding: CodingRules,
    /// Current time.
    pub now: Timestamp,
    /// Seed for random choices.
    pub seed: u64,
    /// Space reserved on nodes since the topology was built.
    pub promised: &'a BTreeMap<NodeId, ByteSize>,
}

/// Repair plan for a page.
#[derive(Debug, Default)]
pub struct RepairPlan {
    /// Copies to make.
    pub copies: Vec<CopyPlan>,
    /// Size of each entry in `copies`.
    pub promises: Vec<ByteSize>,
    /// Surplus copies to drop, where no node can verify the others.
    pub trims: Vec<TrimPlan>,
    /// Copies to drop after a verification of the others.
    pub verifications: Vec<VerificationPlan>,
    /// Copies that nodes have lost together with their disks.
    pub lost: Vec<(NodeId, ChunkId)>,
    /// Copies to forget: lost for good or never delivered, and replaced by others.
    pub forgettable: Vec<(ChunkId, NodeId)>,
    /// One finding for each chunk of the page, in the same order.
    pub findings: Vec<Finding>,
}

impl RepairPlan {
    /// Returns the chunks for which there is something to propose.
    pub fn chunks(&self) -> impl Iterator<Item = &ChunkId> {
        let copies = self.copies.iter().map(|copy| &copy.chunk);
        copies
            .chain(self.trims.iter().map(|trim| &trim.chunk))
            .chain(self.verifications.iter().map(|verification| &verification.chunk))
            .chain(self.lost.iter().map(|(_, chunk)| chunk))
            .chain(self.forgettable.iter().map(|(chunk, _)| chunk))
    }
}

/// State of a chunk. Without `has_work` and `due_at`, it holds until the chunk, its tasks or its nodes change.
#[derive(Debug, Clone, Copy)]
pub struct Finding {
    /// Contribution to the counts, if the chunk belongs to a file.
    pub summary: ChunkSummary,
    /// Priority for planning the chunk again.
    pub class: TaskClass,
    /// Work is due. This includes planned work, since a command may skip it.
    pub has_work: bool,
    /// Earliest time at which further work becomes due.
    pub due_at: Option<Timestamp>,
}

impl Finding {
    const NONE: Self = Self {
        summary: ChunkSummary::UNCONFIRMED,
        class: TaskClass::Garbage,
        has_work: false,
        due_at: None,
    };
}

/// Returns true if a new chunk with these copies is certainly [`ChunkSummary::UNCONFIRMED`] and needs no [`plan`].
pub fn awaits_upload(replicas: &[ChunkCopy], nodes: &impl NodeLookup, wanted: usize) -> bool {
    let is_awaited =
        |copy: &ChunkCopy| Standing::at_worst(copy.state, nodes.node(&copy.node)).reason == Reason::Assigned;
    replicas.len() == wanted && replicas.iter().all(is_awaited)
}

/// Returns true if a node's disk has been lost for at least `delay`. Before that it may only be mounted late.
pub fn has_lost_disk(node: &NodeRow, now: Timestamp, delay: Millis) -> bool {
    node.disk
        .lost_since()
        .is_some_and(|since| now.since(since) >= delay)
        && !node.disk.awaits_evidence()
}

/// A chunk that needs further copies.
struct ChunkToCopy<'a> {
    id: &'a ChunkId,
    row: &'a ChunkRow,
    reason: TaskReason,
    kept: Vec<NodeId>,
    missing: usize,
    /// The node whose copy is to be replaced, if the chunk moves to a better node.
    replaces: Option<NodeId>,
    /// Only nodes that fetch chunks over HTTP can take a copy.
    over_http: bool,
    /// What the copies are to be.
    piece: Piece,
    /// Decides how far they may fill a node.
    purpose: Purpose,
}

/// The kind of a new copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Piece {
    /// A whole copy on a further node.
    Whole,
    /// A whole copy, which may replace a shard.
    Grown,
    /// A shard of a chunk with this many data shards.
    Shard(u8),
}

impl Piece {
    const fn data_shards(self) -> Option<u8> {
        match self {
            Self::Whole | Self::Grown => None,
            Self::Shard(data) => Some(data),
        }
    }

    fn size(self, chunk: ByteSize) -> ByteSize {
        Layout::new(1, self.data_shards().unwrap_or(1)).copy_size(chunk)
    }

    /// Returns the space that this piece takes on a disk.
    fn file_size(self, chunk: ByteSize) -> ByteSize {
        self.data_shards()
            .map_or(chunk, |data| Shard::file_size(data, chunk))
    }

    /// Returns the free space that a node needs to take this piece. If the chunk is to have shards, room for one more must remain, or
    /// the node could never split a whole copy again. The layout can change meanwhile, and two data shards are the largest.
    fn room(self, row: &ChunkRow, purpose: Purpose) -> ByteSize {
        match (self, purpose) {
            (Self::Shard(data), _) => Shard::room(data, row.size),
            (Self::Whole | Self::Grown, Purpose::Repair) if row.data_shards() > 1 => {
                row.size.plus(Shard::file_size(2, row.size))
            }
            _ => row.size,
        }
    }
}

impl ChunkToCopy<'_> {
    /// Chunks with the same key choose among the same nodes. The most urgent ones come first.
    fn key(&self) -> (TaskClass, TaskReason, Purpose, bool, bool) {
        (
            self.reason.into(),
            self.reason,
            self.purpose,
            self.over_http,
            self.piece.data_shards().is_some(),
        )
    }

    /// Returns true if some of the copies would only take space without the others.
    fn needs_all_copies(&self) -> bool {
        self.piece == Piece::Grown || self.reason == TaskReason::Coding
    }
}

/// Plans the repair of a page of chunks.
pub fn plan<N: NodeLookup>(
    page: &[(ChunkId, ChunkRow)],
    round: &RepairRound<'_, N>,
    workload: &mut Workload,
    memory: &mut RepairMemory,
    imbalance: &mut Imbalance,
) -> RepairPlan {
    let mut planner = Planner {
        round,
        workload,
        memory,
        imbalance,
        promised: Cow::Borrowed(round.promised),
        plan: RepairPlan::default(),
        finding: Finding::NONE,
        wants_conversion: false,
    };
    let mut to_copy: Vec<ChunkToCopy<'_>> = Vec::new();
    for (id, row) in page {
        planner.finding = Finding::NONE;
        if let Some(chunk) = planner.plan_chunk(id, row) {
            planner.finding.has_work = true;
            planner.finding.class = queue_class(chunk.reason);
            to_copy.push(chunk);
        }
        planner.follow_conversion(id, row);
        planner.plan.findings.push(planner.finding);
    }
    to_copy.sort_by_key(ChunkToCopy::key);
    for alike in to_copy.chunk_by(|one, other| one.key() == other.key()) {
        if alike.iter().all(|chunk| chunk.reason == TaskReason::Coding) {
            planner.choose_conversion_targets(alike);
        } else {
            planner.choose_targets(alike);
        }
    }
    planner.plan
}

/// There may be millions of abandoned uploads. They must not delay other chunks.
fn queue_class(reason: TaskReason) -> TaskClass {
    match reason {
        TaskReason::Unconfirmed => TaskClass::Garbage,
        reason => reason.into(),
    }
}

/// A last copy may go to a node that has flapped.
fn purpose_of(reason: TaskReason) -> Purpose {
    match TaskClass::from(reason) {
        TaskClass::LastCopy => Purpose::LastCopy,
        _ => Purpose::Repair,
    }
}

struct Planner<'a, N> {
    round: &'a RepairRound<'a, N>,
    workload: &'a mut Workload,
    memory: &'a mut RepairMemory,
    imbalance: &'a mut Imbalance,
    /// Space reserved on nodes since the topology was built, including this page's copies.
    promised: Cow<'a, BTreeMap<NodeId, ByteSize>>,
    plan: RepairPlan,
    /// Finding for the current chunk.
    finding: Finding,
    /// The conversion of the current chunk has a next step.
    wants_conversion: bool,
}

impl<N: NodeLookup> Planner<'_, N> {
    /// Plans the repair of a chunk, except the choice of nodes for further copies. Returns the chunk if it needs any.
    fn plan_chunk<'a>(&mut self, id: &'a ChunkId, row: &'a ChunkRow) -> Option<ChunkToCopy<'a>> {
        if !row.is_referenced() {
            return None;
        }
        let health = assess(row, self.round.nodes, self.round.now, self.round.policy);
        self.summarize(id, row, &health);
        self.schedule(row, &health);
        self.note_absent_holder(id, row, &health);
        if self.find_lost_copies(id, row) {
            // The next round repairs the chunk.
            self.finding.has_work = true;
            return None;
        }
        for node in &health.forgettable {
            // A copy with a fetch task is not forgotten: it either arrives, or the task is abandoned.
            if self.workload.copy_reason(node, id).is_some() {
                continue;
            }
            let (holder, state) = (self.round.nodes.node(node), row.state_on(node));
            // The end of a drain destroys the copy like a deletion.
            let is_drain = holder.is_some_and(|node| node.drain().is_some())
                && !state.is_some_and(CopyState::is_expected);
            // Without inventories, a loss is a guess. If it was wrong, nothing would ever find the copy again.
            let is_guessed = state == Some(CopyState::Missing)
                && holder.is_some_and(|node| {
                    node.serves_reads()
                        && !node.kind().sends_inventories()
                        && node.disk.listed_at == Timestamp::EPOCH
                });
            // The next inventory would bring a false shard back.
            let is_refuted =
                matches!(row.form_on(node), Form::Refuted(_)) && holder.is_some_and(NodeRow::serves_reads);
            if is_drain && self.needs_verification(row) {
                self.drop_copy(id, row, node, TaskReason::Draining);
            } else if (is_guessed || is_refuted) && !is_drain {
                self.drop_copy(id, row, node, TaskReason::Surplus);
            } else {
                self.finding.has_work = true;
                self.plan.forgettable.push((id.clone(), node.clone()));
            }
        }
        let is_enough = row.strength_on(&health.available) >= row.wanted(self.round.policy.wanted);
        let target = self
            .round
            .coding
            .target(id, row, self.round.topology, self.round.policy);
        if is_enough {
            self.trim(id, row, &health, target);
        } else {
            for target in &health.undelivered {
                self.finding.has_work |= self.workload.copy_reason(target, id).is_none();
                self.plan_copy((id, row), target, health.reason, Piece::Whole, None);
            }
        }
        if health.missing > 0 && row.has_shards() {
            return self.restore_strength(id, row, &health, target);
        }
        if health.missing > 0 {
            return Some(ChunkToCopy {
                piece: Piece::Whole,
                purpose: purpose_of(health.reason),
                id,
                row,
                reason: health.reason,
                kept: health.counted,
                missing: health.missing,
                replaces: None,
                over_http: self.is_served_over_http(row) || drains_verifiable_copy(row, self.round.nodes),
            });
        }
        if (row.has_shards() || target.is_coded())
            && let ControlFlow::Break(chunk) = self.convert(id, row, &health, target)
        {
            return chunk;
        }
        if let Some(chunk) = self.plan_extra_copies(id, row, &health) {
            return Some(chunk);
        }
        let is_exact = row.strength_on(&health.available) == row.wanted(self.round.policy.wanted)
            && health.counted.len() == health.available.len();
        if is_exact && health.draining.is_empty() {
            self.plan_move(id, row, health)
        } else {
            None
        }
    }

    /// Returns a chunk with enough copies if too few of them would be present while its nodes sleep.
    fn plan_extra_copies<'a>(
        &mut self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: &ChunkHealth,
    ) -> Option<ChunkToCopy<'a>> {
        let wanted = row.wanted(self.round.policy.wanted);
        let missing = self.round.topology.missing_extra_copies(&health.counted, wanted);
        let is_arriving = || row.replicas.iter().any(|replica| replica.state.is_expected());
        if missing == 0 || health.available.is_empty() || is_arriving() {
            return None;
        }
        let bytes = ByteSize::new(row.size.get().saturating_mul(missing as u64));
        self.finding
            .summary
            .set_pending(TaskClass::Misplaced, bytes, None);
        Some(ChunkToCopy {
            id,
            row,
            reason: TaskReason::Extra,
            purpose: Purpose::Repair,
            piece: Piece::Whole,
            kept: health.counted.clone(),
            missing,
            replaces: None,
            over_http: self.is_served_over_http(row),
        })
    }

    /// Returns true if all nodes with the chunk exchange chunks over HTTP. Others cannot fetch it then.
    fn is_served_over_http(&self, row: &ChunkRow) -> bool {
        let mut nodes = row
            .replicas
            .iter()
            .filter_map(|replica| self.round.nodes.node(&replica.node))
            .peekable();
        nodes.peek().is_some() && nodes.all(|node| node.kind().serves_only_http())
    }

    /// Returns a chunk with enough copies if one of them should move to a better node.
    fn plan_move<'a>(
        &mut self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: ChunkHealth,
    ) -> Option<ChunkToCopy<'a>> {
        let RepairRound {
            topology, placement, ..
        } = *self.round;
        let available = health.available;
        let nodes = self.round.nodes;
        let can_afford = |node: &NodeId| Progress::New.is_affordable(node, row.size, nodes);
        let misplaced = if placement.geographic_spread {
            topology.misplaced(&available)
        } else {
            None
        };
        let (from, reason) = if let Some(from) = misplaced {
            self.finding
                .summary
                .set_pending(TaskClass::Misplaced, row.size, None);
            (from, TaskReason::Misplaced)
        } else if self.imbalance.is_even() || !available.iter().all(can_afford) {
            return None;
        } else {
            // Any of them may be the only one whose move keeps the spread.
            let full: Vec<_> = available
                .iter()
                .filter(|node| self.imbalance.can_give(node))
                .collect();
            let position = (self.round.seed ^ digest(id)).checked_rem(full.len() as u64)?;
            (full[position as usize], TaskReason::Rebalance)
        };
        if self.is_last_dependable_copy(from, &available) {
            return None;
        }
        let from = from.clone();
        Some(ChunkToCopy {
            id,
            row,
            reason,
            kept: available.into_iter().filter(|node| *node != from).collect(),
            missing: 1,
            over_http: self.is_verifiable(&from),
            piece: row
                .form_on(&from)
                .shard()
                .map_or(Piece::Whole, |shard| Piece::Shard(shard.data)),
            purpose: Purpose::Repair,
            replaces: Some(from),
        })
    }

    /// Finds copies that nodes have lost together with their disks. Returns true if there are any.
    fn find_lost_copies(&mut self, id: &ChunkId, row: &ChunkRow) -> bool {
        let before = self.plan.lost.len();
        for replica in row
            .replicas
            .iter()
            .filter(|replica| replica.state == CopyState::Stored)
        {
            let Some(node) = self.round.nodes.node(&replica.node) else {
                continue;
            };
            if !node.disk.has_lost_copy(row.created_at) {
                continue;
            }
            let delay = self.round.policy.delay_few;
            if has_lost_disk(node, self.round.now, delay) {
                self.plan.lost.push((replica.node.clone(), id.clone()));
            } else {
                self.note_due(Some(node.disk.since.plus(delay)));
            }
        }
        self.plan.lost.len() > before
    }

    /// Sets the priority of a chunk, and the time at which its health changes without an event.
    fn schedule(&mut self, row: &ChunkRow, health: &ChunkHealth) {
        let RepairRound {
            nodes, policy, now, ..
        } = *self.round;
        // Without a source, the end of a delay starts no repair, so it must not be announced as that.
        let waits_in_vain = !health.has_source && health.waits_until.is_some();
        self.finding.class =
            if row.strength_on(&health.available) < row.wanted(policy.wanted) && !waits_in_vain {
                queue_class(health.reason)
            } else if health.draining.is_empty() {
                TaskClass::Trim
            } else {
                TaskClass::Drain
            };
        // Such a node registered after the caller read the nodes.
        self.finding.has_work = row
            .replicas
            .iter()
            .any(|replica| nodes.node(&replica.node).is_none());
        self.note_due(health.waits_until);
        if row.was_stored() && row.replicas.iter().any(|replica| replica.state.is_expected()) {
            // The client has one of these delays to deliver the other copies.
            for delay in [policy.delay_last, policy.delay_few, policy.delay] {
                self.note_due(Some(row.created_at.plus(delay)).filter(|at| now < *at));
            }
        }
    }

    fn summarize(&mut self, id: &ChunkId, row: &ChunkRow, health: &ChunkHealth) {
        let summary = &mut self.finding.summary;
        let is_history = row.stage() == Some(Stage::Deleted);
        let condition = match Condition::of(row, self.round.nodes, self.round.policy.wanted) {
            // No reader relies on an upload.
            condition if condition.is_unreadable() && row.stage() != Some(Stage::Current) && !is_history => {
                Condition::Unconfirmed
            }
            condition => condition,
        };
        let available = row.strength_on(&health.available);
        *summary = ChunkSummary::new(available, condition);
        summary.is_history_at_risk = is_history && condition.is_at_risk();
        if row.stage() == Some(Stage::Current) {
            let RepairRound {
                nodes,
                topology,
                placement,
                policy,
                ..
            } = *self.round;
            let readable = readable_on(row, nodes);
            summary.spread = Some(topology.spread_of_copies(row, &readable));
            summary.is_poorly_spread = topology
                .shared_domain_of(row, &readable, policy.wanted, placement)
                .is_some();
            let may_be_on_disk = |(node, copy): (&NodeId, Standing)| {
                let is_being_replaced = row.state_on(node) == Some(CopyState::Fetching);
                copy.is_last_resort && (copy.reason == Reason::OnFaultyDisk || is_being_replaced)
            };
            summary.may_be_readable =
                condition.is_unreadable() && Standing::of_copies(row, nodes).any(may_be_on_disk);
        }
        let wanted = row.wanted(self.round.policy.wanted);
        if available < wanted && is_draining(row, self.round.nodes) {
            summary.drain_needs = Some(u8::try_from(wanted).unwrap_or(u8::MAX));
        }
        if !row.was_stored() {
            return;
        }
        let is_arriving =
            |replica: &&ChunkCopy| replica.state.is_expected() || matches!(replica.form, Form::Growing(_));
        let mut expected = row.replicas.iter().filter(is_arriving);
        let under_way = expected.find_map(|replica| self.workload.copy_reason(&replica.node, id));
        let Some(since) = health.lacking_since else {
            if let Some(reason @ (TaskReason::Misplaced | TaskReason::Extra | TaskReason::Rebalance)) =
                under_way
            {
                summary.set_pending(reason.into(), row.size, None);
            }
            return;
        };
        if health.missing > 0 || !health.undelivered.is_empty() || under_way.is_some() {
            let copies = (wanted - available) as u64;
            let bytes = ByteSize::new(row.size.get().saturating_mul(copies));
            summary.set_pending(health.reason.into(), bytes, Some(since));
        } else if health.waits_until.is_some() {
            summary.awaits_node = true;
        }
    }

    fn network(&self) -> Network<'_, N> {
        Network {
            nodes: self.round.nodes,
            topology: self.round.topology,
            placement: self.round.placement,
            promised: &self.promised,
        }
    }

    fn note_due(&mut self, at: Option<Timestamp>) {
        self.finding.due_at = Timestamp::earlier(self.finding.due_at, at);
    }
}
