//! Connections to coordinators and other nodes.

use std::sync::Arc;

use parking_lot::RwLock;
use tonic::transport::Uri;
use zephyrfs_client::{ClientError, NodeClient};
use zephyrfs_tls::{Credentials, TlsError};

use crate::coordinator::Coordinators;

const USER_AGENT: &str = concat!("store/", env!("CARGO_PKG_VERSION"));

/// Connections with one set of certificates.
#[derive(Debug)]
pub(crate) struct Links {
    pub(crate) coordinators: Coordinators,
    pub(crate) nodes: NodeClient,
}

/// The connections in use. New certificates replace them.
#[derive(Debug, Clone)]
pub(crate) struct SharedLinks(Arc<RwLock<Arc<Links>>>);

/// The connections cannot be prepared.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinksError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl Links {
    /// Prepares connections. They are opened when they are needed.
    pub(crate) fn new(coordinators: &[Uri], credentials: &Credentials) -> Result<Self, LinksError> {
        Ok(Self {
            coordinators: Coordinators::new(coordinators, credentials)?,
            nodes: NodeClient::new(USER_AGENT, &credentials.files, credentials.token.clone())?,
        })
    }
}

impl SharedLinks {
    pub(crate) fn new(links: Links) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(links))))
    }

    pub(crate) fn get(&self) -> Arc<Links> {
        Arc::clone(&self.0.read())
    }

    pub(crate) fn replace(&self, links: Links) {
        *self.0.write() = Arc::new(links);
    }
}
