//! Decides which chunks the planner has to see, and in which order, from the changes of chunks, tasks and nodes.

mod balance;
mod node_scans;
mod queues;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::background::has_more_traffic;
use super::{
    ChunkCounts, ChunkSummary, Finding, HealthCounts, Imbalance, RepairMemory, TaskClass, Workload,
    awaits_upload, can_take_shards, has_lost_disk,
};
use crate::NodeMap;
use crate::copies::{NodeLookup, Standing};
use crate::engine::ScanCursor;
use crate::event::{Change, ChunkChanged, TaskChanged};
use crate::id::{ChunkId, NodeId};
use crate::row::capability::MONTHLY_TRAFFIC;
use crate::row::{ChunkRow, CopyState, DiskState, NodeRow};
use crate::units::{Millis, Timestamp};
use balance::Balance;
use node_scans::NodeScans;
use queues::Queues;

pub use node_scans::NodeScan;
pub use queues::Queue;
pub use source::{ROUND_TIME, WorkSource};

/// No further events are read while this many changed chunks wait. If the engine then discards events, a pass follows.
const MAX_CHANGED: usize = 100_000;

/// Pause before a routine pass.
const ROUTINE_PAUSE: Duration = Duration::from_hours(1);

/// Pause between the passes that count chunks beyond the memory limit of the counts.
const RECOUNT_PAUSE: Duration = Duration::from_secs(30);

/// The settings that a [`Backlog`] depends on. If they change, the leader starts a new one.
#[derive(Debug, Clone, Copy)]
pub struct BacklogSettings {
    /// Desired number of copies, unless a policy says otherwise.
    pub wanted: usize,
    /// Copies are spread over failure domains.
    pub geographic_spread: bool,
    /// Copies move from full nodes to emptier ones.
    pub rebalance: bool,
    /// Time in which a running node gets a heartbeat recorded.
    pub heartbeat_time: Millis,
    /// Repair delay if at most half of the copies are left.
    pub delay_few: Millis,
    /// Repair delay if one copy is left.
    pub delay_last: Millis,
    /// Memory for the records of chunks that are not healthy.
    pub max_health_bytes: usize,
}

/// Reason to scan the chunks of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScanReason {
    /// Its copies have become unreadable.
    Failed,
    /// Its copies have to be recorded as lost.
    LostDisk,
    /// Its row has changed in another way.
    Changed,
    /// It has chunks with work of this class that are in no queue.
    Refill(TaskClass),
}

/// Reason for a pass over all chunks, least urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PassReason {
    /// There was none for a long time.
    Routine,
    /// The health counts have overflowed.
    Recount,
    /// The failure domains allow another spread of the copies, or the nodes allow further conversions.
    Spread,
    /// The engine has discarded events before they were read.
    MissedEvents,
    /// The leader, the settings or the state are new.
    First,
}

impl PassReason {
    /// Returns true if the pass needs only the chunks that are not settled. The others also correct what is recorded about chunks
    /// that have become settled without an event.
    pub const fn skips_settled_chunks(self) -> bool {
        match self {
            Self::First | Self::MissedEvents | Self::Recount => true,
            Self::Routine | Self::Spread => false,
        }
    }
}

/// A running pass over all chunks.
#[derive(Debug, Clone)]
pub struct Pass {
    /// The most urgent reason for it.
    pub reason: PassReason,
    /// Start of the next page.
    pub cursor: Option<ScanCursor>,
    /// Number of chunks of files that it has seen.
    pub chunks: u64,
    generation: u32,
}

/// Circumstances at the beginning of a round.
#[derive(Debug, Clone, Copy)]
pub struct RoundStart<'a> {
    /// Time by the engine's clock.
    pub now: Timestamp,
    /// The open tasks.
    pub workload: &'a Workload,
    /// Repair is paused, or stopped by the brake.
    pub is_stopped: bool,
    /// Time since the end of the last pass; `None` before the first one has ended.
    pub since_last_pass: Option<Duration>,
}

/// Known work, and the counts of all chunks.
#[derive(Debug)]
pub struct Backlog {
    settings: BacklogSettings,
    /// The nodes with which this round plans. The next round compares its own with them.
    nodes: Arc<NodeMap>,
    /// Chunks that belonged to files when the events were read.
    total_chunks: u64,
    health_counts: HealthCounts,
    queues: Queues,
    /// A task has ended, a node has changed or repair was stopped since blocked chunks were last woken.
    may_be_unblocked: bool,
    scans: BTreeMap<ScanReason, NodeScans>,
    pass: Option<Pass>,
    next_pass: Option<PassReason>,
    balance: Balance,
    /// Number of nodes that could take shards at the last look.
    shard_nodes: usize,
}

/// Changes that add work.
impl Backlog {
    /// Creates the backlog of a leader that knows nothing about the chunks yet.
    pub fn new(settings: BacklogSettings, nodes: &Arc<NodeMap>) -> Self {
        let mut backlog = Self {
            settings,
            nodes: Arc::clone(nodes),
            total_chunks: 0,
            health_counts: HealthCounts::new(settings.wanted, settings.max_health_bytes),
            queues: Queues::default(),
            may_be_unblocked: false,
            scans: BTreeMap::new(),
            pass: None,
            next_pass: Some(PassReason::First),
            balance: Balance::default(),
            shard_nodes: 0,
        };
        // Their chunks must not wait for the first pass.
        for node in nodes.nodes() {
            if !is_readable(node.row) && !node.row.is_decommissioned() {
                backlog.request_scan(ScanReason::Failed, node.id);
            }
        }
        backlog
    }

    /// Has all chunks planned again if these nodes may end an obstacle to coding. Call it only if a policy asks for shards.
    ///
    /// The first call always does. The caller learns of a policy late, and a node may have joined since its chunks were planned.
    pub fn look_for_shard_nodes(&mut self, nodes: &NodeMap) {
        // With more nodes than this, one more hardly ever makes the difference. The routine pass covers that.
        const PLENTY: usize = 64;
        let usable = nodes.topology.nodes_with_space();
        let usable =
            usable.filter(|(id, has_space)| *has_space && nodes.node(id).is_some_and(can_take_shards));
        let count = usable.take(PLENTY).count();
        if count > std::mem::replace(&mut self.shard_nodes, count) {
            self.request_pass(PassReason::Spread);
        }
    }

    /// Takes the nodes of a new round. `most_copies` is the highest number of copies that a policy asks for.
    pub fn follow_nodes(&mut self, nodes: &Arc<NodeMap>, most_copies: usize) {
        if !Arc::ptr_eq(&self.nodes, nodes) {
            let before = std::mem::replace(&mut self.nodes, Arc::clone(nodes));
            self.compare_rows(&before, nodes);
            self.compare_traffic(&before, nodes);
            self.compare_domains(&before, nodes, self.settings.wanted.max(most_copies));
        }
        let best_spread = nodes.topology.best_spread(self.settings.wanted);
        self.health_counts.set_best_spread(best_spread);
    }

    /// Changes of a node's disk have no events, so only the rows show them.
    fn compare_rows(&mut self, before: &NodeMap, nodes: &NodeMap) {
        for node in nodes.nodes() {
            match before.node(node.id) {
                Some(old) if !affects_chunks(old, node.row) => continue,
                Some(old) if is_readable(old) && !is_readable(node.row) => {
                    self.request_scan(ScanReason::Failed, node.id);
                }
                Some(_) => self.request_scan(ScanReason::Changed, node.id),
                // The planner has left chunks on unknown nodes in the queues.
                None => self.balance.end_wave(),
            }
            self.may_be_unblocked = true;
            self.balance.hurry();
        }
    }

    /// Conversions that wait for traffic are in no queue, because they may wait for weeks.
    fn compare_traffic(&mut self, before: &NodeMap, nodes: &NodeMap) {
        let has_more = nodes.nodes().any(|node| {
            let old = before.node(node.id);
            old.is_none_or(|old| !std::ptr::eq(old, node.row) && has_more_traffic(old, node.row))
        });
        if !has_more {
            return;
        }
        self.balance.hurry();
        if self.counts().conversions_awaiting_traffic > 0 {
            self.request_pass(PassReason::Spread);
        }
    }

    fn compare_domains(&mut self, before: &NodeMap, nodes: &NodeMap, copies: usize) {
        let topology = &nodes.topology;
        let has_more_room =
            self.settings.geographic_spread && topology.spreads_wider_than(&before.topology, copies);
        if has_more_room
            || topology.has_more_steady_nodes_than(&before.topology)
            || topology.best_spread(copies) != before.topology.best_spread(copies)
        {
            self.request_pass(PassReason::Spread);
        }
    }

    /// Returns false while too many changed chunks wait for the planner.
    pub fn has_room_for_events(&self) -> bool {
        self.queues.len(Queue::Changed) < MAX_CHANGED
    }

    /// Handles an event. Those of a normal upload need no read of the chunk.
    pub fn apply(&mut self, change: &Change, memory: &mut RepairMemory) {
        match change {
            Change::Chunk(id, change) => self.apply_to_chunk(id, change, memory),
            Change::Task(_, id, TaskChanged::Made { .. }) => {
                self.queues.push(id, Queue::Changed, None);
            }
            Change::Task(_, id, TaskChanged::Ended { .. }) => {
                self.may_be_unblocked = true;
                self.queues.push(id, Queue::Changed, None);
            }
            Change::Task(..) | Change::Cluster(_) | Change::Node(..) | Change::File(..) => {}
        }
    }

    fn apply_to_chunk(&mut self, id: &ChunkId, change: &ChunkChanged, memory: &mut RepairMemory) {
        let wanted = self.settings.wanted;
        match change {
            ChunkChanged::Created {
                file: Some(file),
                replicas,
                ..
            } if awaits_upload(replicas, &*self.nodes, wanted) => {
                self.health_counts
                    .record(id, file, ChunkSummary::UNCONFIRMED, false);
            }
            ChunkChanged::Replicas { replicas }
                if self.nodes.sieve().are_settled(replicas, wanted) && !memory.has_surplus(id) =>
            {
                memory.conversions.leave(id);
                self.forget(id);
            }
            ChunkChanged::Created { file: None, .. } | ChunkChanged::Released | ChunkChanged::Deleted => {
                memory.clear_surplus(id);
                memory.conversions.leave(id);
                self.forget(id);
            }
            _ => {
                self.queues.push(id, Queue::Changed, None);
            }
        }
    }

    /// Notes that the engine has discarded events, so any chunk may have changed.
    pub fn note_missed_events(&mut self) {
        self.may_be_unblocked = true;
        self.health_counts.invalidate();
        self.request_pass(PassReason::MissedEvents);
    }

    /// Sets the number of chunks that belong to files, as of the last event.
    pub const fn set_total_chunks(&mut self, chunks: u64) {
        self.total_chunks = chunks;
    }

    /// Has the planner see the chunks with surplus copies again, because their delays start over.
    pub fn reassess_surplus(&mut self) {
        self.queues.mark_changed(Queue::Delayed(TaskClass::Trim));
    }

    fn request_scan(&mut self, reason: ScanReason, node: &NodeId) {
        let scans = self.scans.entry(reason).or_default();
        scans.request(node, Timestamp::EPOCH);
    }

    /// A running pass is not restarted, or it might never end. It speeds up, and the next one follows.
    fn request_pass(&mut self, reason: PassReason) {
        self.next_pass = self.next_pass.max(Some(reason));
        self.pass.take_if(|pass| pass.reason == PassReason::Routine);
        if let Some(pass) = &mut self.pass {
            pass.reason = pass.reason.max(reason);
        }
    }
}

/// The work of a round.
impl Backlog {
    /// Starts the work that is due at the beginning of a round. Returns true if a pass begins.
    pub fn start_due_work(&mut self, round: RoundStart<'_>) -> bool {
        self.queues
            .wake(round.now, self.may_be_unblocked && !round.is_stopped);
        self.may_be_unblocked = round.is_stopped;
        if !self.is_scanning(ScanReason::LostDisk) {
            self.request_scans_of_lost_disks(round.now);
        }
        if let Some(since_last_pass) = round.since_last_pass {
            self.rebalance(round);
            self.request_periodic_pass(since_last_pass);
        }
        for scans in self.scans.values_mut() {
            scans.start(round.now);
        }
        if self.pass.is_some() {
            return false;
        }
        self.pass = self.next_pass.take().map(|reason| Pass {
            reason,
            cursor: None,
            chunks: 0,
            generation: self.health_counts.start_pass(),
        });
        self.pass.is_some()
    }

    fn request_scans_of_lost_disks(&mut self, now: Timestamp) {
        for node in Arc::clone(&self.nodes).nodes() {
            // A draining node keeps its copies until there are others.
            if has_lost_disk(node.row, now, self.settings.delay_few) && node.row.drain().is_none() {
                self.request_scan(ScanReason::LostDisk, node.id);
            }
        }
    }

    fn request_periodic_pass(&mut self, since_last_pass: Duration) {
        let (reason, pause) = if self.health_counts.has_overflowed() {
            (PassReason::Recount, RECOUNT_PAUSE)
        } else {
            (PassReason::Routine, ROUTINE_PAUSE)
        };
        if since_last_pass >= pause && self.pass.as_ref().is_none_or(|pass| pass.reason < reason) {
            self.request_pass(reason);
        }
    }

    /// Compares the fill levels of the nodes from time to time, and scans the full ones.
    fn rebalance(&mut self, round: RoundStart<'_>) {
        let reason = ScanReason::Refill(TaskClass::Rebalance);
        if round.workload.is_moving() {
            self.balance.note_moves(round.now);
        }
        // Repairs that have no target must not count: moves may be what makes room for them.
        let is_repairing = round.workload.is_repairing() || self.counts().awaiting_nodes > 0;
        let is_searching = self.is_scanning(reason);
        if !self.settings.rebalance || round.is_stopped || is_repairing {
            self.balance.end_wave();
            self.balance.is_active = false;
        } else if self
            .balance
            .advance(&self.nodes, &self.settings, is_searching, round.now)
        {
            let scans = self.scans.entry(reason).or_default();
            for node in self.balance.imbalance.givers() {
                scans.request(node, round.now);
            }
        }
        if self.balance.imbalance.is_even() {
            self.scans.remove(&reason);
        }
    }

    /// Returns the nodes with which this round plans.
    pub const fn nodes(&self) -> &Arc<NodeMap> {
        &self.nodes
    }

    /// Returns what is left of the current wave of rebalancing, from which the planner subtracts its moves.
    pub const fn imbalance_mut(&mut self) -> &mut Imbalance {
        &mut self.balance.imbalance
    }

    /// Returns the first ready chunks of a queue. They stay in it, so a failed round loses none.
    pub fn ready_chunks(&self, queue: Queue, limit: usize) -> Vec<ChunkId> {
        self.queues.ready(queue, limit)
    }

    /// Returns the scan with this reason that reads the next page.
    pub fn current_scan(&self, reason: ScanReason) -> Option<&NodeScan> {
        self.scans.get(&reason)?.current()
    }

    /// Returns true if a scan with this reason has pages left.
    pub fn is_scanning(&self, reason: ScanReason) -> bool {
        self.current_scan(reason).is_some()
    }

    /// Moves on after a completed page of the current scan. `next` is `None` at the end of its node.
    pub fn advance_scan(&mut self, reason: ScanReason, next: Option<ScanCursor>) {
        self.scans.entry(reason).or_default().advance(next);
    }

    /// Returns the running pass.
    pub const fn pass(&self) -> Option<&Pass> {
        self.pass.as_ref()
    }

    /// Moves on after a completed page of the pass, which covered this many chunks of files. Without `next`, the pass ends.
    pub fn advance_pass(&mut self, chunks: u64, next: Option<ScanCursor>, memory: &mut RepairMemory) {
        let Some(pass) = &mut self.pass else { return };
        pass.chunks += chunks;
        pass.cursor = next;
        if pass.cursor.is_none() {
            memory.end_pass();
            self.health_counts.end_pass(pass.generation);
            self.pass = None;
        }
    }

    /// Removes a chunk that is healthy or belongs to no file.
    pub fn forget(&mut self, id: &ChunkId) {
        self.health_counts.forget(id);
        self.queues.remove(id);
    }

    /// Counts a chunk that the planner has seen, and queues it if work is left.
    pub fn record(&mut self, id: &ChunkId, row: &ChunkRow, finding: &Finding, is_pass: bool) {
        let Some(file) = &row.home else {
            return self.forget(id);
        };
        self.health_counts.record(id, file, finding.summary, is_pass);
        let (queue, due_at) = match finding.due_at {
            _ if finding.has_work => (Queue::Blocked(finding.class), None),
            Some(at) => (Queue::Delayed(finding.class), Some(at)),
            None => return self.queues.remove(id),
        };
        let is_queued = self.queues.push(id, queue, due_at);
        if !is_queued && finding.class != TaskClass::Rebalance {
            self.request_refill(row, finding.class, due_at.unwrap_or(Timestamp::EPOCH));
        }
    }

    /// Remembers a chunk that its queue has no room for. Any of its nodes leads to it again, and one that has failed probably has the
    /// other such chunks too.
    fn request_refill(&mut self, row: &ChunkRow, class: TaskClass, due_at: Timestamp) {
        let scans = self.scans.entry(ScanReason::Refill(class)).or_default();
        let is_available = |node| Standing::at_worst(CopyState::Stored, self.nodes.node(node)).is_available();
        let holders = row.replicas.iter().map(|replica| &replica.node);
        if let Some(node) = holders.min_by_key(|node| (!scans.is_requested(node), is_available(*node))) {
            scans.request(node, due_at);
        }
    }
}

/// Findings.
impl Backlog {
    /// Returns the counts of all chunks. They mean nothing before the first pass has ended.
    pub fn counts(&self) -> ChunkCounts {
        self.health_counts.counts(self.total_chunks)
    }

    /// Returns true unless chunks may be in a worse condition than the counts say.
    pub fn is_current(&self) -> bool {
        !self.lacks_changes() && !self.health_counts.has_overflowed() && !self.is_scanning(ScanReason::Failed)
    }

    /// Returns true until a whole pass has followed the last change that was missed.
    pub fn lacks_changes(&self) -> bool {
        let running = self.pass.as_ref().map(|pass| pass.reason);
        self.next_pass.max(running) >= Some(PassReason::MissedEvents)
    }

    /// Returns the end of the first delay of an under-replicated chunk.
    pub fn first_delay_end(&self) -> Option<Timestamp> {
        self.queues.first_delay_end()
    }

    /// Returns true if copies are being moved from full nodes to emptier ones.
    pub const fn is_rebalancing(&self) -> bool {
        self.balance.is_active
    }
}

fn is_readable(node: &NodeRow) -> bool {
    Standing::at_worst(CopyState::Stored, Some(node)).is_source && node.disk.lost_since().is_none()
}

/// Returns the capabilities without the month's traffic, which changes often and says nothing about the node's copies.
fn lasting_capabilities(node: &NodeRow) -> impl Iterator<Item = (&String, &String)> {
    node.capabilities
        .iter()
        .filter(|(key, _)| *key != MONTHLY_TRAFFIC)
}

/// Returns true if the planner may assess a node's copies differently after a change of its row.
fn affects_chunks(old: &NodeRow, new: &NodeRow) -> bool {
    let relevant_disk = |row: &NodeRow| DiskState {
        last_removal: 0,
        replaced_at: None,
        needs_inventory: false,
        ..row.disk
    };
    if std::ptr::eq(old, new) {
        return false;
    }
    old.desired != new.desired
        || old.observed != new.observed
        || lasting_capabilities(old).ne(lasting_capabilities(new))
        || old.routing != new.routing
        || old.terms != new.terms
        || old.was_decommissioned != new.was_decommissioned
        || old.reach.unreachable_since != new.reach.unreachable_since
        || old.reach.is_contested != new.reach.is_contested
        || relevant_disk(old) != relevant_disk(new)
}
