//! Tells nodes and gateways the current replicas and CAs.
//!
//! Each replica knows only its own configuration, so it announces that through the state, and reads the announcements of the others.

mod announcing;
mod kit;
mod message;
mod reports;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use zephyrfs_core::directory::{Directory, NodeBehind};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::Predecessor;
use zephyrfs_proto::coordinator as wire;

use crate::access::Access;
use crate::backups::NodeBackups;
use crate::base::{Base, ServiceError};
use crate::placement::Placer;

pub use announcing::OwnAddresses;

/// Maximum time that the status of the cluster waits for the nodes, which may be in a database that does not respond.
const MAX_NODES_WAIT: Duration = Duration::from_millis(500);

/// Keeps this replica's copy of the directory current, and records what the nodes have learned from it.
pub struct DirectoryKeeper {
    base: Arc<Base>,
    access: Arc<Access>,
    placement: Arc<Placer>,
    pub(crate) backups: Arc<NodeBackups>,
    /// `None` without TLS.
    own: Mutex<Option<announcing::Own>>,
    known: RwLock<Arc<Known>>,
}

/// The directory as this replica last read it.
#[derive(Debug, Default)]
pub(crate) struct Known {
    pub(crate) directory: Directory,
    /// Nodes that called during a recovery, but were not in its backup.
    pub(crate) later_nodes: Vec<NodeId>,
    /// The lost cluster, by the mark of that recovery. From data version 18 on, the row of the cluster has it.
    recovered_from: Option<Predecessor>,
    /// The operator has not entered a copy of the current recovery key or kit.
    pub(crate) is_kit_unconfirmed: bool,
    /// Its version is empty while nodes have nothing to learn or to report.
    message: wire::Directory,
}

/// The hints in the response to a heartbeat. With them, a node needs no further calls while nothing changes.
#[derive(Debug)]
pub struct News {
    /// Version of the directory.
    pub version: String,
    /// The node should ask for a backup.
    pub is_backup_due: bool,
    /// The node should call for changes.
    pub must_follow: bool,
}

impl DirectoryKeeper {
    pub(crate) fn new(
        base: &Arc<Base>,
        access: &Arc<Access>,
        placement: &Arc<Placer>,
        backups: &Arc<NodeBackups>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            access: Arc::clone(access),
            placement: Arc::clone(placement),
            backups: Arc::clone(backups),
            own: Mutex::default(),
            known: RwLock::default(),
        })
    }

    pub(crate) fn known(&self) -> Arc<Known> {
        Arc::clone(&self.known.read())
    }

    /// Returns the directory for a node or a gateway.
    ///
    /// # Errors
    /// `Unavailable` unless this replica is ready. One that was removed or cut off would list former replicas.
    pub fn current(&self) -> Result<wire::Directory, ServiceError> {
        let status = self.base.engine.status();
        if let Some(reason) = status.not_ready.or_else(|| self.access.node_ca_conflict()) {
            return Err(ServiceError::Unavailable { reason });
        }
        Ok(wire::Directory {
            cluster_id: status.cluster_id,
            ..self.known().message.clone()
        })
    }

    /// Returns the id of the key of the CA that this replica uses now. It is empty without TLS.
    pub fn ca_key_id(&self) -> String {
        // The directory lists this replica only some seconds after its first start.
        let own = self.own.lock();
        let id = own.as_ref().and_then(|own| own.announcement.current_cas.first());
        id.cloned().unwrap_or_default()
    }

    /// Returns the replicas in the directory, even if this one is not ready.
    pub fn listed_replicas(&self) -> Vec<wire::ListedReplica> {
        self.known().message.replicas.clone()
    }

    /// Returns the hints for a node; `None` if there is neither a directory nor a backup for nodes.
    pub fn news_for(&self, node: &str) -> Option<News> {
        let version = self.known.read().message.version.clone();
        (!version.is_empty()).then(|| News {
            version,
            is_backup_due: self.backups.is_due(node),
            must_follow: self.backups.needs_call_from(node),
        })
    }

    /// Returns the nodes that have not learned the current replicas or CAs. This works without a leader.
    pub async fn nodes_behind(&self) -> Vec<NodeBehind> {
        let known = self.known();
        if known.directory.replicas.is_empty() {
            return Vec::new();
        }
        let read = tokio::time::timeout(MAX_NODES_WAIT, self.placement.cached_node_map(None)).await;
        // An old list is better than no status.
        let nodes = read
            .ok()
            .and_then(Result::ok)
            .or_else(|| self.placement.latest_node_map());
        // A new voter raises the tolerance of the quorum at once, so it must count here at once too.
        let directory = known.directory.with_members(&self.base.engine.status().members);
        nodes.map_or_else(Vec::new, |nodes| directory.nodes_behind(&nodes))
    }
}
