//! Formatting of values for people: sizes, times, usage, and untrusted text with control characters escaped.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytesize::ByteSize;
use zephyrfs_core::units::Timestamp;
use zephyrfs_runtime::UtcTime;

/// Placeholder for a missing value.
pub const EMPTY: &str = "-";

/// Formats Unix seconds as RFC 3339. 0 means unknown.
pub fn time(seconds: i64) -> String {
    match seconds {
        ..=0 => EMPTY.to_owned(),
        // The formatter supports only years with four digits.
        1..253_402_300_800 => utc(UNIX_EPOCH + Duration::from_secs(seconds.unsigned_abs())),
        _ => seconds.to_string(),
    }
}

/// Formats the time at which a version expires. 0 means that it does not.
pub fn expiry(seconds: i64) -> String {
    if seconds == 0 {
        "never".to_owned()
    } else {
        time(seconds)
    }
}

/// Formats a time of the engine as RFC 3339.
pub fn timestamp(at: Timestamp) -> String {
    let seconds = i64::try_from(at.as_millis() / 1_000).unwrap_or(i64::MAX);
    time(seconds)
}

/// Formats a time as RFC 3339 in UTC, in whole seconds.
pub fn utc(time: SystemTime) -> String {
    UtcTime::from(time).rfc3339_seconds()
}

/// Formats a number of bytes: `4.0 MiB`.
pub fn size(bytes: i64) -> String {
    match u64::try_from(bytes) {
        Ok(bytes) => ByteSize::b(bytes).display().iec().to_string(),
        Err(_) => bytes.to_string(),
    }
}

/// Formats used and total bytes: `1.0 GiB of 4.0 GiB (25 %)`.
pub fn usage(used: i64, total: i64) -> String {
    let percent = if total > 0 {
        format!(" ({} %)", i128::from(used) * 100 / i128::from(total))
    } else {
        String::new()
    };
    format!("{} of {}{percent}", size(used), size(total))
}

/// Formats a duration in whole seconds: `1h 5m`.
pub fn duration(seconds: i64) -> String {
    match u64::try_from(seconds) {
        Ok(seconds) => zephyrfs_runtime::duration::display(Duration::from_secs(seconds)),
        Err(_) => format!("{seconds}s"),
    }
}

/// Formats a duration that the API has sent as text. The API counts in months of 30.44 days, which people would misread.
pub fn duration_text(sent: &str) -> String {
    match zephyrfs_runtime::duration::parse_formatted(sent) {
        Some(duration) => zephyrfs_runtime::duration::display(duration),
        None => text(sent),
    }
}

/// Formats the message of a write response as a line, or `default` if there is none.
pub fn outcome(message: impl Into<Option<String>>, default: impl FnOnce() -> String) -> String {
    let message = message.into().filter(|message| !message.is_empty());
    escaped(&message.unwrap_or_else(default)) + "\n"
}

/// Like [`text`], for a value that can be missing.
pub fn optional(value: Option<&str>) -> String {
    text(value.unwrap_or_default())
}

/// Escapes `text`. Returns the placeholder if it is empty.
pub fn text(text: &str) -> String {
    if text.is_empty() {
        EMPTY.to_owned()
    } else {
        escaped(text)
    }
}

/// Escapes characters that move the cursor, set colours or change the text direction. Users choose names of files
/// freely, so these could manipulate the terminal.
pub fn escaped(text: &str) -> String {
    let is_unsafe = |character: char| {
        character.is_control()
            || matches!(character, '\u{2028}' | '\u{2029}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unsafe(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Lists the nodes of a chunk, each with its shard if it has one.
pub(crate) fn holders(nodes: &[String], shards: &[String]) -> String {
    let describe = |(position, node): (usize, &String)| match shards.get(position) {
        Some(shard) if !shard.is_empty() => format!("{node} (shard {shard})"),
        Some(_) | None => node.clone(),
    };
    text(&Vec::from_iter(nodes.iter().enumerate().map(describe)).join(", "))
}

#[cfg(test)]
mod tests {
    use super::{duration, duration_text, escaped, size, text, time, usage};

    #[test]
    fn both_time_formats_are_printed_as_rfc_3339() {
        let rfc = "2026-01-02T03:04:05Z";
        assert_eq!(time(1_767_323_045), rfc);
        assert_eq!(time(0), "-");
        assert_eq!(time(i64::MAX), i64::MAX.to_string());
        assert_eq!(time(253_402_300_799), "9999-12-31T23:59:59Z");
        assert_eq!(time(253_402_300_800), "253402300800");
    }

    #[test]
    fn sizes_are_printed_with_binary_units() {
        assert_eq!(size(0), "0 B");
        assert_eq!(size(4 << 20), "4.0 MiB");
        assert_eq!(size(-1), "-1");
        assert_eq!(usage(1 << 30, 4 << 30), "1.0 GiB of 4.0 GiB (25 %)");
        assert_eq!(usage(0, 0), "0 B of 0 B");
        assert_eq!(usage(i64::MAX, i64::MAX), "8.0 EiB of 8.0 EiB (100 %)");
    }

    #[test]
    fn durations_are_printed_in_whole_seconds() {
        assert_eq!(duration(3900), "1h 5m");
        assert_eq!(duration(0), "0s");
        assert_eq!(duration(90 * 86_400), "90 days");
        assert_eq!(duration_text("2months29days2h52m48s"), "90 days");
        assert_eq!(duration_text(""), "-");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escaped("a\u{1b}[2J\nb\u{202e}c ü"), "a\\u{1b}[2J\\nb\\u{202e}c ü");
        assert_eq!(text(""), "-");
    }
}
