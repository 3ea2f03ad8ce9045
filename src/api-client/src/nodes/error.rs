//! Errors of requests to storage nodes.

use std::time::{Duration, SystemTime};

use reqwest::StatusCode;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use zephyrfs_coding::Shard;
use zephyrfs_runtime::duration;

use crate::shards::SHARD;
use crate::transport::{Fault, TransportError};

/// Longer values of `Retry-After` count as this.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(24);

/// Failure of a request to one storage node. A transfer continues with other nodes.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The node did not answer, or the connection broke.
    #[error("{address}: {reason}")]
    #[non_exhaustive]
    Unreachable {
        /// Address of the node.
        address: String,
        /// The reason.
        reason: String,
        /// The kind of that reason.
        obstacle: Obstacle,
    },
    /// The node refused the request.
    #[error("{address}: {}: {reason}{}", describe_status(*status), describe_wait(*retry_after))]
    #[non_exhaustive]
    Refused {
        /// Address of the node.
        address: String,
        /// HTTP status.
        status: StatusCode,
        /// Its explanation.
        reason: String,
        /// The time for which the node wants no further request.
        retry_after: Option<Duration>,
        /// The shard that the node has instead of what was asked for.
        only_shard: Option<Shard>,
    },
}

/// The reason why a node is unreachable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The request made no progress.
    Stall,
    /// Either side refused the other's certificate.
    Certificate,
    /// There is no connection, or it broke.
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

fn describe_wait(wait: Option<Duration>) -> String {
    wait.map(|wait| format!("; Retry-After: {}", wait.as_secs()))
        .unwrap_or_default()
}

impl NodeError {
    /// Returns true if the node has refused because its month's traffic is used up.
    #[doc(hidden)]
    pub fn is_out_of_traffic(&self) -> bool {
        self.status()
            .is_some_and(|status| status == BANDWIDTH_LIMIT_EXCEEDED)
    }

    /// Creates the error for a node that cannot be asked.
    pub fn unreachable(address: &str, reason: String) -> Self {
        Self::Unreachable {
            address: address.to_owned(),
            reason,
            obstacle: Obstacle::Connection,
        }
    }

    /// Creates a refusal.
    pub fn refused(address: &str, status: StatusCode, reason: &str) -> Self {
        Self::of_response(address, status, reason, &HeaderMap::new())
    }

    pub(super) fn of_transport(address: &str, error: &TransportError) -> Self {
        let obstacle = match error.fault() {
            Some(Fault::Certificate | Fault::CertificateExpired | Fault::CertificateRevoked) => {
                Obstacle::Certificate
            }
            Some(Fault::NotHttp1) | None => Obstacle::Connection,
        };
        Self::Unreachable {
            address: address.to_owned(),
            reason: error.to_string(),
            obstacle,
        }
    }

    pub(super) fn stalled(address: &str, timeout: Duration) -> Self {
        Self::Unreachable {
            address: address.to_owned(),
            reason: format!("no progress for {}", duration::with_spaces(timeout)),
            obstacle: Obstacle::Stall,
        }
    }

    #[doc(hidden)]
    pub fn of_response(address: &str, status: StatusCode, text: &str, headers: &HeaderMap) -> Self {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        let seconds = header(RETRY_AFTER.as_str()).and_then(seconds_to_wait);
        Self::Refused {
            address: address.to_owned(),
            status,
            reason: text.trim().replace(char::is_control, " "),
            retry_after: seconds.map(|seconds| Duration::from_secs(seconds).min(MAX_RETRY_AFTER)),
            only_shard: header(SHARD).and_then(|shard| shard.parse().ok()),
        }
    }

    /// Returns true if the node, or a proxy before it, asks to try again later.
    ///
    /// All causes for which `store` answers 503 pass: overload, a start, an election, or a disk that has just begun to hang.
    /// Once that disk is out of use, the node gives a final answer. A proxy's 502 means that the node is down.
    #[doc(hidden)]
    pub fn is_busy(&self) -> bool {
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
    #[doc(hidden)]
    pub const fn only_shard(&self) -> Option<Shard> {
        match self {
            Self::Refused { only_shard, .. } => *only_shard,
            Self::Unreachable { .. } => None,
        }
    }

    /// Returns the time for which the node wants no further request.
    #[doc(hidden)]
    pub const fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused { retry_after, .. } => *retry_after,
            Self::Unreachable { .. } => None,
        }
    }

    /// Returns the name of the failure in `Verification.causes`.
    pub const fn cause_name(&self) -> &'static str {
        let Self::Unreachable { obstacle, .. } = self else {
            return "refused";
        };
        match obstacle {
            Obstacle::Stall => "timeout",
            Obstacle::Certificate => "certificate",
            Obstacle::Connection => "connection",
        }
    }

    /// Returns true if the request ended with a timeout.
    #[doc(hidden)]
    pub const fn is_stall(&self) -> bool {
        matches!(
            self,
            Self::Unreachable {
                obstacle: Obstacle::Stall,
                ..
            }
        )
    }

    /// Returns the status with which the node refused the request.
    #[doc(hidden)]
    pub const fn status(&self) -> Option<StatusCode> {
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

    use super::{HeaderMap, NodeError, RETRY_AFTER, SHARD, StatusCode};

    #[test]
    fn shard_and_pause_come_from_headers_and_not_from_the_text() {
        let text = "busy; Retry-After: 9; this node has only shard 4-1";
        let worded = NodeError::refused("node", StatusCode::NOT_FOUND, text);
        assert_eq!((worded.only_shard(), worded.retry_after()), (None, None));
        let mut headers = HeaderMap::new();
        headers.insert(SHARD, "4-1".parse().unwrap());
        let named = NodeError::of_response("node", StatusCode::NOT_FOUND, "", &headers);
        assert_eq!(named.only_shard().unwrap().to_string(), "4-1");
    }

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let seconds = |header: Option<&str>| {
            let headers: HeaderMap = header
                .map(|value| (RETRY_AFTER, value.parse().unwrap()))
                .into_iter()
                .collect();
            let error = NodeError::of_response("node", StatusCode::SERVICE_UNAVAILABLE, "busy\n", &headers);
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
