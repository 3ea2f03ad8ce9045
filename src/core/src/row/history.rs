//! The part of the past that the cluster can vouch for.

use serde::{Deserialize, Serialize};

use crate::units::{Millis, Timestamp};

const MAX_PAUSES: usize = 16;

/// The part of the past that the cluster can vouch for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Start of the record.
    pub since: Timestamp,
    /// As [`PolicyRow::forgotten_until`](super::PolicyRow::forgotten_until), for files whose retention no policy sets.
    pub forgotten_until: Timestamp,
    /// End and length of each pause of the supervision, ascending. Any of them may have been a jump of a clock.
    pub pauses: Vec<(Timestamp, Millis)>,
}

impl History {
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
    use super::{History, MAX_PAUSES, Millis, Timestamp};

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
