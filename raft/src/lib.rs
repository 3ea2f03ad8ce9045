//! The embedded engine: openraft orders commands; redb stores the log and the rows.
//!
//! Internal: any release may change this crate.

mod disk;
mod durable;
mod engine;
mod error;
mod exchange;
mod grpc;
mod kv;
mod log;
mod machine;
mod meter;
mod peers;
mod queue;
mod recent;
mod responder;
mod state;
mod timeline;
mod types;
mod workers;

#[cfg(test)]
mod tests;

pub use disk::{Backend, DatabaseFile, DatabaseKind, Disk, DiskSpace, Files, Memory};
pub use durable::DurableEngine;
pub use engine::{Clock, Formation, Options, RaftEngine, StartError, Timing};
pub use error::StoreError;
pub use exchange::{Imported, Importer, StoppedReplica};
pub use grpc::{Grpc, serve_peers};
pub use log::Recovered;
pub use machine::SnapshotView;
pub use meter::{NoopObserver, Observer};
pub use peers::{
    ConnectionPurpose, DEFAULT_ELECTION, NoTransport, PeerError, PeerService, Replies, Requests, Transport,
};
pub use recent::Decision;
pub use responder::CommandResponder;
pub use types::{LogCommand, LogData, Outcome, Peer, RaftTypes};
pub use workers::{Tasks, Threads, Work, Workers};

/// Turns the data of a stopped replica into a cluster of one replica, after its cluster has lost its quorum for good.
/// All entries of its log count as committed, and the cluster gets a new id. Without `accept_data_loss`, this only
/// reports what would happen.
///
/// # Errors
/// If the data cannot be recovered. It is unchanged then.
pub fn recover_files(disk: &Files, peer: &Peer, accept_data_loss: bool) -> Result<Recovered, StoreError> {
    log::recover::<openraft::TokioRuntime>(disk, peer, accept_data_loss)
}
