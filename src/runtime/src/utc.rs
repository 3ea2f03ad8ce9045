//! Times of the wall clock, and their text in UTC.

use std::fmt::Display;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use jiff::fmt::temporal::Pieces;

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
/// The first time that RFC 3339 can express. The last one is `DateTime::MAX`.
const FIRST: DateTime = date(0, 1, 1).at(0, 0, 0, 0);

const SECONDS_PER_DAY: i32 = 24 * 60 * 60;

/// A point in time. Its text and its date are clamped to the years 0 to 9999, so a wrong clock causes no panic.
///
/// `jiff::Timestamp` does not fit: it ends on 9999-12-30, and clients write 9999-12-31 for "never".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct UtcTime {
    since_epoch: SignedDuration,
}

impl UtcTime {
    /// Reads the machine's clock.
    pub fn now() -> Self {
        SystemTime::now().into()
    }

    /// Converts Unix seconds.
    pub const fn from_seconds(seconds: i64) -> Self {
        Self {
            since_epoch: SignedDuration::from_secs(seconds),
        }
    }

    /// Converts Unix milliseconds, signed or unsigned.
    pub fn from_millis(millis: impl Into<i128>) -> Self {
        let millis = millis.into().clamp(i64::MIN.into(), i64::MAX.into());
        Self {
            since_epoch: SignedDuration::from_millis_i128(millis),
        }
    }

    /// Parses RFC 3339, such as `2030-01-31T12:00:00Z` or `2030-01-31 13:00:00.25+01:00`.
    pub fn parse_rfc3339(text: &str) -> Option<Self> {
        let (local, rest) = text.split_at_checked("0000-00-00T00:00:00".len())?;
        let rest = rest.replace('\u{2212}', "-");
        let (fraction, offset) = rest.split_at(rest.find(['Z', 'z', '+', '-'])?);
        // jiff would also accept the other forms of ISO 8601.
        let is_rfc3339 = matches!(&*shape(local), "0000-00-00T00:00:00" | "0000-00-00 00:00:00")
            && matches!(shape(fraction).trim_end_matches('0'), "" | ".")
            && matches!(&*shape(offset), "Z" | "+00:00" | "-00:00");
        if !is_rfc3339 {
            return None;
        }

        // jiff rejects digits beyond nanoseconds.
        let fraction = fraction.get(..".000000000".len()).unwrap_or(fraction);
        let text = [local, fraction, offset].concat();
        let pieces = Pieces::parse(&text).ok()?;
        let offset = pieces.to_numeric_offset()?.seconds();
        if offset.abs() >= SECONDS_PER_DAY {
            return None;
        }
        // jiff reads a leap second as the second before it.
        let leap_second = i64::from(local.ends_with(":60"));
        let local = pieces.date().to_datetime(pieces.time()?);
        let correction = SignedDuration::from_secs(leap_second - i64::from(offset));
        Some(Self {
            since_epoch: local.duration_since(EPOCH) + correction,
        })
    }

    /// Parses the form that S3 requests have: `20300131T120000Z`.
    pub fn parse_compact(text: &str) -> Option<Self> {
        // jiff would accept a year with a sign.
        if text.contains(['+', '-']) {
            return None;
        }
        let time = DateTime::strptime("%Y%m%dT%H%M%SZ", text).ok()?;
        Some(Self {
            since_epoch: time.duration_since(EPOCH),
        })
    }

    /// Returns Unix seconds, rounded down.
    pub fn as_seconds(self) -> i64 {
        self.as_millis().div_euclid(1_000)
    }

    /// Returns Unix milliseconds, rounded down.
    pub fn as_millis(self) -> i64 {
        let millis = self.since_epoch.as_nanos().div_euclid(1_000_000);
        millis.clamp(i64::MIN.into(), i64::MAX.into()) as i64
    }

    /// Returns `None` if the system cannot represent the time.
    pub fn to_system_time(self) -> Option<SystemTime> {
        let distance = self.since_epoch.unsigned_abs();
        if self.since_epoch.is_negative() {
            UNIX_EPOCH.checked_sub(distance)
        } else {
            UNIX_EPOCH.checked_add(distance)
        }
    }

    /// Returns true if RFC 3339 can express the time, so that its text is not clamped.
    pub fn is_in_range(self) -> bool {
        self.civil().duration_since(EPOCH) == self.since_epoch
    }

    /// Returns true at the exact start of a day.
    pub fn is_midnight(self) -> bool {
        self.since_epoch.subsec_nanos() == 0 && self.since_epoch.as_secs() % i64::from(SECONDS_PER_DAY) == 0
    }

    /// Returns the number of whole months since the start of the year 0.
    pub fn month_number(self) -> u64 {
        let time = self.civil();
        u64::from(time.year().unsigned_abs()) * 12 + u64::from(time.month().unsigned_abs()) - 1
    }

    /// Returns the time since the start of the month.
    pub fn elapsed_in_month(self) -> Duration {
        let time = self.civil();
        let start = time.first_of_month().start_of_day();
        time.duration_since(start).unsigned_abs()
    }

    /// Returns the length of the month.
    pub fn month_length(self) -> Duration {
        Duration::from_hours(24 * u64::from(self.civil().days_in_month().unsigned_abs()))
    }

    /// Formats the time as `2030-01-31T12:00:00Z`.
    pub fn rfc3339_seconds(self) -> String {
        format!("{:.0}Z", self.civil())
    }

    /// Formats the time as `2030-01-31T12:00:00.250Z`.
    pub fn rfc3339_millis(self) -> String {
        format!("{:.3}Z", self.civil())
    }

    /// Formats the time with the directives of `strftime`, except those for time zones.
    pub fn format(self, format: &'static str) -> impl Display {
        self.civil().strftime(format)
    }

    fn civil(self) -> DateTime {
        EPOCH.saturating_add(self.since_epoch).max(FIRST)
    }
}

impl From<SystemTime> for UtcTime {
    fn from(time: SystemTime) -> Self {
        let signed = |distance: Duration| SignedDuration::try_from(distance).unwrap_or(SignedDuration::MAX);
        let since_epoch = match time.duration_since(UNIX_EPOCH) {
            Ok(after) => signed(after),
            Err(before) => -signed(before.duration()),
        };
        Self { since_epoch }
    }
}

/// Returns `text` in upper case, with a zero for each digit.
fn shape(text: &str) -> String {
    text.to_ascii_uppercase()
        .replace(|character: char| character.is_ascii_digit(), "0")
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use proptest::prelude::{ProptestConfig, any, prop_assert, prop_assert_eq, proptest};
    use proptest::test_runner::RngSeed;

    use super::UtcTime;

    const NOON: i64 = 1_896_091_200_000;
    const FIRST: i64 = -62_167_219_200_000;
    const LAST: i64 = 253_402_300_799_999;

    #[test]
    fn times_are_truncated_and_clamped() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
            (NOON + 999, "2030-01-31T12:00:00.999Z"),
            (LAST, "9999-12-31T23:59:59.999Z"),
            (LAST + 1, "9999-12-31T23:59:59.999Z"),
            (i64::MAX, "9999-12-31T23:59:59.999Z"),
            (i64::MIN, "0000-01-01T00:00:00.000Z"),
        ] {
            let time = UtcTime::from_millis(millis);
            assert_eq!(time.rfc3339_millis(), text);
            assert_eq!(time.rfc3339_seconds(), format!("{}Z", &text[..19]));
            assert_eq!(time.is_in_range(), (FIRST..=LAST).contains(&millis));
        }
        let time = UtcTime::from(UNIX_EPOCH + Duration::from_nanos(1_999_999));
        assert_eq!(time.rfc3339_millis(), "1970-01-01T00:00:00.001Z");
        assert_eq!(UtcTime::from_millis(u64::MAX).as_millis(), i64::MAX);
    }

    #[test]
    fn every_form_of_rfc3339_is_parsed() {
        for (text, millis) in [
            ("2030-01-31T12:00:00Z", NOON),
            ("2030-01-31t12:00:00z", NOON),
            ("2030-01-31 13:30:00.25+01:30", NOON + 250),
            ("2030-01-31T12:00:00-00:00", NOON),
            ("2030-01-31T11:00:00\u{2212}01:00", NOON),
            ("2030-01-31T12:00:00.123999999999Z", NOON + 123),
            ("2030-01-31T11:59:60Z", NOON),
            ("1969-12-31T23:59:59.9995Z", -1),
            ("0000-01-01T00:00:00Z", FIRST),
            ("9999-12-31T23:59:59.999Z", LAST),
            ("9999-12-31T23:59:59.999-01:00", LAST + 3_600_000),
        ] {
            let time = UtcTime::parse_rfc3339(text);
            assert_eq!(time.map(UtcTime::as_millis), Some(millis), "{text}");
        }
    }

    #[test]
    fn other_forms_of_iso_8601_and_invalid_dates_are_rejected() {
        for text in [
            "",
            "2030-01-31",
            "2030-01-31T12:00Z",
            "2030-01-31T12:00:00",
            "20300131T120000.000Z",
            "2030-01-31T12:00:00.Z",
            "2030-01-31T12:00:000Z",
            "2030-01-31T12:00:00,5Z",
            "2030-01-31T12:00:00+01",
            "2030-01-31T12:00:00+0100",
            "2030-01-31T12:00:00+24:00",
            "2030-01-31T12:00:00Z[UTC]",
            "2030-02-29T12:00:00Z",
            "2030-01-31T24:00:00Z",
            "2030-01-31T12:00:0éZ",
        ] {
            assert_eq!(UtcTime::parse_rfc3339(text), None, "{text}");
        }
    }

    #[test]
    fn compact_form_is_parsed() {
        let noon = UtcTime::from_millis(NOON);
        assert_eq!(UtcTime::parse_compact("20300131T120000Z"), Some(noon));
        for text in [
            "",
            "20300131T120000",
            "20300132T120000Z",
            "+20300131T120000Z",
            "2030-01-31T12:00:00Z",
        ] {
            assert_eq!(UtcTime::parse_compact(text), None, "{text}");
        }
    }

    #[test]
    fn midnight_is_that_of_utc() {
        for (text, is_midnight) in [
            ("2030-01-31T00:00:00Z", true),
            ("2030-01-31T01:00:00+01:00", true),
            ("2030-01-31T00:00:00+01:00", false),
            ("2030-01-31T00:00:00.000001Z", false),
            ("0000-01-01T00:00:00+01:00", false),
        ] {
            let time = UtcTime::parse_rfc3339(text).unwrap();
            assert_eq!(time.is_midnight(), is_midnight, "{text}");
        }
    }

    #[test]
    fn february_of_a_leap_year_has_29_days() {
        let time = UtcTime::parse_rfc3339("2028-02-03T06:00:00Z").unwrap();
        assert_eq!(time.month_number(), 2028 * 12 + 1);
        assert_eq!(time.elapsed_in_month(), Duration::from_hours(2 * 24 + 6));
        assert_eq!(time.month_length(), Duration::from_hours(29 * 24));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn formatted_time_parses_to_same_value(millis in FIRST..=LAST) {
            let time = UtcTime::from_millis(millis);
            prop_assert_eq!(UtcTime::parse_rfc3339(&time.rfc3339_millis()), Some(time));
            let whole_seconds = UtcTime::from_seconds(time.as_seconds());
            prop_assert_eq!(UtcTime::parse_rfc3339(&time.rfc3339_seconds()), Some(whole_seconds));
            prop_assert_eq!(time.to_system_time().map(UtcTime::from), Some(time));
        }

        #[test]
        fn any_time_has_a_text_and_a_month(seconds in any::<i64>()) {
            let time = UtcTime::from_seconds(seconds);
            prop_assert!(UtcTime::parse_rfc3339(&time.rfc3339_millis()).is_some());
            prop_assert!(time.elapsed_in_month() < time.month_length());
        }
    }
}
