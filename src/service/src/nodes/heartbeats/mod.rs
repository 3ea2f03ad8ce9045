//! Collects heartbeats in memory and records them in batches, so that a heartbeat does not need a write of its own.
//!
//! [`PendingBeats`] keeps the latest heartbeat of each node and includes it in reads, so that clients see their own
//! heartbeats. [`UrgentBeats`] is the queue of heartbeats from inactive nodes, whose senders wait because recording
//! makes the nodes active again. [`flusher`] records both.

mod flusher;
mod pending;
mod requests;
mod urgent;
mod window;

pub(crate) use pending::PendingBeats;

pub(crate) use urgent::UrgentBeats;
pub use window::HeartbeatOutcome;
