//! Compares the transfers of one chunk's shards, and notices those for which a further node should be asked.
//!
//! They have the same length and share the reader's line, so the others show what a further node would need. A slow transfer goes
//! on, because its replacement may be no quicker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::{BoundedBody, ShardOffer};

/// A transfer is slow if its rest takes this many times as long as a whole shard from another node.
const MIN_GAIN: u32 = 4;

/// A transfer is first judged after this fraction of the others' time. Its replacement then delays the chunk by little more.
const TRIAL_DIVISOR: u32 = 4;

/// It has to stay slow for this fraction of the others' time, because bytes arrive in bursts.
const LAG_DIVISOR: u32 = 16;

/// Minimum lag of a node that is known to be quick. A busy machine, or a lost packet, causes shorter ones.
const LAG_OF_QUICK_NODE: Duration = Duration::from_millis(250);

/// The time that is assumed for a further node if no transfer is comparable. The reader's own line may be the slow one.
const TIME_WITHOUT_PEERS: Duration = Duration::from_secs(1);

/// Time without any answer after which a further node is asked.
const MAX_SILENCE: Duration = Duration::from_secs(2);

const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(1);
const MAX_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The transfers, in the order of their offers.
pub(super) struct Transfers {
    all: Vec<Transfer>,
    /// Minimum time for which a transfer must be slow.
    delay: Duration,
    /// Time of the last request, answer or end of a transfer.
    last_event: Instant,
    /// A further node was tried without a comparison. That happens once.
    has_guessed: bool,
}

struct Transfer {
    offer: ShardOffer,
    state: State,
    asked_at: Instant,
    has_answered: bool,
    length: u64,
    received: Arc<AtomicU64>,
    /// Two earlier times, each with the bytes received by then. The current rate is that since the older one.
    marks: [(Instant, u64); 2],
    slow_since: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    OnTime,
    /// It goes on, but the reader no longer relies on it.
    Overtaken,
    /// It has taken this time.
    Delivered(Duration),
    Failed,
}

impl Transfer {
    fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed).min(self.length)
    }

    /// Returns the time for the whole shard at the average rate so far; `None` after a failure.
    fn total_time(&self) -> Option<Duration> {
        match self.state {
            State::Delivered(time) => Some(time),
            State::Failed => None,
            State::OnTime | State::Overtaken => Some(time_for(self.length, self.received(), self.asked_at)),
        }
    }

    /// Returns the time for the rest, at the rate of the last one or two `periods`.
    fn time_left(&mut self, period: Duration) -> Duration {
        let received = self.received();
        if self.marks[1].0.elapsed() >= period {
            self.marks = [self.marks[1], (Instant::now(), received)];
        }
        let (since, before) = self.marks[0];
        time_for(self.length - received, received - before, since)
    }
}

/// Returns the time for `bytes`, if `measured` bytes have arrived since a time. Without any, that is for ever.
fn time_for(bytes: u64, measured: u64, since: Instant) -> Duration {
    let seconds = since.elapsed().as_secs_f64() * bytes as f64 / measured as f64;
    Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
}

impl Transfers {
    pub(super) fn new(delay: Duration) -> Self {
        Self {
            all: Vec::new(),
            delay,
            last_event: Instant::now(),
            has_guessed: false,
        }
    }

    /// Notes the request for the next offer.
    pub(super) fn start(&mut self, offer: ShardOffer, body: &BoundedBody) {
        let now = Instant::now();
        self.last_event = now;
        self.all.push(Transfer {
            offer,
            state: State::OnTime,
            asked_at: now,
            has_answered: false,
            length: body.length as u64,
            received: Arc::clone(&body.received),
            marks: [(now, 0); 2],
            slow_since: None,
        });
    }

    pub(super) fn note_answer(&mut self, at: usize) {
        self.last_event = Instant::now();
        self.all[at].has_answered = true;
    }

    pub(super) fn end(&mut self, at: usize, is_delivered: bool) {
        self.last_event = Instant::now();
        let transfer = &mut self.all[at];
        transfer.state = if is_delivered {
            State::Delivered(transfer.asked_at.elapsed())
        } else {
            State::Failed
        };
    }

    pub(super) fn on_time(&self) -> Vec<usize> {
        self.positions_in(&[State::OnTime])
    }

    pub(super) fn overtaken(&self) -> Vec<usize> {
        self.positions_in(&[State::Overtaken])
    }

    pub(super) fn running(&self) -> Vec<usize> {
        self.positions_in(&[State::OnTime, State::Overtaken])
    }

    fn positions_in(&self, states: &[State]) -> Vec<usize> {
        let positions = 0..self.all.len();
        positions
            .filter(|at| states.contains(&self.all[*at].state))
            .collect()
    }

    /// Returns the time until the next [`Self::check`]. It grows with the age of the transfers, so that checks cost little.
    pub(super) fn time_to_check(&self) -> Duration {
        let age = self.all.last().map(|newest| newest.asked_at.elapsed());
        let interval = age.unwrap_or_default().max(self.delay) / LAG_DIVISOR / 2;
        interval.clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
    }

    /// Stops relying on one transfer, if the next node would be much quicker. `next` is the time that is expected of that node.
    pub(super) fn check(&mut self, next: Option<Duration>) {
        let is_silent = self.last_event.elapsed() >= MAX_SILENCE;
        for at in self.on_time() {
            let usual = self.time_of_peers(at);
            if is_silent && !self.all[at].has_answered || self.is_lagging(at, usual, next) {
                self.all[at].state = State::Overtaken;
                self.has_guessed |= usual.is_none();
                return;
            }
        }
    }

    /// Returns the median time of the other transfers that are no nearer; `None` if there are none.
    fn time_of_peers(&self, at: usize) -> Option<Duration> {
        let distance = self.all[at].offer.distance;
        let others = self.all.iter().enumerate();
        let mut times: Vec<_> = others
            .filter(|(other, peer)| *other != at && peer.offer.distance >= distance)
            .filter_map(|(_, peer)| peer.total_time())
            .collect();
        times.sort_unstable();
        times.get(times.len().checked_sub(1)? / 2).copied()
    }

    fn is_lagging(&mut self, at: usize, usual: Option<Duration>, next: Option<Duration>) -> bool {
        let (usual, trial) = match usual {
            Some(usual) => (usual, usual / TRIAL_DIVISOR),
            None if self.has_guessed => return false,
            None => (TIME_WITHOUT_PEERS, TIME_WITHOUT_PEERS),
        };
        let transfer = &mut self.all[at];
        let left = transfer.time_left(trial.saturating_mul(2));
        let is_slow = transfer.asked_at.elapsed() >= trial
            && left > usual.saturating_mul(MIN_GAIN)
            && next.is_none_or(|next| left / 2 > next);
        if !is_slow {
            transfer.slow_since = None;
            return false;
        }
        let mut min_lag = self.delay.max(usual / LAG_DIVISOR);
        if transfer
            .offer
            .expected
            .is_some_and(|expected| expected <= usual.saturating_mul(MIN_GAIN))
        {
            min_lag = min_lag.max(LAG_OF_QUICK_NODE);
        }
        transfer.slow_since.get_or_insert_with(Instant::now).elapsed() >= min_lag
    }
}
