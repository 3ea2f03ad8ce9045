//! Requests to the coordinator and to single storage nodes, on which the transfers of the SDK and the node agent build.
//!
//! Internal: programs use the re-exports of `zephyrfs-client`. Hidden items serve only the crates of this repository.

mod access;
pub mod api;
mod attempt;
mod batches;
mod cause;
mod client;
mod endpoint;
mod error;
mod exchange;
#[doc(hidden)]
pub mod failover;
pub mod following;
mod line;
mod nodes;
mod overtaking;
#[doc(hidden)]
pub mod proofs;
mod replicas;
mod request;
mod response;
#[doc(hidden)]
pub mod shards;
mod stale;
mod stall;
mod stream;
#[cfg(test)]
mod tests;
mod transport;

pub use access::Access;
pub use api::{Api, Moment};
pub use cause::Cause;
pub use client::{Client, get_once};
pub use endpoint::{Endpoints, InvalidEndpoint};
pub use error::{ClientError, SpoolError};
#[doc(hidden)]
pub use nodes::forwarding;
pub use nodes::forwarding::Forwarding;
pub use nodes::{
    Download, NodeClient, NodeError, Obstacle, READER_VERIFIES, RECEIPT, RECEIVED_BYTES, RESTING, VOUCHER,
};
pub use request::{IdempotencyKey, InvalidKey, Request, RetrySafety};
pub use reqwest::{StatusCode, Url};
pub use response::ApiResponse;
pub use stream::Stream;
pub use transport::{Transport, TransportError};
pub use zephyrfs_proto::rest;
pub use zephyrfs_tls::{ClientFiles, CredentialArgs, Credentials, TlsError, Token};
#[doc(hidden)]
pub use {
    nodes::{ChunkPart, Visit, Wanted},
    replicas::Replicas,
};
