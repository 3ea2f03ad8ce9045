//! Log line before formatting, with the conversions that both formats share.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tracing::Level;
use zephyrfs_runtime::UtcTime;

use super::fields::Fields;

/// Last second of the year 9999, after which years have five digits.
const LAST_SECOND: Duration = Duration::from_secs(253_402_300_799);

/// Log line before formatting.
pub(crate) struct Line {
    pub(crate) time: SystemTime,
    pub(crate) level: Level,
    /// Message and fields, including those of the enclosing spans.
    pub(crate) fields: Fields,
}

impl Line {
    /// Returns the level in lower case: debug, info, warn or error.
    pub(crate) fn level_name(&self) -> &'static str {
        match self.level {
            Level::ERROR => "error",
            Level::WARN => "warn",
            Level::INFO => "info",
            Level::DEBUG | Level::TRACE => "debug",
        }
    }

    /// Formats the time as RFC 3339 in UTC with milliseconds. A time outside of the supported range is clamped, so that
    /// a wrong clock does not break logging.
    pub(crate) fn timestamp(&self) -> String {
        let writable = self.time.clamp(UNIX_EPOCH, UNIX_EPOCH + LAST_SECOND);
        UtcTime::from(writable).rfc3339_millis()
    }
}
