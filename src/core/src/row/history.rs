//! The part of the past that the cluster can vouch for.

use serde::{Deserialize, Serialize};

use crate::units::{Millis, Timestamp};

const MAX_PAUSES: usize = 16;
const MAX_GAPS: usize = 64;
/// End of a gap until the restored cluster runs.
const OPEN: Timestamp = Timestamp::from_millis(u64::MAX);

/// The part of the past that the cluster can vouch for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Start of the record.
    pub since: Timestamp,
    /// As [`PolicyRow::forgotten_until`](super::PolicyRow::forgotten_until), for files whose retention no policy sets.
    pub forgotten_until: Timestamp,
    /// End and length of each pause of the supervision, ascending. Any of them may have been a jump of a clock.
    pub pauses: Vec<(Timestamp, Millis)>,
    /// The times whose changes a restore or rollback has lost. `None` until the first supervision in data version 17.
    #[serde(default, rename = "gaps@17")]
    pub gaps: Option<Vec<Gap>>,
}

/// A time whose changes are lost. The states at both ends are known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Time of the backup.
    pub from: Timestamp,
    /// Time at which the cluster continued.
    pub until: Timestamp,
}

/// The part of the cluster's row that a dump carries besides its rows, so that the history survives an import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// The dump has every change up to this time.
    pub complete_until: Timestamp,
    /// The history of the dumped state.
    pub history: History,
    /// Its default retention, which the configuration of the restored cluster may lack.
    pub retention: Millis,
}

impl Timeline {
    /// Returns the history of the imported state. `latest` is the time of the latest event in its rows.
    pub(super) fn into_history(self, latest: Timestamp) -> History {
        let mut history = self.history;
        history.add_gap(self.complete_until.max(latest), OPEN);
        history
    }
}

impl History {
    /// Records that the changes between two times are lost. If a gap is still open, this ends it instead.
    pub(crate) fn add_gap(&mut self, from: Timestamp, until: Timestamp) {
        let Some(gaps) = &mut self.gaps else { return };
        match gaps.last_mut() {
            Some(last) if last.until == OPEN => last.until = until,
            _ => gaps.push(Gap { from, until }),
        }
        if gaps.len() > MAX_GAPS {
            let oldest = gaps.remove(0);
            gaps[0].from = gaps[0].from.min(oldest.from);
            gaps[0].until = gaps[0].until.max(oldest.until);
        }
    }

    /// Returns the gap that contains a moment.
    pub fn gap_at(&self, moment: Timestamp) -> Option<Gap> {
        let gaps = self.gaps.iter().flatten().copied();
        gaps.filter(|gap| gap.from < moment && moment < gap.until)
            .max_by_key(|gap| gap.until)
    }

    pub(crate) fn add_pause(&mut self, end: Timestamp, length: Millis) {
        self.pauses.push((end, length));
        if self.pauses.len() > MAX_PAUSES
            && let Some(shortest) = (0..MAX_PAUSES).min_by_key(|at| self.pauses[*at].1)
        {
            // As part of the next one, it can only delay what began in between.
            let (_, length) = self.pauses.remove(shortest);
            self.pauses[shortest].1 = self.pauses[shortest].1.plus(length);
        }
    }

    /// Returns the end of a span in which only supervised time counts.
    pub fn after(&self, start: Timestamp, span: Millis) -> Timestamp {
        let start = start.max(self.since);
        self.pauses
            .iter()
            .fold(start.plus(span), |end, &(resumed, length)| {
                if resumed.minus(length) < end {
                    end.plus(length.min(resumed.since(start)))
                } else {
                    end
                }
            })
    }
}

#[cfg(test)]
mod tests {
    use super::{History, MAX_GAPS, MAX_PAUSES, Millis, Timestamp};

    #[test]
    fn no_gap_is_forgotten_among_too_many() {
        let time = Timestamp::from_millis;
        let mut history = History {
            gaps: Some(Vec::new()),
            ..History::default()
        };
        for number in 0..100 {
            history.add_gap(time(number * 10), time(number * 10 + 2));
        }
        assert_eq!(history.gaps.as_ref().unwrap().len(), MAX_GAPS);
        assert!((0..100).all(|number| history.gap_at(time(number * 10 + 1)).is_some()));
        assert_eq!(history.gap_at(time(985)), None);
    }

    #[test]
    fn long_jump_is_remembered_through_many_short_pauses() {
        let (mut history, time) = (History::default(), Timestamp::from_millis);
        history.add_pause(time(1_000_100), Millis::new(1_000_000));
        for number in 1..=50 {
            history.add_pause(time(1_000_100 + number * 20), Millis::new(10));
        }
        assert_eq!(history.pauses.len(), MAX_PAUSES);
        for (start, span, end) in [
            (0, 50, 50),
            (0, 5_000, 1_005_500),
            (1_000_099, 5_000, 1_005_600),
            (2_000_000, 5, 2_000_005),
        ] {
            assert_eq!(history.after(time(start), Millis::new(span)), time(end));
        }
    }
}
