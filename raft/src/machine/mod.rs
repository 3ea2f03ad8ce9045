//! The state machine: applies committed entries to the rows, and creates and installs snapshots.
//!
//! Entries are applied in memory. A worker writes them to disk, together with the applied index and the membership, one
//! durable commit at a time. After a crash, the state is that of the last durable commit, and the log replays the rest.

mod apply;
mod apply_waiters;
mod compaction;
mod decision;
mod digests;
mod log_durability;
mod open;
mod snapshot;
mod store;
mod writer;

pub(crate) use apply::Machine;
pub(crate) use decision::{decide_command, write_decision};
#[cfg(test)]
pub(crate) use log_durability::NoLog;
pub(crate) use open::open_state;
pub use snapshot::SnapshotView;
#[cfg(test)]
pub(crate) use snapshot::{IncomingSnapshot, test_parts};
pub(crate) use snapshot::{Part, Position, ReceiveError, SnapshotId};
pub(crate) use store::{StateStore, WatchError};
pub(crate) use writer::CompactionStep;
