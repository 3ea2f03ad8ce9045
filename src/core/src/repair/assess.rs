//! Determines which copies a chunk lacks.

use crate::copies::{NodeLookup, Reason, Standing, drains_verifiable_copy, strength_by};
use crate::id::NodeId;
use crate::placement::PRESENT_COPIES;
use crate::row::{ChunkCopy, ChunkRow, CopyState, DesiredState, NodeRow, NodeStatus, TaskReason};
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
    /// Longest time for which repair waits for a node that sleeps, pauses or has no traffic left.
    pub max_away: Millis,
    /// End of the last mass failure. Delays begin no earlier, because the remaining nodes may still be booting.
    pub outage_ended_at: Timestamp,
}

/// State of a chunk's copies, and what is needed to repair it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkHealth {
    /// Strength that the chunk should have.
    pub wanted: usize,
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
    /// Running nodes that have a stored copy to give up for their drains.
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
    let (mut health, sources) = ChunkHealth::of_present_copies(chunk, nodes, policy);
    if !chunk.is_referenced() {
        return health;
    }

    let delay = policy.delay_with(sources);
    let max_away = if sources >= PRESENT_COPIES {
        policy.max_away
    } else {
        Millis::new(0)
    };
    let is_enough = chunk.strength_on(&health.proven) >= policy.wanted.max(1);
    let only_http = drains_verifiable_copy(chunk, nodes);
    let can_replace =
        |id: &NodeId| !only_http || nodes.node(id).is_none_or(|node| node.kind().can_be_verified());
    for list in [&mut health.available, &mut health.proven, &mut health.draining] {
        list.retain(can_replace);
    }
    let (is_old, mut lost) = (now.since(chunk.created_at) >= delay, Vec::new());
    for ChunkCopy { node: id, state, .. } in &chunk.replicas {
        if *state == CopyState::Deleting || !can_replace(id) {
            continue;
        }
        let Some(node) = nodes.node(id) else {
            health.counted.push(id.clone());
            continue;
        };
        let copy = Standing::of(chunk, *state, Some(node));
        let (lost_at, awaited_until) = match state {
            _ if *state == CopyState::Missing || copy.reason == Reason::DiskLost && copy.is_kept => {
                let noticed_at = node.disk.since.max(node.disk.listed_at);
                let lost_at = node.disk.lost_since().unwrap_or(noticed_at).max(chunk.created_at);
                // The disk may only be mounted late.
                let since = node.disk.awaited_since().filter(|_| node.keeps_copies());
                (
                    Some(lost_at),
                    since.map(|since| {
                        since
                            .max(policy.outage_ended_at)
                            .plus(delay.min(policy.delay_few))
                    }),
                )
            }
            CopyState::Stored => (
                lost_at(node),
                waits_until(node, delay, max_away, policy.outage_ended_at),
            ),
            _ => (None, None),
        };
        lost.extend(lost_at);
        let awaited_until = awaited_until.filter(|until| now < *until);
        health.waits_until = Timestamp::earlier(health.waits_until, awaited_until);
        if copy.is_kept || awaited_until.is_some() {
            health.counted.push(id.clone());
        }
        if is_enough && is_forgettable(chunk, *state, node, is_old) {
            health.forgettable.push(id.clone());
        }
        if state.is_expected() && copy.is_kept && is_old && sources > 0 {
            health.undelivered.push(id.clone());
        }
    }
    let is_abandoned =
        !chunk.was_stored() && chunk.nodes_in(CopyState::Missing).count() >= MAX_FAILED_TARGETS;
    if health.has_source && !is_abandoned {
        health.missing = policy
            .wanted
            .saturating_sub(chunk.planned_strength(|copy| health.counted.contains(&copy.node)));
    }
    health.lacking_since = lacking_since(chunk, policy.wanted, chunk.strength_on(&health.available), lost);
    health
}

/// Returns the time since when a node cannot be read.
fn away_since(node: &NodeRow) -> Option<Timestamp> {
    let causes = [
        node.silent_since(),
        node.terms.exhausted_since(),
        node.reach.unreachable_since,
    ];
    causes.into_iter().flatten().min()
}

/// Like [`away_since`], without the time that the node's owner may take. Each cause has its own excuse, and the first to run out counts.
fn overdue_since(node: &NodeRow, max_away: Millis) -> Option<Timestamp> {
    let causes = [
        node.asleep_until(max_away).max(node.silent_since()),
        node.terms.exhausted_since().map(|since| since.plus(max_away)),
        node.reach.unreachable_since,
    ];
    causes.into_iter().flatten().min()
}

/// End of the repair delay for a silent node; `None` if the node is active or repair does not wait for it.
fn waits_until(node: &NodeRow, delay: Millis, max_away: Millis, not_before: Timestamp) -> Option<Timestamp> {
    let since = away_since(node)?.max(not_before);
    let usual = || {
        let overdue = overdue_since(node, max_away).filter(|_| !node.is_written_off())?;
        Some(overdue.max(not_before).plus(delay))
    };
    match node.desired {
        DesiredState::InService => usual(),
        DesiredState::Maintenance { .. } if node.is_paused() => usual(),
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

/// Returns true if the record of a copy is useless once enough others are proven. `is_old` says that its upload is overdue.
fn is_forgettable(chunk: &ChunkRow, state: CopyState, node: &NodeRow, is_old: bool) -> bool {
    if node.is_removed() || node.drain().is_some() && !node.serves_reads() {
        return true;
    }
    if state == CopyState::Missing {
        // A later drain has to know what is on a disk that is away.
        return node.disk_fault().is_none() || node.drain().is_some();
    }
    // Until the drain ends, the copy explains a chunk that the node reports.
    let is_presumed = node.drain().is_some() && !node.is_drained() && node.may_serve(chunk, state);
    // Without inventories, this has to happen while the content that the upload was to overwrite is still known.
    let is_overdue = is_old || !node.serves_reads() && !node.kind().sends_inventories();
    state.is_expected() && is_overdue && !is_presumed
}

impl ChunkHealth {
    /// Returns the part that does not depend on the time, and the strength of the sources.
    fn of_present_copies(chunk: &ChunkRow, nodes: &impl NodeLookup, policy: &RepairPolicy) -> (Self, usize) {
        let sources = strength_by(chunk, nodes, |_, copy| copy.is_source);
        let has_source =
            sources > 0 || strength_by(chunk, nodes, |_, copy| copy.is_source || copy.is_last_resort) > 0;
        let mut available = Vec::new();
        let mut proven = Vec::new();
        let mut draining = Vec::new();
        for (id, copy) in Standing::of_copies(chunk, nodes) {
            let Some(node) = nodes.node(id).filter(|_| chunk.is_referenced()) else {
                continue;
            };
            if copy.is_available() {
                available.push(id.clone());
            } else if node.status() == NodeStatus::Draining && chunk.state_on(id) == Some(CopyState::Stored) {
                draining.push(id.clone());
            }
            if copy.is_proven && !node.disk.may_be_foreign(chunk.created_at) {
                proven.push(id.clone());
            }
        }
        let health = Self {
            wanted: policy.wanted,
            missing: 0,
            undelivered: Vec::new(),
            forgettable: Vec::new(),
            counted: Vec::new(),
            reason: policy.reason(sources, chunk.strength_on(&available), chunk),
            available,
            proven,
            draining,
            has_source,
            lacking_since: None,
            waits_until: None,
        };
        (health, sources)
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

    fn reason(&self, stored: usize, available: usize, chunk: &ChunkRow) -> TaskReason {
        if stored == 0 && !chunk.was_stored() {
            TaskReason::Unconfirmed
        } else if stored == 0 || stored == 1 && self.wanted > 1 {
            TaskReason::LastCopy
        } else if stored * 2 <= self.wanted {
            TaskReason::FewCopies
        } else if stored >= self.wanted && available < stored {
            TaskReason::Draining
        } else {
            TaskReason::UnderTarget
        }
    }
}

#[cfg(test)]
mod tests;
