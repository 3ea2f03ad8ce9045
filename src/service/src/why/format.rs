//! Formatting of times in messages.

use std::time::{Duration, UNIX_EPOCH};

use zephyrfs_core::units::Timestamp;

/// Last second that RFC 3339 can express, since it has no years of five digits.
const LAST_SECOND: u64 = 253_402_300_799;

/// Formats a time in RFC 3339, in UTC and whole seconds.
pub(super) fn rfc3339(time: Timestamp) -> String {
    let seconds = (time.as_millis() / 1_000).min(LAST_SECOND);
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}
