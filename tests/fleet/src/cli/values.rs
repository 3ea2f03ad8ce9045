//! Parsers for option values. Each error describes the accepted values.

use std::time::Duration;

use bytesize::ByteSize;

use crate::client::heartbeat_stream::WINDOW_LIMIT;
use crate::node::CopyRate;

/// Longest accepted duration. Sums of a few of these still fit into an `Instant`.
const MAX_DURATION: Duration = Duration::from_secs(366 * 24 * 60 * 60);

/// Parses a duration above zero, such as `10s`, `250ms` or `2m`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    match duration_or_none(text)? {
        Duration::ZERO => Err("must be longer than 0s".to_owned()),
        duration => Ok(duration),
    }
}

/// Parses a duration; `0s` is allowed.
pub(super) fn duration_or_none(text: &str) -> Result<Duration, String> {
    let duration = zephyrfs_runtime::duration::parse(text)
        .ok_or("expected a number with a unit, such as 10s, 250ms or 2m")?;
    if duration > MAX_DURATION {
        Err("must be at most 366 days".to_owned())
    } else {
        Ok(duration)
    }
}

/// Parses a size of at least 1 byte that fits into the signed integers of the wire format.
pub(super) fn size(text: &str) -> Result<ByteSize, String> {
    let size = zephyrfs_runtime::size::parse(text)
        .map(ByteSize::b)
        .ok_or("expected a size such as 4MiB, 100GB or a number of bytes")?;
    match i64::try_from(size.as_u64()) {
        Ok(1..) => Ok(size),
        Ok(_) => Err("must be at least 1 byte".to_owned()),
        Err(_) => Err("must be less than 8EiB".to_owned()),
    }
}

/// Parses `instant` or a number of bytes per second.
pub(super) fn copy_rate(text: &str) -> Result<CopyRate, String> {
    match text {
        "instant" => Ok(CopyRate::Instant),
        rate => size(rate)
            .map(CopyRate::PerSecond)
            .map_err(|error| format!("{error}, or `instant`")),
    }
}

/// Parses a rate per second; 0 disables.
pub(super) fn rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if rate.is_finite() && rate >= 0.0 => Ok(rate),
        Ok(_) | Err(_) => Err("must be a number of at least 0".to_owned()),
    }
}

/// Parses a fraction from 0 up to, but not including, 1.
pub(super) fn share(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(share) if (0.0..1.0).contains(&share) => Ok(share),
        Ok(_) | Err(_) => Err("must be a number from 0 up to, but not including, 1".to_owned()),
    }
}

/// Parses a count from 1 to 1,000,000.
pub(super) fn count(text: &str) -> Result<usize, String> {
    match text.parse::<usize>() {
        Ok(count @ 1..=1_000_000) => Ok(count),
        Ok(_) | Err(_) => Err("must be a number from 1 to 1000000".to_owned()),
    }
}

/// Parses a number of streams from 0 to 1000.
pub(super) fn streams(text: &str) -> Result<usize, String> {
    match text.parse::<usize>() {
        Ok(count @ 0..=1_000) => Ok(count),
        Ok(_) | Err(_) => Err("must be a number from 0 to 1000".to_owned()),
    }
}

/// Parses the number of heartbeats in a stream window.
pub(super) fn window(text: &str) -> Result<usize, String> {
    match text.parse::<usize>() {
        Ok(count @ 1..=WINDOW_LIMIT) => Ok(count),
        Ok(_) | Err(_) => Err(format!("must be a number from 1 to {WINDOW_LIMIT}")),
    }
}

/// Parses the number of files in a call. The coordinator accepts at most 1000.
pub(super) fn files_per_call(text: &str) -> Result<usize, String> {
    match text.parse::<usize>() {
        Ok(count @ 1..=1_000) => Ok(count),
        Ok(_) | Err(_) => Err("must be a number from 1 to 1000".to_owned()),
    }
}

/// Parses a prefix for node ids.
pub(super) fn prefix(text: &str) -> Result<String, String> {
    let allowed = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_' | '.');
    if !text.is_empty() && text.len() <= 64 && text.chars().all(allowed) {
        Ok(text.to_owned())
    } else {
        Err("must be 1 to 64 letters, digits, '-', '_' or '.'".to_owned())
    }
}
