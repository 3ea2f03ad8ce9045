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

mod catalog;
mod content;
mod get;
mod in_place;
mod local;
#[doc(hidden)]
pub mod proxy;
mod put;
mod report;
mod rotation;
mod stored_file;
mod transfer;

pub use catalog::copy::CopyOptions;
pub use catalog::key_usage::KeyUse;
pub use catalog::listing::{FolderSummary, ListOptions, Listing};
pub use catalog::restore::RestoreOptions;
pub use content::keys::read_key;
pub use content::names::escape;
pub use content::{MAX_CHUNK, chunking};
pub use in_place::InPlaceReport;
pub use local::get::{GetOptions, ReadFiles};
pub use local::put::exclusions::Exclusions;
pub use local::put::local_files::LocalFiles;
pub use local::put::{PutOptions, StoredFiles};
pub use put::options::StoreOptions;
pub use report::{Change, CopyCount, Outcome, Report};
pub use rotation::RotateOptions;
pub use stored_file::StoredFile;
pub use transfer::files::Files;
#[doc(inline)]
pub use zephyrfs_agent as agent;
#[doc(inline)]
pub use zephyrfs_api_client::{
    Access, Api, ApiResponse, Cause, Client, ClientError, Download, Endpoints, Forwarding, IdempotencyKey,
    InvalidEndpoint, InvalidKey, Moment, NodeClient, NodeError, Obstacle, RECEIPT, RECEIVED_BYTES, Request,
    RetrySafety, SpoolError, StatusCode, Stream, Transport, TransportError, Url, VOUCHER, api, following,
    get_once,
};
pub use zephyrfs_cipher::{CipherError, EncryptionKey};
pub use zephyrfs_proto::rest;
pub use zephyrfs_tls::{ClientFiles, CredentialArgs, Credentials, TlsError, Token};

/// Another name of [`ClientError`].
pub type ApiError = ClientError;
/// Another name of [`ClientError`].
pub type TransferError = ClientError;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn futures_are_send_and_invalid_options_are_rejected() {
        let client = Client::new("http://unused.invalid".parse().unwrap(), "test");
        let nodes = NodeClient::new("test", &ClientFiles::default(), None).unwrap();
        let files = Files::new(Arc::new(client), nodes);
        let _never_run: &dyn Send = &async {
            files
                .put(LocalFiles::find("a".as_ref(), None)?, &PutOptions::default())
                .await?;
            files.get("a", "a".as_ref(), &GetOptions::default()).await?;
            files
                .put_bytes("a", files.get_bytes("a").await?.into(), &PutOptions::default())
                .await?;
            files.restore("a", &RestoreOptions::default()).await?;
            files.delete_folder("a", false).await?;
            files.list("a", 1).await?;
            files.delete("a").await
        };
        for (durability, chunk_size) in [(0, None), (1, Some(0)), (1, Some(MAX_CHUNK + 1))] {
            let options = PutOptions {
                durability,
                chunk_size,
            };
            let result = files.put_bytes("a", "x".into(), &options).await;
            assert!(matches!(result, Err(ClientError::Invalid(_))), "{result:?}");
        }
    }
}
