//! Chooses nodes for chunks. Runs before a command is proposed and has no side effects.
//!
//! The command carries the chosen nodes, so replicas of different versions cannot diverge over them; `decide` only
//! checks that they are still valid.
//!
//! The planner applies these steps:
//!
//! 1. Filters exclude nodes, each with a reason ([`Exclusion`]).
//! 2. The copies of a chunk are spread over failure domains.
//! 3. A second node that may sleep, and nodes that are nearly full, come last.
//! 4. A random choice, weighted by free space and load, decides among the rest. Always taking the best node would send
//!    every chunk to the same few nodes.

mod candidate;
mod capacity;
mod choice;
mod copies;
mod domain;
mod explain;
mod headroom;
mod misplaced;
mod plan;
mod shards;
mod sleepers;
mod spread;
#[cfg(test)]
mod tests;
mod tolerance;
mod topology;

pub use candidate::{Candidate, Exclusion};
pub use capacity::{Room, lacks_room, shared_history_budget, usable_capacity};
pub use copies::CopyRequest;
pub use domain::DomainPath;
pub use explain::explain;
pub use headroom::Purpose;
pub use plan::{PlacementPlan, PlacementPolicy, PlanNodes};
pub use sleepers::{PRESENT_COPIES, steady_copies};
pub use tolerance::Spread;
pub use topology::Topology;
