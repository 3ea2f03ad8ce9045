//! Errors of commands, and their exit codes.

use std::io;

use zephyrfs_client::{Cause, ClientError, RetrySafety, StatusCode};

use crate::arguments::DEFAULT_ENDPOINT;
use crate::display::escaped;
use crate::file::transfer::size;

/// Advice for a command that has found no secure cluster, or no credentials for one.
pub(crate) const SECURE_CLUSTER: &str = "on a hub, use sudo; to set one up, run `sudo coordinator hub NAME`. \
    For several replicas, see `coordinator cluster init`";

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
    #[error("{}", describe_unavailable(attempts, *cause))]
    Unavailable {
        /// Each endpoint with the reason why it failed.
        attempts: String,
        /// Chooses the advice.
        cause: Option<Cause>,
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
        let text = escaped(&format!("{error}{}", hint(&error)));
        match error {
            ClientError::NotFound(_)
            | ClientError::Rejected {
                status: StatusCode::NOT_FOUND,
                ..
            } => Self::NotFound(text),
            ClientError::Rejected { .. }
            | ClientError::FileRefused { .. }
            | ClientError::CoordinatorTooOld { .. }
            | ClientError::Refused(_)
            | ClientError::Unsupported(_)
            | ClientError::TooFewCopies { .. }
            | ClientError::ChunkUnavailable { .. }
            | ClientError::IdMismatch(_) => Self::Rejected(text),
            ClientError::InvalidResponse { url, problem } => Self::InvalidResponse {
                url,
                problem: escaped(&problem),
            },
            ClientError::Unavailable { attempts, cause } => Self::Unavailable {
                attempts: escaped(&attempts),
                cause,
            },
            ClientError::UnknownOutcome {
                attempts,
                retry_safety,
            } => Self::UnknownOutcome {
                // A replica speaks only of the attempt that it saw.
                attempts: escaped(&attempts).replace("nothing was changed", "this attempt had no effect"),
                advice: advice(&retry_safety),
            },
            _ => Self::Local(text),
        }
    }
}

/// Returns the end of a message, which names the option or the command that helps.
fn hint(error: &ClientError) -> String {
    match error {
        ClientError::TooFewCopies { failures, .. } if failures.is_empty() => {
            ", or use a lower --durability".to_owned()
        }
        ClientError::ChunkUnavailable {
            chunk_id, failures, ..
        } if failures.is_empty() => {
            format!("; see `coordinator why chunk {chunk_id}`")
        }
        ClientError::IdMismatch(_) => {
            ". Store it again, or add --opaque-id if the id is not a BLAKE3 or SHA-256 hash".to_owned()
        }
        ClientError::TooManyChunks { min_chunk_size, .. } => {
            format!("; use a --chunk-size of at least {}", size(*min_chunk_size))
        }
        ClientError::Exists(_) => "; add --overwrite to replace it".to_owned(),
        ClientError::UnnamedFolder(_) => "; choose one with --id".to_owned(),
        ClientError::UnnamedFile(_) => "; add one to --to".to_owned(),
        _ => String::new(),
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

fn describe_unavailable(attempts: &str, cause: Option<Cause>) -> String {
    let advice = match cause {
        Some(Cause::NodesBusy) => return format!("{attempts}; retry later, or raise --timeout"),
        Some(Cause::CertificateExpired) => {
            "renew the certificate with `coordinator cluster renew`, or correct the clocks"
        }
        _ if attempts.starts_with(DEFAULT_ENDPOINT) => {
            "check --endpoint or retry. On a hub, use sudo; on another machine, sign in with `coordinator login LINK`"
        }
        _ => "check --endpoint or retry",
    };
    format!("no replica could serve the request, nothing was changed: {attempts}; {advice}")
}

impl CliError {
    pub(crate) fn local(error: impl std::fmt::Display) -> Self {
        Self::Local(error.to_string())
    }

    /// Converts the error of a command that makes many writes. It chooses a key for each, and does not accept --idempotency-key.
    pub(crate) fn of_transfer(error: ClientError) -> Self {
        match error {
            ClientError::UnknownOutcome {
                attempts,
                retry_safety: RetrySafety::Keyed(_),
            } => Self::UnknownOutcome {
                attempts: escaped(&attempts),
                advice: "check the result with `coordinator file list` before you repeat the command"
                    .to_owned(),
            },
            error => error.into(),
        }
    }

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
                    cause: None,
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
