//! Durations in requests, such as `250ms`, `90s`, `1h30m` or `30d`.

use std::time::Duration;

use zephyrfs_runtime::duration;

/// Longest duration.
const MAX: Duration = Duration::from_hours(366 * 24);

/// Regular expression of the common forms, for the OpenAPI description. The number of digits limits them to about a year.
pub(super) const SPAN_PATTERN: &str =
    "^([1-9][0-9]{0,6}(ms|s)|[1-9][0-9]{0,4}m|[1-9][0-9]{0,2}h([1-9][0-9]?m)?|[1-9][0-9]?d(ays)?)$";

/// Parses a duration. `None` if it is malformed, zero, or longer than a year.
pub(super) fn parse_span(text: &str) -> Option<Duration> {
    duration::parse(text).filter(|span| !span.is_zero() && *span <= MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::parse_span;

    #[test]
    fn duration_has_units_and_a_limit() {
        for (text, seconds) in [
            ("90s", 90),
            ("30m", 1_800),
            ("999h", 999 * 3_600),
            ("99d", 99 * 86_400),
            ("9999999s", 9_999_999),
            ("1h30m", 5_400),
            ("1.5h", 5_400),
            ("30days", 30 * 86_400),
            ("365d", 365 * 86_400),
            ("8760h", 365 * 86_400),
        ] {
            assert_eq!(parse_span(text), Some(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_span("250ms"), Some(Duration::from_millis(250)));
        for text in [
            "",
            "s",
            "30",
            "0s",
            "-5m",
            "+5m",
            "30M",
            "３0m",
            "367d",
            "99999999999999999999d",
        ] {
            assert_eq!(parse_span(text), None, "{text:?}");
        }
    }
}
