//! Weighs the reports of nodes that cannot read from each other. A failure may be the fault of the node, the witness or the link.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::copies::{NodeLiveness, NodeLookup};
use crate::id::NodeId;
use crate::placement::DomainPath;
use crate::row::{Cause, Complaint, NodeRow, Reach};

/// Number of witnesses that have to fail before a node is unreachable, if the network has that many.
const PANEL: usize = 5;

/// A node that keeps failing to read from another one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokenLink {
    /// The witness.
    pub from: NodeId,
    /// Reason for its last failure.
    pub cause: Cause,
    /// The node with the copies.
    pub to: NodeId,
}

/// What running nodes say about each other.
#[derive(Debug, Default)]
pub struct Witnesses {
    /// Running nodes that verify, by their digests. Empty without complaints.
    running: BTreeMap<u32, (NodeId, DomainPath)>,
    links: Vec<BrokenLink>,
    failed_readers: BTreeMap<NodeId, Vec<NodeId>>,
    /// Witnesses that fail where others succeed.
    unreliable: BTreeSet<NodeId>,
    /// The last test of some running node has succeeded.
    is_any_readable: bool,
}

impl Witnesses {
    /// Collects the complaints about `all` nodes.
    pub fn of<'a>(all: impl Iterator<Item = NodeLiveness<'a>>, nodes: &impl NodeLookup) -> Self {
        let accused = all
            .filter(|node| node.row.serves_reads() && node.row.reach.complaints.iter().any(Option::is_some));
        let accused: Vec<_> = accused.collect();
        let mut this = Self::default();
        if accused.is_empty() {
            return this;
        }
        for id in nodes.verifiers() {
            if let Some(row) = nodes.node(id).filter(|row| row.serves_reads()) {
                this.is_any_readable |= row.reach.failures == 0;
                this.running
                    .insert(Reach::digest(id), (id.clone(), DomainPath::of(&row.capabilities)));
            }
        }
        for NodeLiveness { id, row, .. } in accused {
            for complaint in row
                .reach
                .complaints
                .iter()
                .flatten()
                .filter(|known| known.is_lasting())
            {
                let Some((from, _)) = this.running.get(&complaint.witness) else {
                    continue;
                };
                this.failed_readers
                    .entry(id.clone())
                    .or_default()
                    .push(from.clone());
                if !row.reach.is_accused() {
                    this.unreliable.insert(from.clone());
                }
                this.links.push(BrokenLink {
                    from: from.clone(),
                    cause: complaint.cause,
                    to: id.clone(),
                });
            }
        }
        this.links.sort();
        this
    }

    /// Returns all lasting failures, ordered by witness and cause.
    pub fn broken_links(&self) -> &[BrokenLink] {
        &self.links
    }

    /// Returns the witnesses that keep failing to read from a node.
    pub fn failed_readers(&self, id: &NodeId) -> &[NodeId] {
        self.failed_readers.get(id).map_or(&[], Vec::as_slice)
    }

    /// Returns the running witnesses whose last read from a node has failed.
    pub fn complaints<'a>(&'a self, node: &'a NodeRow) -> impl Iterator<Item = (&'a NodeId, &'a Complaint)> {
        let complaints = node.reach.complaints.iter().flatten();
        complaints.filter_map(|known| Some((&self.running.get(&known.witness)?.0, known)))
    }

    /// Returns true if the witness with this digest runs. It is false for all while no node has complaints.
    pub fn is_running(&self, witness: u32) -> bool {
        self.running.contains_key(&witness)
    }

    /// Returns the witnesses that decide about a node: those that are the most likely to reach it.
    pub fn panel(&self, id: &NodeId, node: &NodeRow) -> Vec<&NodeId> {
        let domain = DomainPath::of(&node.capabilities);
        let own = Reach::digest(id);
        let others = self.running.iter().filter(|(_, (other, _))| other != id);
        let mut ranked: Vec<_> = others
            .map(|(digest, (other, place))| {
                let nearness = Reverse(domain.levels_shared_with(place));
                (
                    node.reach.reader != Some(*digest),
                    self.unreliable.contains(other),
                    nearness,
                    digest ^ own,
                    other,
                )
            })
            .collect();
        ranked.sort_unstable();
        // While sites are cut off from each other, all witnesses seem unreliable, but a neighbour can still read.
        let nearest = ranked
            .iter()
            .min_by_key(|(_, _, nearness, ..)| *nearness)
            .map(|(.., other)| *other);
        let rest = ranked
            .iter()
            .map(|(.., other)| *other)
            .filter(|other| Some(*other) != nearest);
        nearest.into_iter().chain(rest).take(PANEL).collect()
    }

    /// Returns `None` unless the whole panel keeps failing to read from a node; otherwise whether that is contested.
    pub fn verdict(&self, id: &NodeId, node: &NodeRow, nodes: &impl NodeLookup) -> Option<bool> {
        let failed = self.failed_readers(id);
        if failed.is_empty()
            || !node.reach.is_accused()
            || !self.panel(id, node).iter().all(|one| failed.contains(one))
        {
            return None;
        }

        // A failure in both directions points to the link. If nothing can be read anywhere, all witnesses may share a fault.
        let accused_back = |witness| {
            nodes
                .node(witness)
                .filter(|row| row.reach.complaint_of(Reach::digest(id)).is_some())
        };
        let is_cut_off = failed
            .iter()
            .filter_map(accused_back)
            .any(|row| !row.is_unreachable() || !self.is_any_readable);
        let is_doubtful = |witness| self.unreliable.contains(witness) || accused_back(witness).is_some();
        Some(failed.len() < 2 || is_cut_off || failed.iter().all(is_doubtful))
    }
}
