//! Connections to coordinators and other nodes.

use std::sync::Arc;

use parking_lot::RwLock;
use tonic::Status;
use tonic::transport::Uri;
use zephyrfs_api_client::{ClientError, NodeClient, NodeError, Transport};
use zephyrfs_proto::coordinator::{ChunkOnNode, IssueTicketsRequest, ShardHolder};
use zephyrfs_proto::task::Source;
use zephyrfs_tls::{ChunkOperation, Credentials, TlsError};

use super::Coordinators;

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
            nodes: NodeClient::new(user_agent, &credentials.files, None)?,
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

    /// Returns the client with which this node reads the chunk of one of its tasks from another node.
    ///
    /// # Errors
    /// If the node has no such task, or no coordinator answers.
    pub async fn reader(&self, chunk_id: &str, source: &Source) -> Result<NodeClient, NodeError> {
        if !NodeClient::is_encrypted(&source.address) {
            return Ok(self.nodes.clone());
        }
        let message = IssueTicketsRequest {
            operation: ChunkOperation::Read.as_str().to_owned(),
            chunks: vec![ChunkOnNode {
                chunk_id: chunk_id.to_owned(),
                node_id: source.node_id.clone(),
                ..ChunkOnNode::default()
            }],
            ..IssueTicketsRequest::default()
        };
        let issued = self.coordinators.call(message, |mut client, request| async move {
            client.issue_tickets(request).await
        });
        let unreachable = |reason| NodeError::unreachable(&source.address, reason);
        let issued = self.nodes.timing(Box::pin(issued)).await;
        let issued = issued.map_err(|error| unreachable(format!("no ticket: {}", error.message())))?;
        let client = self.nodes.with_issued(&issued, 0);
        client.map_err(|error| unreachable(error.to_string()))
    }

    /// Returns the nodes with the shards of a chunk, each with the client for it, so that this node can assemble the chunk for a
    /// caller who has shown it `client_ticket`.
    ///
    /// # Errors
    /// If the coordinator does not permit that, or none answers.
    #[doc(hidden)]
    pub async fn shard_readers(
        &self,
        chunk_id: &str,
        own_id: &str,
        client_ticket: &str,
    ) -> Result<Vec<(Source, NodeClient)>, Status> {
        let message = IssueTicketsRequest {
            operation: "assemble".to_owned(),
            chunks: vec![ChunkOnNode {
                chunk_id: chunk_id.to_owned(),
                node_id: own_id.to_owned(),
                ..ChunkOnNode::default()
            }],
            client_ticket: client_ticket.to_owned(),
            ..IssueTicketsRequest::default()
        };
        let issued = self.coordinators.call(message, |mut client, request| async move {
            client.issue_tickets(request).await
        });
        let issued = self.nodes.timing(Box::pin(issued)).await?;
        let reader = |(position, holder): (usize, &ShardHolder)| {
            let client = self.nodes.with_issued(&issued, position);
            let ShardHolder {
                node_id,
                shard,
                address,
            } = holder.clone();
            let source = Source {
                node_id,
                address,
                shard,
            };
            Ok((
                source,
                client.map_err(|error| Status::internal(error.to_string()))?,
            ))
        };
        issued.shard_holders.iter().enumerate().map(reader).collect()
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
