//! Options for the connection to the coordinator, shared by all commands.

use std::time::Duration;

use clap::Args;
use zephyrfs_tls::CredentialArgs;

use crate::cli::values;
use crate::client::endpoint::EndpointUri;

/// Connection to the coordinator.
#[derive(Clone, Debug, Args)]
pub struct CoordinatorArgs {
    /// gRPC endpoint of a coordinator; repeat the option or separate several with commas
    #[arg(
        long = "endpoint",
        env = "COORDINATOR_GRPC",
        value_name = "URL",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:8080"
    )]
    pub endpoints: Vec<EndpointUri>,
    /// Number of connections, shared by all nodes and clients; at least one per endpoint
    #[arg(long, value_name = "N", default_value = "8", value_parser = values::count)]
    pub connections: usize,
    /// Number of heartbeat streams, each shared by many nodes; 0 sends every heartbeat as a separate call
    #[arg(long, value_name = "N", default_value = "0", value_parser = values::streams)]
    pub streams: usize,
    /// Timeout of each call; a call that times out is retried
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration)]
    pub timeout: Duration,
    /// Credentials of all nodes and clients.
    #[command(flatten)]
    pub credentials: CredentialArgs,
}
