//! When a mirror is due.

use clap::ValueEnum;
use jiff::civil::Weekday;
use jiff::{Timestamp, ToSpan as _, ZonedDateTime};
use serde::{Deserialize, Serialize};

/// Local hour at which a night begins.
const NIGHT: i8 = 2;

/// Time between the runs of a mirror.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Period {
    Hour,
    #[value(alias = "day")]
    Night,
    Week,
}

impl Period {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Hour => "hour",
            Self::Night => "night",
            Self::Week => "week",
        }
    }

    /// Returns its duration, as the API takes it.
    pub(super) const fn length(self) -> &'static str {
        match self {
            Self::Hour => "1h",
            Self::Night => "1d",
            Self::Week => "7d",
        }
    }

    /// Returns true unless the last successful run began in the current period. That run is in Unix seconds.
    pub(super) fn is_due(self, last_success: Option<i64>, now: &ZonedDateTime) -> Result<bool, jiff::Error> {
        let current = self.start(now)?.as_second()..=now.timestamp().as_second();
        // A success in the future means that a clock was wrong.
        Ok(last_success.is_none_or(|last| !current.contains(&last)))
    }

    fn start(self, now: &ZonedDateTime) -> Result<Timestamp, jiff::Error> {
        let mut day = now.date();
        if now.hour() < NIGHT {
            day = day.yesterday()?;
        }
        match self {
            Self::Hour => {
                return now
                    .timestamp()
                    .checked_sub(now.minute().minutes().seconds(now.second()));
            }
            Self::Night => {}
            Self::Week => day = day.checked_sub(day.weekday().since(Weekday::Monday).days())?,
        }
        Ok(day
            .at(NIGHT, 0, 0, 0)
            .to_zoned_datetime(now.time_zone().clone())?
            .timestamp())
    }
}

#[cfg(test)]
mod tests {
    use jiff::civil::DateTime;
    use jiff::tz::TimeZone;

    use super::Period::{Hour, Night, Week};

    #[test]
    fn mirror_is_due_until_it_has_succeeded_in_the_current_period() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let at = |text: &str| {
            let time: DateTime = format!("2030-{text}").parse().unwrap();
            time.to_zoned_datetime(zone.clone()).unwrap()
        };
        for (period, last, now, expected) in [
            (Night, "01-01 20:00", "01-02 01:59", false),
            (Night, "01-01 20:00", "01-02 02:00", true),
            (Night, "01-01 20:00", "01-02 19:00", true),
            (Night, "01-02 02:10", "01-02 23:00", false),
            (Night, "06-01 12:00", "01-02 23:00", true),
            // This night has no 02:00.
            (Night, "03-30 02:10", "03-31 03:10", true),
            (Hour, "01-01 20:10", "01-01 20:59", false),
            (Hour, "01-01 20:10", "01-01 21:10", true),
            // January 7 is a Monday.
            (Week, "01-01 20:00", "01-07 01:00", false),
            (Week, "01-01 20:00", "01-07 02:00", true),
        ] {
            let last_success = Some(at(last).timestamp().as_second());
            let is_due = period.is_due(last_success, &at(now)).unwrap();
            assert_eq!(is_due, expected, "{period:?} {last} {now}");
        }
    }
}
