//! Proofs about a chunk that need less traffic than the chunk itself. `docs/development/node-authors.md` specifies them.
//!
//! The id of a chunk is the root of a BLAKE3 tree. So the hashes beside the path to some leaves prove that these leaves belong
//! to the chunk. A [`Challenge`] proves that a node has every byte.
//!
//! Internal: this serves `store`, and any release may change it.

mod challenge;
mod check;
mod range;
#[cfg(test)]
mod tests;
mod tree;

pub use challenge::{CHALLENGE, Challenge};
pub use check::{Mismatch, ProofCheck};
pub use range::{PROVEN_RANGE, ProvenRange};
pub use tree::{Tree, TreeBuilder};
