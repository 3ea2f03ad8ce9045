//! Errors that end a comparison.

use std::io;

use tokio::task::JoinError;
use tonic::Status;

/// Error that ends a comparison.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompareError {
    /// An operation on a file or process failed.
    #[error("cannot {what}: {source}")]
    Io {
        /// Attempted operation.
        what: String,
        source: io::Error,
    },
    /// A cluster did not become ready, initially or after an outage.
    #[error("{system} is not ready after {seconds} s ({last}); last log lines of the first member:\n{log}")]
    NotReady {
        system: &'static str,
        seconds: u64,
        /// Latest status or error.
        last: String,
        /// Last log lines of the first member.
        log: String,
    },
    /// Data for a measurement could not be written.
    #[error("cannot prepare {system}: {} ({:?})", status.message(), status.code())]
    Prepare { system: &'static str, status: Status },
    /// The operating system returned invalid data about a process.
    #[error("{0}")]
    Process(String),
    /// A client panicked.
    #[error("internal error: {0}")]
    Crashed(#[from] JoinError),
    /// Stopped by Ctrl-C or SIGTERM.
    #[error("interrupted")]
    Interrupted,
}

impl CompareError {
    /// Returns a conversion for `map_err`. `what` describes the attempted operation.
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| CompareError::Io { what, source }
    }
}
