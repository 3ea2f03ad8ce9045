//! Connections to other replicas.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tonic::codegen::http::Uri;
use zephyrfs_tls::{Connector, PeerStream};

/// Bounds memory. More than any cluster has members.
const MAX_NAMES: usize = 256;

/// Opens connections. Clones share their memory of names.
#[derive(Debug, Clone)]
pub(super) struct Dialer {
    connector: Connector,
    /// Names that were resolved to addresses. The certificates of replicas contain names, not addresses that change.
    names: Arc<Mutex<HashMap<String, String>>>,
}

impl Dialer {
    pub(super) fn new(connector: Connector) -> Self {
        Self {
            connector,
            names: Arc::default(),
        }
    }

    /// Records that `name` (`host:port`) was resolved to these addresses.
    pub(super) fn record_names(&self, name: &str, addresses: &[String]) {
        let mut names = self.names.lock();
        let host = name.rsplit_once(':').map_or(name, |(host, _)| host);
        if names.len() + addresses.len() > MAX_NAMES {
            names.clear();
        }
        names.extend(addresses.iter().map(|address| (address.clone(), host.to_owned())));
    }

    /// Connects to the host and port of `uri`.
    pub(super) async fn open(self, uri: Uri, timeout: Duration) -> io::Result<TokioIo<PeerStream>> {
        let address = uri.authority().map_or("", |authority| authority.as_str());
        let known = {
            let names = self.names.lock();
            names.get(address).cloned()
        };
        let host = known.as_deref().or(uri.host()).unwrap_or_default();
        let stream = self.connector.with_timeout(timeout).open(host, address).await?;
        Ok(TokioIo::new(stream))
    }
}
