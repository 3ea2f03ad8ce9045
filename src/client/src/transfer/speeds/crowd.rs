//! Finds out if small uploads queue for the uplink. One of them shows only the round trip, so they are measured together.

use std::time::Duration;

use tokio::time::Instant;

/// A sample has at least this many uploads, and lasts at least this long.
const MIN_UPLOADS: u32 = 8;
const MIN_TIME: Duration = Duration::from_millis(500);

/// Uploads that take longer wait for the line, and then the further round trips of forwarding cost little.
const QUEUED: Duration = Duration::from_millis(300);

/// Forwarding may end the queue, so a queue counts for this long.
const REMEMBER_FOR: Duration = Duration::from_secs(30);

/// Uploads come in bursts, and the plan of the next one may take seconds. So a shorter gap does not end a queue.
pub(super) const MAX_GAP: Duration = Duration::from_secs(5);

/// Without forwarding, the line would carry about this many times the bytes.
const USUAL_COPIES: f64 = 3.0;

/// The small uploads to remote nodes.
#[derive(Debug, Default)]
pub(super) struct Crowd {
    running: u32,
    /// Bytes of all that have finished.
    pub(super) total_bytes: u64,
    sample: Option<Sample>,
    queued_at: Option<Instant>,
    /// The rate of the last sample that had a queue.
    queued_rate: f64,
    last_ended_at: Option<Instant>,
}

#[derive(Debug)]
struct Sample {
    began: Instant,
    uploads: u32,
    bytes: u64,
    /// Sum of the bytes of each upload times its seconds.
    byte_seconds: f64,
}

impl Sample {
    fn new() -> Self {
        Self {
            began: Instant::now(),
            uploads: 0,
            bytes: 0,
            byte_seconds: 0.0,
        }
    }
}

impl Crowd {
    /// Returns true if a further upload would probably wait for others.
    pub(super) fn is_queued(&self) -> bool {
        let is_busy = self.running > 0 || self.last_ended_at.is_some_and(|at| at.elapsed() < MAX_GAP);
        is_busy && self.queued_at.is_some_and(|at| at.elapsed() < REMEMBER_FOR)
    }

    pub(super) fn begin(&mut self) {
        // A pause says nothing about the line.
        if self.running == 0 && !self.is_queued() {
            self.sample = Some(Sample::new());
        }
        self.running += 1;
    }

    pub(super) fn end(&mut self) {
        self.last_ended_at = Some(Instant::now());
        self.running -= 1;
    }

    /// Records an upload that has arrived. At the end of a sample, it returns the rate of all in bytes per second.
    pub(super) fn record(&mut self, bytes: u64, took: Duration) -> Option<f64> {
        self.total_bytes += bytes;
        let sample = self.sample.as_mut()?;
        sample.uploads += 1;
        sample.bytes += bytes;
        sample.byte_seconds += bytes as f64 * took.as_secs_f64();
        let elapsed = sample.began.elapsed();
        if sample.uploads < MIN_UPLOADS || elapsed < MIN_TIME {
            return None;
        }
        let mean_seconds = sample.byte_seconds / sample.bytes.max(1) as f64;
        // Uploads that end together may have begun long before the sample.
        let rate = sample.bytes as f64 / elapsed.as_secs_f64().max(mean_seconds);
        *sample = Sample::new();
        if mean_seconds >= QUEUED.as_secs_f64() {
            self.queued_at = Some(Instant::now());
            self.queued_rate = rate;
        } else if self.is_queued() && rate * USUAL_COPIES > self.queued_rate {
            // Only forwarding keeps the queue away.
            self.queued_at = Some(Instant::now());
        }
        Some(rate)
    }
}
