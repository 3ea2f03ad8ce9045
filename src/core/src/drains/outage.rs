//! Decides if data stays readable while some nodes are stopped. Any doubt is a reason not to stop them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Hold, hold};
use crate::copies::{NodeLookup, Reason, Standing};
use crate::id::NodeId;
use crate::row::{ChunkRow, ClusterRow, CopyState, DiskEvidence, NodeRow};
use crate::units::Timestamp;

/// The [`blind_spot`] after a restore.
pub const UNLISTED_SINCE_RESTORE: &str = "nodes without an inventory since the state was restored";

/// The nodes to stop, among all nodes.
#[derive(Debug)]
pub struct Outage<'a, N> {
    nodes: &'a N,
    cluster: Option<&'a ClusterRow>,
    stopped: BTreeMap<&'a NodeId, &'a NodeRow>,
    endpoints: BTreeSet<String>,
}

impl<'a, N: NodeLookup> Outage<'a, N> {
    /// Describes a stop of nodes.
    pub fn new(
        nodes: &'a N,
        cluster: Option<&'a ClusterRow>,
        stopped: BTreeMap<&'a NodeId, &'a NodeRow>,
    ) -> Self {
        let endpoints = stopped.values().map(|node| node.endpoint());
        let endpoints = endpoints.filter(|endpoint| !endpoint.is_empty()).collect();
        Self {
            nodes,
            cluster,
            stopped,
            endpoints,
        }
    }

    /// Returns the nodes to stop.
    pub const fn stopped(&self) -> &BTreeMap<&'a NodeId, &'a NodeRow> {
        &self.stopped
    }

    /// Describes a chunk that may be unreadable without the copy on a stopped node; `None` if it stays readable.
    pub fn risk(&self, chunk: &ChunkRow, id: &NodeId, node: &NodeRow) -> Option<String> {
        // No number of other copies is enough here: `hold` would count those on stopped nodes.
        let subject = match hold(chunk, id, self.nodes, self.cluster, usize::MAX)? {
            Hold::Stored | Hold::Deleting => "chunks",
            Hold::Unconfirmed => "chunks that were never confirmed here",
            Hold::Missing => "chunks that are missing here or on a read-only disk",
            Hold::Unknown => "unknown chunks",
            // No reader misses the chunk, and the node returns.
            Hold::Backup => return None,
        };
        let mut doubt = None;
        let undoubted = chunk.strength(|other| {
            if other.state != CopyState::Stored || self.stopped.contains_key(&other.node) {
                return false;
            }
            let found = self.doubt(chunk, &other.node, node);
            doubt = found.or(doubt);
            found.is_none()
        });
        if undoubted > 0 {
            return None;
        }
        Some(match doubt {
            Some(doubt) => format!("{subject}, with the other copy {doubt}"),
            None if chunk.stored_data_shards() > 1 => {
                format!("{subject}, with too few shards on other nodes")
            }
            None => format!("{subject}, with no confirmed copy on another node"),
        })
    }

    /// Returns the reason why the copy on `id` cannot replace that on `stopped`; `None` if it can.
    fn doubt(&self, chunk: &ChunkRow, id: &NodeId, stopped: &NodeRow) -> Option<&'static str> {
        let node = self.nodes.node(id);
        let reason = Standing::of(chunk, CopyState::Stored, node).reason;
        let doubt = (reason != Reason::Sound).then_some(reason.as_str());
        let Some(node) = node.filter(|node| node.accepts_copies()) else {
            return doubt;
        };
        let is_verifiable = node.kind().can_be_verified();
        let doubts = [
            (self.nodes.is_late(id), "on a node with overdue heartbeats"),
            (node.terms.may_sleep(), "on a node that may go to sleep"),
            (
                self.endpoints.contains(&node.endpoint()) && !node.proves_its_id(),
                "at the same address",
            ),
            (
                self.nodes.is_local(id) && !self.stops_only_neighbours_of(node),
                "on a node that clients outside its network may not reach",
            ),
            (
                is_verifiable && !self.has_verifier_for(id),
                "at an address that only another running `store` of 0.9 or newer could test",
            ),
            (
                !is_verifiable && stopped.kind().can_be_verified(),
                "on a node that cannot be verified",
            ),
        ];
        doubts
            .into_iter()
            .find_map(|(applies, text)| applies.then_some(text))
            .or(doubt)
    }

    /// Returns true if each client that reaches the stopped nodes also reaches this one.
    fn stops_only_neighbours_of(&self, node: &NodeRow) -> bool {
        let mut stopped = self.stopped.iter();
        stopped.all(|(id, other)| self.nodes.is_local(id) && other.site() == node.site())
    }

    /// Returns true if audits would show a wrong address of this node.
    fn has_verifier_for(&self, id: &NodeId) -> bool {
        let is_running =
            |other| self.nodes.node(other).is_some_and(NodeRow::serves_reads) && !self.nodes.is_late(other);
        self.nodes
            .verifiers()
            .iter()
            .any(|other| other != id && is_running(other))
    }
}

/// Returns true if a chunk's row accounts for one of the chunks that a node reports. Old nodes ignore tasks, so a copy that they
/// were only told to fetch would hide an unknown one.
pub fn explains_report(chunk: &ChunkRow, id: &NodeId, node: &NodeRow) -> bool {
    node.kind().executes_tasks()
        || !matches!(chunk.state_on(id), Some(CopyState::Fetching | CopyState::Missing))
}

/// Returns the reason why a node that reports `reported` chunks may have others than the `known` ones.
pub fn blind_spot(node: &NodeRow, reported: u64, known: u64) -> Option<&'static str> {
    let disk = &node.disk;
    // Such a node reports each chunk, so a higher number only means that its heartbeat predates a deletion.
    let is_listed =
        node.kind().verifies() && disk.listed_at > Timestamp::EPOCH && disk.listed_at >= disk.since;
    if disk.evidence == DiskEvidence::Restored {
        Some(UNLISTED_SINCE_RESTORE)
    } else if disk.shared_at.is_some() {
        Some("node ids that several processes use")
    } else if disk.needs_inventory || !is_listed && disk.foreign_since.is_some() {
        Some("nodes whose inventory is outstanding")
    } else if !is_listed && reported > known {
        Some("nodes that report more chunks than the coordinator knows")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::capability::{CHUNKS_HTTP, DISK_FAULT};
    use crate::row::{Contact, DesiredState, ObservedState};
    use crate::units::ByteSize;

    /// Equal nodes, and those of them that verify.
    struct Nodes(NodeRow, Vec<NodeId>);

    impl NodeLookup for Nodes {
        fn node(&self, _: &NodeId) -> Option<&NodeRow> {
            Some(&self.0)
        }

        fn is_late(&self, id: &NodeId) -> bool {
            id.as_str() == "late"
        }

        fn verifiers(&self) -> &[NodeId] {
            &self.1
        }
    }

    fn node() -> NodeRow {
        NodeRow {
            addresses: Vec::new(),
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired: DesiredState::InService,
            observed: ObservedState::Active,
            contact: Contact::default(),
            ..NodeRow::default()
        }
    }

    #[test]
    fn copy_at_an_address_that_cannot_be_tested_replaces_no_other() {
        let mut node = node();
        node.capabilities.insert(CHUNKS_HTTP.to_owned(), "1".to_owned());
        let chunk = ChunkRow {
            hash: "00".into(),
            size: ByteSize::ZERO,
            created_at: Timestamp::EPOCH,
            home: Some("f".into()),
            index: 0,
            sharers: 0,
            unreferenced_since: None,
            replicas: Vec::new(),
            is_lost: false,
            needs: Vec::new(),
            other_sizes: Vec::new(),
            codings: Vec::new(),
        };
        for (verifiers, is_trusted) in [
            (&["n1", "n2"][..], true),
            (&["n1"], false),
            (&["n1", "late"], false),
            (&[], false),
        ] {
            let nodes = Nodes(
                node.clone(),
                verifiers.iter().copied().map(NodeId::from).collect(),
            );
            let doubt = Outage::new(&nodes, None, BTreeMap::new()).doubt(&chunk, &"n1".into(), &node);
            assert_eq!(doubt.is_none(), is_trusted, "{verifiers:?}: {doubt:?}");
            let mut faulty = nodes;
            faulty
                .0
                .capabilities
                .insert(DISK_FAULT.to_owned(), "missing".to_owned());
            let outage = Outage::new(&faulty, None, BTreeMap::new());
            assert!(outage.doubt(&chunk, &"n1".into(), &node).is_some());
        }
    }

    #[test]
    fn node_with_unlisted_chunks_is_in_doubt() {
        let mut node = node();
        assert_eq!(blind_spot(&node, 25, 25), None);
        assert!(blind_spot(&node, 25, 24).is_some());
        node.disk = node.disk.restored(Timestamp::EPOCH);
        assert!(blind_spot(&node, 25, 25).is_some());
    }
}
