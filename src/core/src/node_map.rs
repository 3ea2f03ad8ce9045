//! All storage nodes at one point in time, with what placement, repair and health derive from them.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use crate::copies::{NodeLiveness, NodeLookup, Sieve, Successors};
use crate::engine::NodeWithHeartbeat;
use crate::evidence::Witnesses;
use crate::id::{NodeId, NodePositions};
use crate::placement::{Candidate, Exclusion, Topology};
use crate::repair::{Brake, BrakePolicy, brake};
use crate::row::{ClusterRow, HeartbeatRow, NodeRow, Usage};
use crate::sites::Sites;
use crate::units::{ByteSize, Millis, Timestamp};

/// Maximum number of bootstrap peers.
const MAX_PEERS: usize = 5;

/// Input of [`NodeMap::new`].
#[derive(Debug)]
pub struct NodeMapInput {
    /// All nodes, ordered by id.
    pub nodes: Vec<(NodeId, NodeWithHeartbeat)>,
    /// Usage of the nodes that [seem empty](NodeMap::seems_empty).
    pub usage: BTreeMap<NodeId, Usage>,
    /// Time by the engine's clock.
    pub now: Timestamp,
    /// Conditions that stop repair.
    pub brake: BrakePolicy,
}

/// All nodes at one point in time.
pub struct NodeMap {
    /// Ordered by id.
    nodes: Vec<(NodeId, NodeWithHeartbeat)>,
    positions: NodePositions,
    /// Candidates for placement, in the same order.
    pub candidates: Vec<Candidate>,
    /// Candidates arranged for the placement planner.
    pub topology: Arc<Topology>,
    /// Set if very many nodes fell silent together.
    pub brake: Option<Brake>,
    /// Time of creation by the engine's clock.
    pub now: Timestamp,
    /// Nodes that can verify copies.
    verifiers: Vec<NodeId>,
    successors: OnceLock<Successors>,
    sieve: OnceLock<Sieve>,
    witnesses: OnceLock<Witnesses>,
    sites: OnceLock<Sites>,
    late_after: Millis,
    max_away: Millis,
}

impl NodeMap {
    /// Builds the map. `reserved` returns the space that is reserved on a node, and that its last heartbeat does not show.
    pub fn new(input: NodeMapInput, reserved: impl Fn(&NodeId) -> ByteSize) -> Self {
        let now = input.now;
        let mut candidates: Vec<_> = input
            .nodes
            .iter()
            .map(|(id, (row, beat))| Candidate::new(id.clone(), row, beat.as_ref(), reserved(id), now))
            .collect();
        // If no node reaches any other, clients still may.
        if candidates.iter().all(|candidate| candidate.unfit.is_some()) {
            for candidate in &mut candidates {
                candidate.unfit.take_if(|unfit| *unfit == Exclusion::Unreachable);
            }
        }
        let mut map = Self {
            positions: input.nodes.iter().map(|(id, _)| id).collect(),
            nodes: input.nodes,
            topology: Arc::new(Topology::new(candidates.iter().cloned())),
            candidates,
            brake: None,
            now,
            verifiers: Vec::new(),
            successors: OnceLock::new(),
            sieve: OnceLock::new(),
            witnesses: OnceLock::new(),
            sites: OnceLock::new(),
            late_after: input.brake.late_after,
            max_away: input.brake.max_away,
        };
        let verifiers = map.nodes().filter(|node| is_verifier(node.row));
        map.verifiers = verifiers.map(|node| node.id.clone()).collect();
        let with_usage = map.nodes().map(|mut node| {
            if let Some(usage) = input.usage.get(node.id) {
                node.has_chunks = Some(!usage.is_empty());
            }
            node
        });
        map.brake = brake(with_usage, now, &input.brake);
        map
    }

    /// Returns true if nothing may be copied or deleted, because of a mass failure or because an operator has paused repair.
    pub fn is_repair_stopped(&self, cluster: Option<&ClusterRow>) -> bool {
        self.brake.is_some() || cluster.is_some_and(|cluster| cluster.repair.is_paused)
    }

    /// Returns true if the brake needs the usage of a silent node: chunks may have arrived after its last heartbeat, which showed none.
    pub fn seems_empty(node: NodeLiveness<'_>) -> bool {
        !node.row.serves_reads()
            && !node.row.is_removed()
            && node.row.kind().confirms_uploads()
            && node.has_chunks == Some(false)
    }

    /// Returns a node's last heartbeat.
    pub fn last_beat(&self, id: &NodeId) -> Option<HeartbeatRow> {
        let (_, beat) = self.find(id)?;
        *beat
    }

    /// Returns true if a node accepts chunks unless it is full.
    pub fn is_active(&self, id: &NodeId) -> bool {
        self.find(id).is_some_and(|(row, _)| row.accepts_copies())
    }

    /// Returns true if a node is silent, as its owner has announced and the operator allows.
    pub fn is_asleep(&self, node: &NodeRow) -> bool {
        node.asleep_until(self.max_away)
            .is_some_and(|until| self.now < until)
    }

    /// Returns the nodes that are not leaving, if all of them may sleep. Then no chunk can keep a copy that is always present.
    pub fn only_sleepers(&self) -> Vec<NodeId> {
        let staying = || {
            self.nodes()
                .filter(|node| !node.row.is_removed() && node.row.drain().is_none())
        };
        if !staying().all(|node| node.row.terms.may_sleep()) {
            return Vec::new();
        }
        staying().map(|node| node.id.clone()).collect()
    }

    /// Returns true if a node said in its last heartbeat that it has no space for a chunk.
    pub fn is_full(&self, id: &NodeId, size: ByteSize) -> bool {
        self.last_beat(id)
            .is_some_and(|beat| beat.stats.storage_available < size)
            && self.node(id).is_some_and(|node| node.kind().reports_free_space())
    }

    /// Returns the candidates without reserved space.
    pub fn as_reported(&self) -> Vec<Candidate> {
        self.nodes
            .iter()
            .map(|(id, (row, beat))| Candidate::new(id.clone(), row, beat.as_ref(), ByteSize::ZERO, self.now))
            .collect()
    }

    /// Returns true if a node has a capability.
    pub fn has_capability(&self, id: &NodeId, capability: &str) -> bool {
        self.find(id)
            .is_some_and(|(row, _)| row.capabilities.contains_key(capability))
    }

    /// Returns all nodes, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = NodeLiveness<'_>> {
        self.nodes
            .iter()
            .map(|(id, (row, beat))| NodeLiveness::new(id, row, beat.as_ref()))
    }

    /// Returns the latest registration at each address.
    pub fn successors(&self) -> &Successors {
        self.successors.get_or_init(|| Successors::of(self.nodes()))
    }

    /// Returns the test for settled chunks.
    pub fn sieve(&self) -> &Sieve {
        self.sieve
            .get_or_init(|| Sieve::new(self, Arc::clone(&self.topology)))
    }

    /// Returns what the nodes say about each other.
    pub fn witnesses(&self) -> &Witnesses {
        self.witnesses.get_or_init(|| Witnesses::of(self.nodes(), self))
    }

    /// Returns which nodes can be reached from outside their sites.
    pub fn sites(&self) -> &Sites {
        self.sites.get_or_init(|| Sites::of(self))
    }

    /// Returns the only running node that verifies. No other one can test its address.
    pub fn only_witness(&self) -> Option<NodeLiveness<'_>> {
        let mut running = self
            .nodes()
            .filter(|node| node.row.kind().verifies() && node.row.serves_reads());
        let first = running.next()?;
        if running.next().is_some() {
            return None;
        }
        Some(first)
    }

    /// Returns the first addresses of active nodes other than `node`. `seed` selects the start in the list of nodes.
    pub fn peers_for(&self, node: &NodeId, seed: u64) -> Vec<String> {
        let count = self.nodes.len();
        let start = usize::try_from(seed)
            .unwrap_or_default()
            .checked_rem(count)
            .unwrap_or_default();
        self.nodes
            .iter()
            .cycle()
            .skip(start)
            .take(count)
            .filter(|(id, (row, _))| id != node && row.accepts_copies() && !row.client_address().is_empty())
            .map(|(_, (row, _))| row.client_address().to_owned())
            .take(MAX_PEERS)
            .collect()
    }

    fn find(&self, id: &NodeId) -> Option<&NodeWithHeartbeat> {
        let at = self.positions.get(id)?;
        self.nodes.get(at as usize).map(|(_, node)| node)
    }
}

/// Returns true if a node verifies copies, or is expected to do so again.
fn is_verifier(node: &NodeRow) -> bool {
    node.kind().verifies() && !node.is_removed() && (node.serves_reads() || node.drain().is_none())
}

impl NodeLookup for NodeMap {
    fn is_local(&self, id: &NodeId) -> bool {
        self.sites().exposure(id).is_local()
    }

    fn failed_readers(&self, id: &NodeId) -> &[NodeId] {
        self.witnesses().failed_readers(id)
    }

    fn verifiers(&self) -> &[NodeId] {
        &self.verifiers
    }

    fn node(&self, id: &NodeId) -> Option<&NodeRow> {
        self.find(id).map(|(row, _)| row.as_ref())
    }

    fn is_late(&self, id: &NodeId) -> bool {
        self.find(id).is_some_and(|(row, beat)| {
            NodeLiveness::new(id, row, beat.as_ref()).is_late(self.now, self.late_after)
        })
    }
}

impl std::fmt::Debug for NodeMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeMap")
            .field("nodes", &self.nodes.len())
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::id::NodeId;
    use crate::test_nodes::{node_map, store};

    #[test]
    fn peers_are_up_to_five_other_active_nodes() {
        let mut nodes: Vec<_> = (0..8).map(|n| store(&format!("n{n}"))).collect();
        nodes[3] = store("n3").silent_for(100);
        let all = node_map(nodes);
        let mut ever = BTreeSet::new();
        for seed in 0..8 {
            let peers = all.peers_for(&NodeId::from("n1"), seed);
            assert_eq!(peers.iter().collect::<BTreeSet<_>>().len(), 5, "{peers:?}");
            ever.extend(peers);
        }
        let expected = ["n0:9000", "n2:9000", "n4:9000", "n5:9000", "n6:9000", "n7:9000"];
        assert_eq!(ever.iter().map(String::as_str).collect::<Vec<_>>(), expected);

        let alone = node_map([store("n1")]);
        assert!(alone.peers_for(&NodeId::from("n1"), 7).is_empty());
        assert!(node_map([]).peers_for(&NodeId::from("n1"), 7).is_empty());
    }
}
