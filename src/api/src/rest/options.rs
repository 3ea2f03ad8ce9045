//! Options of the REST API.

use std::time::Duration;

use zephyrfs_server::http::ServerOptions;

use crate::auth::Gate;

/// Options of the REST API. The defaults are those of the configuration.
#[derive(Clone)]
pub struct RestOptions {
    /// Limits and timeouts of connections.
    pub server: ServerOptions,
    /// Decides who may do what.
    pub gate: Gate,
    /// Addresses of this replica at which everybody may change data, for the status.
    pub open_addresses: Vec<String>,
    /// Maximum size of a request body in bytes.
    pub max_body_size: usize,
    /// Maximum time from the head of a request to its response.
    pub request_timeout: Duration,
    /// Origins whose pages may call the API. `["*"]` allows all origins, an empty list none.
    pub cors_origins: Vec<String>,
}

impl Default for RestOptions {
    fn default() -> Self {
        Self {
            server: ServerOptions::named("rest"),
            gate: Gate::open(),
            open_addresses: Vec::new(),
            max_body_size: 4 << 20,
            request_timeout: Duration::from_secs(30),
            cors_origins: vec!["*".to_owned()],
        }
    }
}
