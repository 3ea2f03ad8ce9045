//! Connections to the nodes that have joined with an invitation. TLS proves the id of such a node, so any address will do.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tonic::body::Body;
use tower::service_fn;
use tower::util::BoxCloneSyncService;
use zephyrfs_proto::coordinator::IssueTicketsResponse;
use zephyrfs_runtime::errors::root_cause;
use zephyrfs_tls::{Connector, PeerStream, for_joined_node};

use super::dialer::Dialer;
use super::pools::{Keeping, Pools};
use crate::transport::Http;
use crate::{ClientError, Transport, TransportError};

/// Nodes whose connections are kept.
const MAX_NODES: usize = 1_024;

/// Nodes by the name in their certificate. They share no connections, because two nodes may have one address.
#[derive(Debug, Default)]
pub(super) struct JoinedNodes {
    roots: String,
    /// Time that the last request for tickets took. It shows how busy the caller's line is.
    pub(super) delay: Arc<Mutex<Duration>>,
    by_name: HashMap<String, (Arc<Dialer>, Pools)>,
}

impl JoinedNodes {
    /// Returns the connections to a node, which follow the addresses in `issued`. `builder` only builds the requests.
    pub(super) fn pools(
        &mut self,
        name: &str,
        issued: &IssueTicketsResponse,
        builder: &reqwest::Client,
    ) -> Result<Pools, ClientError> {
        if self.roots != issued.node_ca || self.by_name.len() >= MAX_NODES {
            self.roots.clone_from(&issued.node_ca);
            self.by_name.clear();
        }
        let listed = issued.joined_nodes.iter().find(|node| node.server_name == name);
        let mut listed = listed.cloned().unwrap_or_default();
        name.clone_into(&mut listed.server_name);
        if let Some((dialer, pools)) = self.by_name.get(name)
            && dialer.follow(&listed)
        {
            return Ok(pools.clone());
        }

        let connector = Connector::for_client(for_joined_node(&self.roots, name).map_err(ClientError::Tls)?);
        let dialer = Arc::new(Dialer::new(listed));
        let pools = Pools::new(|keeping| {
            Ok(Http {
                client: builder.clone(),
                transport: Some(Arc::new(Pool::new(
                    Arc::clone(&dialer),
                    connector.clone(),
                    keeping,
                    Arc::clone(&self.delay),
                ))),
            })
        })?;
        self.by_name.insert(name.to_owned(), (dialer, pools.clone()));
        Ok(pools)
    }
}

#[derive(Debug)]
struct Pool(Client<BoxCloneSyncService<Uri, TokioIo<PeerStream>, std::io::Error>, Body>);

impl Pool {
    fn new(dialer: Arc<Dialer>, connector: Connector, keeping: Keeping, delay: Arc<Mutex<Duration>>) -> Self {
        let connector = connector.with_ack_timeout(keeping.ack_timeout);
        let connect = service_fn(move |uri: Uri| {
            let dialer = Arc::clone(&dialer);
            let connector = connector.clone();
            let delay = *delay.lock();
            async move { dialer.connect(connector, &uri, delay).await.map(TokioIo::new) }.boxed()
        });
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_max_idle_per_host(keeping.max_idle)
            .pool_idle_timeout(keeping.idle_timeout);
        Self(builder.build(BoxCloneSyncService::new(connect)))
    }
}

impl Transport for Pool {
    fn send(
        &self,
        request: http::Request<Body>,
    ) -> BoxFuture<'static, Result<http::Response<Body>, TransportError>> {
        let sending = self.0.request(request).map(|result| match result {
            Ok(response) => Ok(response.map(Body::new)),
            Err(error) if error.is_connect() => Err(TransportError::NotSent(root_cause(&error))),
            Err(error) => Err(TransportError::NoResponse(root_cause(&error))),
        });
        sending.boxed()
    }
}
