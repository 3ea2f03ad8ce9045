//! Simulated network with latency and broken links.
//!
//! Connections behave like TCP. Data sent over a broken link arrives when the link is restored, unless one end has
//! closed the connection by then. A host without power does not respond. A host whose process ended resets connections
//! at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::tests::runtime::{Preemption, SimInstant, SimRuntime};
use async_trait::async_trait;
use openraft::type_config::AsyncRuntime;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::link::Link;
use super::uplinks::Uplinks;
use crate::peers::{ConnectionPurpose, PeerError, PeerService, Transport};
use crate::tests::process::Process;

/// Polling interval of connections over a broken link.
const POLL_INTERVAL: Duration = Duration::from_millis(15);

/// Protocol overhead of a message in bytes.
const FRAME: u64 = 120;

/// Connections share an uplink in units of this many bytes.
const PIECE: u64 = 4 << 10;

/// Socket send buffer. Keepalive frames overtake only data that is not in it yet.
const SEND_BUFFER: u64 = 16 << 10;

/// The network. Each host has a name and runs at most one process.
pub(super) struct Network(Mutex<Inner>);

struct Inner {
    random: SmallRng,
    endpoints: BTreeMap<String, Endpoint>,
    /// Broken links as pairs of sender and receiver.
    cuts: BTreeSet<(String, String)>,
    /// Hosts that cannot connect to others, as pairs of client and server.
    blocked: BTreeSet<(String, String)>,
    powered_off: BTreeSet<String>,
    /// Host names by addresses that are not in use any more.
    former_addresses: BTreeMap<String, String>,
    /// Addresses by DNS name.
    names: BTreeMap<String, Vec<String>>,
    /// Hosts at which the replies to their log entries wait.
    held_replies: BTreeSet<String>,
    /// Preemptions of the tasks that send log entries, by sender and receiver.
    preemptions: BTreeMap<(String, String), Preemption>,
    uplinks: Uplinks,
    /// Added to the delay of every message.
    latency: Duration,
}

/// A process that listens at an address.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) host: String,
    pub(super) process: Arc<Process>,
    pub(super) service: Arc<dyn PeerService>,
}

impl Network {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Inner {
            random: SmallRng::seed_from_u64(seed),
            endpoints: BTreeMap::new(),
            cuts: BTreeSet::new(),
            blocked: BTreeSet::new(),
            powered_off: BTreeSet::new(),
            former_addresses: BTreeMap::new(),
            names: BTreeMap::new(),
            held_replies: BTreeSet::new(),
            preemptions: BTreeMap::new(),
            uplinks: Uplinks::default(),
            latency: Duration::ZERO,
        })))
    }

    pub(super) fn listen(&self, address: &str, endpoint: Endpoint) {
        self.inner().endpoints.insert(address.to_owned(), endpoint);
    }

    /// Sets the addresses to which a name resolves.
    pub(super) fn set_name(&self, name: &str, addresses: &[&str]) {
        let addresses = addresses.iter().map(ToString::to_string).collect();
        self.inner().names.insert(name.to_owned(), addresses);
    }

    /// Lets a host respond again.
    pub(super) fn power_on(&self, host: &str) {
        self.inner().powered_off.remove(host);
    }

    /// Addresses in use.
    fn addresses(&self) -> Vec<String> {
        self.inner().endpoints.keys().cloned().collect()
    }

    /// Stops listening at all addresses of a host. If it is `powered_off`, connection attempts time out instead of
    /// failing at once.
    pub(super) fn stop_listening(&self, host: &str, powered_off: bool) {
        let mut inner = self.inner();
        let inner = &mut *inner;
        inner.endpoints.retain(|address, endpoint| {
            if endpoint.host != host {
                return true;
            }
            inner.former_addresses.insert(address.clone(), host.to_owned());
            false
        });
        if powered_off {
            inner.powered_off.insert(host.to_owned());
        }
    }

    /// Breaks the link from one host to another. The opposite direction still works.
    pub(super) fn cut(&self, from: &str, to: &str) {
        self.inner().cuts.insert((from.to_owned(), to.to_owned()));
    }

    /// Makes a host refuse new connections of another one.
    pub(super) fn block(&self, client: &str, server: &str) {
        self.inner()
            .blocked
            .insert((client.to_owned(), server.to_owned()));
    }

    pub(super) fn restore(&self, from: &str, to: &str) {
        self.inner().cuts.remove(&(from.to_owned(), to.to_owned()));
    }

    pub(super) fn restore_all(&self) {
        let mut inner = self.inner();
        inner.cuts.clear();
        inner.blocked.clear();
        inner.held_replies.clear();
        inner.preemptions.clear();
    }

    /// Keeps the replies to a host's log entries from its process. Those that have reached the host survive a partition.
    pub(super) fn hold_replies(&self, host: &str) {
        self.inner().held_replies.insert(host.to_owned());
    }

    pub(super) fn release_replies(&self, host: &str) {
        self.inner().held_replies.remove(host);
    }

    pub(super) fn holds_replies(&self, host: &str) -> bool {
        self.inner().held_replies.contains(host)
    }

    /// Preempts the task that sends log entries from one host to another, while it builds a request.
    pub(super) fn preempt_entries(&self, from: &str, to: &str, preemption: &Preemption) {
        let link = (from.to_owned(), to.to_owned());
        self.inner().preemptions.insert(link, preemption.clone());
    }

    /// Returns the preemption for the log entries that a host sends to an address.
    pub(super) fn preemption(&self, from: &str, address: &str) -> Option<Preemption> {
        let inner = self.inner();
        let to = &inner.endpoints.get(address)?.host;
        inner.preemptions.get(&(from.to_owned(), to.clone())).cloned()
    }

    /// Limits the upload of a host to bytes per second; `None` removes the limit.
    pub(super) fn throttle(&self, host: &str, rate: Option<u64>) {
        self.inner().uplinks.limit(host, rate);
    }

    /// Transmits a message over the uplink of a host. `unsent` counts the remaining bytes of the connection.
    pub(super) async fn transmit(&self, from: &str, bytes: usize, unsent: &AtomicU64) {
        let mut left = (bytes as u64).saturating_add(FRAME);
        unsent.fetch_add(left, Ordering::Relaxed);
        while left > 0 {
            let piece = left.min(PIECE);
            let sent = self.inner().uplinks.send(from, piece);
            if let Some(at) = sent {
                SimRuntime::sleep_until(at).await;
            }
            unsent.fetch_sub(piece, Ordering::Relaxed);
            left -= piece;
        }
    }

    pub(super) fn find(&self, client: &str, address: &str) -> Lookup {
        let inner = self.inner();
        let is_blocked = |endpoint: &Endpoint| {
            inner
                .blocked
                .contains(&(client.to_owned(), endpoint.host.clone()))
        };
        match (inner.endpoints.get(address), inner.former_addresses.get(address)) {
            (Some(endpoint), _) if is_blocked(endpoint) => Lookup::Refused,
            (Some(endpoint), _) => Lookup::Listening(endpoint.clone()),
            (None, Some(host)) if inner.powered_off.contains(host) => Lookup::NoResponse,
            (None, _) => Lookup::Refused,
        }
    }

    pub(super) fn is_cut(&self, from: &str, to: &str) -> bool {
        let inner = self.inner();
        inner.powered_off.contains(from)
            || inner.powered_off.contains(to)
            || inner.cuts.contains(&(from.to_owned(), to.to_owned()))
    }

    /// Makes the round trips between all hosts this much longer.
    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        self.inner().latency = round_trip / 2;
    }

    /// Random latency: usually about a millisecond, occasionally much longer.
    pub(super) fn delay(&self) -> Duration {
        let Inner { random, latency, .. } = &mut *self.inner();
        let micros = if random.random_bool(0.01) {
            random.random_range(5_000..60_000)
        } else {
            random.random_range(50..2_000)
        };
        *latency + Duration::from_micros(micros)
    }

    /// Waits until a message arrives that is due at `at`, or later if the link is broken.
    pub(super) async fn deliver(&self, from: &str, to: &str, at: SimInstant) {
        SimRuntime::sleep_until(at).await;
        while self.is_cut(from, to) {
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until a connection was silent for `timeout`. Keepalive frames queue behind unsent data.
    pub(super) async fn keepalive_timeout(
        &self,
        from: &str,
        to: &str,
        process: &Process,
        unsent: &AtomicU64,
        timeout: Duration,
    ) {
        let mut since = None;
        loop {
            let lag = {
                let uplinks = &self.inner().uplinks;
                let buffered = unsent.load(Ordering::Relaxed).min(SEND_BUFFER);
                uplinks.lag(from, buffered) + uplinks.lag(to, 0)
            };
            let is_silent =
                self.is_cut(from, to) || self.is_cut(to, from) || process.is_halted() || lag > timeout;
            let now = now();
            match since {
                _ if !is_silent => since = None,
                None => since = Some(now),
                Some(since) if now >= since + timeout => return,
                Some(_) => {}
            }
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

/// Result of connecting to an address.
pub(super) enum Lookup {
    Listening(Endpoint),
    /// No process listens there.
    Refused,
    /// The host has no power.
    NoResponse,
}

pub(super) fn now() -> SimInstant {
    <SimInstant as openraft::Instant>::now()
}

/// Host name that resolves to the addresses of all running replicas.
pub(super) const ALL_REPLICAS: &str = "all-replicas:8092";

/// The network as seen by a process.
pub(super) struct SimulatedTransport {
    pub(super) network: Arc<Network>,
    pub(super) host: String,
    pub(super) process: Arc<Process>,
}

#[async_trait]
impl Transport for SimulatedTransport {
    fn reach(&self, address: &str, _lane: ConnectionPurpose, timeout: Duration) -> Arc<dyn PeerService> {
        Arc::new(Link {
            network: Arc::clone(&self.network),
            host: self.host.clone(),
            process: Arc::clone(&self.process),
            address: address.to_owned(),
            timeout,
            is_connected: Arc::default(),
            unsent: Arc::default(),
        })
    }

    async fn resolve(&self, name: &str) -> Result<Vec<String>, PeerError> {
        // Like the DNS name of a headless service: only running replicas are listed.
        if name == ALL_REPLICAS {
            return Ok(self.network.addresses());
        }
        let found = self.network.inner().names.get(name).cloned();
        found.ok_or_else(|| PeerError::Unreachable(format!("cannot resolve {name}")))
    }
}
