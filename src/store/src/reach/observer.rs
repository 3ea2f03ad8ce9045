//! Finds out how a node looks from outside: asks the replicas, and tries its own ports at relays.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Uri;
use futures::future::join_all;
use tokio::time::{Instant, timeout};
use tonic::Status;
use zephyrfs_agent::{Links, SharedLinks};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::{Connector, Credentials, unverified};

use super::addresses::{Candidate, Check, Origin, Place};
use crate::USER_AGENT;

/// Round trips that the coordinator's handshake may take, and the range that it allows.
const CHECK_ROUND_TRIPS: u32 = 8;
const MIN_CHECK_TIME: Duration = Duration::from_secs(3);
const MAX_CHECK_TIME: Duration = Duration::from_secs(15);

/// What the replicas say about the node.
pub(super) struct Observation {
    pub(super) seen_ip: Option<IpAddr>,
    pub(super) public_ip: Option<IpAddr>,
    pub(super) relays: Vec<String>,
}

pub(super) struct Observer {
    links: SharedLinks,
    credentials: Credentials,
    /// The name by which relays find the node.
    server_name: String,
    /// A replica that sees the node's public IPv4 address, if the usual one does not.
    outsider: Option<Arc<Links>>,
    round_trip: Duration,
}

impl Observer {
    pub(super) const fn new(links: SharedLinks, credentials: Credentials, server_name: String) -> Self {
        Self {
            links,
            credentials,
            server_name,
            outsider: None,
            round_trip: Duration::ZERO,
        }
    }

    /// Returns the hosts of the replicas, ordered by name.
    pub(super) fn replica_hosts(&self) -> Vec<String> {
        let uris = self.links.get().coordinators.uris();
        let mut hosts: Vec<_> = uris.iter().filter_map(Uri::host).map(str::to_owned).collect();
        hosts.sort();
        hosts.dedup();
        hosts
    }

    pub(super) async fn observe(&mut self, before: &Place) -> Result<Observation, Status> {
        let links = self.links.get();
        let began = Instant::now();
        let request = wire::CheckAddressRequest::default();
        let seen = links
            .coordinators
            .call(request, async |mut client, request| {
                client.check_address(request).await
            })
            .await?;
        self.round_trip = began.elapsed();

        let mut public_ip: Option<IpAddr> = seen.public_ip.parse().ok();
        if public_ip.is_some_and(|ip| ip.is_ipv4()) {
            self.outsider = None;
        } else {
            // While the outsider is down, the node has not moved.
            let last = before
                .public_ip
                .filter(|ip| ip.is_ipv4() && before.seen_ip == seen.seen_ip.parse().ok());
            public_ip = self
                .find_outsider(&links.coordinators.uris())
                .await
                .or(last)
                .or(public_ip);
        }
        Ok(Observation {
            seen_ip: seen.seen_ip.parse().ok(),
            public_ip,
            relays: seen.relays,
        })
    }

    /// The usual replica may be in the node's own home, or its connection may have fallen back to IPv6.
    async fn find_outsider(&mut self, replicas: &[Uri]) -> Option<IpAddr> {
        if let Some(ip) = self.ask_outsider().await {
            return Some(ip);
        }
        let connect = |uri| Links::new(USER_AGENT, std::slice::from_ref(uri), &self.credentials);
        let each: Vec<Links> = replicas.iter().flat_map(connect).collect();
        let answers = join_all(each.iter().map(public_ipv4)).await;
        let found = each
            .into_iter()
            .zip(answers)
            .find_map(|(links, ip)| Some((Arc::new(links), ip?)));
        let (outsider, ip) = found.unzip();
        self.outsider = outsider;
        ip
    }

    /// Returns the public address if heartbeats do not show it.
    pub(super) async fn ask_outsider(&self) -> Option<IpAddr> {
        public_ipv4(self.outsider.as_ref()?).await
    }

    /// Has a handshake made at an address. One failure does not condemn an address that has worked.
    pub(super) async fn check(&self, candidate: &Candidate, before: Option<Check>) -> Check {
        let url = &candidate.url;
        let mut result = self.check_once(candidate).await;
        if matches!(result, Ok(Check::Failed)) && before.is_some_and(Check::works) {
            result = self.check_once(candidate).await;
        }
        result.unwrap_or_else(|error| {
            tracing::debug!(error = error.message(), url, "Cannot have an address checked");
            before.unwrap_or(Check::Untested)
        })
    }

    async fn check_once(&self, candidate: &Candidate) -> Result<Check, Status> {
        let uri: Uri = candidate.url.parse().unwrap_or_default();
        let host = uri.host().unwrap_or_default();
        let address = format!("{host}:{}", uri.port_u16().unwrap_or(443));
        let time = (self.round_trip * CHECK_ROUND_TRIPS).clamp(MIN_CHECK_TIME, MAX_CHECK_TIME);
        if let Origin::Relay(_) = candidate.origin {
            // The handshake crosses the node's line twice.
            return check_own_port(&self.server_name, &address, time * 2).await;
        }
        let request = wire::CheckAddressRequest {
            address,
            timeout_ms: time.as_millis() as u32,
        };
        let links = self.outsider.clone().unwrap_or_else(|| self.links.get());
        let checked = links
            .coordinators
            .call_slow(request, time, async |mut client, request| {
                client.check_address(request).await
            })
            .await?;
        Ok(match (checked.is_public, checked.is_reachable) {
            (true, _) => Check::Public,
            (false, true) => Check::Reached,
            (false, false) => Check::Failed,
        })
    }
}

/// Makes a handshake with this node through a relay, as a client would.
///
/// A replica is a poor witness for that. It often shares the relay's machine, where no firewall is in its way, or a home whose
/// router has no hairpin NAT.
async fn check_own_port(server_name: &str, address: &str, time: Duration) -> Result<Check, Status> {
    // The relay has just given the port to this node, and nothing is sent.
    let tls = unverified().map_err(|error| Status::internal(error.to_string()))?;
    let connector = Connector::for_client(tls)
        .with_timeout(time / 2)
        .preferring_ipv4();
    let opened = timeout(time, connector.open(server_name, address)).await;
    Ok(
        match opened.ok().and_then(Result::ok).map(|stream| stream.peer_ip()) {
            Some(Some(ip)) if is_public_ipv4(ip) => Check::Public,
            Some(_) => Check::Reached,
            None => Check::Failed,
        },
    )
}

fn is_public_ipv4(ip: IpAddr) -> bool {
    let IpAddr::V4(ip) = ip else { return false };
    let is_carrier_nat = matches!(ip.octets(), [100, 64..=127, ..]);
    !(ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_carrier_nat)
}

async fn public_ipv4(links: &Links) -> Option<IpAddr> {
    let request = wire::CheckAddressRequest::default();
    let seen = links
        .coordinators
        .call_once(request, async |mut client, request| {
            client.check_address(request).await
        })
        .await;
    let seen = seen.inspect_err(|error| {
        tracing::debug!(
            error = error.message(),
            "Cannot ask a replica for the public address"
        )
    });
    seen.ok()?.public_ip.parse().ok().filter(IpAddr::is_ipv4)
}
