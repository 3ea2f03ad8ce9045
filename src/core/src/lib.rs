//! Rules of the coordinator: they decide what happens to nodes, files and chunks.
//!
//! All code here is pure, synchronous and deterministic: no clock, randomness, I/O, async code, or collections whose
//! order differs between processes. Replicas apply the same commands and must reach the same state, byte for byte. So a
//! decision depends only on the command, the rows that it loads, and its [`Context`].
//!
//! An engine (Raft with redb, PostgreSQL, or the in-memory [`model`]) loads the rows that [`Command::reads`] names,
//! calls [`decide`], and writes the resulting mutations. Engines handle kinds of rows, but never individual commands.
//!
//! Internal: any release may change this crate.

pub mod changed_rows;
pub mod command;
pub mod copies;
pub mod directory;
pub mod drains;
pub mod encoding;
pub mod engine;
pub mod envelope;
pub mod event;
pub mod evidence;
pub mod gate;
pub mod health;
pub mod id;
pub mod model;
#[cfg(test)]
pub mod next_version;
pub mod node_backups;
pub mod placement;
pub mod protection;
pub mod repair;
pub mod retention;
pub mod revocations;
pub mod row;
pub mod sites;
pub mod stack;
pub mod store;
pub mod units;
pub mod upgrade;
pub mod view;
pub mod window;

mod clock;
mod context;
mod decide;
mod dump;
mod effects;
mod node_map;
mod rejection;
mod response;
mod silence;
mod status;
#[cfg(test)]
mod test_nodes;
#[cfg(test)]
mod testing;
mod totals;

pub use clock::ClusterClock;
pub use command::Command;
pub use context::Context;
pub use decide::decide;
pub use dump::{DumpDigest, Dumper, EncodedRows, MAX_ROW_BYTES, decode_row};
pub use effects::{Effects, Mutation};
pub use engine::Engine;
pub use envelope::{Envelope, Idempotency, Proposal};
pub use node_map::{NodeMap, NodeMapInput};
pub use rejection::Rejection;
pub use response::{FileOutcome, Placement, Response, UploadTargets};
pub use row::{Usage, users};
pub use silence::SilenceTimer;
pub use totals::Totals;
pub use view::{ReadSet, View};
