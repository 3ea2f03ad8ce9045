//! Keeps callers with public addresses away from the port for replicas while it accepts connections without TLS.
//!
//! A caller at that port can join the cluster and read all its data, whatever `auth.mode` is.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::ready;
use futures::{Stream, StreamExt as _};
use tokio::sync::Mutex;
use tonic::transport::server::Connected as _;
use zephyrfs_core::Engine;
use zephyrfs_runtime::networks::{Networks, is_nearby};
use zephyrfs_runtime::{Throttle, clock};

use super::outsiders::Names;
use crate::connections::Connection;

/// Minimum time between two lookups of a name. It is short, because a restarted replica may have a new address.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(2);

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Admits private and trusted addresses, and those of the configured peers and of the cluster's members.
pub struct PeerAdmission {
    trusted: Networks,
    /// `host:port` of each configured peer.
    peers: Vec<String>,
    names: Mutex<Names>,
    log_throttle: Throttle,
}

impl PeerAdmission {
    /// `peers` have the form `host:port`.
    pub fn new(trusted: Networks, peers: Vec<String>) -> Self {
        Self {
            trusted,
            peers,
            names: Mutex::default(),
            log_throttle: Throttle::new(LOG_INTERVAL),
        }
    }

    /// Closes the connections that are not admitted. One that waits for a lookup does not delay the others.
    pub fn filter(
        self,
        connections: impl Stream<Item = io::Result<Connection>> + Send,
        engine: Arc<dyn Engine>,
    ) -> impl Stream<Item = io::Result<Connection>> + Send {
        let admission = Arc::new(self);
        let check = move |connection: io::Result<Connection>| {
            let admission = Arc::clone(&admission);
            let members = engine.status().members.into_iter();
            let members: Vec<String> = members.map(|member| member.address).collect();
            async move {
                let sender = match &connection {
                    Ok(open) => open.connect_info().address?,
                    Err(_) => return Some(connection),
                };
                admission
                    .admits(sender.ip(), &members)
                    .await
                    .then_some(connection)
            }
        };
        // The listener limits the number of open connections.
        connections
            .map(check)
            .buffer_unordered(usize::MAX)
            .filter_map(ready)
    }

    async fn admits(&self, address: IpAddr, members: &[String]) -> bool {
        let address = address.to_canonical();
        if is_nearby(address) || self.trusted.contains(address) {
            return true;
        }
        let hosts: Vec<String> = self
            .peers
            .iter()
            .chain(members)
            .map(|peer| host_of(peer))
            .collect();
        let is_replica = |names: &Names| {
            hosts
                .iter()
                .any(|host| names.addresses_of(host).contains(&address))
        };
        let mut names = self.names.lock().await;
        if is_replica(&names) {
            return true;
        }
        names.resolve(&hosts, LOOKUP_INTERVAL).await;
        let is_admitted = is_replica(&names);
        if !is_admitted && self.log_throttle.allows(clock::now()) {
            tracing::warn!(
                %address,
                "Refused a public address at the port for replicas; if it is a replica's, add it to cluster.peers or auth.trusted_networks"
            );
        }
        is_admitted
    }
}

fn host_of(peer: &str) -> String {
    let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host);
    host.trim_matches(['[', ']']).to_owned()
}

#[cfg(test)]
mod tests {
    use zephyrfs_runtime::networks::Networks;

    use super::PeerAdmission;

    #[tokio::test]
    async fn public_address_must_be_trusted_or_belong_to_a_replica() {
        let trusted = Networks::parse(&["203.0.113.1".to_owned()]).unwrap();
        let admission = PeerAdmission::new(trusted, vec!["203.0.113.2:8092".to_owned()]);
        let members = ["[2001:db8::3]:8092".to_owned()];
        for (address, is_admitted) in [
            ("10.1.2.3", true),
            ("203.0.113.1", true),
            ("::ffff:203.0.113.2", true),
            ("2001:db8::3", true),
            ("203.0.113.4", false),
            ("2001:db8::4", false),
        ] {
            let answer = admission.admits(address.parse().unwrap(), &members).await;
            assert_eq!(answer, is_admitted, "{address}");
        }
    }
}
