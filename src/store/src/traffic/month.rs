//! The traffic of one month, and the rule for its end.

use std::time::Duration;

use zephyrfs_runtime::UtcTime;

use super::Flow;

/// A month in UTC, counted from the year 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CalendarMonth(u64);

impl CalendarMonth {
    /// Returns the month of the earliest of several clocks, in Unix seconds. So one clock that jumps ahead ends no month.
    pub(crate) fn by_all(clocks: impl IntoIterator<Item = u64>) -> Option<Self> {
        let time = UtcTime::from_seconds(clocks.into_iter().min()?.try_into().ok()?);
        time.is_in_range().then(|| Self(time.month_number()))
    }
}

/// The count of one month.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Month {
    /// Number of earlier months. It orders saved counts without a clock.
    pub(crate) number: u64,
    /// `None` until the date is known.
    calendar: Option<CalendarMonth>,
    /// Time for which the node has run in it.
    uptime: Duration,
    pub(crate) used: Flow,
    /// The part of `used` that visitors have caused.
    pub(crate) for_visitors: u64,
}

impl Month {
    /// Length of [`Self::to_line`].
    pub(crate) const LINE_LENGTH: usize = 5 * 21 + 17;

    /// Length of [`Self::to_visitors_line`].
    pub(crate) const VISITORS_LINE_LENGTH: usize = 2 * 21 + 17;

    /// Begins the next month if the calendar shows a later one, or the node has run for `longest`.
    ///
    /// A clock that goes back and forth therefore ends only one month, and one that stands still delays the end.
    pub(super) fn advance(&mut self, elapsed: Duration, calendar: Option<CalendarMonth>, longest: Duration) {
        self.uptime = self.uptime.saturating_add(elapsed);
        self.calendar = self.calendar.or(calendar);
        if calendar > self.calendar || self.uptime >= longest {
            *self = Self {
                number: self.number.saturating_add(1),
                calendar,
                ..Self::default()
            };
        }
    }

    /// Returns a key that grows with each saved state.
    pub(crate) const fn age(&self) -> (u64, u64, Duration) {
        (self.number, self.used.total(), self.uptime)
    }

    pub(crate) fn to_line(self) -> String {
        let calendar = self.calendar.map_or(0, |month| month.0);
        let numbers = [
            self.number,
            calendar,
            self.uptime.as_secs(),
            self.used.sent,
            self.used.received,
        ];
        line_of(&numbers)
    }

    /// Returns the line that follows [`Self::to_line`]. Releases before 0.20 neither read nor replace it.
    pub(crate) fn to_visitors_line(self) -> String {
        line_of(&[self.number, self.for_visitors])
    }

    /// Adds the count of visitors, unless its line is damaged or from another month.
    pub(crate) fn with_visitors(self, line: &[u8]) -> Self {
        let count = str::from_utf8(line)
            .ok()
            .and_then(|text| text.split(' ').nth(1)?.parse().ok());
        let month = Self {
            for_visitors: count.unwrap_or_default(),
            ..self
        };
        if month.to_visitors_line().as_bytes() == line {
            month
        } else {
            self
        }
    }

    /// Returns `None` if the line is damaged.
    pub(crate) fn from_line(line: &[u8]) -> Option<Self> {
        let mut numbers = str::from_utf8(line).ok()?.split(' ');
        let mut next = || numbers.next()?.parse::<u64>().ok();
        let month = Self {
            number: next()?,
            calendar: Some(CalendarMonth(next()?)).filter(|month| month.0 > 0),
            uptime: Duration::from_secs(next()?),
            used: Flow {
                sent: next()?,
                received: next()?,
            },
            for_visitors: 0,
        };
        (month.to_line().as_bytes() == line).then_some(month)
    }
}

/// Returns numbers of a fixed width, and their checksum.
fn line_of(numbers: &[u64]) -> String {
    let fields: Vec<_> = numbers.iter().map(|number| format!("{number:020}")).collect();
    let text = fields.join(" ");
    format!("{text} {:.16}\n", blake3::hash(text.as_bytes()).to_hex())
}
