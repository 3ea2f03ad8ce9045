//! Source of new ids and random seeds.

use std::sync::Arc;

use zephyrfs_core::id::{NodeId, RequestId};

/// Source of 128-bit ids and seeds: random in production, deterministic in tests.
#[derive(Clone)]
pub struct IdSource {
    draw: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    key_seed: Option<[u8; 32]>,
}

impl IdSource {
    /// Creates a source of unpredictable ids.
    pub fn random() -> Self {
        Self::from_fn(rand::random)
    }

    /// Creates a source from a function, which must never return the same id twice.
    pub fn from_fn(draw: impl Fn() -> [u8; 16] + Send + Sync + 'static) -> Self {
        Self {
            draw: Arc::new(draw),
            key_seed: None,
        }
    }

    /// Makes the key for tickets predictable, so that a simulation can be repeated. Never use it elsewhere.
    #[must_use]
    pub const fn with_key_seed(mut self, seed: [u8; 32]) -> Self {
        self.key_seed = Some(seed);
        self
    }

    /// Returns an id for a proposal.
    pub(crate) fn request(&self) -> RequestId {
        RequestId::from_bytes((self.draw)())
    }

    /// Returns an id for a node that registers without one: 32 hex digits.
    pub(crate) fn node(&self) -> NodeId {
        NodeId::from(RequestId::from_bytes((self.draw)()).to_string())
    }

    /// Returns the seed of the key for tickets.
    pub(crate) fn key(&self) -> [u8; 32] {
        self.key_seed.unwrap_or_else(rand::random)
    }

    /// Returns a seed for the selection of nodes.
    pub(crate) fn seed(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = (self.draw)();
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}

#[cfg(test)]
mod tests {
    use super::IdSource;

    #[test]
    fn generated_node_id_has_32_hex_digits() {
        let ids = IdSource::from_fn(|| [10; 16]);
        assert_eq!(ids.node().as_str(), "0a".repeat(16));
        assert_eq!(ids.seed(), 0x0a0a_0a0a_0a0a_0a0a);
    }
}
