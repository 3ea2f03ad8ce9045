//! HTTP/2 connections, shared by all nodes and clients and distributed evenly over the endpoints.
//!
//! Connections are opened at first use and replaced as the SDK's failover policy demands.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use zephyrfs_api_client::failover::{Connection, Lease, Setback};
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_tls::{Connector, CredentialArgs, Credentials, TlsError, Token};

use crate::client::attempt::Attempt;
use crate::client::endpoint::EndpointUri;

/// Timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Connections, grouped by endpoint.
#[derive(Debug)]
pub struct Connections {
    groups: Vec<Group>,
    turns: AtomicUsize,
    /// Value of the metadata key `authorization`.
    token: Option<Token>,
}

#[derive(Debug)]
struct Group {
    endpoint: EndpointUri,
    /// `None` without TLS.
    connector: Option<Connector>,
    connections: Vec<Connection<GrpcClient>>,
}

pub(super) type GrpcClient = CoordinatorServiceClient<Channel>;

impl Group {
    fn connect(&self) -> GrpcClient {
        let endpoint = Endpoint::from(self.endpoint.uri()).connect_timeout(CONNECT_TIMEOUT);
        GrpcClient::new(match &self.connector {
            Some(connector) => endpoint.connect_with_connector_lazy(connector.clone()),
            None => endpoint.connect_lazy(),
        })
    }
}

/// The connections cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionsError {
    /// No endpoint is configured.
    #[error("no coordinator endpoint; use --endpoint http://host:8080")]
    NoEndpoint,
    /// The credentials cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl Connections {
    /// Creates `count` connections, and at least one per endpoint.
    ///
    /// # Errors
    /// Fails if `endpoints` is empty, or the credentials cannot be used.
    pub fn new(
        endpoints: &[EndpointUri],
        count: usize,
        credentials: &CredentialArgs,
    ) -> Result<Self, ConnectionsError> {
        if endpoints.is_empty() {
            return Err(ConnectionsError::NoEndpoint);
        }
        let Credentials { files, token } = credentials.read()?;
        let connector = if endpoints.iter().any(EndpointUri::is_encrypted) {
            Some(Connector::for_client(files.config("h2")?))
        } else {
            None
        };
        let mut groups: Vec<Group> = endpoints
            .iter()
            .map(|endpoint| Group {
                endpoint: endpoint.clone(),
                connector: connector.clone().filter(|_| endpoint.is_encrypted()),
                connections: vec![],
            })
            .collect();
        for number in 0..count.max(endpoints.len()) {
            let group = &mut groups[number % endpoints.len()];
            group.connections.push(Connection::default());
        }
        Ok(Connections {
            groups,
            turns: AtomicUsize::new(0),
            token,
        })
    }

    /// Adds the credentials to a request.
    pub(super) fn authorize<M>(&self, request: &mut Request<M>) {
        if let Some(token) = self.token.as_ref().and_then(metadata) {
            request.metadata_mut().insert("authorization", token);
        }
    }

    pub(super) fn first_attempt(&self) -> Attempt {
        Attempt {
            turn: self.turns.fetch_add(1, Ordering::Relaxed),
            retries: 0,
        }
    }

    /// Returns the connection for an attempt. Calls rotate over the endpoints first, then over the connections of each;
    /// a retry uses the next endpoint.
    pub(super) fn client(&self, attempt: Attempt) -> (&EndpointUri, Lease<GrpcClient>) {
        let endpoints = self.groups.len();
        let group = &self.groups[attempt.turn.wrapping_add(attempt.retries as usize) % endpoints];
        let connection = &group.connections[attempt.turn / endpoints % group.connections.len()];
        (&group.endpoint, connection.lease(|| group.connect()))
    }
}

/// Drops a connection if the failure of a call on it calls for that.
pub(super) fn report(connection: &Lease<GrpcClient>, failure: &Status) {
    if let Some(setback) = Setback::of_status(failure) {
        connection.report(setback);
    }
}

/// Converts a token to metadata. This always succeeds, because both are headers.
fn metadata(token: &Token) -> Option<AsciiMetadataValue> {
    let mut value = AsciiMetadataValue::try_from(token.header().as_bytes()).ok()?;
    // Debug output hides it.
    value.set_sensitive(true);
    Some(value)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::{Connections, ConnectionsError, CredentialArgs};
    use crate::client::endpoint::EndpointUri;

    fn endpoints(count: usize) -> Vec<EndpointUri> {
        (0..count)
            .map(|number| format!("http://c{number}:8080").parse().unwrap())
            .collect()
    }

    #[tokio::test]
    async fn calls_are_distributed_evenly_and_retries_use_another_endpoint() {
        let connections = Connections::new(&endpoints(3), 2, &CredentialArgs::default()).unwrap();
        let mut calls: HashMap<String, usize> = HashMap::new();
        for _ in 0..30 {
            let attempt = connections.first_attempt();
            let (first, _) = connections.client(attempt);
            let (second, _) = connections.client(attempt.next());
            assert_ne!(first, second);
            *calls.entry(first.to_string()).or_default() += 1;
        }
        assert_eq!(calls.len(), 3);
        assert!(calls.values().all(|count| *count == 10));
    }

    #[tokio::test]
    async fn connections_are_distributed_evenly_over_endpoints() {
        let connections = Connections::new(&endpoints(2), 8, &CredentialArgs::default()).unwrap();
        assert!(
            connections
                .groups
                .iter()
                .all(|group| group.connections.len() == 4)
        );
        let without = Connections::new(&[], 4, &CredentialArgs::default());
        assert!(matches!(without, Err(ConnectionsError::NoEndpoint)));
    }
}
