//! Timeouts between replicas, derived from the configuration and from measured round trips.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use itertools::Itertools;
use parking_lot::Mutex;

use super::transport::ConnectionPurpose;

/// Minimum and maximum election timeout on a LAN. This range grows with the measured delays; any other is fixed.
pub const DEFAULT_ELECTION: (Duration, Duration) = (Duration::from_millis(180), Duration::from_millis(280));

/// Longest election timeout that measurements can cause.
pub(crate) const MAX_MEASURED: Duration = Duration::from_secs(10);

/// Interval between two measurements of a peer.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Number of round trips that are remembered for each peer.
const SAMPLES: usize = 60;

/// Silence after which the round trips of a peer are forgotten. A replica often gets slow before it fails.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// Round trips per election timeout. A new leader needs three to connect and send its first heartbeat.
const ROUND_TRIPS: u32 = 5;

/// A modem's queue fills faster than it can be measured, so distant peers get a reserve in advance: this multiple of the
/// shortest round trip. It has no effect up to 5 ms.
const RESERVE_FACTOR: u32 = 50;

/// Enough for a queue of 500 ms and a retransmission.
const MAX_RESERVE: Duration = Duration::from_secs(2);

/// Limits the measured part of a keepalive timeout, so that a dead connection is replaced soon.
const MAX_KEEPALIVE_EXTENSION: Duration = Duration::from_secs(7);

/// Heartbeats within the shortest election timeout of all replicas, unless more are configured.
const HEARTBEATS_PER_ELECTION: u32 = 4;

/// A restarted replica has the timeouts of a LAN until it has measured its peers. It must get a heartbeat within them.
const MAX_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(330);

/// Keepalive timeout while megabytes of a snapshot are queued.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeouts in effect at one replica.
#[derive(Debug)]
pub(crate) struct Timeouts {
    heartbeat: Duration,
    configured: (Duration, Duration),
    lines: Mutex<BTreeMap<String, Line>>,
    election: Mutex<(Duration, Duration)>,
}

/// What a probe has learned about a peer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProbeAnswer {
    pub(crate) round_trip: Duration,
    /// The peer's own minimum election timeout; zero if its release does not say.
    pub(crate) election_timeout: Duration,
}

/// Measurements of one peer. Times count from the start of the engine.
#[derive(Debug, Default)]
struct Line {
    round_trips: VecDeque<Duration>,
    /// Election timeout that suits these round trips.
    timeout: Duration,
    /// As in the last [`ProbeAnswer`].
    election_timeout: Duration,
    is_probing: bool,
    probed_at: Duration,
    answered_at: Option<Duration>,
}

impl Line {
    fn record(&mut self, round_trip: Duration) {
        if self.round_trips.len() == SAMPLES {
            self.round_trips.pop_front();
        }
        self.round_trips.push_back(round_trip);
        // A single slow answer may be due to a handshake, a paused process or the end of a partition.
        let lasting = self
            .round_trips
            .iter()
            .tuple_windows()
            .map(|(one, next)| *one.min(next));
        if let Some((shortest, longest)) = lasting.minmax().into_option() {
            let reserve = (shortest * RESERVE_FACTOR).min(MAX_RESERVE);
            self.timeout = (longest * ROUND_TRIPS).clamp(reserve, MAX_MEASURED);
        }
    }

    fn forget_if_silent(&mut self, now: Duration) {
        if self.answered_at.is_some_and(|at| now >= at + FORGET_AFTER) {
            self.round_trips.clear();
            self.timeout = Duration::ZERO;
            self.answered_at = None;
        }
    }

    fn answers(&self, now: Duration) -> bool {
        self.answered_at
            .is_some_and(|at| now < at + PROBE_INTERVAL * 2 + self.timeout)
    }
}

/// The part of a measured timeout that a LAN does not need.
const fn excess(measured: Duration) -> Duration {
    measured.saturating_sub(DEFAULT_ELECTION.1)
}

impl Timeouts {
    pub(crate) fn new(heartbeat: Duration, election: (Duration, Duration)) -> Self {
        Self {
            heartbeat,
            configured: election,
            lines: Mutex::default(),
            election: Mutex::new(election),
        }
    }

    /// Returns false if a measurement of this peer is already running.
    pub(crate) fn begin_probe(&self, address: &str, now: Duration) -> bool {
        let mut lines = self.lines.lock();
        let line = lines.entry(address.to_owned()).or_default();
        line.probed_at = now;
        !std::mem::replace(&mut line.is_probing, true)
    }

    /// Records the result of a measurement. Returns true for the peer's first answer, which has no effect without a second.
    pub(crate) fn end_probe(&self, address: &str, answer: Option<ProbeAnswer>, now: Duration) -> bool {
        let mut lines = self.lines.lock();
        let Some(line) = lines.get_mut(address) else {
            return false;
        };
        line.is_probing = false;
        let Some(answer) = answer else {
            return false;
        };
        line.record(answer.round_trip);
        line.election_timeout = answer.election_timeout;
        line.answered_at.replace(now).is_none()
    }

    /// Forgets former peers, and adapts the election timeout to the fastest quorum. One slow replica thus delays neither a
    /// failover among the others nor its own replacement as the leader.
    pub(crate) fn update(&self, other_voters: &[String], now: Duration) {
        let mut lines = self.lines.lock();
        lines.retain(|_, line| now < line.probed_at + MAX_MEASURED * 2);
        lines.values_mut().for_each(|line| line.forget_if_silent(now));
        if self.configured != DEFAULT_ELECTION {
            return;
        }
        let voters = other_voters.iter().filter_map(|address| lines.get(address));
        let answering = voters.clone().filter(|line| line.answers(now));
        let needed = other_voters.len().div_ceil(2);
        let quorum = answering
            .map(|line| line.timeout)
            .sorted()
            .nth(needed.saturating_sub(1));
        let measured = quorum.or_else(|| voters.map(|line| line.timeout).max());
        let extension = excess(measured.unwrap_or_default());
        let (min, max) = self.configured;
        *self.election.lock() = (min + extension * 2 / 3, max + extension);
    }

    /// Minimum and maximum election timeout.
    pub(crate) fn election(&self) -> (Duration, Duration) {
        *self.election.lock()
    }

    /// Shortest round trip to any peer; zero if none is measured. A busy machine hardly lengthens it.
    pub(crate) fn nearest_peer(&self) -> Duration {
        let lines = self.lines.lock();
        let round_trips = lines.values().flat_map(|line| &line.round_trips);
        round_trips.min().copied().unwrap_or_default()
    }

    /// Extends a timeout that suits a LAN, so that it suits the slowest peer.
    pub(crate) fn extend(&self, on_lan: Duration) -> Duration {
        let slowest = self.lines.lock().values().map(|line| line.timeout).max();
        on_lan + excess(slowest.unwrap_or_default())
    }

    /// Extends a timeout that suits a LAN, so that it suits one peer.
    pub(crate) fn extend_for(&self, address: &str, on_lan: Duration) -> Duration {
        on_lan + self.extension(address)
    }

    /// Timeout of a vote or a leadership transfer.
    pub(crate) fn vote(&self, address: &str) -> Duration {
        self.extend_for(address, self.configured.1)
    }

    /// Interval of the leader's heartbeats. Frequent ones only cost traffic while every replica has measured long delays.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        if self.configured != DEFAULT_ELECTION {
            return self.heartbeat;
        }
        let own = self.election().0;
        let lines = self.lines.lock();
        // A peer that has been silent for long is not waiting for heartbeats.
        let peers = lines.values().filter(|line| line.answered_at.is_some());
        let shortest = peers.map(|line| line.election_timeout).fold(own, Duration::min);
        let sufficient = (shortest / HEARTBEATS_PER_ELECTION).min(MAX_HEARTBEAT_INTERVAL);
        self.heartbeat.max(sufficient)
    }

    /// Timeout of a heartbeat. The next one is sent only afterwards, and must arrive before the peer starts an election.
    pub(crate) fn heartbeat(&self, address: &str) -> Duration {
        let mut shortest_election = self.configured.0;
        if self.configured == DEFAULT_ELECTION {
            shortest_election += self.extension(address);
        }
        self.heartbeat.max(shortest_election * 2 / 3)
    }

    /// Connect and keepalive timeout of a connection.
    pub(crate) fn connection(&self, address: &str, purpose: ConnectionPurpose) -> Duration {
        let on_lan = match purpose {
            ConnectionPurpose::Heartbeats => self.configured.1,
            // Keepalive frames queue behind data. Also, a leader that stalls for less than an election timeout remains the
            // leader, and closing its connection would leave the outcome of pending commands unknown.
            ConnectionPurpose::Log | ConnectionPurpose::Requests => self.configured.1 * 4,
            ConnectionPurpose::Snapshots => SNAPSHOT_TIMEOUT,
        };
        // Generous, because an open connection keeps its timeout when the line gets busy.
        on_lan + (self.extension(address) * 3).min(MAX_KEEPALIVE_EXTENSION)
    }

    fn extension(&self, address: &str) -> Duration {
        self.lines
            .lock()
            .get(address)
            .map_or(Duration::ZERO, |line| excess(line.timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    const fn answer(round_trip: u64, election_timeout: u64) -> Option<ProbeAnswer> {
        Some(ProbeAnswer {
            round_trip: ms(round_trip),
            election_timeout: ms(election_timeout),
        })
    }

    fn voters() -> [String; 2] {
        ["b".to_owned(), "c".to_owned()]
    }

    /// Returns the timeouts after these round trips to two other voters.
    fn measured(election: (Duration, Duration), round_trips: [&[u64]; 2]) -> Timeouts {
        let timeouts = Timeouts::new(ms(60), election);
        for (voter, round_trips) in voters().iter().zip(round_trips) {
            for millis in round_trips {
                assert!(timeouts.begin_probe(voter, Duration::ZERO));
                timeouts.end_probe(voter, answer(*millis, 2_000), Duration::ZERO);
            }
        }
        timeouts.update(&voters(), Duration::ZERO);
        timeouts
    }

    fn timeout_after(election: (Duration, Duration), round_trips: [&[u64]; 2]) -> Duration {
        measured(election, round_trips).election().1
    }

    #[test]
    fn election_timeout_follows_lasting_delays() {
        let recovered = [&[900, 900][..], &[1; SAMPLES]].concat();
        for (round_trips, expected) in [
            (&[5, 5][..], 280),
            (&[900, 1, 900, 1], 280),
            (&[40, 40], 2_000),
            (&[40, 600, 600, 40], 3_000),
            (&[9_000, 9_000], 10_000),
            (&recovered, 280),
        ] {
            assert_eq!(
                timeout_after(DEFAULT_ELECTION, [round_trips; 2]),
                ms(expected),
                "{round_trips:?}"
            );
        }
    }

    #[test]
    fn distant_voter_counts_only_if_the_quorum_needs_it() {
        assert_eq!(timeout_after(DEFAULT_ELECTION, [&[1, 1], &[40, 40]]), ms(280));
        assert_eq!(timeout_after(DEFAULT_ELECTION, [&[], &[40, 40]]), ms(2_000));
    }

    #[test]
    fn configured_election_timeout_is_fixed() {
        assert_eq!(timeout_after((ms(200), ms(300)), [&[40, 40]; 2]), ms(300));
    }

    #[test]
    fn heartbeats_keep_their_pace_if_the_election_timeout_is_fixed() {
        let timeouts = measured((ms(300), ms(500)), [&[40, 40]; 2]);
        assert_eq!(timeouts.heartbeat("b"), ms(200));
    }

    #[test]
    fn heartbeats_slow_down_only_as_far_as_every_replica_allows() {
        for (election, round_trip, timeout_of_peer, expected) in [
            (DEFAULT_ELECTION, 40, 2_000, 330),
            (DEFAULT_ELECTION, 40, 800, 200),
            // An older release.
            (DEFAULT_ELECTION, 40, 0, 60),
            (DEFAULT_ELECTION, 1, 2_000, 60),
            ((ms(2_000), ms(3_000)), 40, 2_000, 60),
        ] {
            let timeouts = measured(election, [&[round_trip; 2]; 2]);
            timeouts.end_probe("c", answer(round_trip, timeout_of_peer), Duration::ZERO);
            assert_eq!(timeouts.heartbeat_interval(), ms(expected), "{timeouts:?}");
        }
    }

    #[test]
    fn delay_of_a_failed_peer_is_forgotten() {
        let timeouts = measured(DEFAULT_ELECTION, [&[1, 1], &[2_000, 2_000]]);
        assert!(timeouts.extend(ms(1_000)) > MAX_MEASURED);
        assert!(timeouts.begin_probe("c", FORGET_AFTER));
        timeouts.end_probe("c", None, FORGET_AFTER);
        timeouts.update(&voters(), FORGET_AFTER);
        assert_eq!(timeouts.extend(ms(1_000)), ms(1_000));
    }
}
