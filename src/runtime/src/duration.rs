//! Durations as text: `250ms`, `10s`, `1m30s`, `1h0m0s`, `24h`, optionally with spaces between the parts.
//!
//! This is our only use of humantime, which is unmaintained. jiff cannot replace it here: it rejects `1M`, `1.5d` and
//! `30m1h`, and has no months or years of a fixed length, which the API sends and settings may contain.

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

/// Parses a duration that a coordinator has formatted. It can have more digits than [`parse`] accepts, such as
/// `10years11months29days23h59m59s999ms`, so the limit applies to each part.
pub fn parse_formatted(text: &str) -> Option<Duration> {
    let is_same_part = |left: &u8, right: &u8| !left.is_ascii_alphabetic() || right.is_ascii_alphabetic();
    let mut parts = text
        .trim()
        .as_bytes()
        .chunk_by(is_same_part)
        .map(|part| parse(str::from_utf8(part).ok()?));
    let first = parts.next()??;
    parts.try_fold(first, |sum, part| sum.checked_add(part?))
}

/// Formats a duration for people: `90 days`, `1 day 2h 5m`. Days are the largest unit, because months and years have no fixed
/// length.
pub fn display(duration: Duration) -> String {
    let days = duration.as_secs() / SECONDS_PER_DAY;
    let rest = duration - Duration::from_secs(days * SECONDS_PER_DAY);
    let rest_text = with_spaces(rest);
    let unit = if days == 1 { "day" } else { "days" };
    if days == 0 {
        rest_text
    } else if rest.is_zero() {
        format!("{days} {unit}")
    } else {
        format!("{days} {unit} {rest_text}")
    }
}

/// Formats a duration with every unit: `1month 2days 3h 250ms`. A month has 30.44 days, and a year 365.25.
pub fn with_spaces(duration: Duration) -> String {
    humantime::format_duration(duration).to_string()
}

/// Formats `duration` for programs, so that `parse` returns the same value.
pub fn to_text(duration: Duration) -> String {
    with_spaces(duration).replace(' ', "")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};
    use proptest::test_runner::RngSeed;

    use super::{display, parse, parse_formatted, to_text, with_spaces};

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
    fn calendar_units_have_fixed_lengths_and_any_order() {
        for (text, seconds) in [
            ("0", 0),
            ("2w", 1_209_600),
            ("1M", 2_630_016),
            ("1month", 2_630_016),
            ("1y", 31_557_600),
            ("1.5d", 129_600),
            ("30m1h", 5400),
            ("1s 1 year 1s", 31_557_602),
            ("1.5h30m", 7200),
        ] {
            assert_eq!(parse(text), Some(Duration::from_secs(seconds)), "{text}");
            assert_eq!(parse_formatted(text), parse(text), "{text}");
        }
    }

    #[test]
    fn durations_are_formatted_with_every_unit() {
        for (duration, text) in [
            (Duration::ZERO, "0s"),
            (Duration::from_nanos(1_002_003), "1ms 2us 3ns"),
            (Duration::from_hours(24), "1day"),
            (Duration::from_hours(90 * 24), "2months 29days 2h 52m 48s"),
            (Duration::from_secs(2 * 31_557_600 + 2_630_016), "2years 1month"),
        ] {
            assert_eq!(with_spaces(duration), text);
            assert_eq!(to_text(duration), text.replace(' ', ""));
        }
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
            assert_eq!(parse_formatted(text), None, "{text}");
        }
    }

    #[test]
    fn overflowing_sum_is_rejected_without_panic() {
        assert_eq!(parse("18446744073709551615s1000ms"), None);
        assert_eq!(parse("99999999999999y"), None);
        assert_eq!(parse_formatted("18446744073709551615s1000ms"), None);
        assert_eq!(parse_formatted("500000000000y500000000000y"), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn formatted_duration_parses_to_same_value(millis in 0_u64..100_000_000_000) {
            let duration = Duration::from_millis(millis);
            prop_assert_eq!(parse(&to_text(duration)), Some(duration));
        }

        #[test]
        fn formatted_duration_of_any_length_is_read_back(seconds: u64, nanos in 0_u32..1_000_000_000) {
            let duration = Duration::new(seconds, nanos);
            prop_assert_eq!(parse_formatted(&to_text(duration)), Some(duration));
            prop_assert_eq!(parse_formatted(&with_spaces(duration)), Some(duration));
        }

        #[test]
        fn parsing_never_panics(text in "[0-9 .smhdwMy]{0,40}") {
            let _ = parse(&text);
        }
    }
}
