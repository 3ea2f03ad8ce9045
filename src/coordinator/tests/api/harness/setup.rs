//! Prepares the state of a replica without its APIs.

use zephyrfs_coordinator::service::{FileRegistration, NodeRegistration};
use zephyrfs_core::command::{ExpireNodes, Heartbeat, RecordHeartbeats};
use zephyrfs_core::id::{NodeId, RequestId};
use zephyrfs_core::row::NodeStats;
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, Proposal};

use crate::harness::requests::{file, node, plain, update};
use crate::harness::{Replica, TIMEOUT};

impl Replica {
    /// Registers a node with a capacity in bytes.
    pub(crate) async fn register(&self, id: &str, storage_capacity: i64) {
        let node = NodeRegistration {
            storage_capacity,
            ..node(id)
        };
        self.service.nodes.register_node(node, plain()).await.unwrap();
    }

    /// Registers nodes of 1 GB.
    pub(crate) async fn register_nodes(&self, ids: &[&str]) {
        for id in ids {
            self.service.nodes.register_node(node(id), plain()).await.unwrap();
        }
    }

    pub(crate) async fn add_file(&self, file: FileRegistration) {
        self.service.uploads.register_file(file, plain()).await.unwrap();
    }

    pub(crate) async fn delete_file(&self, id: &str) {
        self.service
            .catalogue
            .delete_file(id.to_owned(), plain())
            .await
            .unwrap();
    }

    /// Reports a chunk as stored on these nodes.
    pub(crate) async fn store(&self, chunk: &str, nodes: &[&str]) {
        let stored = update(chunk, nodes, "add");
        self.service
            .copies
            .update_chunk_locations(stored, plain())
            .await
            .unwrap();
    }

    /// Registers node `n` and file `f` with one chunk `c`.
    pub(crate) async fn fill(&self) {
        self.register_nodes(&["n"]).await;
        self.add_file(file("f", &["c"])).await;
    }

    /// Records a heartbeat of each node without waiting for the recording task.
    pub(crate) async fn record_beats(&self, ids: &[&str]) {
        let beats = ids.iter().map(|id| Heartbeat {
            node: NodeId::from(*id),
            age: Millis::new(0),
            stats: NodeStats::default(),
        });
        self.execute(Command::RecordHeartbeats(RecordHeartbeats {
            beats: beats.collect(),
            inactive_after: Millis::new(u64::MAX),
        }))
        .await;
    }

    /// Marks a node as inactive, as the leader does with a silent one.
    pub(crate) async fn expire(&self, id: &str) {
        self.execute(Command::ExpireNodes(ExpireNodes {
            nodes: vec![NodeId::from(id)],
            silent_since: Timestamp::from_millis(u64::MAX),
        }))
        .await;
    }

    /// Executes a command that clients cannot send.
    pub(crate) async fn execute(&self, command: Command) {
        let proposal = Proposal {
            id: RequestId::from_bytes(rand::random()),
            idempotency: None,
            command,
        };
        self.engine.execute(proposal, TIMEOUT).await.unwrap();
    }
}
