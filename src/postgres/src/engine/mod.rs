//! The engine: executes commands as transactions, serves reads, and does the work of the leader.

mod batch;
mod batch_decisions;
mod changed_rows;
mod claims;
mod clock;
mod duties;
mod engine_trait;
mod errors;
mod events;
mod execute;
mod instances;
mod lease;
mod node_chunks;
mod own_writes;
mod poller;
mod pool;
mod queued_command;
mod reads;
mod refresh;
mod sequencing;
mod service_state;
mod start;
mod status;
mod versions;
mod write_gate;

pub(crate) use instances::OFFLINE_AFTER_SECONDS;
#[cfg(test)]
pub(crate) use node_chunks::chunks_on;
#[cfg(test)]
pub(crate) use sequencing::{SearchScope, assign_sequence_numbers};
pub(crate) use start::new_service_id;
pub use start::{PostgresEngine, StartError};
