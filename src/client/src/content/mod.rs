//! Content on this machine: its chunks, keys, names and attributes, and the memory for it. Nothing here uses the network.

pub(crate) mod attributes;
pub(crate) mod boundaries;
pub(crate) mod budget;
pub mod chunking;
pub(crate) mod digests;
pub(crate) mod keys;
pub(crate) mod names;
pub(crate) mod spool;

/// Largest chunk that can be transferred, in bytes.
pub const MAX_CHUNK: u64 = 1 << 30;
