//! Simulated storage nodes that use the public gRPC API of a coordinator: for demos, load tests and capacity planning.
//!
//! The crate depends only on the wire contract and the node agent. `main.rs` is the command line; tests call the
//! modules directly. Start reading at `runner` (simulates nodes) or `bench` (measures the coordinator under load).
//!
//! Internal: any release may change this crate.

pub mod address;
pub mod bench;
pub mod chunk_id;
pub mod cli;
pub mod client;
pub mod content;
pub mod fleet;
pub mod layout;
pub mod losses;
pub mod measure;
pub mod node;
pub mod operation;
pub mod progress;
pub mod report;
pub mod runner;
pub mod seed;
pub mod shutdown;
pub mod verify;

#[cfg(test)]
mod testing;
