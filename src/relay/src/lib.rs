//! Carries connections to storage nodes that accept none.
//!
//! A node keeps [`Tunnels`] to a [`Relay`], which passes its clients on. TLS stays between the client and the node.
//!
//! Internal: any release may change this crate. Its protocol must keep working.

mod client_hello;
mod limits;
mod metrics;
mod port;
mod protocol;
mod server;
#[cfg(test)]
mod tests;
mod tunnels;

pub use client_hello::TLS_HANDSHAKE;
pub use limits::{Slot, Slots};
pub use protocol::START_OF_NODES;
pub use server::{Admission, Relay, Settings};
pub use tunnels::{NodeIdentity, Tunnels};

/// Port at which a relay accepts tunnels, unless it is configured otherwise.
pub const DEFAULT_PORT: u16 = 9_400;
