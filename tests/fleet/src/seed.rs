//! The random seed that makes a run reproducible.

/// Returns the given seed, or a random 48-bit one, which any JSON reader represents exactly.
#[must_use]
pub fn given_or_random(seed: Option<u64>) -> u64 {
    seed.unwrap_or_else(|| rand::random::<u64>() >> 16)
}
