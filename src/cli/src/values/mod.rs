//! Parsers for the values of options and arguments. Each error names the valid form.

mod moment;

use std::time::Duration;

use bytesize::ByteSize;
use zephyrfs_runtime::duration;

pub use moment::moment;

/// The highest limit that a server can be configured with (`limits.max_id_length`).
const MAX_ID_BYTES: usize = 4096;
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MAX_TIMEOUT: Duration = Duration::from_hours(1);
const MAX_VALIDITY: Duration = Duration::from_hours(36_500 * 24);
const MAX_MAINTENANCE: Duration = Duration::from_hours(366 * 24);

/// Parses an id or name that becomes one segment of a URL path.
pub fn id(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("it must not be empty".to_owned());
    }
    if matches!(text, "." | "..") {
        return Err("`.` and `..` are not valid ids: they have a special meaning in URLs".to_owned());
    }
    if text.len() > MAX_ID_BYTES {
        return Err(format!("it must be at most {MAX_ID_BYTES} bytes long"));
    }
    if text.chars().any(char::is_control) {
        return Err("it must not contain control characters".to_owned());
    }
    Ok(text.to_owned())
}

/// Parses the start of ids. It may be empty.
pub fn prefix(text: &str) -> Result<String, String> {
    match text {
        "" | "." | ".." => Ok(text.to_owned()),
        text => id(text),
    }
}

/// Parses a size of at least 1 byte. The API encodes sizes as `i64`, which limits them to below 8 EiB.
pub fn size(text: &str) -> Result<ByteSize, String> {
    let size = zephyrfs_runtime::size::parse(text)
        .map(ByteSize::b)
        .ok_or_else(|| "write it with a unit, such as 4MiB or 100MB, or as a number of bytes".to_owned())?;
    match i64::try_from(size.as_u64()) {
        Ok(1..) => Ok(size),
        Ok(_) => Err("it must be at least one byte".to_owned()),
        Err(_) => Err("it must be below 8EiB".to_owned()),
    }
}

/// Parses the maximum time to wait for a response.
pub fn timeout(text: &str) -> Result<Duration, String> {
    match with_unit(text)? {
        Duration::ZERO => Err("it must be longer than 0s".to_owned()),
        wait if wait > MAX_TIMEOUT => Err("it must be at most 1h".to_owned()),
        wait => Ok(wait),
    }
}

/// Parses the time until a certificate expires.
pub fn validity(text: &str) -> Result<Duration, String> {
    match with_unit(text)? {
        validity if validity < Duration::from_mins(1) => Err("it must be at least 1m".to_owned()),
        validity if validity > MAX_VALIDITY => Err("it must be at most 36500d".to_owned()),
        validity => Ok(validity),
    }
}

/// Parses the time until a token expires.
pub fn token_validity(text: &str) -> Result<Duration, String> {
    match with_unit(text)? {
        validity if validity < Duration::from_secs(1) => Err("it must be at least 1s".to_owned()),
        validity if validity > MAX_MAINTENANCE => Err("it must be at most 366d".to_owned()),
        validity => Ok(validity),
    }
}

/// Parses a polling interval.
pub fn interval(text: &str) -> Result<Duration, String> {
    match with_unit(text)? {
        interval if interval < MIN_INTERVAL => Err("it must be at least 100ms".to_owned()),
        interval if interval > MAX_TIMEOUT => Err("it must be at most 1h".to_owned()),
        interval => Ok(interval),
    }
}

/// Parses the duration of a node's maintenance, in whole seconds.
pub fn maintenance_duration(text: &str) -> Result<Duration, String> {
    let maintenance = with_unit(text)?;
    if maintenance < Duration::from_secs(1) || maintenance.subsec_nanos() != 0 {
        return Err("it must be a whole number of seconds, at least 1s".to_owned());
    }
    if maintenance > MAX_MAINTENANCE {
        return Err("it must be at most 366 days".to_owned());
    }
    Ok(maintenance)
}

/// Parses any duration.
pub fn with_unit(text: &str) -> Result<Duration, String> {
    let hint = || "write it with a unit, such as 10s, 250ms or 1h30m".to_owned();
    duration::parse(text).ok_or_else(hint)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{id, interval, maintenance_duration, size, timeout};

    #[test]
    fn ids_that_do_not_fit_a_url_segment_are_rejected() {
        for text in ["node-1", "a/b", "ü %2e", "...", "?"] {
            assert_eq!(id(text).as_deref(), Ok(text));
        }
        for text in ["", ".", "..", "a\nb", &"x".repeat(4097)] {
            assert!(id(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn sizes_have_units_and_bounds() {
        assert_eq!(size("4MiB").map(|size| size.as_u64()), Ok(4 << 20));
        assert_eq!(size("1").map(|size| size.as_u64()), Ok(1));
        for text in ["0", "-1", "", "4 parsecs", "8EiB"] {
            assert!(size(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn durations_have_units_and_bounds() {
        assert_eq!(timeout("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(maintenance_duration("30m"), Ok(Duration::from_secs(1800)));
        assert_eq!(interval("100ms"), Ok(Duration::from_millis(100)));
        for text in ["99ms", "0s", "61m", "1"] {
            assert!(interval(text).is_err(), "{text:?}");
        }
        for text in ["10", "0s", "2h", "18446744073709551615s1000ms", "-1s"] {
            assert!(timeout(text).is_err(), "{text:?}");
        }
        for text in ["0s", "1500ms", "2years", "soon"] {
            assert!(maintenance_duration(text).is_err(), "{text:?}");
        }
    }
}
