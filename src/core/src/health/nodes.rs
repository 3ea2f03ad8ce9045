//! Problems of storage nodes, and the nodes whose copies the counts may trust too much.

use std::collections::BTreeMap;

use super::{Details, ExpiringCertificate, Facts, Problem, ProblemKind};
use crate::NodeMap;
use crate::copies::{NodeLiveness, NodeLookup as _};
use crate::evidence::BrokenLink;
use crate::id::NodeId;
use crate::placement::Purpose;
use crate::row::capability::{CERTIFICATE_EXPIRY, HOST};
use crate::row::{ClusterRow, DiskEvidence, HeartbeatRow, NodeRow, NodeStatus, ObservedState, Traffic};
use crate::units::{ByteSize, Millis, Timestamp};

/// The leader counts with a view of the nodes that can be this much older.
const VIEW_AGE: Millis = Millis::from_seconds(3);

/// Share of a node's capacity from which it counts as nearly full.
const NEARLY_FULL_PERCENT: u128 = 90;

pub(super) struct NodeFindings {
    pub(super) problems: Vec<Problem>,
    /// Nodes whose copies are in the counts, although they may be unreadable.
    pub(super) doubted: Vec<NodeId>,
}

pub(super) fn assess(facts: &Facts<'_>) -> NodeFindings {
    let nodes = facts.nodes;
    let failing_sole_node = nodes.only_witness().filter(fails_self_test).map(|node| node.id);
    let mut by_kind = BTreeMap::<ProblemKind, Vec<NodeId>>::new();
    let mut doubted = Vec::new();
    for node in nodes.nodes() {
        // Heartbeats are writes too.
        let is_quiet =
            facts.database_problem.is_none() && node.is_late(nodes.now, facts.settings.two_heartbeats);
        let may_be_gone = is_quiet || failing_sole_node == Some(node.id);
        let mut kinds = problems_of(node.row, nodes, may_be_gone);
        if facts.cluster.is_some_and(ClusterRow::was_recovered_completely) {
            kinds.retain(|kind| *kind != ProblemKind::StateRestored);
        }
        if is_needed(node.row) && nodes.is_local(node.id) {
            kinds.push(ProblemKind::NodesLocal);
        }
        if facts.settings.is_secure && is_needed(node.row) && node.row.lacks_tickets() {
            kinds.push(ProblemKind::NodesWithoutTickets);
        }
        if is_doubted(node, &kinds, facts) {
            doubted.push(node.id.clone());
        }
        for kind in kinds {
            by_kind.entry(kind).or_default().push(node.id.clone());
        }
    }
    by_kind.insert(ProblemKind::DrainsBlocked, blocked_drains(facts));
    by_kind.insert(ProblemKind::NodesOnLoopback, hidden_on_loopback(nodes));
    by_kind.insert(ProblemKind::AllNodesSleep, nodes.only_sleepers());
    if let Some(brake) = &nodes.brake {
        by_kind.insert(ProblemKind::RepairStopped, brake.silent.iter().cloned().collect());
    }

    let mut problems = vec![broken_links(nodes), expiring_certificates(facts)];
    for (kind, affected) in by_kind {
        problems.push(Problem {
            kind,
            count: affected.len() as u64,
            details: Details::Nodes(affected),
        });
    }
    NodeFindings { problems, doubted }
}

/// Returns true if a node has failed to read from itself. Without chunks it cannot try again, so that no longer counts.
pub(super) fn fails_self_test(node: &NodeLiveness<'_>) -> bool {
    node.row.reach.fails_self_test && node.has_chunks != Some(false)
}

/// Returns true if a registered node has used most of its capacity. That is no [`Problem`] while others have space.
pub fn is_nearly_full(node: &NodeRow, beat: Option<&HeartbeatRow>) -> bool {
    let capacity = u128::from(node.capacity.get());
    let used = u128::from(beat.map_or(0, |beat| beat.stats.storage_used.get()));
    !node.is_removed() && capacity > 0 && used * 100 >= capacity * NEARLY_FULL_PERCENT
}

/// Returns the nodes that are refused until they are upgraded.
pub fn nodes_too_old(nodes: &NodeMap) -> Vec<NodeId> {
    let found = nodes
        .nodes()
        .filter(|node| is_needed(node.row) && node.row.is_too_old());
    found.map(|node| node.id.clone()).collect()
}

/// A removed or drained node may be switched off.
pub(super) fn is_needed(node: &NodeRow) -> bool {
    !node.is_removed() && !node.is_drained()
}

fn problems_of(node: &NodeRow, nodes: &NodeMap, may_be_gone: bool) -> Vec<ProblemKind> {
    let mut kinds = Vec::new();
    if !is_needed(node) {
        return kinds;
    }
    if node.is_too_old() {
        kinds.push(ProblemKind::NodesTooOld);
    }
    let disk = &node.disk;
    if nodes.is_asleep(node) {
        kinds.push(ProblemKind::NodesAsleep);
    } else if node.status() == NodeStatus::Inactive {
        kinds.push(ProblemKind::NodesDead);
    }
    if node.seems_to_sleep(nodes.now) {
        kinds.push(ProblemKind::NodesKeepReturning);
    }
    match node.terms.traffic {
        Traffic::Plenty => {}
        Traffic::Reserve => kinds.push(ProblemKind::NodesInReserve),
        Traffic::Exhausted { .. } => kinds.push(ProblemKind::NodesOutOfTraffic),
    }
    if node.disk_fault().is_some() {
        kinds.push(ProblemKind::DiskFault);
    }
    if disk.lost_since().is_some() {
        kinds.push(ProblemKind::DiskLost);
    }
    if disk.foreign_since.is_some() {
        kinds.push(ProblemKind::ForeignNodes);
    }
    if disk.evidence == DiskEvidence::Restored {
        kinds.push(ProblemKind::StateRestored);
    }
    if !node.serves_reads() {
        return kinds;
    }

    if node.reach.shares_address {
        kinds.push(ProblemKind::SharedAddress);
    } else if node.is_unreachable() {
        kinds.push(ProblemKind::NodesUnreachable);
    }
    if disk.shared_at.is_some() {
        kinds.push(ProblemKind::SharedId);
    }
    let has_failed_a_read = node.reach.is_accused() && !node.is_unreachable();
    let lacks_evidence = may_be_gone || disk.evidence == DiskEvidence::Missing;
    if disk.needs_inventory || has_failed_a_read || lacks_evidence && node.kind().can_be_verified() {
        kinds.push(ProblemKind::NodesInDoubt);
    }
    kinds
}

/// Returns true if the counts may include copies on the node that cannot be read.
fn is_doubted(node: NodeLiveness<'_>, problems: &[ProblemKind], facts: &Facts<'_>) -> bool {
    match failed_at(node, facts.settings.node_inactive_after) {
        Some(failed_at) => facts
            .counts
            .is_some_and(|counts| failed_at.plus(VIEW_AGE) > counts.complete_at),
        None => problems.iter().any(|kind| {
            matches!(
                kind,
                ProblemKind::NodesInDoubt
                    | ProblemKind::SharedId
                    | ProblemKind::NodesTooOld
                    | ProblemKind::NodesWithoutTickets
            )
        }),
    }
}

/// Returns the time at which the copies on a node stopped counting; `None` if they count.
fn failed_at(node: NodeLiveness<'_>, inactive_after: Millis) -> Option<Timestamp> {
    let disk = &node.row.disk;
    match node.row.observed {
        ObservedState::Inactive { since, .. } if node.row.is_removed() => Some(since),
        ObservedState::Inactive { since, .. } => {
            // The silence of a flapping node is dated back.
            let timed_out_at = node.last.map(|last| last.plus(inactive_after));
            Some(since).max(timed_out_at)
        }
        ObservedState::Active => {
            let causes = [
                node.row.reach.unreachable_since,
                disk.lost_since(),
                node.row.terms.exhausted_since(),
            ];
            causes.into_iter().flatten().min()
        }
    }
}

/// Returns the draining nodes if some of their chunks want more copies than there are nodes with space.
fn blocked_drains(facts: &Facts<'_>) -> Vec<NodeId> {
    let most_wanted = facts
        .counts
        .and_then(|counts| counts.chunks.draining_by_wanted.keys().next_back());
    let Some(&most_wanted) = most_wanted else {
        return Vec::new();
    };
    let candidates = facts.nodes.candidates.iter();
    let with_space = candidates.filter(|node| node.exclusion(ByteSize::new(1), Purpose::Repair).is_none());
    if with_space.count() >= usize::from(most_wanted) {
        return Vec::new();
    }
    facts
        .nodes
        .nodes()
        .filter(|node| node.row.drain().is_some() && !node.row.is_drained())
        .map(|node| node.id.clone())
        .collect()
}

/// Returns the stores that have only loopback addresses, although the network has stores on other machines.
fn hidden_on_loopback(nodes: &NodeMap) -> Vec<NodeId> {
    let stores = nodes
        .nodes()
        .filter(|node| is_needed(node.row) && node.row.kind().can_be_verified());
    let (hidden, others): (Vec<_>, Vec<_>) =
        stores.partition(|node| node.row.routes().all(|route| route.is_loopback()));
    let is_elsewhere = |node: &NodeRow| {
        let host = node.capabilities.get(HOST);
        others
            .iter()
            .any(|other| other.row.capabilities.get(HOST) != host)
    };
    let affected = hidden.iter().filter(|node| is_elsewhere(node.row));
    affected.map(|node| node.id.clone()).collect()
}

fn broken_links(nodes: &NodeMap) -> Problem {
    // A node that no witness reaches has its own problem.
    let blames_link = |link: &&BrokenLink| {
        nodes
            .node(&link.to)
            .is_some_and(|node| !node.is_unreachable() || node.reach.is_in_dispute())
    };
    let all_links = nodes.witnesses().broken_links();
    let links: Vec<BrokenLink> = all_links.iter().filter(blames_link).cloned().collect();
    Problem {
        kind: ProblemKind::LinksBroken,
        count: links.len() as u64,
        details: Details::Links(links),
    }
}

fn expiring_certificates(facts: &Facts<'_>) -> Problem {
    let of_replica = facts.expiring_certificates.iter().cloned();
    let mut certificates: Vec<_> = of_replica.map(ExpiringCertificate::Described).collect();
    for node in facts.nodes.nodes().filter(|node| is_needed(node.row)) {
        if let Some(expiry) = node.row.capabilities.get(CERTIFICATE_EXPIRY) {
            certificates.push(ExpiringCertificate::OfNode {
                node: node.id.clone(),
                expiry: expiry.clone(),
            });
        }
    }
    Problem {
        kind: ProblemKind::CertificatesExpire,
        count: certificates.len() as u64,
        details: Details::Certificates(certificates),
    }
}
