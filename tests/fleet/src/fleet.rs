//! All simulated nodes of a run, found by index or id, and the transfers between them: copies and uploads of chunks.
//!
//! Shared by the agents, the file clients, the progress display and the verification. Each lock is held for one read
//! or change; no code holds two at once.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use bytesize::ByteSize;
use parking_lot::Mutex;
use serde::Serialize;
use zephyrfs_proto::task::Source;

use crate::chunk_id::ChunkId;
use crate::layout::{NodeIndex, NodeProfile};
use crate::node::{NodeStatus, SimNode, StoreResult};

/// The simulated nodes.
#[derive(Debug)]
pub struct Fleet {
    profiles: Vec<NodeProfile>,
    nodes: Vec<Mutex<SimNode>>,
    by_id: HashMap<String, NodeIndex>,
}

/// Number of nodes by status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeCounts {
    /// All nodes.
    pub total: usize,
    /// Not registered yet.
    pub starting: usize,
    /// Registered and sending heartbeats.
    pub active: usize,
    /// In a simulated failure.
    pub failed: usize,
    /// Rejected by the coordinator.
    pub rejected: usize,
}

/// State of a chunk's copy on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// The node stores the chunk.
    Stored,
    /// The node was selected for the chunk but has not received it yet: it was down or full during the upload, or a
    /// copy is pending.
    Pending,
    /// The node neither stores the chunk nor was selected for it.
    Missing,
    /// The node is not part of this fleet, so its content is unknown.
    External,
}

impl Fleet {
    /// Creates the nodes. None is registered yet.
    #[must_use]
    pub fn new(profiles: Vec<NodeProfile>, now: Instant) -> Self {
        let nodes = profiles
            .iter()
            .enumerate()
            .map(|(index, profile)| Mutex::new(SimNode::new(profile.capacity, index as f64, now)))
            .collect();
        let by_id = profiles
            .iter()
            .enumerate()
            .map(|(index, profile)| (profile.id.clone(), NodeIndex(index)))
            .collect();
        Fleet {
            profiles,
            nodes,
            by_id,
        }
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns true if there are no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Iterates over the indexes of all nodes.
    pub fn indexes(&self) -> impl Iterator<Item = NodeIndex> + use<> {
        (0..self.nodes.len()).map(NodeIndex)
    }

    /// Returns the registration data of a node.
    #[must_use]
    pub fn profile(&self, node: NodeIndex) -> &NodeProfile {
        &self.profiles[node.0]
    }

    /// Returns the node with this id if it is part of this fleet.
    #[must_use]
    pub fn find(&self, id: &str) -> Option<NodeIndex> {
        self.by_id.get(id).copied()
    }

    /// Locks a node and calls `act` with it. `act` must not access another node.
    pub fn with<R>(&self, node: NodeIndex, act: impl FnOnce(&mut SimNode) -> R) -> R {
        act(&mut self.nodes[node.0].lock())
    }

    /// Uploads a chunk to the node with this id. Returns `None` if the node is not part of this fleet.
    pub fn upload(&self, node_id: &str, chunk: &ChunkId, size: ByteSize) -> Option<StoreResult> {
        self.find(node_id)
            .map(|node| self.with(node, |node| node.store_chunk(chunk, size)))
    }

    /// Returns true if `reader` can copy the chunk from one of the sources: another active node of this fleet that
    /// stores it, or a node outside this fleet that has an address.
    #[must_use]
    pub fn has_usable_source(&self, reader: NodeIndex, chunk: &ChunkId, sources: &[Source]) -> bool {
        sources.iter().any(|source| match self.find(&source.node_id) {
            Some(node) => {
                node != reader
                    && self.with(node, |node| {
                        node.status() == NodeStatus::Active && node.holds(chunk)
                    })
            }
            None => !source.address.is_empty(),
        })
    }

    /// Returns the state of the chunk on the node with this id. A failed node keeps its chunks.
    #[must_use]
    pub fn copy_state(&self, node_id: &str, chunk: &ChunkId) -> CopyState {
        match self.find(node_id) {
            None => CopyState::External,
            Some(node) => self.with(node, |node| match (node.holds(chunk), node.is_pending(chunk)) {
                (true, _) => CopyState::Stored,
                (false, true) => CopyState::Pending,
                (false, false) => CopyState::Missing,
            }),
        }
    }

    /// Returns true if an active node stores the chunk.
    #[must_use]
    pub fn is_reachable(&self, chunk: &ChunkId) -> bool {
        self.indexes().any(|node| {
            self.with(node, |node| {
                node.status() == NodeStatus::Active && node.holds(chunk)
            })
        })
    }

    /// Removes the chunks from the set that a node stores which has not failed.
    pub fn remove_reachable(&self, chunks: &mut HashSet<ChunkId>) {
        for node in self.indexes() {
            self.with(node, |node| {
                if node.status() != NodeStatus::Failed {
                    for chunk in node.chunks() {
                        chunks.remove(chunk);
                    }
                }
            });
        }
    }

    /// Counts the nodes by status.
    #[must_use]
    pub fn node_counts(&self) -> NodeCounts {
        let mut node_counts = NodeCounts {
            total: self.len(),
            ..NodeCounts::default()
        };
        for node in self.indexes() {
            match self.with(node, |node| node.status()) {
                NodeStatus::Starting => node_counts.starting += 1,
                NodeStatus::Active => node_counts.active += 1,
                NodeStatus::Failed => node_counts.failed += 1,
                NodeStatus::Rejected => node_counts.rejected += 1,
            }
        }
        node_counts
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use bytesize::ByteSize;

    use super::{CopyState, Fleet, Source};
    use crate::chunk_id::ChunkId;
    use crate::layout::{NodeIndex, NodeProfile};
    use crate::node::StoreResult;

    fn fleet() -> Fleet {
        let profiles = (1..=3).map(|number| NodeProfile {
            id: format!("n{number}"),
            zone: "zone-1".to_owned(),
            rack: "zone-1-rack-1".to_owned(),
            address: format!("10.0.0.{number}:7000"),
            capacity: ByteSize::gib(1),
        });
        let fleet = Fleet::new(profiles.collect(), Instant::now());
        for node in fleet.indexes() {
            fleet.with(node, |node| node.set_registered());
        }
        fleet
    }

    fn source(node_id: &str, address: &str) -> Source {
        Source {
            node_id: node_id.to_owned(),
            address: address.to_owned(),
            shard: String::new(),
        }
    }

    #[test]
    fn source_is_usable_if_it_is_active_and_stores_the_chunk() {
        let fleet = fleet();
        let chunk = ChunkId::from("c");
        let usable = |sources: &[Source]| fleet.has_usable_source(NodeIndex(0), &chunk, sources);
        assert!(!usable(&[]));
        assert!(
            !usable(&[source("n2", "10.0.0.2:7000")]),
            "n2 does not store the chunk"
        );
        assert_eq!(
            fleet.upload("n2", &chunk, ByteSize::kib(1)),
            Some(StoreResult::Stored)
        );
        assert!(usable(&[source("n3", ""), source("n2", "10.0.0.2:7000")]));
        fleet.with(NodeIndex(1), |node| node.fail());
        assert!(!usable(&[source("n2", "10.0.0.2:7000")]), "n2 has failed");
        assert!(
            usable(&[source("external", "10.9.9.9:7000")]),
            "a node outside the fleet is assumed to store the chunk"
        );
        assert!(!usable(&[source("external", "")]));
        fleet.upload("n1", &chunk, ByteSize::kib(1));
        assert!(
            !usable(&[source("n1", "10.0.0.1:7000")]),
            "a node cannot copy from itself"
        );
    }

    #[test]
    fn copy_state_depends_on_chunks_failures_and_fleet_membership() {
        let fleet = fleet();
        let chunk = ChunkId::from("c");
        fleet.upload("n1", &chunk, ByteSize::kib(1));
        assert_eq!(fleet.copy_state("n1", &chunk), CopyState::Stored);
        assert_eq!(fleet.copy_state("n2", &chunk), CopyState::Missing);
        assert_eq!(fleet.copy_state("external", &chunk), CopyState::External);
        assert_eq!(fleet.upload("external", &chunk, ByteSize::kib(1)), None);
        assert!(fleet.is_reachable(&chunk));
        fleet.with(NodeIndex(1), |node| node.fail());
        fleet.upload("n2", &chunk, ByteSize::kib(1));
        assert_eq!(fleet.copy_state("n2", &chunk), CopyState::Pending);
        fleet.with(NodeIndex(1), |node| node.recover(Instant::now()));
        fleet.with(NodeIndex(0), |node| node.fail());
        assert!(!fleet.is_reachable(&chunk));
        assert_eq!(fleet.node_counts().failed, 1);
    }
}
