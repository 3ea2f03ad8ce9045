//! Errors of transfers.

use std::io;
use std::path::PathBuf;

use zephyrfs_proto::coordinator::Refusal;
use zephyrfs_runtime::panics::Panicked;

use super::spool::SpoolError;
use crate::{ApiError, ClientError, RetrySafety};

/// Error of a transfer. Texts from servers are unchanged and may contain control characters.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum TransferError {
    /// A request to the coordinator failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The coordinator does not know the file.
    #[error("{0}")]
    NotFound(String),
    /// The coordinator did not register the file.
    #[error("{0}")]
    Rejected(String),
    /// The file is registered in a way that cannot be read and verified.
    #[error("{0}")]
    Unsupported(String),
    /// The durability was not reached. Without `failures`, there are too few nodes.
    #[error(
        "only {copies} of {durability} nodes could store a chunk: {}",
        reasons(
            failures,
            "no other node with space is in service (draining and faulty ones do not count); check `coordinator status`, or start more storage nodes"
        )
    )]
    TooFewCopies {
        copies: usize,
        durability: usize,
        failures: Vec<String>,
    },
    /// No node delivered a good copy.
    #[error("cannot read chunk {index}: {}", reasons(failures, "no storage node has it"))]
    ChunkUnavailable {
        chunk_id: String,
        index: u64,
        failures: Vec<String>,
    },
    /// The id looks like a hash, but is not the content's hash.
    #[error("the content has the hash {0}, which differs from the id: the file may have been replaced")]
    IdMismatch(blake3::Hash),
    /// Some files of a folder failed. Each failure has the local path (put) or the id (get).
    #[error("{} of {total} files were not transferred", failures.len())]
    Incomplete {
        total: usize,
        failures: Vec<(String, TransferError)>,
    },
    /// An option or a name cannot be used.
    #[error("{0}")]
    Invalid(String),
    /// A local file cannot be read or written.
    #[error("cannot {action}: {source}")]
    Io { action: String, source: io::Error },
    /// The path is a directory, a device, a pipe or a socket.
    #[error("{} is {kind}; name a regular file, or use `file put` with a folder or with `-` for standard input", path.display())]
    NotARegularFile { path: PathBuf, kind: &'static str },
    /// Another process modified the local file.
    #[error("{} changed while it was {step} ({change}); retry when no process writes to it", path.display())]
    Changed {
        path: PathBuf,
        step: &'static str,
        change: String,
    },
    /// The chunk size must be at least `min_chunk_size` bytes.
    #[error("{} would have too many chunks", path.display())]
    TooManyChunks { path: PathBuf, min_chunk_size: u64 },
    /// A local file may not be replaced.
    #[error("cannot write {}: it exists with different content", .0.display())]
    Exists(PathBuf),
    /// The folder to store needs an id.
    #[error("{} has no name", .0.display())]
    UnnamedFolder(PathBuf),
    /// The destination needs a file name.
    #[error("{} is a folder, and the file has no usable name", .0.display())]
    UnnamedFile(PathBuf),
    /// A task panicked, or the runtime shut down.
    #[error("the transfer was aborted by an internal error")]
    Aborted,
}

impl From<Panicked> for TransferError {
    fn from(_: Panicked) -> Self {
        Self::Aborted
    }
}

impl TransferError {
    pub(super) fn io(action: impl Into<String>, source: io::Error) -> Self {
        let action = action.into();
        Self::Io { action, source }
    }

    /// Takes back the claim that nothing was changed, because an earlier attempt may have taken effect.
    pub(super) fn after_unknown_outcome(self) -> Self {
        match self {
            Self::Client(ClientError::Unavailable { attempts }) => {
                Self::Client(ClientError::UnknownOutcome {
                    attempts: format!(
                        "an earlier attempt may have succeeded, and the last one failed: {attempts}"
                    ),
                    retry_safety: RetrySafety::Idempotent,
                })
            }
            error => error,
        }
    }
}

/// An error with the details for which [`TransferError`] has no place. That type is released, and cannot get new variants. A proxy
/// needs the details to choose its own response.
#[derive(Debug, thiserror::Error)]
pub enum DetailedError {
    /// The coordinator has refused a whole request.
    #[error(transparent)]
    RequestRefused(ApiError),
    /// The coordinator has refused one file of a request, and a retry would not help.
    #[error("{}", .0.details)]
    FileRefused(Refusal),
    /// Content cannot wait in a temporary file.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// An error without further details.
    #[error(transparent)]
    Other(#[from] TransferError),
}

impl DetailedError {
    /// See [`TransferError::after_unknown_outcome`].
    pub(super) fn after_unknown_outcome(self) -> Self {
        match self {
            Self::Other(error) => Self::Other(error.after_unknown_outcome()),
            error => error,
        }
    }
}

impl From<ApiError> for DetailedError {
    fn from(error: ApiError) -> Self {
        match error.status() {
            Some(_) => Self::RequestRefused(error),
            None => Self::Other(error.into()),
        }
    }
}

impl From<ClientError> for DetailedError {
    fn from(error: ClientError) -> Self {
        Self::Other(error.into())
    }
}

impl From<Panicked> for DetailedError {
    fn from(panicked: Panicked) -> Self {
        Self::Other(panicked.into())
    }
}

impl From<DetailedError> for TransferError {
    fn from(error: DetailedError) -> Self {
        match error {
            DetailedError::RequestRefused(error) => error.into(),
            DetailedError::FileRefused(refusal) => Self::Rejected(refusal.details),
            DetailedError::Spool(error) => {
                let folder = std::env::temp_dir();
                let action = format!("keep content in {} (TMPDIR)", folder.display());
                Self::io(action, error.into())
            }
            DetailedError::Other(error) => error,
        }
    }
}

fn reasons(failures: &[String], default: &str) -> String {
    if failures.is_empty() {
        default.to_owned()
    } else {
        failures.join("; ")
    }
}
