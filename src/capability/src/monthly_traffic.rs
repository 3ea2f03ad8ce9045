//! The division of a node's monthly traffic. Nodes and the coordinator both take their shares from here.
//!
//! | use | ends when |
//! | --- | --- |
//! | new background work | half of the limit is used |
//! | conversions that have begun | 85 % are used |
//! | visitors | they have caused a quarter, or only the reserve is left |
//! | uploads, reads and repair | only the reserve is left, which is a tenth |
//! | last copies | all is used |

use std::fmt;

/// A node reports its use in this many steps, because each change is a write at the coordinator.
const REPORTED_STEPS: u64 = 64;

/// The bytes that a node has sent and received this month, and its owner's limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MonthlyTraffic {
    /// Bytes so far.
    pub used: u64,
    /// Bytes for the whole month.
    pub limit: u64,
}

impl MonthlyTraffic {
    /// Parses the value of [`MONTHLY_TRAFFIC`](crate::MONTHLY_TRAFFIC).
    pub fn parse(text: &str) -> Option<Self> {
        let (used, limit) = text.split_once('/')?;
        Some(Self {
            used: used.parse().ok()?,
            limit: limit.parse().ok()?,
        })
    }

    /// Returns the figures to report, with the use rounded down to a step.
    #[must_use]
    pub fn rounded(self) -> Self {
        let step = (self.limit / REPORTED_STEPS).max(1);
        let used = self.used.min(self.limit) / step * step;
        Self { used, ..self }
    }

    /// Returns the bytes that are left for beginning conversions, and for rebalancing.
    pub const fn left_for_background(self) -> u64 {
        (self.limit / 2).saturating_sub(self.used)
    }

    /// Returns the bytes that are left for conversions that have begun, and for the way back after a repair. Both hold extra space until
    /// they end, so they stop only just before uploads do.
    pub const fn left_for_finishing(self) -> u64 {
        (self.limit / 20 * 17).saturating_sub(self.used)
    }

    /// Returns the bytes that are left for visitors, who have caused `by_visitors` so far.
    pub fn left_for_visitors(self, by_visitors: u64) -> u64 {
        let in_share = (self.limit / 4).saturating_sub(by_visitors);
        in_share.min(self.left_before_reserve())
    }

    /// Returns the end of the visitors' share, which only downloads that have begun may use.
    pub const fn kept_for_begun_visits(self) -> u64 {
        self.limit / 10
    }

    /// Returns the bytes that are left for uploads, reads and repair.
    pub const fn left_before_reserve(self) -> u64 {
        (self.limit - self.limit / 10).saturating_sub(self.used)
    }

    /// Returns true if not even last copies may be sent.
    pub const fn is_exhausted(self) -> bool {
        self.used >= self.limit
    }
}

impl fmt::Display for MonthlyTraffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.used, self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::MonthlyTraffic;

    #[test]
    fn background_work_ends_before_the_reserve() {
        let left = |used| {
            let month = MonthlyTraffic { used, limit: 600 };
            [
                month.left_for_background(),
                month.left_for_finishing(),
                month.left_before_reserve(),
            ]
        };
        assert_eq!(left(0), [300, 510, 540]);
        assert_eq!(left(300), [0, 210, 240]);
        assert_eq!(left(510), [0, 0, 30]);
        assert_eq!(left(u64::MAX), [0, 0, 0]);
    }

    #[test]
    fn report_changes_in_steps_and_survives_its_text() {
        let report = |used, limit| MonthlyTraffic { used, limit }.rounded();
        assert_eq!(report(199, 6_400), report(100, 6_400));
        assert_eq!(report(9_999, 6_400).to_string(), "6400/6400");
        assert_eq!(MonthlyTraffic::parse("0/0"), Some(report(5, 0)));
        assert_eq!(MonthlyTraffic::parse("5"), None);
    }
}
