//! Durations as text: `250ms`, `10s`, `1m30s`, `1h0m0s`, `24h`, optionally with spaces between the parts.

use std::time::Duration;

/// Maximum number of digits. Enough for any sensible duration, and too few to overflow the sum of the parts, which the
/// parser does not always check.
const MAX_DIGITS: usize = 14;

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// Parses `text`. Returns `None` if it is not a duration; a number needs a unit, except `0`.
pub fn parse(text: &str) -> Option<Duration> {
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    if digits > MAX_DIGITS {
        return None;
    }
    humantime::parse_duration(text.trim()).ok()
}

/// Formats a duration for people: `90 days`, `1 day 2h 5m`. Days are the largest unit, because months and years have no fixed
/// length.
pub fn display(duration: Duration) -> String {
    let days = duration.as_secs() / SECONDS_PER_DAY;
    let rest = duration - Duration::from_secs(days * SECONDS_PER_DAY);
    let rest_text = humantime::format_duration(rest);
    let unit = if days == 1 { "day" } else { "days" };
    if days == 0 {
        rest_text.to_string()
    } else if rest.is_zero() {
        format!("{days} {unit}")
    } else {
        format!("{days} {unit} {rest_text}")
    }
}

/// Formats `duration` for programs, so that `parse` returns the same value.
pub fn to_text(duration: Duration) -> String {
    humantime::format_duration(duration).to_string().replace(' ', "")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

    use super::{display, parse, to_text};

    #[test]
    fn common_formats_are_parsed() {
        for (text, seconds) in [
            ("10s", 10),
            ("5m", 300),
            ("24h", 86_400),
            ("1m30s", 90),
            ("1h0m0s", 3600),
            ("1h 30m", 5400),
        ] {
            assert_eq!(parse(text), Some(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse("250ms"), Some(Duration::from_millis(250)));
        assert_eq!(parse("1.5h"), Some(Duration::from_secs(5400)));
        assert_eq!(parse("0s"), Some(Duration::ZERO));
    }

    #[test]
    fn long_durations_are_displayed_in_days() {
        for (text, shown) in [
            ("90d", "90 days"),
            ("2months29days2h52m48s", "90 days"),
            ("3650d", "3650 days"),
            ("26h5m", "1 day 2h 5m"),
            ("250ms", "250ms"),
            ("0s", "0s"),
        ] {
            assert_eq!(display(parse(text).unwrap()), shown);
            assert_eq!(parse(shown), parse(text));
        }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in ["", "10", "s", "-5s", "10 parsecs", "1e3s", "5s,"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn overflowing_sum_is_rejected_without_panic() {
        assert_eq!(parse("18446744073709551615s1000ms"), None);
        assert_eq!(parse("99999999999999y"), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn formatted_duration_parses_to_same_value(millis in 0_u64..100_000_000_000) {
            let duration = Duration::from_millis(millis);
            prop_assert_eq!(parse(&to_text(duration)), Some(duration));
        }

        #[test]
        fn parsing_never_panics(text in "[0-9 .smhdwMy]{0,40}") {
            let _ = parse(&text);
        }
    }
}
