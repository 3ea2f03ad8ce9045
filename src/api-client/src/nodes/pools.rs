//! The pools of connections to a node.
//!
//! A connection that was idle may be dead, because a router has forgotten it or has a new address. A short timeout for
//! acknowledgements finds that out, but would also end a large upload to a node that reads slowly.

use std::time::Duration;

use reqwest::redirect::Policy;
use zephyrfs_tls::{ACK_TIMEOUT, ClientConfig};

use crate::ClientError;
use crate::transport::{Http, Resolver};

/// Two round trips on a line with a full queue. Readers and writers turn to other nodes long before it ends.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How a pool treats its connections.
#[derive(Debug, Clone, Copy)]
pub(super) struct Keeping {
    pub(super) idle_timeout: Duration,
    pub(super) max_idle: usize,
    pub(super) ack_timeout: Option<Duration>,
}

#[derive(Debug, Clone)]
pub(super) struct Pools {
    /// For the first attempt of a small request.
    pub(super) lasting: Http,
    /// For second attempts and large uploads. Its connections have just worked.
    pub(super) fresh: Http,
    /// Keeps no connection.
    single_use: Http,
}

impl Pools {
    pub(super) fn new(create: impl Fn(Keeping) -> Result<Http, ClientError>) -> Result<Self, ClientError> {
        Ok(Self {
            lasting: create(Keeping {
                idle_timeout: Duration::from_secs(90),
                max_idle: usize::MAX,
                ack_timeout: Some(ACK_TIMEOUT),
            })?,
            fresh: create(Keeping {
                idle_timeout: Duration::from_secs(1),
                max_idle: usize::MAX,
                ack_timeout: None,
            })?,
            single_use: create(Keeping {
                idle_timeout: Duration::from_secs(1),
                max_idle: 0,
                ack_timeout: None,
            })?,
        })
    }

    /// Opens a connection for each request from now on.
    pub(super) fn stop_reuse(&mut self) {
        self.lasting = self.single_use.clone();
        self.fresh = self.single_use.clone();
    }

    /// Connects to the host in the URL of each request.
    pub(super) fn by_host(user_agent: &str, tls: &ClientConfig) -> Result<Self, ClientError> {
        Self::new(|keeping| {
            let builder = reqwest::Client::builder()
                .tls_backend_preconfigured(tls.clone())
                .no_proxy()
                .redirect(Policy::none())
                .connect_timeout(CONNECT_TIMEOUT)
                .dns_resolver(Resolver(CONNECT_TIMEOUT))
                .pool_idle_timeout(keeping.idle_timeout)
                .pool_max_idle_per_host(keeping.max_idle)
                .user_agent(user_agent);
            #[cfg(target_os = "linux")]
            let builder = builder.tcp_user_timeout(keeping.ack_timeout);
            Ok(Http {
                client: builder.build().map_err(ClientError::HttpClient)?,
                transport: None,
            })
        })
    }
}
