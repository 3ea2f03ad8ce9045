//! Points in the history of files.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use zephyrfs_runtime::UtcTime;

use crate::Request;

/// The last time that RFC 3339 can express.
const LAST_TIME: Duration = Duration::from_secs(253_402_300_799);
const MAX_AGE: Duration = Duration::from_hours(36_500 * 24);

/// A point in the history of files.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// A time. It is refused while the time of the cluster is ahead of the coordinator's clock.
    Time(SystemTime),
    /// This long before now, by the clock of the cluster.
    Ago(Duration),
    /// A version of a single file, from the list of deleted files.
    Version(String),
    /// A time that a coordinator has returned. It stays valid while the time of the cluster differs from the clocks.
    #[doc(hidden)]
    Pinned(String),
}

impl Moment {
    pub(crate) fn add_to<'r>(&self, request: Request<'r>) -> Request<'r> {
        match self {
            Self::Time(time) => {
                let time = (*time).clamp(UNIX_EPOCH, UNIX_EPOCH + LAST_TIME);
                request.query("at", UtcTime::from(time).rfc3339_millis())
            }
            Self::Ago(age) => request.query("at", format!("{}ms", MAX_AGE.min(*age).as_millis())),
            Self::Pinned(time) => request.query("at", format!("{time}-00:00")),
            Self::Version(version) => request.query("version", version),
        }
    }

    /// Reads the time that a coordinator has made of a moment. Further requests need it, because an age would drift.
    #[doc(hidden)]
    pub fn pinned(text: &str) -> Option<Self> {
        text.strip_suffix('Z').map(|time| Self::Pinned(time.to_owned()))
    }
}
