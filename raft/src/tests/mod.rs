//! Tests of the whole crate: log and state machine in openraft's suite, the engine, and simulated clusters.

mod closing;
mod cluster;
mod conformance;
mod damaged_journal;
mod damaged_state;
mod engine;
mod events;
mod exchange;
mod leader_change;
mod log_conversion;
mod node_index;
mod panics;
mod process;
mod purged;
mod recovery;
pub(crate) mod runtime;
mod simulated_directory;
mod simulated_disk;
mod simulation;
mod snapshots;
mod suite;
pub(crate) mod support;
