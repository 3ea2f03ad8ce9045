//! How fast each node has sent lately, and how much it still has to send. Readers choose their nodes by that.
//! Writers use the measurements in [`uplink`].

mod crowd;
pub(crate) mod limit;
pub(crate) mod uplink;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Smaller transfers show the round trip rather than the rate.
const MIN_MEASURED: u64 = 256 << 10;

/// A node that has not sent that much within this time has shown its rate too.
const MIN_TIME: Duration = Duration::from_millis(500);

/// Earlier measurements fade once a node has been sending for this long.
const WINDOW: Duration = Duration::from_secs(4);

/// Time after which a slow node gets another chance.
const REMEMBER_FOR: Duration = Duration::from_mins(5);

/// Rates that differ by less than this factor count as equal, so that noise does not send all requests to one node.
const SIMILAR: f64 = 2.0;

/// A node that is this many times slower than another one is avoided, even if it is nearer.
const MUCH_SLOWER: f64 = 4.0;

/// The measurements of all nodes, by id, and those of the own line. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Speeds {
    meters: Arc<Mutex<BTreeMap<String, Meter>>>,
    pub(crate) uplink: uplink::Uplink,
    pub(crate) limit: limit::RateLimit,
}

/// All transfers from one node share its line, so they are measured together.
#[derive(Debug)]
struct Meter {
    /// Bytes that were requested, and have not arrived yet.
    backlog: u64,
    /// Number of measured transfers that have begun.
    sending: u32,
    /// Bytes that have arrived, and the time in which the node was sending.
    bytes: f64,
    busy: Duration,
    updated_at: Instant,
}

impl Meter {
    fn new() -> Self {
        Self {
            backlog: 0,
            sending: 0,
            bytes: 0.0,
            busy: Duration::ZERO,
            updated_at: Instant::now(),
        }
    }

    /// Accounts for the time since the last event.
    fn advance(&mut self) {
        let passed = self.updated_at.elapsed();
        self.updated_at += passed;
        if self.sending > 0 {
            self.busy += passed;
        } else if passed > REMEMBER_FOR {
            self.bytes = 0.0;
            self.busy = Duration::ZERO;
        }
        if self.busy > WINDOW {
            self.bytes *= WINDOW.div_duration_f64(self.busy);
            self.busy = WINDOW;
        }
    }

    fn outlook(&self) -> Outlook {
        let passed = self.updated_at.elapsed();
        let busy = if self.sending > 0 {
            self.busy + passed
        } else {
            self.busy
        };
        let is_measured = self.bytes >= MIN_MEASURED as f64 || busy >= MIN_TIME;
        let is_recent = self.sending > 0 || passed <= REMEMBER_FOR;
        let rate = self.bytes.max(1.0) / busy.as_secs_f64().max(1e-6);
        Outlook {
            backlog: self.backlog,
            rate: (is_measured && is_recent).then_some(rate),
        }
    }
}

/// What a further request can expect of a node.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Outlook {
    backlog: u64,
    /// Bytes per second; `None` if it is unknown.
    rate: Option<f64>,
}

impl Outlook {
    /// Returns the time until these bytes have arrived; `None` if it is unknown.
    pub(crate) fn time_for(self, bytes: u64) -> Option<Duration> {
        Some(time_at(self.rate?, self.backlog + bytes))
    }

    /// Returns the outlook of a node whose owner may have limited its rate.
    pub(crate) fn limited_to(self, declared: Option<u64>) -> Self {
        let rates = self.rate.into_iter().chain(declared.map(|rate| rate as f64));
        Self {
            rate: rates.reduce(f64::min),
            ..self
        }
    }

    /// Returns true if nothing is known about the node, and no running transfer will change that.
    pub(crate) const fn is_untried(self) -> bool {
        self.rate.is_none() && self.backlog == 0
    }
}

/// Returns the time that some bytes take at a rate in bytes per second.
pub(crate) fn time_at(rate: f64, bytes: u64) -> Duration {
    Duration::try_from_secs_f64(bytes as f64 / rate).unwrap_or(Duration::MAX)
}

/// A node compared with the other holders of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Prospect {
    pub(crate) is_much_slower: bool,
    /// Only its order among the holders has a meaning.
    pub(crate) wait: Duration,
}

impl Speeds {
    pub(crate) fn outlook(&self, node: &str) -> Outlook {
        self.meters
            .lock()
            .get(node)
            .map(Meter::outlook)
            .unwrap_or_default()
    }

    /// Compares nodes that could send these bytes. One that was not measured yet is taken to be as fast as the best.
    pub(crate) fn compare<'n>(&self, nodes: impl Iterator<Item = &'n str>, bytes: u64) -> Vec<Prospect> {
        let outlooks: Vec<_> = nodes.map(|node| self.outlook(node)).collect();
        let rates = outlooks.iter().filter_map(|outlook| outlook.rate);
        let best = rates.fold(1.0, f64::max);
        let prospect = |outlook: &Outlook| {
            let rate = outlook.rate.filter(|rate| rate * SIMILAR < best).unwrap_or(best);
            Prospect {
                is_much_slower: rate * MUCH_SLOWER < best,
                wait: time_at(rate, outlook.backlog + bytes),
            }
        };
        outlooks.iter().map(prospect).collect()
    }

    /// Returns for each node whether it is much slower than the `needed` quickest ones. Each comes with its declared rate.
    /// One that was not measured yet is taken to be as fast as the best, within its limit.
    pub(crate) fn much_slower(&self, nodes: &[(&str, Option<u64>)], needed: usize) -> Vec<bool> {
        let measured: Vec<_> = nodes.iter().map(|(node, _)| self.outlook(node).rate).collect();
        let unlimited = measured
            .iter()
            .zip(nodes)
            .filter(|(_, (_, declared))| declared.is_none());
        let best = unlimited.filter_map(|(rate, _)| *rate).reduce(f64::max);
        let mut rates = Vec::new();
        for (rate, (_, declared)) in measured.iter().zip(nodes) {
            let limit = declared.map_or(f64::INFINITY, |rate| rate as f64);
            rates.push(rate.or(best).unwrap_or(f64::INFINITY).min(limit));
        }
        let mut descending = rates.clone();
        descending.sort_by(|one, other| other.total_cmp(one));
        let pace = descending
            .into_iter()
            .take(needed)
            .next_back()
            .unwrap_or_default();
        rates.iter().map(|rate| rate * MUCH_SLOWER < pace).collect()
    }

    /// Notes that a node is asked for these bytes.
    pub(crate) fn request(&self, node: &str, bytes: u64) -> Load {
        let mut meters = self.meters.lock();
        meters.entry(node.to_owned()).or_insert_with(Meter::new).backlog += bytes;
        Load {
            speeds: self.clone(),
            node: node.to_owned(),
            remaining: bytes,
            is_measured: false,
        }
    }
}

/// The share of one transfer in its node's backlog. Dropping it ends the transfer.
#[derive(Debug)]
pub(crate) struct Load {
    speeds: Speeds,
    node: String,
    remaining: u64,
    is_measured: bool,
}

impl Load {
    pub(crate) const fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Notes that the response has begun, and has this many bytes.
    pub(crate) fn begin(&mut self, bytes: u64) {
        let requested = std::mem::replace(&mut self.remaining, bytes);
        self.is_measured = bytes >= MIN_MEASURED;
        self.change(|meter| {
            meter.backlog = meter.backlog - requested + bytes;
            meter.sending += u32::from(self.is_measured);
        });
    }

    /// Notes bytes that have arrived.
    pub(crate) fn add(&mut self, bytes: u64) {
        let bytes = bytes.min(self.remaining);
        self.remaining -= bytes;
        self.change(|meter| {
            meter.backlog -= bytes;
            if meter.sending > 0 {
                meter.bytes += bytes as f64;
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Meter)) {
        if let Some(meter) = self.speeds.meters.lock().get_mut(&self.node) {
            // Small transfers must not keep an old measurement alive.
            if self.is_measured {
                meter.advance();
            }
            change(meter);
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.change(|meter| {
            meter.backlog -= self.remaining;
            meter.sending -= u32::from(self.is_measured);
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::{Duration, REMEMBER_FOR, Speeds};

    const MB: u64 = 1_000_000;

    async fn transfer(speeds: &Speeds, node: &str, bytes: u64, millis: u64) {
        let mut load = speeds.request(node, bytes);
        load.begin(bytes);
        sleep(Duration::from_millis(millis)).await;
        load.add(bytes);
    }

    /// Returns the nodes with the shortest wait for a megabyte.
    fn best<'n>(speeds: &Speeds, nodes: &[&'n str]) -> Vec<&'n str> {
        let prospects = speeds.compare(nodes.iter().copied(), MB);
        let shortest = prospects.iter().map(|prospect| prospect.wait).min().unwrap();
        let ranked = nodes.iter().zip(prospects);
        ranked
            .filter(|(_, prospect)| prospect.wait == shortest)
            .map(|(node, _)| *node)
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn slow_node_is_avoided_until_the_others_are_busy_or_it_is_forgotten() {
        let speeds = Speeds::default();
        transfer(&speeds, "fast", MB, 100).await;
        transfer(&speeds, "similar", MB, 150).await;
        transfer(&speeds, "slow", MB, 300).await;
        assert_eq!(
            best(&speeds, &["fast", "similar", "slow", "new"]),
            ["fast", "similar", "new"]
        );

        let load = speeds.request("fast", 4 * MB);
        assert_eq!(best(&speeds, &["fast", "slow"]), ["slow"]);
        drop(load);
        assert_eq!(best(&speeds, &["fast", "slow"]), ["fast"]);

        sleep(REMEMBER_FOR / 2).await;
        transfer(&speeds, "slow", 100, 1).await;
        sleep(REMEMBER_FOR / 2 + Duration::from_secs(1)).await;
        assert!(speeds.outlook("slow").is_untried());
    }

    #[tokio::test(start_paused = true)]
    async fn declared_or_measured_rate_is_compared_with_that_of_the_needed_nodes() {
        let speeds = Speeds::default();
        let nodes = [
            ("free", None),
            ("home", Some(MB)),
            ("twin", Some(MB)),
            ("modem", Some(32_000)),
        ];
        assert_eq!(speeds.much_slower(&nodes, 1), [false, true, true, true]);
        assert_eq!(speeds.much_slower(&nodes, 2), [false, false, false, true]);
        assert_eq!(speeds.much_slower(&nodes, 4), [false; 4]);
        transfer(&speeds, "twin", MB / 2, 4_000).await;
        assert_eq!(speeds.much_slower(&nodes, 2), [false, false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn parallel_transfers_add_up_and_small_ones_show_no_rate() {
        let speeds = Speeds::default();
        tokio::join!(
            transfer(&speeds, "a", MB, 1_000),
            transfer(&speeds, "a", MB, 1_000)
        );
        assert_eq!(speeds.outlook("a").time_for(2 * MB), Some(Duration::from_secs(1)));
        transfer(&speeds, "b", 10_000, 1_000).await;
        assert!(speeds.outlook("b").is_untried());
    }
}
