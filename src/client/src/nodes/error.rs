//! Errors of requests to storage nodes.

use std::time::Duration;

use reqwest::StatusCode;

use crate::transport::TransportError;

/// Start of the reason of a stall.
const STALLED: &str = "no progress";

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
    #[error("{address}: {status}: {reason}")]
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

impl NodeError {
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
