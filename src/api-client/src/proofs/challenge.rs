//! A question that a node can answer only with every byte of a chunk.

use std::fmt;

use blake3::{Hash, Hasher};

/// Header with a [`Challenge`] in a request, and with its answer in the response.
pub const CHALLENGE: &str = "challenge";

const KEY_CONTEXT: &str = "zephyrfs 2027-01 key of a challenge";

/// A random value that is used once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Challenge(Hash);

impl Challenge {
    /// The caller supplies the randomness.
    pub const fn new(random: [u8; 32]) -> Self {
        Self(Hash::from_bytes(random))
    }

    /// Reads the value of the header.
    pub fn parse(text: &str) -> Option<Self> {
        Hash::from_hex(text).ok().map(Self)
    }

    /// Returns the hasher that turns the content of a chunk into the answer of this node.
    ///
    /// The key depends on the node, so the answer of another holder is useless to a node that forwards the challenge.
    pub fn hasher_for(&self, node_id: &str) -> Hasher {
        let material = [self.0.as_bytes(), node_id.as_bytes()].concat();
        Hasher::new_keyed(&blake3::derive_key(KEY_CONTEXT, &material))
    }
}

impl fmt::Display for Challenge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
