//! The requests with which a client sends a chunk to one node, and has that node forward it to the others.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use reqwest::{Body, Method, Response, Url};
use tokio::time::{Instant, sleep, timeout};
use zephyrfs_runtime::interfaces::Interfaces;
use zephyrfs_tls::Dialed;

use super::{NodeClient, NodeError, RECEIVED_BYTES};
use crate::ClientError;

/// Header of a `PUT` with the ids of the nodes that should get the chunk next. The response repeats it if the node tries that.
pub const FORWARD_TO: &str = "forward-to";

/// Header of the response to a probe, if the node forwards: the highest rate of a client that gains by it in bytes per second, or [`UNLIMITED`].
pub const FORWARD_RATE: &str = "forward-rate";

/// Value of [`FORWARD_RATE`] without a limit.
pub const UNLIMITED: &str = "unlimited";

/// Largest body of a probe, which the node sends back. That takes a second on a line of 1 Mbit/s.
pub const MAX_PROBE: usize = 64 << 10;

/// Interval at which a node is asked how much of a forwarded chunk it has.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Time after which that question counts as unanswered.
const POLL_TIMEOUT: Duration = Duration::from_secs(3);

/// The way in which the copies of a chunk reach their nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Forwarding {
    /// Nodes forward large chunks to each other while that is faster than the client's uplink.
    #[default]
    Auto,
    /// Nodes forward every chunk, however slow they are. The client sends only the copies that do not arrive.
    Always,
    /// The client sends each copy itself.
    Never,
}

impl FromStr for Forwarding {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "always" => Ok(Self::Always),
            "never" => Ok(Self::Never),
            _ => Err(ClientError::Invalid("use auto, always or never".to_owned())),
        }
    }
}

/// Returns the ids in a value of [`FORWARD_TO`].
pub fn listed_nodes(header: &str) -> impl Iterator<Item = String> {
    let ids = header.split(',').map(str::trim).filter(|id| !id.is_empty());
    ids.map(|id| percent_decode_str(id).decode_utf8_lossy().into_owned())
}

pub(super) fn list_nodes(ids: &[&str]) -> String {
    let encode = |id: &&str| utf8_percent_encode(id, NON_ALPHANUMERIC).to_string();
    ids.iter().map(encode).collect::<Vec<_>>().join(",")
}

/// A node's answer to a probe.
#[derive(Debug, Clone, Copy)]
#[doc(hidden)]
pub struct Probe {
    /// The connection has stayed on this machine or in its LAN.
    pub is_local: bool,
    /// Highest rate at which the node may forward, in bytes per second; `None` if it does not forward.
    pub rate: Option<u64>,
}

/// A node has stored a chunk.
#[derive(Debug)]
#[doc(hidden)]
pub struct Stored {
    pub receipt: Option<String>,
    /// With one, the coordinator does not know the copy yet.
    pub voucher: Option<String>,
    /// `None` unless the node forwards the chunk now.
    pub forwarding: Option<OpenForwarding>,
}

/// A node forwards a chunk only while its response is open, so dropping this stops it.
#[derive(Debug)]
#[doc(hidden)]
pub struct OpenForwarding(pub(super) Response);

impl OpenForwarding {
    /// Waits until the node has stopped, for any reason.
    #[doc(hidden)]
    pub async fn end(mut self) {
        if let Err(error) = self.0.chunk().await {
            tracing::debug!(%error, "The connection to a forwarding node has broken");
        }
    }
}

/// The fate of a forwarded copy, in the words of the node that should get it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum Arrival {
    Confirmed,
    /// It arrives too slowly, or not at all.
    Late,
    /// The forwarding has ended without it.
    Missing,
}

impl NodeClient {
    /// Sends `size` bytes to a node and back. The caller limits the time.
    #[doc(hidden)]
    pub async fn probe(&self, address: &str, chunk: &str, size: usize) -> Result<Probe, NodeError> {
        let mut request = self.request(Method::OPTIONS, address, chunk)?;
        request.builder = request.builder.body(vec![0; size]);
        // The upload follows on the same connection.
        request.is_large = true;
        let sent = Box::pin(request.send()).await;
        let mut response = sent.map_err(|error| NodeError::of_transport(address, &error))?;
        let dialed = response.extensions().get::<Dialed>();
        let dialed = dialed.and_then(|Dialed(address)| address.parse::<SocketAddr>().ok());
        let peer = response.remote_addr().or(dialed);
        let offer = response.headers().get(FORWARD_RATE);
        let rate = offer.and_then(|rate| match rate.to_str().ok()? {
            UNLIMITED => Some(u64::MAX),
            limit => limit.parse().ok(),
        });
        let mut echoed = 0;
        while echoed <= size {
            match response.chunk().await {
                Ok(Some(part)) => echoed += part.len(),
                Ok(None) => break,
                Err(error) => return Err(NodeError::of_transport(address, &error.into())),
            }
        }
        Ok(Probe {
            is_local: peer.is_some_and(|peer| is_private(peer.ip()) || shares_ipv6_subnet(peer.ip())),
            rate,
        })
    }

    /// Waits for a copy that another node forwards to this one. `due` returns the bytes that must have arrived at a time.
    /// `has_nothing` is true while the node answers that no byte has arrived.
    #[doc(hidden)]
    pub async fn await_forwarded(
        &self,
        address: &str,
        chunk: &str,
        size: u64,
        forwarding_ends: impl Future<Output = ()>,
        due: impl Fn(Instant) -> u64,
        has_nothing: &AtomicBool,
    ) -> Result<Arrival, NodeError> {
        let watch = self.watch(address, size);
        let keeps_pace = async {
            let mut known = 0;
            loop {
                sleep(POLL_INTERVAL).await;
                let expected = due(Instant::now());
                let asking = Box::pin(self.request(Method::HEAD, address, chunk)?.send());
                if let Ok(answer) = timeout(POLL_TIMEOUT, asking).await {
                    let response = answer.map_err(|error| NodeError::of_transport(address, &error))?;
                    if response.status().is_success() {
                        return Ok(true);
                    }
                    let received = response.headers().get(RECEIVED_BYTES);
                    let received = received.and_then(|text| text.to_str().ok()?.parse::<u64>().ok());
                    let received = received.unwrap_or(0).clamp(known, size);
                    watch.advance(received - known);
                    known = received;
                    has_nothing.store(known == 0, Ordering::Relaxed);
                }
                if known < expected {
                    return Ok::<_, NodeError>(false);
                }
            }
        };
        let may_have_arrived = tokio::select! {
            biased;
            () = forwarding_ends => true,
            kept = watch.run(keeps_pace) => kept.transpose()?.unwrap_or(false),
        };
        if !may_have_arrived {
            return Ok(Arrival::Late);
        }
        match self.confirm_sized(address, chunk, size).await {
            Ok(true) => Ok(Arrival::Confirmed),
            Err(error @ NodeError::Unreachable { .. }) => Err(error),
            Err(error) if error.retry_after().is_some() => Err(error),
            // The node may still take the chunk from the client.
            Ok(false) | Err(NodeError::Refused { .. }) => Ok(Arrival::Missing),
        }
    }

    /// Like [`Self::put`], for a storage node that forwards `size` bytes from its disk.
    ///
    /// # Errors
    /// [`NodeError`].
    #[doc(hidden)]
    pub async fn put_stream(
        &self,
        address: &str,
        chunk: &str,
        size: u64,
        content: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<(), NodeError> {
        let sending = self.put_body(
            address,
            chunk,
            size,
            Body::wrap_stream(content),
            super::Wanted::default(),
            &[],
        );
        sending.await.map(drop)
    }
}

/// Returns true if a node's address shows, without a connection, that it is on this machine or in a private network.
#[doc(hidden)]
pub fn is_local_address(address: &str) -> bool {
    let scheme = if address.contains("://") { "" } else { "http://" };
    let Ok(url) = Url::parse(&format!("{scheme}{address}")) else {
        return false;
    };
    let host = url.host_str().unwrap_or_default();
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(is_private)
}

fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.is_loopback() || ip.is_private() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

/// With IPv6, the machines of a LAN have public addresses.
fn shares_ipv6_subnet(ip: IpAddr) -> bool {
    let IpAddr::V6(ip) = ip else { return false };
    let own = Interfaces::current().ipv6;
    own.is_some_and(|own| own.segments()[..4] == ip.segments()[..4])
}

#[cfg(test)]
mod tests {
    use super::{is_local_address, list_nodes, listed_nodes};

    #[test]
    fn any_node_id_survives_the_header() {
        let ids = ["n1", "a,b", " ü%\n"];
        assert_eq!(listed_nodes(&list_nodes(&ids)).collect::<Vec<_>>(), ids);
    }

    #[test]
    fn only_loopback_and_private_addresses_are_local() {
        for address in [
            "127.0.0.1:1",
            "http://localhost:1",
            "https://[::1]:1/a/",
            "https://192.168.1.2",
        ] {
            assert!(is_local_address(address), "{address}");
        }
        for address in [
            "https://203.0.113.1:1",
            "node:1",
            "https://[2001:db8::1]",
            "100.64.0.1:1",
            "",
        ] {
            assert!(!is_local_address(address), "{address}");
        }
    }
}
