//! Addresses of a coordinator's APIs.

use std::net::Ipv4Addr;
use std::time::Duration;

use tonic::transport::Endpoint;

use crate::GrpcClient;
use crate::rest::Rest;

/// Longer than any request limit of the coordinator. A stopped or partitioned process never responds, so the client
/// must give up.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The address of a coordinator and the ports of its APIs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Endpoints {
    /// IP address.
    pub host: Ipv4Addr,
    /// gRPC port.
    pub grpc: u16,
    /// REST port.
    pub rest: u16,
    /// Port of the probes and metrics.
    pub health: u16,
}

impl Endpoints {
    /// Returns a client of the REST API.
    pub fn rest(&self) -> Rest {
        self.rest_with_timeout(REQUEST_TIMEOUT)
    }

    /// Returns a client of the REST API with its own request timeout.
    pub fn rest_with_timeout(&self, timeout: Duration) -> Rest {
        Rest::new(format!("http://{}:{}", self.host, self.rest), timeout)
    }

    /// Returns a client of the probes and metrics.
    pub fn health(&self) -> Rest {
        Rest::new(format!("http://{}:{}", self.host, self.health), REQUEST_TIMEOUT)
    }

    /// Returns the URL of the gRPC API.
    pub fn grpc_url(&self) -> String {
        format!("http://{}:{}", self.host, self.grpc)
    }

    /// Connects to the gRPC API.
    ///
    /// # Panics
    /// If the connection fails.
    #[allow(clippy::panic, reason = "an unreachable server fails the test")]
    pub async fn grpc(&self) -> GrpcClient {
        let connected = async { Endpoint::from_shared(self.grpc_url())?.connect().await }.await;
        GrpcClient::new(connected.unwrap_or_else(|error| panic!("cannot connect to gRPC: {error}")))
    }
}
