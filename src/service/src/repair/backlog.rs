//! Turns changes of chunks, tasks and nodes into work for the patrol.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_core::NodeMap;
use zephyrfs_core::engine::{EventsError, ScanCursor};
use zephyrfs_core::event::{Change, ChunkChanged, TaskChanged};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{
    ChunkSummary, Finding, Forecast, HealthCounts, NodeLookup, RepairMemory, Standing, TaskClass, Workload,
    awaits_upload, has_lost_disk,
};
use zephyrfs_core::row::{ChunkRow, CopyState, DiskState, NodeRow, Reach};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_runtime::clock;

use super::Repairer;
use super::balance::Balance;
use super::node_scans::NodeScans;
use super::queues::{Queue, Queues};
use super::read_backs::ReadBacks;
use crate::base::{ServiceError, Settings};

const EVENTS_PER_PAGE: usize = 1_000;

/// No further events are read while this many changed chunks wait. If the engine then discards events, a pass follows.
const MAX_CHANGED: usize = 100_000;

/// Pause between passes that only audit, and between those that count chunks beyond the memory limit of the counts.
const AUDIT_PAUSE: Duration = Duration::from_hours(1);
const RECOUNT_PAUSE: Duration = Duration::from_secs(30);

/// Reason to scan the chunks of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ScanReason {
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
pub(super) enum PassReason {
    Audit,
    /// The health counts have overflowed.
    Recount,
    /// The failure domains allow another spread of the copies.
    Spread,
    MissedEvents,
    /// The leader, the settings or the state are new.
    First,
}

/// A running pass over all chunks.
#[derive(Debug, Clone)]
pub(super) struct Pass {
    pub(super) reason: PassReason,
    pub(super) cursor: Option<ScanCursor>,
    pub(super) began: Instant,
    pub(super) chunks: u64,
    pub(super) generation: u32,
}

/// Known work, and the counts of all chunks.
pub(super) struct Backlog {
    pub(super) policy: Arc<Settings>,
    restored_at: Option<Timestamp>,
    /// Highest number of copies that a policy asks for.
    most_copies: usize,
    /// The nodes with which this round plans. The next round compares its own with them.
    pub(super) nodes: Arc<NodeMap>,
    /// Index of the last event that was read.
    followed: AppliedIndex,
    /// Chunks that belonged to files when the events were read.
    pub(super) total: u64,
    pub(super) health_counts: HealthCounts,
    pub(super) queues: Queues,
    pub(super) forecast: Forecast,
    /// A task has ended, a node has changed or repair was stopped since blocked chunks were last woken.
    may_be_unblocked: bool,
    pub(super) scans: BTreeMap<ScanReason, NodeScans>,
    pub(super) pass: Option<Pass>,
    next_pass: Option<PassReason>,
    /// End and duration of the last pass.
    pub(super) last_pass: Option<(Instant, Duration)>,
    /// Time for which the first pass has waited for the engine in this round.
    pub(super) searched: Duration,
    pub(super) balance: Balance,
    pub(super) read_backs: ReadBacks,
}

impl Repairer {
    /// Adds the changes since the last round to the backlog. The tasks must be read afterwards: otherwise a chunk could
    /// wait for a task whose end has already been handled.
    pub(super) async fn follow_changes<'b>(
        &self,
        backlog: &'b mut Option<Backlog>,
        nodes: &Arc<NodeMap>,
        memory: &mut RepairMemory,
    ) -> Result<&'b mut Backlog, ServiceError> {
        let (policy, totals) = (self.base.settings(), self.base.engine.totals());
        let restored_at = self.base.cluster_state.get().map(|row| row.restored_at);
        backlog.take_if(|backlog| backlog.policy != policy || backlog.restored_at != restored_at);
        let is_new = backlog.is_none();
        let backlog = backlog.get_or_insert_with(|| Backlog {
            health_counts: HealthCounts::new(
                policy.replication_factor as usize,
                self.base.limits.max_health_bytes,
            ),
            policy,
            restored_at,
            nodes: Arc::clone(nodes),
            followed: totals.index,
            total: 0,
            most_copies: 0,
            queues: Queues::default(),
            forecast: Forecast::default(),
            may_be_unblocked: false,
            scans: BTreeMap::new(),
            pass: None,
            next_pass: Some(PassReason::First),
            last_pass: None,
            searched: Duration::ZERO,
            balance: Balance::default(),
            read_backs: ReadBacks::default(),
        });
        if is_new {
            // Their chunks must not wait for the first pass.
            for node in nodes
                .nodes()
                .filter(|node| !is_readable(node.row) && !node.row.is_decommissioned())
            {
                backlog.request_scan(ScanReason::Failed, node.id);
            }
        }
        backlog.searched = Duration::ZERO;
        backlog.most_copies = self.findings.most_copies();
        backlog.compare_nodes(nodes);
        let best = nodes
            .topology
            .best_spread(backlog.policy.replication_factor as usize);
        backlog.health_counts.set_best_spread(best);
        while backlog.followed < totals.index && backlog.queues.len(Queue::Changed) < MAX_CHANGED {
            let events = async {
                match self
                    .base
                    .engine
                    .events(backlog.followed, EVENTS_PER_PAGE, Duration::ZERO)
                    .await
                {
                    Ok(events) => Ok(Some(events)),
                    Err(EventsError::TooOld { .. }) => Ok(None),
                    Err(EventsError::Engine(error)) => Err(error),
                }
            };
            let Some(events) = self.base.read("the changes", None, events).await? else {
                tracing::debug!("Repair missed changes; checking all chunks");
                backlog.followed = totals.index;
                backlog.may_be_unblocked = true;
                backlog.health_counts.invalidate();
                backlog.request_pass(PassReason::MissedEvents);
                break;
            };
            if events.through <= backlog.followed {
                break;
            }
            for change in events.groups.iter().flat_map(|group| &group.changes) {
                backlog.apply(change, memory);
            }
            backlog.followed = events.through;
            if backlog.followed < totals.index {
                tokio::task::yield_now().await;
            }
        }
        backlog.total = totals.value.chunks;
        Ok(backlog)
    }
}

impl Backlog {
    /// Handles an event. Those of a normal upload need no read of the chunk.
    fn apply(&mut self, change: &Change, memory: &mut RepairMemory) {
        let (nodes, wanted) = (&*self.nodes, self.policy.replication_factor as usize);
        match change {
            Change::Chunk(
                id,
                ChunkChanged::Created {
                    file: Some(file),
                    replicas,
                    ..
                },
            ) if awaits_upload(replicas, nodes, wanted) => {
                self.health_counts
                    .record(id, file, ChunkSummary::UNCONFIRMED, false);
            }
            Change::Chunk(id, ChunkChanged::Replicas { replicas })
                if nodes.sieve().are_settled(replicas, wanted) && !memory.has_surplus(id) =>
            {
                self.forget(id)
            }
            Change::Chunk(
                id,
                ChunkChanged::Created { file: None, .. } | ChunkChanged::Released | ChunkChanged::Deleted,
            ) => {
                memory.clear_surplus(id);
                self.forget(id);
            }
            Change::Chunk(id, _)
            | Change::Task(_, id, TaskChanged::Made { .. } | TaskChanged::Ended { .. }) => {
                self.may_be_unblocked |= matches!(change, Change::Task(_, _, TaskChanged::Ended { .. }));
                self.queues.push(id, Queue::Changed, None);
            }
            Change::Task(..) | Change::Cluster(_) | Change::Node(..) | Change::File(..) => {}
        }
    }

    /// Compares rows, because changes of a node's disk have no events.
    fn compare_nodes(&mut self, nodes: &Arc<NodeMap>) {
        if Arc::ptr_eq(&self.nodes, nodes) {
            return;
        }
        let before = std::mem::replace(&mut self.nodes, Arc::clone(nodes));
        for node in nodes.nodes() {
            match before.node(node.id) {
                Some(old) if !affects_chunks(old, node.row) => continue,
                Some(old) if is_readable(old) && !is_readable(node.row) => {
                    self.request_scan(ScanReason::Failed, node.id)
                }
                Some(_) => self.request_scan(ScanReason::Changed, node.id),
                // The planner has left chunks on unknown nodes in the queues.
                None => self.balance.end_wave(),
            }
            self.may_be_unblocked = true;
            self.balance.hurry();
        }
        let (topology, wanted) = (&nodes.topology, self.policy.replication_factor as usize);
        // Policies can ask for more copies.
        let most = wanted.max(self.most_copies);
        let has_more_room =
            self.policy.geographic_spread && topology.spreads_wider_than(&before.topology, most);
        if has_more_room || topology.best_spread(most) != before.topology.best_spread(most) {
            self.request_pass(PassReason::Spread);
        }
    }

    fn request_scan(&mut self, reason: ScanReason, node: &NodeId) {
        self.scans
            .entry(reason)
            .or_default()
            .request(node, Timestamp::EPOCH);
    }

    /// A running pass is not restarted, or it might never end. It speeds up, and the next one follows.
    fn request_pass(&mut self, reason: PassReason) {
        self.next_pass = self.next_pass.max(Some(reason));
        self.pass.take_if(|pass| pass.reason == PassReason::Audit);
        if let Some(pass) = &mut self.pass {
            pass.reason = pass.reason.max(reason);
        }
    }

    pub(super) fn is_scanning(&self, reason: ScanReason) -> bool {
        self.scans.get(&reason).and_then(NodeScans::current).is_some()
    }

    /// Starts the work that is due at the beginning of a round.
    pub(super) fn start_due_work(&mut self, now: Timestamp, workload: &Workload, is_stopped: bool) {
        self.queues.wake(now, self.may_be_unblocked && !is_stopped);
        self.may_be_unblocked = is_stopped;
        if !self.is_scanning(ScanReason::LostDisk) {
            let delay = self.policy.repair_delay_few.into();
            for node in Arc::clone(&self.nodes).nodes() {
                // A draining node keeps its copies until there are others.
                if has_lost_disk(node.row, now, delay) && node.row.drain().is_none() {
                    self.request_scan(ScanReason::LostDisk, node.id);
                }
            }
        }
        if let Some((ended, _)) = self.last_pass {
            self.rebalance(now, workload, is_stopped);
            let (reason, pause) = if self.health_counts.has_overflowed() {
                (PassReason::Recount, RECOUNT_PAUSE)
            } else {
                (PassReason::Audit, AUDIT_PAUSE)
            };
            if clock::since(ended) >= pause && self.pass.as_ref().is_none_or(|pass| pass.reason < reason) {
                self.request_pass(reason);
            }
        }
        self.scans.values_mut().for_each(|scans| scans.start(now));
        if self.pass.is_none() {
            self.pass = self.next_pass.take().map(|reason| Pass {
                reason,
                cursor: None,
                began: clock::now(),
                chunks: 0,
                generation: self.health_counts.start_pass(),
            });
        }
    }

    /// Compares the fill levels of the nodes from time to time, and scans the full ones.
    fn rebalance(&mut self, now: Timestamp, workload: &Workload, is_stopped: bool) {
        let reason = ScanReason::Refill(TaskClass::Rebalance);
        if workload.is_moving() {
            self.balance.note_moves(now);
        }
        // Repairs that have no target must not count: moves may be what makes room for them.
        let is_repairing =
            workload.is_repairing() || self.health_counts.counts(self.total).awaiting_nodes > 0;
        let is_searching = self.is_scanning(reason);
        if !self.policy.rebalance || is_stopped || is_repairing {
            self.balance.end_wave();
            self.balance.is_active = false;
        } else if self.balance.advance(&self.nodes, &self.policy, is_searching, now) {
            let scans = self.scans.entry(reason).or_default();
            self.balance
                .imbalance
                .givers()
                .for_each(|node| scans.request(node, now));
        }
        if self.balance.imbalance.is_even() {
            self.scans.remove(&reason);
        }
    }

    /// Removes a chunk that is healthy or belongs to no file.
    pub(super) fn forget(&mut self, id: &ChunkId) {
        self.health_counts.forget(id);
        self.queues.remove(id);
    }

    /// Counts a chunk that the planner has seen, and queues it if work is left.
    pub(super) fn record(&mut self, id: &ChunkId, row: &ChunkRow, finding: &Finding, is_pass: bool) {
        let Some(file) = &row.home else {
            return self.forget(id);
        };
        self.health_counts.record(id, file, finding.summary, is_pass);
        let (queue, due_at) = match finding.due_at {
            _ if finding.has_work => (Queue::Blocked(finding.class), None),
            Some(at) => (Queue::Delayed(finding.class), Some(at)),
            None => return self.queues.remove(id),
        };
        if self.queues.push(id, queue, due_at) || finding.class == TaskClass::Rebalance {
            return;
        }
        // Any of its nodes leads to the chunk again. One that has failed probably has the other such chunks too.
        let scans = self.scans.entry(ScanReason::Refill(finding.class)).or_default();
        let is_available = |node| Standing::at_worst(CopyState::Stored, self.nodes.node(node)).is_available();
        let holders = row.replicas.iter().map(|replica| &replica.node);
        if let Some(node) = holders.min_by_key(|node| (!scans.is_requested(node), is_available(*node))) {
            scans.request(node, due_at.unwrap_or(Timestamp::EPOCH));
        }
    }

    /// Returns true unless chunks may be in a worse condition than the counts say.
    pub(super) fn is_current(&self) -> bool {
        !self.lacks_changes() && !self.health_counts.has_overflowed() && !self.is_scanning(ScanReason::Failed)
    }

    /// Returns true until a whole pass has followed the last change that was missed.
    pub(super) fn lacks_changes(&self) -> bool {
        self.next_pass.max(self.pass.as_ref().map(|pass| pass.reason)) >= Some(PassReason::MissedEvents)
    }
}

fn is_readable(node: &NodeRow) -> bool {
    Standing::at_worst(CopyState::Stored, Some(node)).is_source && node.disk.lost_since().is_none()
}

/// Returns true if the planner may assess a node's copies differently after a change of its row.
fn affects_chunks(old: &NodeRow, new: &NodeRow) -> bool {
    let disk = |row: &NodeRow| DiskState {
        last_removal: 0,
        replaced_at: None,
        needs_inventory: false,
        reach: Reach {
            unreachable_since: row.disk.reach.unreachable_since,
            is_contested: row.disk.reach.is_contested,
            ..Reach::default()
        },
        ..row.disk
    };
    !std::ptr::eq(old, new)
        && (&old.desired, old.observed, &old.capabilities, disk(old))
            != (&new.desired, new.observed, &new.capabilities, disk(new))
}

impl std::fmt::Debug for Backlog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backlog")
            .field("followed", &self.followed)
            .finish_non_exhaustive()
    }
}
