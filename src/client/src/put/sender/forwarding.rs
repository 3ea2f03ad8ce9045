//! Sends a chunk to one of its nodes, which forwards it to the others.
//!
//! The word of that node counts for nothing: the client asks each of the others for its progress and its confirmation.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{Instant, sleep, timeout_at};
use zephyrfs_api_client::forwarding::{Arrival, MAX_PROBE, OpenForwarding};
use zephyrfs_api_client::{ClientError, Forwarding, NodeError};

use super::{OutgoingChunk, Round};
use crate::transfer::speeds::uplink::{Forwarder, LARGE_CHUNK, LineUse, Uplink};

/// Longest wait for the first answer to a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);

/// The other nodes get as much time again as the first one took, and this.
const PROBE_GRACE: Duration = Duration::from_millis(200);

/// Delay that a transfer may have before its rate is judged. Giving up wastes the uplink, so this allows for a busy machine.
const TOLERANCE: Duration = Duration::from_secs(2);

/// Interval at which an upload is compared with the rate of the line.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The time of a smaller chunk says too little about the rate of a node that has delivered it.
const MIN_JUDGED: u64 = 1 << 20;

/// Addresses by the id of their node.
type Nodes<'r> = BTreeMap<&'r str, &'r str>;

/// The nodes that share one upload of a chunk.
pub(super) struct Route<'r> {
    forwarder: Forwarder<'r>,
    address: &'r str,
    others: Nodes<'r>,
}

impl Route<'_> {
    pub(super) fn includes(&self, node: &str) -> bool {
        node == self.forwarder.node || self.others.contains_key(node)
    }
}

/// The result of a route. The client may still send the chunk to the nodes that this does not name.
#[derive(Default)]
pub(super) struct Forwarded<'r> {
    /// The nodes that have confirmed their copy, or have failed.
    pub(super) answers: Vec<(&'r str, Result<(), NodeError>)>,
    /// The nodes that are much slower than the others.
    pub(super) slow: Vec<&'r str>,
}

/// The pace at which the client would send the forwarded copies itself.
#[derive(Debug, Clone, Copy)]
struct Pace {
    start: Instant,
    duration: Duration,
    size: u64,
}

impl Pace {
    /// Returns the bytes that each node would have at a time.
    fn bytes_at(&self, time: Instant) -> u64 {
        let passed = time.saturating_duration_since(self.start);
        (passed.div_duration_f64(self.duration).min(1.0) * self.size as f64) as u64
    }
}

impl<'r> Round<'r> {
    const fn uplink(&self) -> &'r Uplink {
        &self.writer.transfer.files.speeds.uplink
    }

    /// Decides which of these nodes get a chunk from one of them; `None` if the client sends all copies.
    pub(super) async fn route(&self, chunk: &OutgoingChunk<'r>, usable: &Nodes<'r>) -> Option<Route<'r>> {
        let uplink = self.uplink();
        if !uplink.wants_forwarding(chunk.size) {
            return None;
        }
        let mut nodes = usable.clone();
        // The coordinator permits forwarding only to the nodes that it has assigned.
        nodes.retain(|node, _| chunk.targets.assigned.iter().any(|id| id == node));
        if let Some(route) = self.known_route(&mut nodes) {
            return Some(route);
        }
        // Probes by all the small chunks in transit would cost as much as their copies.
        let _probing = if chunk.size < LARGE_CHUNK && uplink.mode == Forwarding::Auto {
            let Ok(probing) = uplink.probing.try_lock() else {
                // Direct copies would fill the line, and delay the very probe that makes them needless.
                drop(uplink.probing.lock().await);
                return self.known_route(&mut nodes);
            };
            Some(probing)
        } else {
            None
        };
        self.probe(chunk, &nodes).await;
        self.known_route(&mut nodes)
    }

    /// Removes the local nodes, and chooses among the rest by their earlier probes.
    fn known_route(&self, nodes: &mut Nodes<'r>) -> Option<Route<'r>> {
        let uplink = self.uplink();
        nodes.retain(|node, address| !uplink.sends_directly_to(node, address));
        if nodes.len() < 2 {
            return None;
        }
        let suspects = &self.writer.transfer.suspects;
        let mut candidates: Vec<_> = nodes.keys().copied().collect();
        candidates.retain(|node| suspects.failure(node).is_none());
        let forwarder = uplink.choose(&candidates)?;
        let mut others = nodes.clone();
        Some(Route {
            address: others.remove(forwarder.node)?,
            forwarder,
            others,
        })
    }

    /// Has the unknown nodes race for a probe. One upload alone would not show whether the client or its node is slow.
    async fn probe(&self, chunk: &OutgoingChunk<'r>, nodes: &Nodes<'r>) {
        let uplink = self.uplink();
        let size = chunk.size.min(MAX_PROBE as u64) as usize;
        let began = Instant::now();
        let mut probes = FuturesUnordered::new();
        let mut silent = Vec::new();
        for (&node, &address) in nodes {
            if uplink.needs_probe(node) {
                silent.push(node);
                probes.push(async move {
                    let client = chunk.tickets.client(node);
                    (
                        node,
                        address,
                        client.probe(address, &chunk.name_on(node), size).await,
                    )
                });
            }
        }
        let mut remote = nodes.len();
        let mut deadline = began + PROBE_TIMEOUT;
        let mut has_offer = false;
        while remote >= 2 {
            let Ok(Some((node, address, result))) = timeout_at(deadline, probes.next()).await else {
                break;
            };
            silent.retain(|other| *other != node);
            // The upload meets the same error, and reports it.
            let answer = result.ok();
            uplink.record_probe(node, answer.map(|probe| (probe, began.elapsed())));
            if uplink.sends_directly_to(node, address) {
                remote -= 1;
            } else if let Some(probe) = answer {
                has_offer |= probe.rate.is_some();
                deadline = deadline.min(Instant::now() + began.elapsed() + PROBE_GRACE);
            }
        }
        // Otherwise the next chunk would wait for them again.
        if remote >= 2 && !has_offer {
            for node in silent {
                uplink.record_probe(node, None);
            }
        }
    }

    /// Sends a chunk along a route. The error is a local one.
    pub(super) async fn forward(
        &self,
        chunk: &OutgoingChunk<'r>,
        route: &Route<'r>,
    ) -> Result<Forwarded<'r>, ClientError> {
        let forwarder = &route.forwarder;
        let others: Vec<_> = route.others.keys().copied().collect();
        let mut result = Forwarded::default();
        let began = Instant::now();
        let line = (chunk.size >= LARGE_CHUNK).then(|| self.uplink().begin_upload());
        let sent = tokio::select! {
            biased;
            sent = self.put(chunk, forwarder.node, route.address, &others) => sent?,
            () = self.until_overdue(line.as_ref(), chunk.size * (others.len() as u64 + 1)) => {
                forwarder.record_failure();
                result.slow.push(forwarder.node);
                return Ok(result);
            }
        };
        let forwarding = match sent {
            Ok(forwarding) => forwarding,
            Err(error) => {
                result.answers.push((forwarder.node, Err(error)));
                return Ok(result);
            }
        };
        result.answers.push((forwarder.node, Ok(())));
        let upload_time = line.map_or_else(|| began.elapsed(), |line| line.finish(chunk.size));
        let own_time = upload_time * others.len() as u32;
        let is_limited = self.uplink().mode == Forwarding::Auto && forwarder.is_limited();
        if let Some(forwarding) = forwarding.filter(|_| !is_limited) {
            // The next chunk can use the uplink meanwhile.
            chunk.release_content().await;
            self.await_copies(chunk, route, forwarding, own_time, &mut result)
                .await;
        }
        Ok(result)
    }

    /// Returns once a large upload has taken longer than the line needs for these bytes.
    async fn until_overdue(&self, line: Option<&LineUse<'_>>, bytes: u64) {
        let is_judged = self.uplink().mode == Forwarding::Auto;
        let Some(line) = line.filter(|line| is_judged && line.time_for(bytes).is_some()) else {
            return pending().await;
        };
        let is_in_time = |expected: Duration| line.time() < expected.saturating_add(TOLERANCE);
        while line.time_for(bytes).is_none_or(is_in_time) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits for the forwarded copies, and judges the node. The client would need `own_time` to send them.
    async fn await_copies(
        &self,
        chunk: &OutgoingChunk<'r>,
        route: &Route<'r>,
        forwarding: OpenForwarding,
        own_time: Duration,
        result: &mut Forwarded<'r>,
    ) {
        let forwarder = &route.forwarder;
        let is_paced = self.uplink().mode == Forwarding::Auto;
        let began = Instant::now();
        let pace = Pace {
            start: began + forwarder.start_time() + TOLERANCE,
            duration: own_time,
            size: chunk.size,
        };
        let due = move |time: Instant| if is_paced { pace.bytes_at(time) } else { 0 };
        let end = forwarding.end().boxed().shared();
        let has_nothing: BTreeMap<_, _> = route
            .others
            .keys()
            .map(|node| (*node, AtomicBool::new(false)))
            .collect();
        let mut arrivals = FuturesUnordered::new();
        let mut late = Vec::new();
        for (&node, &address) in &route.others {
            let end = end.clone();
            let has_nothing = &has_nothing[node];
            late.push(node);
            arrivals.push(async move {
                let client = chunk.tickets.client(node);
                let name = chunk.name_on(node);
                (
                    node,
                    client
                        .await_forwarded(address, &name, chunk.size, end, due, has_nothing)
                        .await,
                )
            });
        }

        let mut first_took = None;
        let mut copies = 1;
        let mut has_missed = false;
        let mut deadline = None;
        loop {
            let next = match deadline {
                None => arrivals.next().await,
                Some(deadline) => timeout_at(deadline, arrivals.next()).await.unwrap_or_default(),
            };
            let Some((node, arrival)) = next else {
                break;
            };
            if !matches!(arrival, Ok(Arrival::Late)) {
                late.retain(|other| *other != node);
            }
            match arrival {
                Ok(Arrival::Confirmed) => {
                    result.answers.push((node, Ok(())));
                    first_took.get_or_insert(began.elapsed());
                    copies += 1;
                    if copies >= self.plan.copies {
                        deadline.get_or_insert(Instant::now() + began.elapsed().max(TOLERANCE));
                    }
                }
                Ok(Arrival::Late | Arrival::Missing) => has_missed = true,
                Err(error) => result.answers.push((node, Err(error))),
            }
        }

        let is_small = chunk.size < LARGE_CHUNK;
        if is_small && (has_missed || first_took.is_some()) {
            forwarder.record_small_chunk(first_took.is_some());
        }
        let Some(took) = first_took else {
            if has_missed && !is_small {
                forwarder.record_failure();
            }
            return;
        };
        // Another node has got its copy from the same source, so these are slow. But one without any byte may only be out of its reach.
        late.retain(|node| !has_nothing[node].load(Ordering::Relaxed));
        result.slow = late;
        if took <= own_time + forwarder.start_time() {
            forwarder.record_success();
        } else if is_paced && chunk.size >= MIN_JUDGED && result.slow.is_empty() {
            forwarder.record_failure();
        }
    }
}
