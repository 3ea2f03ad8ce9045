//! Communication between replicas: requests, their encoding, and the transport. The transport is a parameter: gRPC in
//! production, a simulated network in tests.

mod address_book;
mod api;
mod backoff;
mod batch_limit;
mod connections;
mod entries;
mod heartbeats;
mod network;
mod replaced;
mod routes;
mod snapshots;
mod timeouts;
mod transport;
mod unacknowledged;
pub(crate) mod wire;

pub(crate) use address_book::AddressBook;
pub use api::{PeerError, PeerService, Replies, Requests};
pub(crate) use backoff::retry_delay;
pub(crate) use connections::Connections;
pub(crate) use network::PeerNetwork;
pub(crate) use routes::Routes;
pub(crate) use snapshots::LASTING_STALL;
pub use timeouts::DEFAULT_ELECTION;
pub(crate) use timeouts::{MAX_MEASURED, PROBE_INTERVAL, ProbeAnswer, Timeouts};
pub(crate) use transport::UnreachablePeer;
pub use transport::{ConnectionPurpose, NoTransport, Transport};
