//! Errors of requests to storage nodes.

use std::time::{Duration, SystemTime};

use reqwest::StatusCode;
use zephyrfs_coding::Shard;

use crate::shards::ONLY_SHARD;
use crate::transport::TransportError;

/// Start of the reason of a stall.
const STALLED: &str = "no progress";

/// Precedes the seconds of `Retry-After` at the end of a reason.
const RETRY_AFTER: &str = "; Retry-After: ";

/// Longer values of `Retry-After` count as this.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(24);

/// Failure of a request to a storage node.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The node did not answer, or the connection broke.
    #[error("{address}: {reason}")]
    Unreachable {
        /// Address of the node.
        address: String,
        /// The reason.
        reason: String,
    },
    /// The node refused the request.
    #[error("{address}: {}: {reason}", describe_status(*status))]
    Refused {
        /// Address of the node.
        address: String,
        /// HTTP status.
        status: StatusCode,
        /// Its explanation.
        reason: String,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NodeErrorKind {
    Refused,
    Stalled,
    Certificate,
    Connection,
}

/// Status with which a node refuses a read because of its owner's limit on traffic.
const BANDWIDTH_LIMIT_EXCEEDED: u16 = 509;

fn describe_status(status: StatusCode) -> String {
    match status.as_u16() {
        BANDWIDTH_LIMIT_EXCEEDED => format!("{BANDWIDTH_LIMIT_EXCEEDED} Bandwidth Limit Exceeded"),
        _ => status.to_string(),
    }
}

impl NodeError {
    /// Returns true if the node has refused because its month's traffic is used up.
    pub(crate) fn is_out_of_traffic(&self) -> bool {
        self.status()
            .is_some_and(|status| status == BANDWIDTH_LIMIT_EXCEEDED)
    }

    pub(super) fn unreachable(address: &str, error: &TransportError) -> Self {
        Self::Unreachable {
            address: address.to_owned(),
            reason: error.to_string(),
        }
    }

    pub(super) fn stalled(address: &str, timeout: Duration) -> Self {
        Self::Unreachable {
            address: address.to_owned(),
            reason: format!("{STALLED} for {}", humantime::format_duration(timeout)),
        }
    }

    /// `retry_after` is the value of that header. The variant has no field for it, so it becomes part of the reason.
    pub(super) fn refused(address: &str, status: StatusCode, text: &str, retry_after: Option<&str>) -> Self {
        let mut reason = text.trim().replace(char::is_control, " ");
        if let Some(seconds) = retry_after.and_then(seconds_to_wait) {
            reason = format!("{reason}{RETRY_AFTER}{seconds}");
        }
        Self::Refused {
            address: address.to_owned(),
            status,
            reason,
        }
    }

    /// Returns true if the node, or a proxy before it, asks to try again later.
    ///
    /// All causes for which `store` answers 503 pass: overload, a start, an election, or a disk that has just begun to hang.
    /// Once that disk is out of use, the node gives a final answer. A proxy's 502 means that the node is down.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(
            self.status(),
            Some(
                StatusCode::REQUEST_TIMEOUT
                    | StatusCode::TOO_MANY_REQUESTS
                    | StatusCode::SERVICE_UNAVAILABLE
                    | StatusCode::GATEWAY_TIMEOUT
            )
        )
    }

    /// Returns the shard that the node has instead of the whole chunk, if it says so.
    pub(crate) fn only_shard(&self) -> Option<Shard> {
        let Self::Refused { reason, .. } = self else {
            return None;
        };
        reason.rsplit_once(ONLY_SHARD)?.1.parse().ok()
    }

    /// Returns the time for which the node wants no further request.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        let Self::Refused { reason, .. } = self else {
            return None;
        };
        let (_, seconds) = reason.rsplit_once(RETRY_AFTER)?;
        Some(Duration::from_secs(seconds.parse().ok()?).min(MAX_RETRY_AFTER))
    }

    /// The released variants cannot get a field for the kind. So this is the one function that reads it from the reason, which
    /// this crate or its TLS library has written.
    fn kind(&self) -> NodeErrorKind {
        let Self::Unreachable { reason, .. } = self else {
            return NodeErrorKind::Refused;
        };
        if reason.starts_with(STALLED) {
            NodeErrorKind::Stalled
        } else if reason.contains("certificate") || reason.contains("fatal alert") {
            NodeErrorKind::Certificate
        } else {
            NodeErrorKind::Connection
        }
    }

    /// Returns the name of the failure in `Verification.causes`.
    pub fn cause_name(&self) -> &'static str {
        match self.kind() {
            NodeErrorKind::Refused => "refused",
            NodeErrorKind::Stalled => "timeout",
            NodeErrorKind::Certificate => "certificate",
            NodeErrorKind::Connection => "connection",
        }
    }

    /// Returns true if the request ended with a timeout.
    pub(crate) fn is_stall(&self) -> bool {
        self.kind() == NodeErrorKind::Stalled
    }

    /// Returns the status with which the node refused the request.
    pub(crate) const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            Self::Unreachable { .. } => None,
        }
    }
}

/// Reads `Retry-After`, which has seconds or a date.
fn seconds_to_wait(header: &str) -> Option<u64> {
    if let Ok(seconds) = header.parse() {
        return Some(seconds);
    }
    let date = httpdate::parse_http_date(header).ok()?;
    let wait = date.duration_since(SystemTime::now()).ok()?;
    Some(wait.as_secs() + 1)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::{NodeError, StatusCode};

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let seconds = |header| {
            let error = NodeError::refused("node", StatusCode::SERVICE_UNAVAILABLE, "busy\n", header);
            error.retry_after().map(|wait| wait.as_secs())
        };
        assert_eq!(seconds(Some("7")), Some(7));
        assert_eq!(seconds(Some("18446744073709551615")), Some(86_400));
        for header in [
            None,
            Some("soon"),
            Some("-1"),
            Some("Sun, 06 Nov 1994 08:49:37 GMT"),
        ] {
            assert_eq!(seconds(header), None, "{header:?}");
        }
        let date = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(600));
        assert!(matches!(seconds(Some(&date)), Some(540..=601)));
    }
}
