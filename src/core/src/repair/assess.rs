//! Determines which copies a chunk lacks.

use super::NodeLookup;
use crate::id::NodeId;
use crate::row::{ChunkRow, CopyState, DesiredState, NodeRow, ObservedState, TaskReason};
use crate::units::{Millis, Timestamp};

/// Nodes that must fail to fetch a chunk that was never confirmed, before its upload counts as abandoned.
const MAX_FAILED_TARGETS: usize = 2;

/// Repair settings of the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RepairPolicy {
    /// Replication factor: number of copies wanted of each chunk without a policy.
    pub wanted: usize,
    /// Time to wait for a silent node before its copies are replaced.
    pub delay: Millis,
    /// The same if at most half of the wanted copies are stored on reachable nodes.
    pub delay_few: Millis,
    /// The same if at most one copy is stored on a reachable node.
    pub delay_last: Millis,
}

/// State of a chunk's copies, and what is needed to repair it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkHealth {
    /// Number of further nodes that need a copy.
    pub missing: usize,
    /// Nodes with an assigned copy that no client delivered in time. They need a task to fetch it.
    pub undelivered: Vec<NodeId>,
    /// Nodes whose copies can be forgotten because enough other copies are healthy. The node was unregistered, or
    /// became silent while draining, or the client never delivered the copy.
    pub forgettable: Vec<NodeId>,
    /// Nodes whose copies count toward the replication factor. New copies are spread away from them.
    pub counted: Vec<NodeId>,
    /// Nodes with a healthy copy: it is stored, and the node is active and neither draining nor removed.
    pub available: Vec<NodeId>,
    /// Nodes whose copies justify the deletion of others: those of `available` that are in service, certainly have the copy, and have it for
    /// this cluster.
    pub proven: Vec<NodeId>,
    /// Draining nodes that still serve a stored copy.
    pub draining: Vec<NodeId>,
    /// Reason for the copies to make.
    pub reason: TaskReason,
    /// At least one reachable node has the chunk, or may have it.
    pub has_source: bool,
    /// Time since when there are fewer healthy copies than wanted; `None` if there are enough.
    pub lacking_since: Option<Timestamp>,
    /// Earliest end of a repair delay for a silent node; `None` if repair waits for no node.
    pub waits_until: Option<Timestamp>,
}

/// Copies on reachable nodes.
#[derive(Default)]
struct Reachable {
    stored: usize,
    /// Copies that are worth a try if none is stored.
    possible: usize,
    on_draining: usize,
    /// Stored copies that justify the deletion of others.
    proven: usize,
}

/// Determines the health of a chunk. An unreferenced chunk lacks nothing.
///
/// A copy on an unknown node counts: the node registered after the caller read the list of nodes.
pub fn assess(
    chunk: &ChunkRow,
    nodes: &impl NodeLookup,
    now: Timestamp,
    policy: &RepairPolicy,
) -> ChunkHealth {
    let policy = &RepairPolicy {
        wanted: chunk.wanted(policy.wanted),
        ..*policy
    };
    let reachable = Reachable::of(chunk, nodes);
    let delay = policy.delay_with(reachable.stored);
    let mut health = ChunkHealth {
        missing: 0,
        undelivered: Vec::new(),
        forgettable: Vec::new(),
        counted: Vec::new(),
        available: Vec::new(),
        proven: Vec::new(),
        draining: Vec::new(),
        reason: policy.reason(&reachable, chunk),
        has_source: reachable.stored + reachable.possible > 0,
        lacking_since: None,
        waits_until: None,
    };
    if !chunk.is_referenced() {
        return health;
    }
    let mut lost = Vec::new();
    let only_http = drains_verifiable_copy(chunk, nodes);
    let is_old = now.since(chunk.created_at) >= delay;
    for replica in &chunk.replicas {
        if replica.state == CopyState::Deleting {
            continue;
        }
        let node = nodes.node(&replica.node);
        if only_http && node.is_some_and(|node| !node.exchanges_over_http()) {
            continue;
        }
        if let Some(node) = node.filter(|_| replica.state == CopyState::Missing) {
            // The disk may only be mounted late.
            let lost_since = node.disk.awaited_since().filter(|_| node.keeps_copies());
            let noticed_at = node.disk.since.max(node.disk.listed_at);
            lost.push(node.disk.lost_since().unwrap_or(noticed_at).max(chunk.created_at));
            if let Some(until) = lost_since
                .map(|since| since.plus(delay.min(policy.delay_few)))
                .filter(|until| now < *until)
            {
                health.counted.push(replica.node.clone());
                health.waits_until = Timestamp::earlier(health.waits_until, Some(until));
            }
            // A later drain has to know what is on a disk that is away.
            let is_remembered = node.disk_fault().is_some() && node.drain().is_none() && !node.is_removed();
            if reachable.proven >= policy.wanted.max(1) && !is_remembered {
                health.forgettable.push(replica.node.clone());
            }
            continue;
        }
        if node.is_none_or(|node| is_counted(replica.state, node, now, delay)) {
            health.counted.push(replica.node.clone());
        }
        let Some(node) = node else { continue };
        if replica.state == CopyState::Stored {
            if node.has_available_copies() {
                health.available.push(replica.node.clone());
                if node.justifies_deletion(chunk.created_at) {
                    health.proven.push(replica.node.clone());
                }
            } else if node.serves_reads() && node.drain().is_some() {
                health.draining.push(replica.node.clone());
            }
            lost.extend(lost_at(node));
            let until = waits_until(node, delay).filter(|until| now < *until);
            health.waits_until = Timestamp::earlier(health.waits_until, until);
        }
        let is_enough = reachable.proven >= policy.wanted.max(1);
        let is_lost = node.is_removed() || node.drain().is_some() && !node.serves_reads();
        // Until the drain ends, the copy explains a chunk that the node reports.
        let is_presumed =
            node.drain().is_some() && !node.is_drained() && node.may_serve(chunk, replica.state);
        // Without inventories, this has to happen while the content that the upload was to overwrite is still known.
        let is_overdue = is_old || !node.serves_reads() && !node.exchanges_over_http();
        if is_enough && (is_lost || replica.state.is_expected() && is_overdue && !is_presumed) {
            health.forgettable.push(replica.node.clone());
        }
        let is_undelivered = replica.state.is_expected() && is_old && reachable.stored > 0;
        if is_undelivered && node.accepts_copies() && !node.is_unreachable() {
            health.undelivered.push(replica.node.clone());
        }
    }
    let is_abandoned =
        !chunk.was_stored() && chunk.nodes_in(CopyState::Missing).count() >= MAX_FAILED_TARGETS;
    if health.has_source && !is_abandoned {
        health.missing = policy.wanted.saturating_sub(health.counted.len());
    }
    health.lacking_since = lacking_since(chunk, policy.wanted, health.available.len(), lost);
    health
}

/// Returns true if a draining node has a copy that others can verify. Only such copies can replace it.
pub(crate) fn drains_verifiable_copy(chunk: &ChunkRow, nodes: &impl NodeLookup) -> bool {
    let holders = chunk
        .nodes_in(CopyState::Stored)
        .chain(chunk.nodes_in(CopyState::Missing));
    holders
        .filter_map(|id| nodes.node(id))
        .any(|node| node.drain().is_some() && node.exchanges_over_http())
}

/// Returns the time since when a node cannot be read.
fn away_since(node: &NodeRow) -> Option<Timestamp> {
    let silent = match node.observed {
        ObservedState::Inactive { since, .. } => Some(since),
        ObservedState::Active => None,
    };
    Timestamp::earlier(silent, node.disk.reach.unreachable_since)
}

/// End of the repair delay for a silent node; `None` if the node is active or repair does not wait for it.
fn waits_until(node: &NodeRow, delay: Millis) -> Option<Timestamp> {
    let since = away_since(node)?;
    match node.desired {
        DesiredState::InService if node.is_written_off() => None,
        DesiredState::InService => Some(since.plus(delay)),
        DesiredState::Maintenance { until } if node.is_written_off() => Some(until),
        DesiredState::Maintenance { until } if node.is_unreachable() => Some(until.max(since.plus(delay))),
        // `ExpireNodes` restarts the silence at the end of the maintenance.
        DesiredState::Maintenance { until } => Some(until.max(since).plus(delay)),
        DesiredState::Draining(_) | DesiredState::Removed { .. } => None,
    }
}

/// Time at which a stored copy on the node stopped being healthy; `None` if it is healthy.
fn lost_at(node: &NodeRow) -> Option<Timestamp> {
    match &node.desired {
        DesiredState::Removed { at, .. } => Some(*at),
        DesiredState::Draining(drain) => Some(drain.since),
        DesiredState::InService | DesiredState::Maintenance { .. } => away_since(node),
    }
}

/// Time since when copies are lacking. If `n` copies are lacking, that is the time of the `n`th latest loss, because
/// earlier losses have been repaired. With fewer losses than that, some copies never existed, and the chunk has lacked
/// them since its creation.
fn lacking_since(
    chunk: &ChunkRow,
    wanted: usize,
    available: usize,
    mut lost: Vec<Timestamp>,
) -> Option<Timestamp> {
    let lacking = wanted.checked_sub(available).filter(|lacking| *lacking > 0)?;
    lost.sort_unstable_by(|one, other| other.cmp(one));
    Some(lost.get(lacking - 1).copied().unwrap_or(chunk.created_at))
}

/// Returns true if a copy counts toward the replication factor: it is stored, or assigned and can still arrive, or
/// on a silent node within the repair delay.
fn is_counted(state: CopyState, node: &NodeRow, now: Timestamp, delay: Millis) -> bool {
    if state.is_expected() {
        return node.accepts_copies() && !node.is_unreachable();
    }
    node.keeps_copies() || waits_until(node, delay).is_some_and(|until| now < until)
}

impl Reachable {
    fn of(chunk: &ChunkRow, nodes: &impl NodeLookup) -> Self {
        let mut reachable = Self::default();
        for replica in &chunk.replicas {
            let Some(node) = nodes.node(&replica.node).filter(|node| node.serves_reads()) else {
                continue;
            };
            match replica.state {
                CopyState::Stored if node.is_unreachable() => reachable.possible += 1,
                CopyState::Stored => {
                    reachable.stored += 1;
                    reachable.proven += usize::from(node.justifies_deletion(chunk.created_at));
                    reachable.on_draining += usize::from(node.drain().is_some());
                }
                state => reachable.possible += usize::from(node.may_serve(chunk, state)),
            }
        }
        reachable
    }
}

impl RepairPolicy {
    const fn delay_with(&self, stored: usize) -> Millis {
        if stored <= 1 {
            self.delay_last
        } else if stored * 2 <= self.wanted {
            self.delay_few
        } else {
            self.delay
        }
    }

    fn reason(&self, reachable: &Reachable, chunk: &ChunkRow) -> TaskReason {
        let stored = reachable.stored;
        if stored == 0 && !chunk.was_stored() {
            TaskReason::Unconfirmed
        } else if stored == 0 || stored == 1 && self.wanted > 1 {
            TaskReason::LastCopy
        } else if stored * 2 <= self.wanted {
            TaskReason::FewCopies
        } else if stored >= self.wanted && reachable.on_draining > 0 {
            TaskReason::Draining
        } else {
            TaskReason::UnderTarget
        }
    }
}

#[cfg(test)]
mod tests;
