//! Ordered tables of bytes: a memory overlay over redb, so that applying a command never waits for a disk.
//!
//! Writes go to the *active* layer. A worker freezes it regularly and writes it to redb in one durable commit, while a
//! new active layer takes over. Reads check the active layer, the frozen layer, and redb. After a crash, lost writes
//! are replayed from the Raft log, which is kept until a durable commit contains them. This module does not interpret
//! the bytes.

mod base;
mod bulk;
mod delayed;
mod key_filter;
mod layer;
mod layered;
mod merged;
#[cfg(test)]
mod tests;

pub(crate) use base::{Base, RetiredDatabase};
pub(crate) use bulk::BulkLoader;
pub(crate) use layer::{Layer, Table};
pub(crate) use layered::{LayerMetadata, LayeredTables};
pub(crate) use merged::Pair;
