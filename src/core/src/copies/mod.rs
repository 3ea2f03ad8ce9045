//! The state of copies: what each one is good for, and what follows for its chunk.
//!
//! This module only interprets rows. Commands, repair, drains and health all build on it.

mod condition;
mod doubts;
mod layout;
mod lookup;
mod node_liveness;
mod sieve;
mod standing;
mod successors;

pub use condition::Condition;
pub(crate) use doubts::drains_verifiable_copy;
pub use doubts::{addresses_to_test, is_listed_loss};
pub use layout::Layout;
pub use lookup::NodeLookup;
pub use node_liveness::NodeLiveness;
pub use sieve::Sieve;
pub use standing::{Access, Reason, Standing, readable_on, strength_by};
pub use successors::{Successors, earlier_ids};
