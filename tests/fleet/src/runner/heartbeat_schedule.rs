//! Times of the heartbeats of each node.

use std::time::{Duration, Instant};

use crate::layout::NodeIndex;

/// Assigns each node a fixed offset within the heartbeat interval. Heartbeats are distributed evenly, and remain so
/// after failures and delays.
#[derive(Clone, Copy, Debug)]
pub struct HeartbeatSchedule {
    start: Instant,
    interval: Duration,
    nodes: usize,
}

impl HeartbeatSchedule {
    /// Creates the schedule of `nodes` nodes that start at `start`.
    #[must_use]
    pub fn new(start: Instant, interval: Duration, nodes: usize) -> Self {
        HeartbeatSchedule {
            start,
            interval,
            nodes,
        }
    }

    /// Returns the time of the first heartbeat of a node after `now`. Missed heartbeats are skipped.
    #[must_use]
    pub fn next(&self, node: NodeIndex, now: Instant) -> Instant {
        let interval = self.interval.as_nanos().max(1);
        let phase = interval * node.0 as u128 / self.nodes.max(1) as u128;
        let elapsed = now.saturating_duration_since(self.start).as_nanos();
        let beats = elapsed.checked_sub(phase).map_or(0, |since| since / interval + 1);
        self.start + Duration::from_nanos(u64::try_from(phase + beats * interval).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::HeartbeatSchedule;
    use crate::layout::NodeIndex;

    const INTERVAL: Duration = Duration::from_secs(10);

    #[test]
    fn heartbeats_are_distributed_over_the_interval() {
        let start = Instant::now();
        let heartbeat_schedule = HeartbeatSchedule::new(start, INTERVAL, 4);
        let first = |node| heartbeat_schedule.next(NodeIndex(node), start + Duration::from_millis(1)) - start;
        assert_eq!(
            [1, 2, 3, 0].map(first),
            [2_500, 5_000, 7_500, 10_000].map(Duration::from_millis)
        );
    }

    #[test]
    fn node_keeps_its_offset_after_delays() {
        let start = Instant::now();
        let heartbeat_schedule = HeartbeatSchedule::new(start, INTERVAL, 4);
        let next = |at| heartbeat_schedule.next(NodeIndex(1), start + Duration::from_millis(at)) - start;
        assert_eq!(
            next(2_500),
            Duration::from_millis(12_500),
            "a heartbeat is never repeated"
        );
        assert_eq!(next(12_499), Duration::from_millis(12_500));
        assert_eq!(
            next(47_000),
            Duration::from_millis(52_500),
            "missed heartbeats are skipped"
        );
    }
}
