//! The values of `--at`.

use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp, ZonedDateTime};
use zephyrfs_client::Moment;
use zephyrfs_runtime::duration;

const FORMS: &str = "write an age such as 10m, a local time such as 14:30, 'yesterday 14:30' or '2030-01-31 14:30', \
                     or 2030-01-31T13:30:00Z";

/// A time of day that is this close ahead is more likely a slip than a time of yesterday.
const NEAR_FUTURE: SignedDuration = SignedDuration::from_hours(1);

/// Parses an age, a time in RFC 3339, or a local day and time.
///
/// A day is a date, `today` or `yesterday`. Without a time, it means its start. A time without a day means its last occurrence.
pub fn moment(text: &str) -> Result<Moment, String> {
    moment_before(text, &ZonedDateTime::now())
}

fn moment_before(text: &str, now: &ZonedDateTime) -> Result<Moment, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("now") {
        return Ok(Moment::Ago(Duration::ZERO));
    }
    if let Some(age) = duration::parse(text.trim_end_matches("ago")) {
        return Ok(Moment::Ago(age));
    }
    // `date` and `git log` print a space before the offset.
    let compact = text.replace(" +", "+").replace(" -", "-").replace(" UTC", "Z");
    let time = match compact.parse::<Timestamp>() {
        Ok(time) => time,
        Err(_) => local_time(text, now)?,
    };
    Ok(Moment::Time(time.try_into().map_err(|_| FORMS)?))
}

fn local_time(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let text = text.replacen('T', " ", usize::from(text.find('T') == Some(10)));
    let text = text.to_lowercase();
    let today = now.date();
    let yesterday = today.yesterday().map_err(|_| FORMS)?;
    let mut day = None;
    let mut clock_words = Vec::new();
    for word in text.split([' ', ',']).filter(|word| !matches!(*word, "" | "at")) {
        let named_day = match word {
            "today" => Some(today),
            "yesterday" => Some(yesterday),
            _ => Date::strptime("%F", word).ok(),
        };
        if day.is_none() && named_day.is_some() {
            day = named_day;
        } else {
            clock_words.push(word);
        }
    }
    let zone = now.time_zone();
    let find = |day: Date, clock| occurrences(day.to_datetime(clock), zone).ok_or(FORMS);
    if clock_words.is_empty() {
        return Ok(find(day.ok_or(FORMS)?, Time::midnight())?.first);
    }

    let clock = time_of_day(&clock_words.join(" ")).ok_or(FORMS)?;
    let mut found = find(day.unwrap_or(today), clock)?;
    if day.is_none() && found.first > now.timestamp() {
        if found.first.duration_since(now.timestamp()) <= NEAR_FUTURE {
            let current = now.strftime("%R");
            return Err(format!(
                "it is only {current} in the local time zone; for the day before, write 'yesterday {text}'"
            ));
        }
        found = find(yesterday, clock)?;
    }
    let with_offset = |time: Timestamp| time.display_with_offset(zone.to_offset(time));
    match found.repeated {
        Some(repeated) if repeated <= now.timestamp() => Err(format!(
            "this local time occurred twice, because the clocks were changed; write {} or {}",
            with_offset(found.first),
            with_offset(repeated)
        )),
        _ => Ok(found.first),
    }
}

/// Parses `14:30`, `14:30:15.5`, `2:30 pm`, `2pm`, `noon` and `midnight`.
fn time_of_day(text: &str) -> Option<Time> {
    let text = match text {
        "noon" => "12:00",
        "midnight" => "00:00",
        _ => text,
    };
    // A space in a format is optional.
    ["%R", "%T%.f", "%I %p", "%I:%M %p", "%I:%M:%S %p"]
        .iter()
        .find_map(|format| Time::strptime(format, text).ok())
}

/// The instants at which the clocks show one local time.
struct Occurrences {
    first: Timestamp,
    /// The second one, after the clocks were set back.
    repeated: Option<Timestamp>,
}

/// Finds a local time in a zone. A time that the clocks skipped means the instant at which they did.
fn occurrences(local: DateTime, zone: &TimeZone) -> Option<Occurrences> {
    let candidates = zone.to_ambiguous_timestamp(local);
    let earlier = candidates.earlier().ok()?;
    let (first, repeated) = match candidates.offset() {
        AmbiguousOffset::Unambiguous { .. } => (earlier, None),
        AmbiguousOffset::Gap { .. } => (zone.following(earlier).next()?.timestamp(), None),
        AmbiguousOffset::Fold { .. } => (earlier, candidates.later().ok()),
    };
    Some(Occurrences { first, repeated })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use jiff::Timestamp;
    use jiff::tz::TimeZone;

    use super::{Moment, moment, moment_before};

    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
    /// As in 2018, when the clocks were changed at midnight.
    const SAO_PAULO: &str = "<-03>3<-02>,M11.1.0/0,M2.3.0/0";

    fn parse(text: &str, now: &str, zone: &str) -> Result<Moment, String> {
        let now: Timestamp = now.parse().unwrap();
        moment_before(text, &now.to_zoned_datetime(TimeZone::posix(zone).unwrap()))
    }

    #[test]
    fn moment_is_an_age_or_a_time() {
        assert_eq!(moment(" 10m ago"), Ok(Moment::Ago(Duration::from_mins(10))));
        assert_eq!(moment("now"), Ok(Moment::Ago(Duration::ZERO)));
        for text in [
            "1970-01-02T00:00:00Z",
            "1970-01-02 01:00:00+01:00",
            "1970-01-02T00:00Z",
            "1970-01-02 01:00:00 +0100",
            "1970-01-02 00:00:00 UTC",
        ] {
            let expected = Moment::Time(UNIX_EPOCH + Duration::from_hours(24));
            assert_eq!(moment(text), Ok(expected), "{text}");
        }
        for text in ["2030-01-31 00:00", "2030-01-31T00:00:00.0"] {
            assert_eq!(moment(text).unwrap(), moment("2030-01-31").unwrap());
        }
        for text in [
            "",
            "10",
            "at",
            "2030-02-30",
            "-5m",
            "24:30",
            "14pm",
            "tomorrow",
            "today yesterday",
            "today 1 4:30",
        ] {
            assert!(moment(text).is_err(), "{text}");
        }
    }

    #[test]
    fn days_and_times_are_local_and_lie_in_the_past() {
        // It is still the day before in UTC.
        let now = "2026-01-01T00:10:00+01:00";
        for (text, expected) in [
            ("today", "2026-01-01T00:00:00+01:00"),
            ("midnight", "2026-01-01T00:00:00+01:00"),
            ("Yesterday", "2025-12-31T00:00:00+01:00"),
            ("0:05", "2026-01-01T00:05:00+01:00"),
            ("23:50", "2025-12-31T23:50:00+01:00"),
            ("14:30:15", "2025-12-31T14:30:15+01:00"),
            ("yesterday 00:05", "2025-12-31T00:05:00+01:00"),
            ("yesterday at 2:30 PM", "2025-12-31T14:30:00+01:00"),
            ("2pm yesterday", "2025-12-31T14:00:00+01:00"),
            ("yesterday, 9 am", "2025-12-31T09:00:00+01:00"),
            ("2025-07-01 noon", "2025-07-01T12:00:00+02:00"),
        ] {
            assert_eq!(parse(text, now, BERLIN), moment(expected), "{text}");
        }
        let problem = parse("00:15", now, BERLIN).unwrap_err();
        assert!(problem.contains("it is only 00:10"), "{problem}");
    }

    #[test]
    fn changed_clocks_do_not_shift_a_time() {
        for (text, now, expected) in [
            (
                "yesterday 14:30",
                "2026-03-29T12:00:00+02:00",
                "2026-03-28T14:30:00+01:00",
            ),
            (
                "yesterday",
                "2026-03-30T00:30:00+02:00",
                "2026-03-29T00:00:00+01:00",
            ),
            ("02:30", "2026-03-29T12:00:00+02:00", "2026-03-29T03:00:00+02:00"),
            ("02:30", "2026-10-25T02:10:00+01:00", "2026-10-25T02:30:00+02:00"),
        ] {
            assert_eq!(parse(text, now, BERLIN), moment(expected), "{text} at {now}");
        }
        let day_without_midnight = parse("today", "2018-11-04T12:00:00-02:00", SAO_PAULO);
        assert_eq!(day_without_midnight, moment("2018-11-04T01:00:00-02:00"));
        let problem = parse("02:30", "2026-10-25T12:00:00+01:00", BERLIN).unwrap_err();
        assert!(
            problem.ends_with("2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"),
            "{problem}"
        );
    }
}
