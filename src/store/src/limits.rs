//! The limits that a node's owner sets.

use std::time::Duration;

use zephyrfs_proto::capability;

/// The limits that a node's owner sets. The default has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Time for which the node may be switched off before its chunks are copied elsewhere.
    pub away_for: Option<Duration>,
    /// Bytes per second that the node sends.
    pub upload_rate: Option<u64>,
    /// Bytes per second that the node receives.
    pub download_rate: Option<u64>,
    /// Bytes that the node sends and receives in a calendar month, together.
    pub monthly_traffic: Option<u64>,
    /// Running time after which a month ends, whatever the clocks say. Only tests shorten it.
    pub longest_month: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            away_for: None,
            upload_rate: None,
            download_rate: None,
            monthly_traffic: None,
            longest_month: Duration::from_hours(32 * 24),
        }
    }
}

impl Limits {
    /// Returns the capabilities that tell the coordinator about the limits.
    pub(crate) fn capabilities(&self) -> impl Iterator<Item = (String, String)> + use<> {
        let away_seconds = self.away_for.map(|time| time.as_secs().max(1));
        let all = [
            (capability::AWAY_FOR, away_seconds),
            (capability::UPLOAD_RATE, self.upload_rate),
            (capability::DOWNLOAD_RATE, self.download_rate),
        ];
        all.into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?.to_string())))
    }
}
