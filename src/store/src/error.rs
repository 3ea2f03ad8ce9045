//! Errors that end the program.

use std::io;
use std::net::SocketAddr;

use zephyrfs_agent::LinksError;
use zephyrfs_tls::TlsError;

use crate::disk::DiskError;
use crate::node::ChunkError;

/// Reason why a node cannot start or continue.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Error(#[from] StartError);

/// Error at start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Node(#[from] ChunkError),
    #[error(transparent)]
    Join(#[from] crate::join::JoinError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Links(#[from] LinksError),
    #[error("cannot register metrics: {0}")]
    Metrics(#[from] prometheus::Error),
    #[error("cannot listen on {address}: {source}; choose another address with --listen")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("cannot start the async runtime: {0}")]
    Runtime(io::Error),
    #[error(
        "a node that requires authentication must serve HTTPS, or anyone could read and store chunks; use --cert-file and --key-file \
         (`coordinator cert node`), or --advertise with the https:// address of a proxy"
    )]
    NoCertificate,
}
