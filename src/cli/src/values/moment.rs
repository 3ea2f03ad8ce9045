//! The values of `--at`.

use std::time::Duration;

use chrono::{
    DateTime, FixedOffset, Local, MappedLocalTime, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, TimeZone,
};
use zephyrfs_client::Moment;
use zephyrfs_runtime::duration;

const FORMS: &str = "write an age such as 10m, a local time such as 14:30, 'yesterday 14:30' or '2030-01-31 14:30', \
                     or 2030-01-31T13:30:00Z";

/// A time of day that is this close ahead is more likely a slip than a time of yesterday.
const NEAR_FUTURE: TimeDelta = TimeDelta::hours(1);

/// Clocks have never skipped more than a day.
const MAX_SKIPPED_MINUTES: i64 = 24 * 60;

/// Parses an age, a time in RFC 3339, or a local day and time.
///
/// A day is a date, `today` or `yesterday`. Without a time, it means its start. A time without a day means its last occurrence.
pub fn moment(text: &str) -> Result<Moment, String> {
    moment_before(text, &Local::now())
}

fn moment_before<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Result<Moment, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("now") {
        return Ok(Moment::Ago(Duration::ZERO));
    }
    if let Some(age) = duration::parse(text.trim_end_matches("ago")) {
        return Ok(Moment::Ago(age));
    }
    let text = text.replacen('T', " ", usize::from(text.find('T') == Some(10)));
    let with_offset = text
        .parse::<DateTime<FixedOffset>>()
        .or_else(|_| DateTime::parse_from_str(&text, "%F %R%#z"));
    let time = match with_offset {
        Ok(time) => time,
        Err(_) => local_time(&text.to_lowercase(), now)?,
    };
    Ok(Moment::Time(time.into()))
}

fn local_time<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Result<DateTime<FixedOffset>, String> {
    let today = now.date_naive();
    let yesterday = today.pred_opt().ok_or(FORMS)?;
    let mut day = None;
    let mut clock_words = Vec::new();
    for word in text.split([' ', ',']).filter(|word| !matches!(*word, "" | "at")) {
        let named_day = match word {
            "today" => Some(today),
            "yesterday" => Some(yesterday),
            _ => NaiveDate::parse_from_str(word, "%F").ok(),
        };
        if day.is_none() && named_day.is_some() {
            day = named_day;
        } else {
            clock_words.push(word);
        }
    }
    if clock_words.is_empty() {
        let midnight = day.ok_or(FORMS)?.and_time(NaiveTime::MIN);
        return Ok(occurrences(midnight, now)?.first);
    }

    let clock = time_of_day(&clock_words.join(" ")).ok_or(FORMS)?;
    let mut found = occurrences(day.unwrap_or(today).and_time(clock), now)?;
    if day.is_none() && found.first > *now {
        if found.first - now.fixed_offset() <= NEAR_FUTURE {
            let current = now.time().format("%R");
            return Err(format!(
                "it is only {current} in the local time zone; for the day before, write 'yesterday {text}'"
            ));
        }
        found = occurrences(yesterday.and_time(clock), now)?;
    }
    match found.repeated {
        Some(repeated) if repeated <= *now => Err(format!(
            "this local time occurred twice, because the clocks were changed; write {} or {}",
            found.first.to_rfc3339(),
            repeated.to_rfc3339()
        )),
        _ => Ok(found.first),
    }
}

/// Parses `14:30`, `14:30:15.5`, `2:30 pm`, `2pm`, `noon` and `midnight`.
fn time_of_day(text: &str) -> Option<NaiveTime> {
    let text = match text {
        "noon" => "12:00",
        "midnight" => "00:00",
        _ => text,
    };
    let with_minutes = text
        .replace("am", ":00am")
        .replace("pm", ":00pm")
        .replace(" :", ":");
    ["%R", "%T%.f", "%I:%M %p", "%I:%M:%S %p"]
        .iter()
        .find_map(|format| NaiveTime::parse_from_str(text, format).ok())
        .or_else(|| NaiveTime::parse_from_str(&with_minutes, "%I:%M%p").ok())
}

/// The instants at which the clocks show one local time.
struct Occurrences {
    first: DateTime<FixedOffset>,
    /// The second one, after the clocks were set back.
    repeated: Option<DateTime<FixedOffset>>,
}

/// Finds a local time in the zone of `now`. A time that the clocks skipped means the instant at which they did.
fn occurrences<Zone: TimeZone>(local: NaiveDateTime, now: &DateTime<Zone>) -> Result<Occurrences, String> {
    let zone = now.timezone();
    let candidates =
        (0..=MAX_SKIPPED_MINUTES).filter_map(|minutes| local.checked_add_signed(TimeDelta::minutes(minutes)));
    for candidate in candidates {
        match zone
            .from_local_datetime(&candidate)
            .map(|time| time.fixed_offset())
        {
            MappedLocalTime::None => {}
            MappedLocalTime::Single(first) => {
                return Ok(Occurrences {
                    first,
                    repeated: None,
                });
            }
            MappedLocalTime::Ambiguous(one, other) => {
                return Ok(Occurrences {
                    first: one.min(other),
                    repeated: Some(one.max(other)),
                });
            }
        }
    }
    Err("this local time does not exist; add its offset, such as +01:00".to_owned())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use chrono::DateTime;
    use chrono_tz::America::Sao_Paulo;
    use chrono_tz::Europe::Berlin;
    use chrono_tz::Tz;

    use super::{Moment, moment, moment_before};

    fn parse(text: &str, now: &str, zone: Tz) -> Result<Moment, String> {
        moment_before(
            text,
            &DateTime::parse_from_rfc3339(now).unwrap().with_timezone(&zone),
        )
    }

    #[test]
    fn moment_is_an_age_or_a_time() {
        assert_eq!(moment(" 10m ago"), Ok(Moment::Ago(Duration::from_mins(10))));
        assert_eq!(moment("now"), Ok(Moment::Ago(Duration::ZERO)));
        for text in [
            "1970-01-02T00:00:00Z",
            "1970-01-02 01:00:00+01:00",
            "1970-01-02T00:00Z",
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
            assert_eq!(parse(text, now, Berlin), moment(expected), "{text}");
        }
        let problem = parse("00:15", now, Berlin).unwrap_err();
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
            assert_eq!(parse(text, now, Berlin), moment(expected), "{text} at {now}");
        }
        let day_without_midnight = parse("today", "2018-11-04T12:00:00-02:00", Sao_Paulo);
        assert_eq!(day_without_midnight, moment("2018-11-04T01:00:00-02:00"));
        let problem = parse("02:30", "2026-10-25T12:00:00+01:00", Berlin).unwrap_err();
        assert!(
            problem.ends_with("2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"),
            "{problem}"
        );
    }
}
