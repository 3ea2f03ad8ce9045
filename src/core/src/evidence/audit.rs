//! Audits: one node, the witness, reads a sample copy from another. They find nodes whose copies cannot be read.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::{Witnesses, address_sharers, choose_verifier};
use crate::command::{PAGE, ReviewDisks, VerificationPlan};
use crate::copies::{NodeLiveness, NodeLookup, addresses_to_test};
use crate::engine::ScanCursor;
use crate::id::{ChunkId, NodeId};
use crate::row::{ChunkRow, ClusterRow, Complaint, CopyState, NodeRow, TaskReason, TaskRow, Usage};
use crate::sites::Exposure;
use crate::units::{Millis, Timestamp};
use crate::{Context, NodeMap};

/// Maximum number of audits in one heartbeat interval.
pub const MAX_AUDITS: usize = 50;

/// Heartbeat intervals between two audits of a node.
const USUAL_PAUSE: u32 = 30;

/// The same while it is in doubt.
const SHORT_PAUSE: u32 = 2;

/// The same while some nodes can read from it, and others cannot.
const CONFLICT_PAUSE: u32 = 6;

/// Audits with a short pause for a node that no witness at another site has reached. Older nodes send a chunk for each.
const QUICK_OUTSIDERS: usize = 5;

/// Audits wake resting disks once in this time.
const WAKING_PERIOD: Millis = Millis::from_seconds(3_600);

/// Longest time that an inventory may take.
const INVENTORY_TIME: Millis = Millis::from_seconds(3_600);

/// Circumstances of the audits of one heartbeat interval.
#[derive(Debug, Clone, Copy)]
pub struct AuditRound<'a> {
    /// All nodes.
    pub nodes: &'a NodeMap,
    /// The time, and the data version.
    pub context: Context,
    /// Expected interval between the heartbeats of a node.
    pub heartbeat_interval: Millis,
    /// See [`is_waking_time`].
    pub is_waking_time: bool,
}

/// Returns true in the last minutes of each hour of the cluster's life. All audits then read from the disks, and each node gets as
/// many as the whole hour would usually bring. So the other audits may spare resting disks, whatever the nodes claim.
pub fn is_waking_time(at: Timestamp, cluster: Option<&ClusterRow>, nodes: &NodeMap) -> bool {
    let history = cluster.and_then(|cluster| cluster.history.as_ref());
    let start = history.map_or(Timestamp::EPOCH, |history| history.since);
    let period = WAKING_PERIOD.get();
    let passed = at.since(start).get() % period;
    // The limit on audits stretches the pause in a large network.
    let pause = (nodes.verifiers().len().div_ceil(MAX_AUDITS) as u64).max(SHORT_PAUSE.into());
    passed >= period.saturating_sub(period * pause / u64::from(USUAL_PAUSE))
}

/// Returns true if a task is an audit that need not wake a resting disk. `involved` are its witness and its sources.
///
/// Only a real read ends a doubt about one of them.
pub fn spares_rest(
    task: &TaskRow,
    mut involved: impl Iterator<Item = NodeId>,
    current: &impl NodeLookup,
    cluster: Option<&ClusterRow>,
    nodes: &NodeMap,
) -> bool {
    let is_beyond_doubt = |id: NodeId| {
        current.node(&id).is_some_and(|node| {
            node.kind().verifies()
                && node.reach.failures == 0
                && !(node.reach.fails_self_test && nodes.only_witness().is_some())
                && !node.disk.awaits_evidence()
                && nodes.witnesses().complaints(node).next().is_none()
                && missing_witnesses(&id, node, nodes).next().is_none()
        })
    };
    task.reason == TaskReason::Audit
        && !is_waking_time(task.created_at, cluster, nodes)
        && involved.all(is_beyond_doubt)
}

/// Returns the witnesses at other sites, if the node lacks their evidence.
fn missing_witnesses<'n>(
    id: &NodeId,
    node: &'n NodeRow,
    nodes: &'n NodeMap,
) -> impl Iterator<Item = &'n NodeId> + use<'n> {
    let candidates = match nodes.sites().exposure(id) {
        Exposure::Unproven | Exposure::Closed => nodes.verifiers(),
        Exposure::Direct | Exposure::Relayed(_) | Exposure::OnlyIpv6 => &[],
    };
    candidates.iter().filter(move |id| {
        nodes
            .node(id)
            .is_some_and(|other| other.serves_reads() && other.is_outsider_to(node))
    })
}

/// Decides when each node is audited, and by which witnesses.
#[derive(Debug, Default)]
pub struct AuditSchedule {
    /// Last time at which a node without witnesses was told to read from itself.
    self_tested_at: Timestamp,
    nodes: BTreeMap<NodeId, NodeAudits>,
}

#[derive(Debug, Default)]
struct NodeAudits {
    last_at: Timestamp,
    /// The last attempt found a copy to verify.
    had_copy: bool,
    /// End of the last pause of the supervision after which the number of its chunks was compared.
    compared_after: Timestamp,
    cursor: Option<ScanCursor>,
    /// The complaints at the last audit.
    complaints: Vec<Complaint>,
    /// Position of the last witness among those that take turns.
    turn: usize,
    /// Number of witnesses at other sites that were asked since one has reached the node.
    outsiders_asked: usize,
}

impl NodeAudits {
    /// Returns the heartbeat intervals until the next audit.
    fn pause(&self, node: &NodeRow, witnesses: &Witnesses) -> u32 {
        let has_restarted = self.last_at < node.disk.since;
        if !self.had_copy || node.reach.failures > 0 || has_restarted || self.has_news(node, witnesses) {
            SHORT_PAUSE
        } else if self.complaints.is_empty() {
            USUAL_PAUSE
        } else {
            CONFLICT_PAUSE
        }
    }

    fn has_news(&self, node: &NodeRow, witnesses: &Witnesses) -> bool {
        let current = witnesses.complaints(node).map(|(_, complaint)| complaint);
        current.ne(&self.complaints)
    }
}

/// Nodes whose disks may differ from the state since an upgrade, or since a rollback that no node revealed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OutdatedNodes {
    /// They have to send an inventory.
    pub to_list: Vec<NodeId>,
    /// They have to send one unless [their reports match](matches_usage).
    pub to_compare: Vec<NodeId>,
}

impl AuditSchedule {
    /// Drops the state of nodes that are not registered.
    pub fn forget_removed(&mut self, nodes: &NodeMap) {
        self.nodes
            .retain(|id, _| nodes.node(id).is_some_and(|node| !node.is_removed()));
    }

    /// Returns the nodes to audit now, the most overdue first.
    pub fn due_nodes<'n>(&self, round: &AuditRound<'n>) -> Vec<NodeLiveness<'n>> {
        let due_at = |node: &NodeLiveness<'_>| {
            let Some(audits) = self.nodes.get(node.id) else {
                return Timestamp::EPOCH;
            };
            let mut pause = audits.pause(node.row, round.nodes.witnesses());
            let needs_outsider = audits.outsiders_asked < QUICK_OUTSIDERS
                && missing_witnesses(node.id, node.row, round.nodes).next().is_some();
            if needs_outsider || round.is_waking_time {
                pause = SHORT_PAUSE;
            }
            audits.last_at.plus(round.heartbeat_interval.times(pause))
        };
        let has_verifiers = !round.nodes.verifiers().is_empty();
        let is_due = |node: &NodeLiveness<'_>| {
            node.row.kind().can_be_verified()
                && node.row.serves_reads()
                && (has_verifiers || has_failures_to_pardon(node.row, &round.context))
                && due_at(node) <= round.context.now
        };
        let mut due: Vec<_> = round.nodes.nodes().filter(is_due).collect();
        due.sort_by_cached_key(due_at);
        due.truncate(MAX_AUDITS);
        due
    }

    /// Returns the witnesses to ask about a node: all that matter while the evidence changes, and otherwise one in turn.
    /// Empty if any node will do.
    pub fn next_witnesses<'w>(
        &mut self,
        node: NodeLiveness<'w>,
        witnesses: &'w Witnesses,
    ) -> Vec<&'w NodeId> {
        let audits = self.audits_of(node.id);
        let awaits_verdict = node.row.reach.is_accused() && !node.row.is_unreachable();
        let is_open = audits.has_news(node.row, witnesses) || awaits_verdict;
        let mut asked = BTreeSet::new();
        audits.complaints.clear();
        for (witness, complaint) in witnesses.complaints(node.row) {
            asked.insert(witness);
            audits.complaints.push(*complaint);
        }
        if !asked.is_empty() {
            asked.extend(witnesses.panel(node.id, node.row));
        }
        if is_open {
            return asked.into_iter().collect();
        }
        // The turn after the last of them goes to any node.
        audits.turn = (audits.turn + 1) % (asked.len() + 1);
        Vec::from_iter(asked.into_iter().nth(audits.turn))
    }

    /// Returns a further witness to ask about a node that no witness at another site is known to reach.
    pub fn next_outsider<'n>(
        &mut self,
        node: NodeLiveness<'n>,
        round: &AuditRound<'n>,
    ) -> Option<&'n NodeId> {
        let outsiders: Vec<_> = missing_witnesses(node.id, node.row, round.nodes).collect();
        let audits = self.audits_of(node.id);
        if outsiders.is_empty() {
            audits.outsiders_asked = 0;
            return None;
        }
        audits.outsiders_asked += 1;
        Some(outsiders[audits.outsiders_asked % outsiders.len()])
    }

    /// Returns the position in a node's chunks from which the next sample is taken.
    pub fn cursor_mut(&mut self, node: &NodeId) -> &mut Option<ScanCursor> {
        &mut self.audits_of(node).cursor
    }

    /// Notes an attempt to audit a node, and whether it found a copy to verify.
    pub fn record_audit(&mut self, node: &NodeId, now: Timestamp, had_copy: bool) {
        let audits = self.audits_of(node);
        audits.last_at = now;
        audits.had_copy = had_copy;
    }

    /// Returns the only running witness if it should read from its own address now. Neither result is a verdict, but a failure is
    /// reason for doubt.
    pub fn due_self_test<'n>(&self, round: &AuditRound<'n>) -> Option<&'n NodeId> {
        let node = round.nodes.only_witness()?;
        let pause = if round.is_waking_time {
            SHORT_PAUSE
        } else if node.row.reach.fails_self_test {
            CONFLICT_PAUSE
        } else {
            USUAL_PAUSE
        };
        let is_pause_over =
            round.context.now.since(self.self_tested_at) >= round.heartbeat_interval.times(pause);
        let has_restarted = self.self_tested_at < node.row.disk.since;
        if is_pause_over || has_restarted {
            Some(node.id)
        } else {
            None
        }
    }

    /// Notes that the only witness was told to read from itself.
    pub const fn record_self_test(&mut self, now: Timestamp) {
        self.self_tested_at = now;
    }

    /// Returns the next outdated nodes. Each node is compared once after a pause of the supervision.
    pub fn take_outdated(&mut self, nodes: &NodeMap, cluster: &ClusterRow) -> OutdatedNodes {
        let resumed_at = cluster.gaps.last().map_or(Timestamp::EPOCH, |(_, after)| *after);
        let mut outdated = OutdatedNodes::default();
        for NodeLiveness { id, row, last, .. } in nodes.nodes() {
            if outdated.to_list.len() + outdated.to_compare.len() >= MAX_AUDITS {
                break;
            }
            let disk = &row.disk;
            if !row.kind().sends_inventories() || !row.serves_reads() || disk.needs_inventory {
                continue;
            }
            let audits = self.audits_of(id);
            let checked_at = disk.listed_at.max(disk.since).max(audits.compared_after);
            if cluster.lacks_first_inventory(row) && cluster.predates_tracking(disk.since) {
                outdated.to_list.push(id.clone());
            } else if disk.listed_at > Timestamp::EPOCH && checked_at < resumed_at && last > Some(resumed_at)
            {
                audits.compared_after = resumed_at;
                outdated.to_compare.push(id.clone());
            }
        }
        outdated
    }

    fn audits_of(&mut self, node: &NodeId) -> &mut NodeAudits {
        self.nodes.entry(node.clone()).or_default()
    }
}

/// Returns true if the state explains the number of chunks that a node reports. Its usage lacks the unreferenced ones.
pub fn matches_usage(reported: u64, usage: Usage, unreferenced_chunks: u64) -> bool {
    (usage.copies..=usage.copies + unreferenced_chunks).contains(&reported)
}

/// Decision about the failures of a node for which an audit found no copy to verify.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pardon {
    /// It has none, or they are recent.
    No,
    /// Nothing can test the node again if it has no copies. The caller has to find out.
    IfEmpty,
    /// No other node can test it again.
    Yes,
}

impl AuditRound<'_> {
    /// Returns the nodes whose confinement to their sites begins or ends.
    pub fn confinements(&self, replication_factor: usize) -> Vec<(NodeId, bool)> {
        let confined = self.nodes.sites().to_confine(self.nodes, replication_factor);
        let changed = self.nodes.nodes().filter(|node| {
            node.row.serves_reads() && node.row.reach.is_confined != confined.contains(node.id)
        });
        changed
            .map(|node| (node.id.clone(), confined.contains(node.id)))
            .take(PAGE)
            .collect()
    }

    /// Decides whether a node that cannot be tested gets another chance.
    pub fn pardon(&self, node: NodeLiveness<'_>) -> Pardon {
        let since_failure = self.context.now.since(node.row.reach.failed_at);
        let is_recent = since_failure <= self.heartbeat_interval.times(USUAL_PAUSE);
        if is_recent || !has_failures_to_pardon(node.row, &self.context) {
            Pardon::No
        } else if self.nodes.verifiers().iter().all(|other| other == node.id) {
            Pardon::Yes
        } else {
            Pardon::IfEmpty
        }
    }

    /// Finds unreachable nodes, changes of shared addresses, and nodes in doubt from which no inventory is on its way.
    pub fn review(&self) -> ReviewDisks {
        let now = self.context.now;
        let sharers = address_sharers(self.nodes.nodes());
        let has_new_terms =
            |node: &NodeLiveness<'_>| node.row.terms != node.row.declared_terms(&self.context);
        let declared = self.nodes.nodes().filter(has_new_terms).take(PAGE);
        let mut review = ReviewDisks {
            declared: declared.map(|node| node.id.clone()).collect(),
            ..ReviewDisks::default()
        };
        for NodeLiveness { id, row, .. } in self.nodes.nodes().filter(|node| node.row.serves_reads()) {
            let disk = &row.disk;
            let shares = sharers.contains(id);
            if shares != row.reach.shares_address && review.sharing.len() < PAGE {
                review.sharing.push((id.clone(), shares));
            }
            if review.unreachable.len() < PAGE
                && let Some(is_contested) = self.nodes.witnesses().verdict(id, row, self.nodes)
                && row.reach.condemned(is_contested, now) != row.reach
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

    /// Has each of `witnesses`, or else any other node, read one chunk of the `sample` from `node`.
    pub fn plan(
        &self,
        node: &NodeId,
        witnesses: &[&NodeId],
        mut sample: Vec<(ChunkId, ChunkRow)>,
        next_seed: impl Fn() -> u64,
    ) -> Vec<VerificationPlan> {
        sample.retain(|(_, row)| self.can_audit(node, row));
        let plan_for = |witness: Option<&NodeId>| {
            let position = next_seed().checked_rem(sample.len() as u64)?;
            let (chunk, row) = &sample[position as usize];
            let any_other = || choose_verifier(row, None, self.nodes, next_seed(), |other| other != node);
            Some(VerificationPlan {
                chunk: chunk.clone(),
                verifier: witness.or_else(any_other)?.clone(),
                leaving: None,
                reason: TaskReason::Audit,
            })
        };
        if witnesses.is_empty() {
            return Vec::from_iter(plan_for(None));
        }
        witnesses
            .iter()
            .filter_map(|witness| plan_for(Some(witness)))
            .collect()
    }

    fn can_audit(&self, node: &NodeId, row: &ChunkRow) -> bool {
        let tests_address = || addresses_to_test(row, self.nodes).any(|id| id == node);
        row.is_referenced() && (row.state_on(node) == Some(CopyState::Stored) || tests_address())
    }
}

fn has_failures_to_pardon(node: &NodeRow, context: &Context) -> bool {
    node.reach.pardoned(context) != node.reach
}
