//! Parameters and errors of a start.

use std::sync::Arc;

use zephyrfs_core::encoding::Version;
use zephyrfs_proto::peer::Replica;

use super::Clock;
use super::cluster::{Formation, describe};
use super::timing::Timing;
use crate::disk::Disk;
use crate::error::StoreError;
use crate::log::Identity;
use crate::meter::Observer;
use crate::peers::Transport;
use crate::types::Peer;
use crate::workers::Workers;

/// Parameters of a replica.
pub struct Options {
    /// Stable name and addresses of the replica.
    pub peer: Peer,
    /// Discovery of the other replicas.
    pub formation: Formation,
    /// Connections to the other replicas.
    pub transport: Arc<dyn Transport>,
    /// Storage of the databases.
    pub disk: Arc<dyn Disk>,
    /// Execution of blocking disk work.
    pub workers: Arc<dyn Workers>,
    /// Clock for the time in commands.
    pub clock: Clock,
    /// Size of the state database's page cache in bytes, and the limit of its key filter.
    pub cache_size: usize,
    /// Maximum total size of pending commands in bytes.
    pub max_pending_bytes: usize,
    /// Intervals, timeouts and log retention.
    pub timing: Timing,
    /// Newest data version to support: [`Version::NEWEST`], except in tests that simulate older programs.
    pub newest_version: Version,
    /// Configured settings that decide about data. All replicas should have the same.
    pub settings: String,
    /// Receives durations for metrics.
    pub observer: Arc<dyn Observer>,
}

/// Error while starting a replica.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data cannot be opened.
    #[error("failed to open database: {0}")]
    Store(#[from] StoreError),
    /// The data was copied from another replica.
    #[error("{}", crate::error::copied(path, name, owner))]
    Copied {
        /// Path of the data.
        path: String,
        /// Name of this replica.
        name: String,
        /// Name of the replica to which the data belongs.
        owner: String,
    },
    /// Another replica runs with a copy of the data.
    #[error(
        "the replica {name} at {address} runs with the same data as this one; two replicas with the same data could vote \
         twice; stop one of them and move its data away, so that it joins the cluster again"
    )]
    IdentityInUse {
        /// Name of the other replica.
        name: String,
        /// Address of the other replica.
        address: String,
    },
    /// The data has a history that the cluster does not share.
    #[error(
        "the data of this replica has been used separately from the replica {name} at {address}, and would disrupt its cluster; if \
         it belongs to a test cluster, list only that in CLUSTER_PEERS; if {name} was started on an older copy, see \
         `coordinator recover`; otherwise move this data away so that this replica joins"
    )]
    Forked {
        /// Name of the other replica.
        name: String,
        /// Address of the other replica.
        address: String,
    },
    /// The Raft settings are inconsistent.
    #[error("the raft settings are inconsistent: {0}")]
    Settings(String),
    /// The Raft task failed.
    #[error("the Raft task failed: {0}")]
    Raft(String),
}

impl Options {
    /// Describes a replica with a log to others.
    pub(super) fn describe(&self, identity: &Identity) -> Replica {
        describe(&self.peer, identity, true, self.newest_version, &self.settings)
    }
}
