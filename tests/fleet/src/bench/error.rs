//! Errors that prevent a benchmark from producing a report.

use tokio::task::JoinError;

use crate::bench::setup::SetupError;
use crate::client::error::WriteError;

/// Error that prevents a benchmark from producing a report.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// The nodes could not be registered.
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// A client panicked.
    #[error("internal error: {0}")]
    Crashed(#[from] JoinError),
    /// Files that the benchmark needs could not be registered.
    #[error("cannot prepare the benchmark: {0}")]
    Prepare(#[from] WriteError),
}

impl BenchError {
    /// Returns true if the command line is invalid.
    #[must_use]
    pub fn is_usage(&self) -> bool {
        match self {
            BenchError::Setup(error) => error.is_usage(),
            BenchError::Crashed(_) | BenchError::Prepare(_) => false,
        }
    }
}
