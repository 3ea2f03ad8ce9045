//! The shards into which a chunk is cut, and the ways back. `docs/development/node-authors.md` specifies the format.
//!
//! A shard depends only on the chunk's content, the number of data shards and its index. Nothing about it is stored elsewhere: the
//! chunk's hash checks a set of shards, and a new encoding then shows which of them are false.

mod codec;
mod fingerprint;
mod recovery;
mod shard;
#[cfg(test)]
mod tests;
mod trailer;

pub use codec::{CodingError, encode};
pub use fingerprint::{FINGERPRINT, Fingerprinter, are_consistent};
pub use recovery::{Piece, false_pieces, recover, recover_after};
pub use shard::{InvalidShard, MAX_CHUNK, Shard, strength};
pub use trailer::Trailer;
