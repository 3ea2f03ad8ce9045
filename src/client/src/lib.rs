//! Clients of a ZephyrFS network: [`Files`] stores and reads files, [`Api`] has the coordinator's routes as typed methods, and
//! [`NodeClient`] talks to storage nodes.
//!
//! A [`Client`] carries the requests to the coordinator, with failover between replicas and retries that are safe for each request:
//!
//! ```no_run
//! # async fn delete_file() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//! use zephyrfs_client::{Api, Client};
//!
//! let client = Client::new("http://c1:8090,http://c2:8090".parse()?, "example/1.0");
//! let api = Api::new(client.into(), Duration::from_secs(10));
//! let response = api.delete_file("report").await?;
//! println!("{}", response.message);
//! # Ok(())
//! # }
//! ```

mod access;
pub mod agent;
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
mod files;
pub mod following;
mod line;
mod nodes;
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
pub use api::Api;
pub use cause::Cause;
pub use client::{Client, get_once};
pub use endpoint::{Endpoints, InvalidEndpoint};
pub use error::{ClientError, SpoolError};
pub use files::{
    Change, CopyOptions, Exclusions, Files, FolderSummary, GetOptions, ListOptions, Listing, LocalFiles,
    MAX_CHUNK, Moment, Outcome, PutOptions, ReadFiles, Report, RestoreOptions, StoreOptions, StoredFile,
    StoredFiles, chunking, escape, proxy, read_key,
};
pub use files::{KeyUse, RotateOptions};
#[doc(hidden)]
pub use nodes::forwarding;
pub use nodes::forwarding::Forwarding;
pub use nodes::{Download, NodeClient, NodeError, Obstacle, RECEIPT, RECEIVED_BYTES, VOUCHER};
pub use request::{IdempotencyKey, InvalidKey, Request, RetrySafety};
pub use reqwest::{StatusCode, Url};
pub use response::ApiResponse;
pub use stream::Stream;
pub use transport::{Transport, TransportError};
pub use zephyrfs_cipher::{CipherError, EncryptionKey};
pub use zephyrfs_proto::rest;
pub use zephyrfs_tls::{ClientFiles, CredentialArgs, Credentials, TlsError, Token};

/// Another name of [`ClientError`].
pub type ApiError = ClientError;
/// Another name of [`ClientError`].
pub type TransferError = ClientError;
