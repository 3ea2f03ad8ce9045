//! Test suite for stores: runs random command sequences on a store and on the in-memory model.
//!
//! A store implements [`StoreUnderTest`] in its tests and calls [`run`]. Each command is applied to both. Responses, rows,
//! totals and reported changes must be equal, and the rows of the model must satisfy the [`zephyrfs_core::model::invariants`]. A failing
//! sequence is shrunk, and the failure contains the seed that reproduces it. `PROPTEST_CASES` sets the number of
//! sequences.

mod actions;
mod changes;
mod kept_copies;
mod runner;
mod sample_ids;
mod sequence;
mod subject;
mod versions;

pub use changes::in_order_of_ids;
pub use runner::{Failure, check, run, run_with};
pub use sequence::{Sequence, sequences, unversioned_sequences, versioned_sequences};
pub use subject::StoreUnderTest;
