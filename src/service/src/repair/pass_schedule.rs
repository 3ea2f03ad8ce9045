//! Schedule of repeated passes over all items, which are processed in parts and with pauses between the passes.

use std::time::{Duration, Instant};

/// Position in the current pass, and the conditions for the next one.
#[derive(Debug)]
pub(super) struct PassSchedule<C> {
    cursor: Option<C>,
    /// Start of the pause after the last pass.
    paused_since: Option<Instant>,
    /// Some work was left for the next pass.
    has_unplanned_work: bool,
    /// Version of the node registry at the start of the pass. If it has changed since, the next pass starts
    /// immediately.
    registry_version: u64,
}

impl<C> Default for PassSchedule<C> {
    fn default() -> Self {
        Self {
            cursor: None,
            paused_since: None,
            has_unplanned_work: false,
            registry_version: 0,
        }
    }
}

impl<C: Clone> PassSchedule<C> {
    /// Returns true if the next part should be processed. After a pass there is a `pause`. It is reduced to a tenth if
    /// some work was left, and skipped if nodes have changed.
    pub(super) fn is_due(&mut self, pause: Duration, registry_version: u64, now: Instant) -> bool {
        let is_triggered = self.registry_version != registry_version;
        let Some(since) = self.paused_since else {
            return true;
        };
        let pause = if self.has_unplanned_work {
            pause / 10
        } else {
            pause
        };
        let is_pause_over = now.saturating_duration_since(since) >= pause;
        if is_pause_over || is_triggered {
            *self = Self {
                registry_version,
                ..Self::default()
            };
            return true;
        }
        false
    }

    /// Ends the pause after a pass, if there is one.
    pub(super) const fn end_pause(&mut self) {
        self.paused_since = None;
    }

    /// Returns the start of the next part; `None` is the beginning. It does not move until [`Self::advance`] is called.
    pub(super) fn cursor(&self) -> Option<C> {
        self.cursor.clone()
    }

    /// Records that some work was left and should be tried again soon.
    pub(super) const fn note_unplanned_work(&mut self) {
        self.has_unplanned_work = true;
    }

    /// Moves on after a completed part. Returns false at the end of the pass.
    pub(super) fn advance(&mut self, next: Option<C>, now: Instant) -> bool {
        if next.is_none() {
            self.paused_since = Some(now);
        }
        self.cursor = next;
        self.cursor.is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::PassSchedule;

    const PAUSE: Duration = Duration::from_secs(30);

    #[test]
    fn pass_is_followed_by_a_pause_unless_nodes_change_or_work_is_left() {
        let now = Instant::now();
        let mut schedule = PassSchedule::default();
        assert!(schedule.is_due(PAUSE, 1, now));
        assert!(schedule.advance(Some(5), now));
        assert!(schedule.is_due(PAUSE, 1, now), "the pass is not complete");
        assert_eq!(schedule.cursor(), Some(5));
        assert_eq!(schedule.cursor(), Some(5), "the part was not completed");
        assert!(!schedule.advance(None, now));
        // The first pass started before the registry version was known.
        assert!(schedule.is_due(PAUSE, 1, now));
        assert!(!schedule.advance(None, now));
        assert!(!schedule.is_due(PAUSE, 1, now));
        assert!(schedule.is_due(PAUSE, 2, now), "a node registered");
        schedule.note_unplanned_work();
        schedule.advance(None, now);
        assert!(!schedule.is_due(PAUSE, 2, now));
        assert!(schedule.is_due(PAUSE, 2, now + PAUSE / 10), "some work was left");
        schedule.advance(None, now);
        assert!(!schedule.is_due(PAUSE, 2, now + PAUSE / 10));
        assert!(schedule.is_due(PAUSE, 2, now + PAUSE));
    }
}
