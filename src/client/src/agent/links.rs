//! Connections to coordinators and other nodes.

use std::sync::Arc;

use parking_lot::RwLock;
use tonic::transport::Uri;
use zephyrfs_tls::{Credentials, TlsError};

use super::Coordinators;
use crate::{ClientError, NodeClient, Transport};

/// Connections with one set of certificates.
#[derive(Debug)]
pub struct Links {
    /// Calls to coordinators.
    pub coordinators: Coordinators,
    /// Requests to other nodes.
    pub nodes: NodeClient,
}

/// The connections in use. New certificates replace them.
#[derive(Debug, Clone)]
pub struct SharedLinks(Arc<RwLock<Arc<Links>>>);

/// The connections cannot be prepared.
#[derive(Debug, thiserror::Error)]
pub enum LinksError {
    /// The certificates are unusable.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The HTTP client cannot be created.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The list of coordinators is empty.
    #[error("no coordinator is configured")]
    NoCoordinator,
}

impl Links {
    /// Prepares connections. They are opened when they are needed.
    ///
    /// # Errors
    /// If there is no coordinator, or the credentials are unusable.
    pub fn new(
        user_agent: &'static str,
        coordinators: &[Uri],
        credentials: &Credentials,
    ) -> Result<Self, LinksError> {
        coordinators.first().ok_or(LinksError::NoCoordinator)?;
        Ok(Self {
            coordinators: Coordinators::new(coordinators, credentials)?,
            nodes: NodeClient::new(user_agent, &credentials.files, credentials.token.clone())?,
        })
    }

    /// Sends all requests through `transport` instead of the network.
    ///
    /// # Errors
    /// If there is no coordinator.
    pub fn over(coordinators: &[Uri], transport: Arc<dyn Transport>) -> Result<Self, LinksError> {
        coordinators.first().ok_or(LinksError::NoCoordinator)?;
        Ok(Self {
            coordinators: Coordinators::over(coordinators, &transport),
            nodes: NodeClient::over(transport)?,
        })
    }
}

impl SharedLinks {
    /// Starts with these connections.
    pub fn new(links: Links) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(links))))
    }

    /// Returns the current connections.
    pub fn get(&self) -> Arc<Links> {
        Arc::clone(&self.0.read())
    }

    /// Uses these connections for new requests.
    pub fn replace(&self, links: Links) {
        *self.0.write() = Arc::new(links);
    }
}
