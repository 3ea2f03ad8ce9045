//! Errors of commands, and their exit codes.

use std::io;

use zephyrfs_client::{ApiError, ClientError, RetrySafety, StatusCode};

use crate::display::escaped;

/// Error that ends a command.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// A problem on this host, such as an invalid argument or an unreadable file.
    #[error("{0}")]
    Local(String),
    /// The result cannot be written.
    #[error("cannot write the result: {0}")]
    Output(#[from] io::Error),
    /// The signal handlers cannot be set up.
    #[error("cannot handle signals: {0}")]
    Signals(io::Error),
    /// Some files of a command have failed. Their errors are already printed.
    #[error("{summary}")]
    Incomplete {
        /// Number of these files, and the next step.
        summary: String,
        /// Exit code of the first error.
        code: u8,
    },
    /// The replica is unhealthy, or its health endpoint did not respond.
    #[error("{0}")]
    Unhealthy(String),
    /// The coordinator rejected the request, a local command refused to run, or a check found data at risk.
    #[error("{0}")]
    Rejected(String),
    /// The endpoint is not a coordinator, or has an incompatible API.
    #[error("invalid response from {url}: {problem}; check that this is the REST port of a coordinator")]
    InvalidResponse {
        /// The endpoint.
        url: String,
        /// Error in the response.
        problem: String,
    },
    /// The coordinator does not know the requested item.
    #[error("{0}")]
    NotFound(String),
    /// No replica could serve the request, or the storage nodes stayed busy. Nothing was changed.
    #[error("{}", describe_unavailable(attempts))]
    Unavailable {
        /// Each endpoint with the reason why it failed.
        attempts: String,
    },
    /// A write was sent but not confirmed.
    #[error("the outcome is unknown: {attempts}; {advice}")]
    UnknownOutcome {
        /// Each endpoint with the reason why it failed.
        attempts: String,
        /// The next step for the operator.
        advice: String,
    },
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        ApiError::from(error).into()
    }
}

impl From<ApiError> for CliError {
    fn from(error: ApiError) -> Self {
        let text = escaped(&error.to_string());
        if error.is_unknown_route() {
            return Self::NotFound(format!("{text}; the coordinator may be older than this command"));
        }
        match ClientError::from(error) {
            ClientError::HttpClient(_) | ClientError::Tls(_) => Self::Local(text),
            ClientError::Rejected {
                status: StatusCode::NOT_FOUND,
                ..
            } => Self::NotFound(text),
            ClientError::Rejected { .. } => Self::Rejected(text),
            ClientError::InvalidResponse { url, problem } => Self::InvalidResponse {
                url,
                problem: escaped(&problem),
            },
            ClientError::Unavailable { attempts } => Self::Unavailable {
                attempts: escaped(&attempts),
            },
            ClientError::UnknownOutcome {
                attempts,
                retry_safety,
            } => Self::UnknownOutcome {
                // A replica speaks only of the attempt that it saw.
                attempts: escaped(&attempts).replace("nothing was changed", "this attempt had no effect"),
                advice: advice(&retry_safety),
            },
        }
    }
}

/// Returns the next step after a write with unknown outcome.
fn advice(retry_safety: &RetrySafety) -> String {
    match retry_safety {
        RetrySafety::Keyed(key) => {
            format!("to retry safely, repeat the command with --idempotency-key {key}")
        }
        RetrySafety::ReadOnly | RetrySafety::Idempotent => "repeating the command is safe".to_owned(),
        // Only membership changes and new tokens are unsafe.
        RetrySafety::Unsafe => {
            "check `coordinator cluster status`, or `coordinator token list`, before you repeat the command"
                .to_owned()
        }
    }
}

fn describe_unavailable(attempts: &str) -> String {
    if attempts.starts_with(zephyrfs_client::NODES_ARE_BUSY) {
        return format!("{attempts}; retry later, or raise --timeout");
    }
    let advice = if attempts.contains(zephyrfs_client::CERTIFICATE_EXPIRED) {
        "renew the certificate, or correct the clocks"
    } else {
        "check --endpoint or retry"
    };
    format!("no replica could serve the request, nothing was changed: {attempts}; {advice}")
}

impl CliError {
    /// Returns true if the reader of the output closed the pipe, as `head` does. That is not a failure.
    pub fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Returns the exit code.
    pub fn code(&self) -> u8 {
        match self {
            Self::Output(_) if self.is_closed_pipe() => 0,
            Self::Incomplete { code, .. } => *code,
            Self::Local(_) | Self::Output(_) | Self::Signals(_) | Self::Unhealthy(_) => 1,
            Self::Rejected(_) | Self::InvalidResponse { .. } => 2,
            Self::NotFound(_) => 3,
            Self::Unavailable { .. } => 4,
            Self::UnknownOutcome { .. } => 5,
        }
    }
}

/// Returns the exit code for a command line that was not run: 0 for `--help` and `--version`, 1 for errors.
pub fn usage_code(error: &clap::Error) -> u8 {
    u8::from(error.use_stderr())
}

/// Explanation of the exit codes in the help text.
pub const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  invalid arguments or configuration, a local error, or an unhealthy replica
  2  rejected; for fsck and node ok-to-stop: data is or may become unreadable
  3  not found
  4  no leader, no quorum, overload or no reachable endpoint; nothing was changed
  5  not confirmed in time; the outcome is unknown";

#[cfg(test)]
mod tests {
    use std::io;

    use super::CliError;

    #[test]
    fn each_error_has_its_exit_code() {
        let codes = [
            (CliError::Local(String::new()), 1),
            (CliError::Unhealthy(String::new()), 1),
            (CliError::Output(io::Error::other("disk full")), 1),
            (CliError::Rejected(String::new()), 2),
            (
                CliError::InvalidResponse {
                    url: String::new(),
                    problem: String::new(),
                },
                2,
            ),
            (CliError::NotFound(String::new()), 3),
            (
                CliError::Unavailable {
                    attempts: String::new(),
                },
                4,
            ),
            (
                CliError::UnknownOutcome {
                    attempts: String::new(),
                    advice: String::new(),
                },
                5,
            ),
        ];
        for (error, code) in codes {
            assert_eq!(error.code(), code, "{error:?}");
        }
    }

    #[test]
    fn closed_pipe_exits_with_0() {
        let closed = CliError::Output(io::ErrorKind::BrokenPipe.into());
        assert!(closed.is_closed_pipe());
        assert_eq!(closed.code(), 0);
        assert!(!CliError::Output(io::ErrorKind::StorageFull.into()).is_closed_pipe());
    }
}
