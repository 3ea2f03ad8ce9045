//! Limits the number of concurrent copies, to keep client latency low.
//!
//! Each copy costs the coordinator more than a client's write: it is planned, assigned and confirmed. The load that a
//! machine can take is not known in advance, so it is measured as in TCP congestion control. A window limits the tasks
//! in progress. It grows by a quarter while response times stay close to those without repair, and shrinks by 30 % when
//! they become much longer. Response times show an overload before requests fail (TCP Vegas: Brakmo, Peterson 1994).
//!
//! The window does not apply to the most urgent copies: see [`Workload`](super::Workload).

use std::time::Duration;

use crate::units::{Millis, Timestamp};

/// Initial window: cheap even for a small machine when nodes complete their copies at the same time.
const INITIAL_WINDOW: usize = 2_000;

/// Minimum window. Repair is not throttled below it, whatever the client latency.
const MIN_WINDOW: usize = 500;

/// Maximum window. A larger one has no effect because nodes have their own limits.
const MAX_WINDOW: usize = 100_000;

/// The window grows while responses take less than 1.5 times the baseline, and shrinks when they take more than twice
/// the baseline. Both factors are in halves.
///
/// The average response time grows faster than the highest client latencies. While it was between 1.75 and 2.5 times
/// the baseline, registering a file took 1.95 times as long as without repair (99th percentile, 1,000,000 chunks, all
/// processes on one small machine). The goal is to stay below 2.
const GROW_BELOW_HALVES: u32 = 3;
const SHRINK_ABOVE_HALVES: u32 = 4;

/// Measurement uncertainty of response times.
const NOISE: Duration = Duration::from_micros(250);

/// A single response counts for at most this multiple of the baseline, so that an outlier has little effect.
const MAX_SAMPLE_FACTOR: u32 = 10;

/// Minimum number of responses for an adjustment.
const MIN_SAMPLES: u32 = 30;

/// The window only grows if at least this fraction (one fifth) of it was used. Otherwise it was not the bottleneck.
/// Some classes can use only a fifth.
const MIN_USE_DIVISOR: usize = 5;

/// After the window shrank, tasks that were assigned before may take this many settling times to finish.
const SETTLE_PERIODS_AFTER_SHRINK: u32 = 4;

/// Window for the tasks that were assigned recently.
#[derive(Debug)]
pub struct CongestionWindow {
    window: usize,
    /// Average response time while no copies are in progress.
    baseline: Option<Duration>,
    /// Number and total duration of the responses since the last adjustment.
    samples: u32,
    total_time: Duration,
    /// Highest and latest number of tasks in progress since the last adjustment.
    peak: usize,
    under_way: usize,
    since: Timestamp,
}

impl Default for CongestionWindow {
    fn default() -> Self {
        Self {
            window: INITIAL_WINDOW,
            baseline: None,
            samples: 0,
            total_time: Duration::ZERO,
            peak: 0,
            under_way: 0,
            since: Timestamp::EPOCH,
        }
    }
}

impl CongestionWindow {
    /// Maximum number of copies in progress, and separately of deletions.
    pub const fn window(&self) -> usize {
        self.window
    }

    /// Records the number of tasks in progress.
    pub fn under_way(&mut self, tasks: usize) {
        self.under_way = tasks;
        self.peak = self.peak.max(tasks);
    }

    /// Returns true if further response times only keep the baseline current.
    pub const fn is_idle(&self) -> bool {
        self.peak == 0 && self.baseline.is_some()
    }

    /// Records the response time of a request that costs the coordinator almost nothing.
    pub fn answered(&mut self, took: Duration) {
        let max = self.baseline.map_or(Duration::MAX, |baseline| {
            baseline.saturating_mul(MAX_SAMPLE_FACTOR).saturating_add(NOISE)
        });
        self.samples = self.samples.saturating_add(1);
        self.total_time = self.total_time.saturating_add(took.min(max));
    }

    /// Adjusts the window to the recorded response times. Does nothing until `settles_in`, the time until a change
    /// takes effect, has passed since the last adjustment.
    pub fn adjust(&mut self, now: Timestamp, settles_in: Millis) {
        let elapsed = now.since(self.since);
        if elapsed < settles_in || self.samples < MIN_SAMPLES {
            return;
        }
        let is_shrinking = self.under_way > self.window;
        if is_shrinking && elapsed < settles_in.times(SETTLE_PERIODS_AFTER_SHRINK) {
            return;
        }
        let average = self.total_time / self.samples;
        let baseline = *self.baseline.get_or_insert(average);
        if average < baseline {
            self.baseline = Some((baseline + average) / 2);
        } else if self.peak == 0 || self.window == MIN_WINDOW {
            // The client load changes, and the baseline with it. At the minimum window, repair is not the cause of slow
            // responses, or cannot be reduced further.
            self.baseline = Some(baseline.saturating_mul(3).saturating_add(average) / 4);
        }
        if average > baseline.saturating_mul(SHRINK_ABOVE_HALVES) / 2 + NOISE {
            if self.peak > 0 {
                self.window = (self.window * 7 / 10).max(MIN_WINDOW);
            }
        } else if average < baseline.saturating_mul(GROW_BELOW_HALVES) / 2 + NOISE && self.is_used() {
            self.window = (self.window * 5 / 4).min(MAX_WINDOW);
        }
        *self = Self {
            samples: 0,
            total_time: Duration::ZERO,
            peak: self.under_way,
            since: now,
            ..*self
        };
    }

    /// Returns true if the window may have limited the work. An unused window says nothing about a larger one.
    const fn is_used(&self) -> bool {
        self.peak > 0 && (self.peak + 1) * MIN_USE_DIVISOR >= self.window
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::{Strategy, any, prop};
    use proptest::proptest;

    use super::{
        CongestionWindow, INITIAL_WINDOW, MAX_WINDOW, MIN_SAMPLES, MIN_WINDOW, SETTLE_PERIODS_AFTER_SHRINK,
    };
    use crate::units::{Millis, Timestamp};

    const SETTLES_IN: Millis = Millis::from_seconds(10);

    /// Adjusts the window `times` times. `response_time` returns the response time for a number of copies in progress.
    fn adjust_repeatedly(
        pace: &mut CongestionWindow,
        times: u64,
        under_way: impl Fn(usize) -> usize,
        response_time: impl Fn(usize) -> Duration,
    ) {
        for _ in 0..times {
            let copies = under_way(pace.window());
            pace.under_way(copies);
            for _ in 0..MIN_SAMPLES {
                pace.answered(response_time(copies));
            }
            // By then, tasks that were assigned before the window shrank are done.
            let now = pace.since.plus(SETTLES_IN.times(SETTLE_PERIODS_AFTER_SHRINK));
            pace.adjust(now, SETTLES_IN);
            pace.under_way(0);
            pace.peak = 0;
        }
    }

    /// A machine with a response time of 1 ms, plus 1 ms for every `capacity` copies in progress.
    fn machine(capacity: usize) -> impl Fn(usize) -> Duration {
        move |copies| Duration::from_micros(1_000 + (1_000 * copies / capacity) as u64)
    }

    #[test]
    fn window_settles_near_the_capacity_of_the_machine() {
        for capacity in [400, 3_000, 20_000] {
            let mut pace = CongestionWindow::default();
            adjust_repeatedly(&mut pace, 5, |_| 0, machine(capacity));
            assert_eq!(pace.window(), INITIAL_WINDOW, "no copies in progress");
            adjust_repeatedly(&mut pace, 100, |window| window, machine(capacity));
            let settled = pace.window();
            assert!(
                settled >= capacity / 2 && settled <= 2 * capacity,
                "{settled} copies on a machine for {capacity}"
            );
        }
    }

    #[test]
    fn unused_window_does_not_grow() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(&mut pace, 50, |_| 100, |_| Duration::from_millis(1));
        assert_eq!(pace.window(), INITIAL_WINDOW);
    }

    #[test]
    fn window_shrinks_to_the_minimum_and_recovers() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(&mut pace, 5, |_| 0, |_| Duration::from_millis(1));
        adjust_repeatedly(&mut pace, 4, |window| window, |_| Duration::from_secs(1));
        assert_eq!(pace.window(), MIN_WINDOW);
        adjust_repeatedly(&mut pace, 20, |window| window, |_| Duration::from_millis(1));
        assert!(pace.window() > INITIAL_WINDOW);
    }

    #[test]
    fn baseline_measured_during_copying_is_corrected() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(&mut pace, 1, |_| 50_000, |_| Duration::from_millis(20));
        adjust_repeatedly(&mut pace, 4, |_| 10, |_| Duration::from_millis(2));
        let before = pace.window();
        adjust_repeatedly(&mut pace, 1, |window| window, |_| Duration::from_millis(20));
        assert!(pace.window() < before);
    }

    #[test]
    fn baseline_follows_client_load_while_nothing_is_copied() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(&mut pace, 5, |_| 0, |_| Duration::from_millis(1));
        adjust_repeatedly(&mut pace, 50, |_| 0, |_| Duration::from_millis(10));
        adjust_repeatedly(&mut pace, 10, |window| window, |_| Duration::from_millis(12));
        assert!(
            pace.window() > INITIAL_WINDOW,
            "clients caused the slower responses, not copies"
        );
    }

    #[test]
    fn slow_responses_caused_by_clients_do_not_keep_the_window_small() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(&mut pace, 5, |_| 0, |_| Duration::from_millis(1));
        let busy = |copies: usize| Duration::from_micros(4_000 + copies as u64 / 20);
        adjust_repeatedly(&mut pace, 4, |window| window, busy);
        assert_eq!(pace.window(), MIN_WINDOW, "repair may be the cause");
        adjust_repeatedly(&mut pace, 30, |window| window, busy);
        assert!(pace.window() > INITIAL_WINDOW, "repair was not the cause");
    }

    #[test]
    fn class_limited_to_part_of_the_window_still_widens_it() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(
            &mut pace,
            50,
            |window| window * 2 / 10,
            |_| Duration::from_millis(1),
        );
        assert_eq!(pace.window(), MAX_WINDOW);
    }

    #[test]
    fn single_slow_response_is_capped() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(&mut pace, 5, |_| 0, |_| Duration::from_millis(1));
        pace.under_way(INITIAL_WINDOW);
        pace.answered(Duration::from_secs(10));
        for _ in 0..MIN_SAMPLES {
            pace.answered(Duration::from_millis(1));
        }
        pace.adjust(pace.since.plus(SETTLES_IN), SETTLES_IN);
        assert!(pace.window() > INITIAL_WINDOW);
    }

    #[test]
    fn window_changes_only_after_enough_samples_and_time() {
        let mut pace = CongestionWindow::default();
        adjust_repeatedly(&mut pace, 5, |_| 0, |_| Duration::from_millis(1));
        pace.under_way(INITIAL_WINDOW);
        pace.answered(Duration::from_secs(1));
        pace.adjust(pace.since.plus(SETTLES_IN.times(10)), SETTLES_IN);
        assert_eq!(pace.window(), INITIAL_WINDOW, "only one response");
        for _ in 0..100 {
            pace.answered(Duration::from_secs(1));
        }
        pace.adjust(pace.since.plus(Millis::new(9_999)), SETTLES_IN);
        assert_eq!(
            pace.window(),
            INITIAL_WINDOW,
            "the last change has not taken effect yet"
        );
        pace.adjust(pace.since.plus(SETTLES_IN), SETTLES_IN);
        let shrunk = pace.window();
        assert!(shrunk < INITIAL_WINDOW);
        for _ in 0..100 {
            pace.answered(Duration::from_secs(1));
        }
        pace.adjust(pace.since.plus(SETTLES_IN.times(3)), SETTLES_IN);
        assert_eq!(
            pace.window(),
            shrunk,
            "tasks from before the window shrank are still in progress"
        );
        pace.under_way(shrunk);
        pace.adjust(pace.since.plus(SETTLES_IN.times(3)), SETTLES_IN);
        assert!(pace.window() < shrunk);
    }

    proptest! {
        #[test]
        fn window_stays_within_its_bounds(
            samples in prop::collection::vec((any::<u64>().prop_map(Duration::from_nanos), 0..200_000_usize), 0..300),
        ) {
            let mut pace = CongestionWindow::default();
            for (index, (took, under_way)) in samples.into_iter().enumerate() {
                pace.under_way(under_way);
                for _ in 0..7 {
                    pace.answered(took);
                }
                pace.adjust(Timestamp::from_millis(index as u64 * 900), SETTLES_IN);
                assert!((MIN_WINDOW..=MAX_WINDOW).contains(&pace.window()));
            }
        }
    }
}
