//! Snapshots: creating one from the last durable state without copying it, sending it in parts, and receiving it.
//!
//! Parts contain rows in the order of tables and keys. Each part has a digest that covers all earlier parts. A damaged,
//! missing or misplaced part is therefore rejected on arrival, and an interrupted transfer can resume after any part.
//! Sender and receiver keep only a few parts in memory. The receiver writes the rows to a separate database, which
//! replaces the state atomically when it is complete. The transport is in `peers`.

mod builder;
mod error;
mod incoming;
mod incoming_file;
mod part;
mod part_stream;
mod receiver;
mod rows;
#[cfg(test)]
pub(crate) mod test_parts;
mod view;
mod writer;

pub(crate) use builder::SnapshotBuilder;
pub(crate) use error::ReceiveError;
pub(crate) use incoming::IncomingSnapshot;
pub(super) use incoming_file::FileLease;
pub(crate) use part::{Part, Position, SnapshotId};
pub(crate) use receiver::SnapshotReceiver;
pub use view::SnapshotView;
pub(super) use view::{ReceivedState, stored_membership};
