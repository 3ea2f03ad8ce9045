//! Delivery of tasks to storage nodes, and their list for operators.

mod delivery;
mod list;

pub use list::TaskDetails;
