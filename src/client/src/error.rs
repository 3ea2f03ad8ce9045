//! Errors of requests.

use reqwest::StatusCode;

use crate::api::Cause;
use crate::request::RetrySafety;

/// Error of a request after failover and retries. Texts from the server are unchanged and may contain control
/// characters.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No request was sent, because of a problem on this host.
    #[error("cannot create an HTTP client: {0}")]
    HttpClient(reqwest::Error),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(zephyrfs_tls::TlsError),
    /// The coordinator rejected the request.
    #[error("{reason} (HTTP {} from {url})", status.as_u16())]
    Rejected {
        /// Status of the response. It can be 200, if the body reports the rejection.
        status: StatusCode,
        /// Reason given by the coordinator.
        reason: String,
        /// The endpoint that responded.
        url: String,
    },
    /// The endpoint is not a coordinator, or has an incompatible API.
    #[error("invalid response from {url}: {problem}")]
    InvalidResponse {
        /// The endpoint that responded.
        url: String,
        /// Error in the response.
        problem: String,
    },
    /// No replica could serve the request, or the storage nodes stayed busy. Nothing was changed.
    #[error("{}", describe_unavailable(attempts))]
    Unavailable {
        /// Each endpoint with the reason why it failed.
        attempts: String,
    },
    /// A write was sent but not confirmed.
    #[error("the outcome is unknown: {attempts}")]
    UnknownOutcome {
        /// Each endpoint with the reason why it failed.
        attempts: String,
        /// Says if the request can be repeated, and with which key.
        retry_safety: RetrySafety,
    },
}

/// The start of the attempts in [`ClientError::Unavailable`] if the replicas are not to blame. The enum cannot get another variant.
pub const NODES_ARE_BUSY: &str = "the storage nodes are busy";

/// The reason in the attempts of [`ClientError::Unavailable`] if a replica refused the dates of the client's certificate. TLS has
/// one alert for both cases.
pub const CERTIFICATE_EXPIRED: &str = "the client certificate has expired or is not valid yet";

fn describe_unavailable(attempts: &str) -> String {
    if attempts.starts_with(NODES_ARE_BUSY) {
        return attempts.to_owned();
    }
    format!("no replica could serve the request, nothing was changed: {attempts}")
}

impl ClientError {
    pub(crate) fn revoked(url: String) -> Self {
        Self::Rejected {
            status: StatusCode::UNAUTHORIZED,
            reason: "the client certificate was revoked; ask an operator for a new one".to_owned(),
            url,
        }
    }

    /// Returns true if the credentials do not permit the request.
    pub fn is_forbidden(&self) -> bool {
        self.status() == Some(StatusCode::FORBIDDEN)
    }

    /// Returns the status with which the coordinator rejected the request.
    pub const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Rejected { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Returns true if the coordinator is too old to have the route.
    pub fn is_unknown_route(&self) -> bool {
        Cause::of_client_error(self) == Some(Cause::UnknownRoute)
    }

    /// Returns the same error for another file of one request. Errors of this host cannot be cloned, and keep only their text.
    pub(crate) fn duplicate(&self) -> Self {
        match self {
            Self::HttpClient(_) | Self::Tls(_) => Self::Unavailable {
                attempts: self.to_string(),
            },
            Self::Rejected { status, reason, url } => Self::Rejected {
                status: *status,
                reason: reason.clone(),
                url: url.clone(),
            },
            Self::InvalidResponse { url, problem } => Self::InvalidResponse {
                url: url.clone(),
                problem: problem.clone(),
            },
            Self::Unavailable { attempts } => Self::Unavailable {
                attempts: attempts.clone(),
            },
            // The key is of no use to the caller, who can repeat the whole call.
            Self::UnknownOutcome { attempts, .. } => Self::UnknownOutcome {
                attempts: attempts.clone(),
                retry_safety: RetrySafety::Idempotent,
            },
        }
    }
}
