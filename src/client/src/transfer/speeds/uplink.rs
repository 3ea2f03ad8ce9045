//! Measures the client's uplink and the nodes that forward, and decides from that which node, if any, forwards a chunk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use zephyrfs_api_client::Forwarding;
use zephyrfs_api_client::forwarding::{Probe, is_local_address};

use super::crowd::Crowd;
use super::time_at;

/// Smaller chunks take their time for round trips, and forwarding adds some. It pays only while they queue for the line.
pub(crate) const LARGE_CHUNK: u64 = 256 << 10;

/// The requests that confirm the copies of a smaller chunk would cost about as much as the copies.
const MIN_FORWARDED: u64 = 4 << 10;

/// Few homes have a faster uplink, so trying their nodes would only waste their traffic. In bytes per second.
const FAST_UPLINK: f64 = 6.25e6;

/// A node that returns a probe within this time is as good as in the LAN.
const LAN_PROBE: Duration = Duration::from_millis(10);

/// Time for which probes, rates and failures count.
const REMEMBER_FOR: Duration = Duration::from_mins(2);

/// After this many nodes in a row have forwarded too slowly, the others are taken to be no faster.
const MAX_FAILURES: u32 = 3;

/// A node is unfit once it has missed this many more small chunks than it has delivered. One hiccup can hit 16 of them.
const MAX_SMALL_MISSES: u32 = 24;

/// Clones share their measurements.
#[derive(Debug, Clone, Default)]
pub(crate) struct Uplink {
    pub(crate) mode: Forwarding,
    state: Arc<Mutex<State>>,
    /// Held while a small chunk probes its nodes.
    pub(crate) probing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, Default)]
struct State {
    /// The nodes that were probed, by id.
    nodes: BTreeMap<String, Peer>,
    /// Number of chunks that each node is receiving or forwarding for this client.
    turns: BTreeMap<String, u32>,
    clock: LineClock,
    crowd: Crowd,
    /// The highest recent rate in bytes per second. A lower one may be that of a node.
    rate: Option<(f64, Instant)>,
    /// Number of consecutive failures to forward, with the time of the last one.
    failures: Option<(u32, Instant)>,
}

#[derive(Debug, Clone, Copy)]
struct Peer {
    seen_at: Instant,
    is_local: bool,
    /// `None` if it does not forward, or has done so too slowly.
    offer: Option<Offer>,
    small_misses: u32,
}

#[derive(Debug, Clone, Copy)]
struct Offer {
    probe_time: Duration,
    /// The owner's limit in bytes per second.
    rate: u64,
}

/// Divides time among the running uploads, which share the line. So it shows the time that each would have needed alone.
#[derive(Debug, Default)]
struct LineClock {
    uploads: u32,
    time: Duration,
    read_at: Option<Instant>,
}

impl LineClock {
    fn read(&mut self) -> Duration {
        let now = Instant::now();
        if let Some(before) = self.read_at.replace(now) {
            self.time += (now - before) / self.uploads.max(1);
        }
        self.time
    }
}

impl State {
    fn forget_old(&mut self) {
        self.nodes.retain(|_, peer| peer.seen_at.elapsed() < REMEMBER_FOR);
        self.rate.take_if(|(_, at)| at.elapsed() >= REMEMBER_FOR);
        self.failures.take_if(|(_, at)| at.elapsed() >= REMEMBER_FOR);
    }

    fn is_faster_than(&self, rate: f64) -> bool {
        self.rate.is_some_and(|(own, _)| own > rate)
    }

    fn record_rate(&mut self, rate: f64) {
        if !self.is_faster_than(rate) {
            self.rate = Some((rate, Instant::now()));
        }
    }
}

impl Uplink {
    /// Returns true if a chunk of this size should be forwarded, provided that a node is fit for it.
    pub(crate) fn wants_forwarding(&self, size: u64) -> bool {
        if self.mode != Forwarding::Auto || size < MIN_FORWARDED {
            return self.mode == Forwarding::Always;
        }
        let mut state = self.state.lock();
        state.forget_old();
        if size < LARGE_CHUNK && !state.crowd.is_queued() {
            return false;
        }
        !state.is_faster_than(FAST_UPLINK) && state.failures.is_none_or(|(count, _)| count < MAX_FAILURES)
    }

    /// Returns true if a copy for this node is known not to cross the uplink.
    pub(crate) fn is_local(&self, node: &str, address: &str) -> bool {
        is_local_address(address)
            || self
                .state
                .lock()
                .nodes
                .get(node)
                .is_some_and(|peer| peer.is_local)
    }

    /// Returns true if the client sends this node its copy itself, even when it has the others forwarded.
    pub(crate) fn sends_directly_to(&self, node: &str, address: &str) -> bool {
        self.mode == Forwarding::Auto && self.is_local(node, address)
    }

    pub(crate) fn needs_probe(&self, node: &str) -> bool {
        !self.state.lock().nodes.contains_key(node)
    }

    /// Records the answer to a probe, with the time that it took; `None` if there was no answer.
    pub(crate) fn record_probe(&self, node: &str, answer: Option<(Probe, Duration)>) {
        let offer = answer.and_then(|(probe, probe_time)| {
            let rate = probe.rate?;
            Some(Offer { probe_time, rate })
        });
        let peer = Peer {
            seen_at: Instant::now(),
            is_local: answer.is_some_and(|(probe, time)| probe.is_local || time < LAN_PROBE),
            offer,
            small_misses: 0,
        };
        self.state.lock().nodes.insert(node.to_owned(), peer);
    }

    /// Chooses the node that forwards a chunk: of those with a quick probe, the one with the least work.
    pub(crate) fn choose<'n>(&self, nodes: &[&'n str]) -> Option<Forwarder<'n>> {
        let mut state = self.state.lock();
        state.forget_old();
        let offer_of = |node: &&'n str| {
            let offer = state.nodes.get(*node)?.offer?;
            let is_fit = self.mode == Forwarding::Always || !state.is_faster_than(offer.rate as f64);
            is_fit.then_some((*node, offer))
        };
        let mut offers: Vec<_> = nodes.iter().filter_map(offer_of).collect();
        let quickest = offers.iter().map(|(_, offer)| offer.probe_time).min()?;
        offers.retain(|(_, offer)| offer.probe_time <= quickest * 2);
        let (node, offer) = offers.into_iter().min_by_key(|(node, offer)| {
            let turns = state.turns.get(*node).copied().unwrap_or(0);
            (offer.rate != u64::MAX, turns, offer.probe_time)
        })?;
        *state.turns.entry(node.to_owned()).or_default() += 1;
        Some(Forwarder {
            uplink: self.clone(),
            node,
            offer,
        })
    }

    /// Notes that a large upload begins to use the line.
    pub(crate) fn begin_upload(&self) -> LineUse<'_> {
        let mut state = self.state.lock();
        let began = state.clock.read();
        state.clock.uploads += 1;
        LineUse {
            uplink: self,
            began,
            small_bytes_before: state.crowd.total_bytes,
        }
    }

    /// Notes that a small upload begins to use the line. It spends much of its time on round trips, so it has no share of the clock.
    pub(crate) fn begin_small_upload(&self) -> SmallUpload<'_> {
        self.state.lock().crowd.begin();
        SmallUpload {
            uplink: self,
            began: Instant::now(),
        }
    }
}

/// A running upload of a small chunk.
pub(crate) struct SmallUpload<'u> {
    uplink: &'u Uplink,
    began: Instant,
}

impl SmallUpload<'_> {
    /// Records that these bytes have arrived.
    pub(crate) fn finish(self, bytes: u64) {
        let mut state = self.uplink.state.lock();
        if let Some(rate) = state.crowd.record(bytes, self.began.elapsed()) {
            state.record_rate(rate);
        }
    }
}

impl Drop for SmallUpload<'_> {
    fn drop(&mut self) {
        self.uplink.state.lock().crowd.end();
    }
}

/// A running upload of a large chunk.
pub(crate) struct LineUse<'u> {
    uplink: &'u Uplink,
    began: Duration,
    small_bytes_before: u64,
}

impl LineUse<'_> {
    /// Returns the time that the line needs for these bytes and the small uploads so far; `None` if that is unknown.
    pub(crate) fn time_for(&self, bytes: u64) -> Option<Duration> {
        let state = self.uplink.state.lock();
        let small_bytes = state.crowd.total_bytes - self.small_bytes_before;
        state.rate.map(|(rate, _)| time_at(rate, bytes + small_bytes))
    }

    /// Returns the time that it would have taken so far with the line to itself.
    pub(crate) fn time(&self) -> Duration {
        self.uplink.state.lock().clock.read() - self.began
    }

    /// Records that these bytes have arrived, and returns their [time](Self::time).
    pub(crate) fn finish(self, bytes: u64) -> Duration {
        let time = self.time().max(Duration::from_micros(1));
        let rate = bytes as f64 / time.as_secs_f64();
        self.uplink.state.lock().record_rate(rate);
        time
    }
}

impl Drop for LineUse<'_> {
    fn drop(&mut self) {
        let clock = &mut self.uplink.state.lock().clock;
        clock.read();
        clock.uploads -= 1;
    }
}

/// The node that was chosen to forward one chunk.
#[derive(Debug)]
pub(crate) struct Forwarder<'n> {
    uplink: Uplink,
    pub(crate) node: &'n str,
    offer: Offer,
}

impl Forwarder<'_> {
    /// Returns an estimate of the time in which the node asks the coordinator, connects to the others, and gains speed.
    pub(crate) fn start_time(&self) -> Duration {
        self.offer.probe_time * 2
    }

    /// Returns true if the client has turned out to be faster than the owner's limit, or too fast for any forwarding.
    pub(crate) fn is_limited(&self) -> bool {
        self.uplink
            .state
            .lock()
            .is_faster_than(FAST_UPLINK.min(self.offer.rate as f64))
    }

    /// Records that the node was at least as fast as the client would have been.
    pub(crate) fn record_success(&self) {
        self.uplink.state.lock().failures = None;
    }

    /// Records if a small chunk has reached another node in time. Among thousands, some are late through no fault of this one.
    pub(crate) fn record_small_chunk(&self, has_arrived: bool) {
        let mut state = self.uplink.state.lock();
        let Some(peer) = state.nodes.get_mut(self.node) else {
            return;
        };
        peer.small_misses = if has_arrived {
            peer.small_misses.saturating_sub(1)
        } else {
            peer.small_misses.saturating_add(1)
        };
        let is_unfit = peer.small_misses >= MAX_SMALL_MISSES;
        drop(state);
        if is_unfit {
            self.record_failure();
        }
    }

    /// Records that the node was slower than the client. It forwards nothing for a while.
    pub(crate) fn record_failure(&self) {
        let mut state = self.uplink.state.lock();
        let Some(peer) = state.nodes.get_mut(self.node) else {
            return;
        };
        peer.seen_at = Instant::now();
        // All chunks that the node has at one time fail together.
        if peer.offer.take().is_some() {
            let count = state.failures.map_or(0, |(count, _)| count);
            state.failures = Some((count + 1, Instant::now()));
        }
    }
}

impl Drop for Forwarder<'_> {
    fn drop(&mut self) {
        let turns = &mut self.uplink.state.lock().turns;
        match turns.get_mut(self.node) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(turns.remove(self.node)),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::super::crowd::MAX_GAP;
    use super::{Duration, Forwarding, LARGE_CHUNK, Probe, REMEMBER_FOR, Uplink};

    const MB: u64 = 1_000_000;

    fn probe(uplink: &Uplink, node: &str, millis: u64, rate: Option<u64>) {
        let probe = Probe {
            is_local: false,
            rate,
        };
        uplink.record_probe(node, Some((probe, Duration::from_millis(millis))));
    }

    async fn upload(uplink: &Uplink, bytes: u64, millis: u64) -> Duration {
        let line = uplink.begin_upload();
        sleep(Duration::from_millis(millis)).await;
        line.finish(bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn quick_nodes_take_turns_unless_their_limit_is_below_the_uplink() {
        let uplink = Uplink::default();
        probe(&uplink, "a", 300, Some(u64::MAX));
        probe(&uplink, "b", 400, Some(u64::MAX));
        probe(&uplink, "slow", 1_200, Some(u64::MAX));
        probe(&uplink, "old", 100, None);
        probe(&uplink, "limited", 300, Some(MB / 2));
        let all = ["old", "slow", "limited", "a", "b", "unknown"];
        let chosen = [(); 3].map(|()| uplink.choose(&all).unwrap());
        assert_eq!(chosen.each_ref().map(|one| one.node), ["a", "b", "a"]);

        let limited = uplink.choose(&["limited", "old"]).unwrap();
        assert!(!limited.is_limited());
        upload(&uplink, MB, 1_000).await;
        assert!(limited.is_limited());
        assert!(uplink.choose(&["limited", "old"]).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn small_chunks_are_forwarded_only_while_they_queue_for_a_slow_line() {
        // The size of 40 uploads, the time that they take together, and the result.
        for (size, millis, expected) in [(20_000, 600, true), (20_000, 100, false), (200_000, 100, false)] {
            let uplink = Uplink::default();
            let running = uplink.begin_small_upload();
            for _ in 0..10 {
                let uploads = [(); 40].map(|()| uplink.begin_small_upload());
                sleep(Duration::from_millis(millis)).await;
                for upload in uploads {
                    upload.finish(size);
                }
            }
            assert_eq!(uplink.wants_forwarding(size), expected, "{size} in {millis}");
            assert!(!uplink.wants_forwarding(1_000));
            drop(running);
            sleep(Duration::from_secs(2)).await;
            assert_eq!(uplink.wants_forwarding(size), expected, "between two bursts");
            sleep(MAX_GAP).await;
            assert!(!uplink.wants_forwarding(size));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn small_chunks_stay_forwarded_while_their_copies_would_fill_the_line() {
        for (uploads, expected) in [(2, true), (1, false)] {
            let uplink = Uplink::default();
            let burst = async |count: usize, millis: u64| {
                let running: Vec<_> = (0..count).map(|_| uplink.begin_small_upload()).collect();
                sleep(Duration::from_millis(millis)).await;
                for upload in running {
                    upload.finish(20_000);
                }
            };
            // The line carries about 13 uploads in a second.
            burst(8, 600).await;
            for _ in 0..400 {
                burst(uploads, 250).await;
            }
            assert_eq!(uplink.wants_forwarding(20_000), expected, "{uploads}");
        }
    }

    #[tokio::test]
    async fn node_stays_fit_after_hiccups_but_not_if_most_small_chunks_are_late() {
        let uplink = Uplink::default();
        probe(&uplink, "a", 300, Some(u64::MAX));
        let forwarder = uplink.choose(&["a"]).unwrap();
        for has_arrived in [false, true, false] {
            for _ in 0..16 {
                forwarder.record_small_chunk(has_arrived);
            }
            assert!(uplink.choose(&["a"]).is_some());
        }
        for _ in 0..16 {
            forwarder.record_small_chunk(false);
        }
        assert!(uplink.choose(&["a"]).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn forwarding_pauses_after_slow_nodes_and_on_a_fast_uplink() {
        let mut uplink = Uplink::default();
        assert!(!uplink.wants_forwarding(LARGE_CHUNK - 1));
        for node in ["a", "b", "c"] {
            assert!(uplink.wants_forwarding(MB));
            probe(&uplink, node, 300, Some(u64::MAX));
            uplink.choose(&[node]).unwrap().record_failure();
            assert!(uplink.choose(&[node]).is_none());
        }
        assert!(!uplink.wants_forwarding(MB));
        sleep(REMEMBER_FOR).await;
        assert!(uplink.wants_forwarding(MB) && uplink.needs_probe("a"));

        // Only their sum is fast.
        probe(&uplink, "a", 300, Some(u64::MAX));
        let running = uplink.choose(&["a"]).unwrap();
        let times = tokio::join!(upload(&uplink, 4 * MB, 1_000), upload(&uplink, 4 * MB, 1_000));
        assert!(running.is_limited());
        assert_eq!(times, (Duration::from_millis(500), Duration::from_millis(500)));
        assert!(!uplink.wants_forwarding(MB));
        uplink.mode = Forwarding::Always;
        assert!(uplink.wants_forwarding(1));
    }
}
