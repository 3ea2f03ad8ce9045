//! Randomness that a simulation can repeat.

use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng as _};

/// Source of random choices. The default is unpredictable. Clones draw from the same sequence.
#[derive(Debug, Clone, Default)]
pub struct Random(Option<Arc<Mutex<Xoshiro256PlusPlus>>>);

impl Random {
    /// Creates a source that makes the same choices for the same seed. Never use it for secrets.
    pub fn seeded(seed: u64) -> Self {
        Self(Some(Arc::new(Mutex::new(Xoshiro256PlusPlus::seed_from_u64(
            seed,
        )))))
    }

    /// Makes a choice. `choose` must not use this source again.
    pub fn draw<T>(&self, choose: impl FnOnce(&mut dyn Rng) -> T) -> T {
        match &self.0 {
            Some(seeded) => choose(&mut *seeded.lock()),
            None => choose(&mut rand::rng()),
        }
    }
}
