//! The error type of the SDK.

use std::io;
use std::path::PathBuf;

use reqwest::StatusCode;
use tonic::Code;
use zephyrfs_proto::coordinator::Refusal;
use zephyrfs_runtime::panics::Panicked;

use crate::cause::Cause;
use crate::request::RetrySafety;

/// Error of a request after failover and retries, or of a transfer. Texts from servers are unchanged and may contain control
/// characters. Decide by the variant, the [status](Self::status) or the [cause](Self::cause), because the texts can change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum ClientError {
    /// No request was sent, because of a problem on this host.
    #[error("cannot create an HTTP client: {0}")]
    HttpClient(reqwest::Error),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(zephyrfs_tls::TlsError),
    /// The coordinator rejected the request. The status can be 200, if the body reports the rejection.
    #[error("{reason} (HTTP {} from {url})", status.as_u16())]
    Rejected {
        status: StatusCode,
        reason: String,
        url: String,
        cause: Option<Cause>,
    },
    /// The coordinator refused one file of a request, and a retry would not help. The status tells a lack of permission (403) from
    /// a lack of space (507), and is 400 for everything else.
    #[error("{reason}")]
    FileRefused {
        status: StatusCode,
        reason: String,
        cause: Option<Cause>,
    },
    /// The coordinator lacks something that this release needs.
    #[error(
        "the coordinator is too old for this program ({problem}); upgrade all its replicas, \
         and see `coordinator cluster status` for the progress"
    )]
    CoordinatorTooOld { problem: String },
    /// The endpoint is not a coordinator, or has an incompatible API.
    #[error("invalid response from {url}: {problem}")]
    InvalidResponse { url: String, problem: String },
    /// No replica could serve the request, or the storage nodes stayed busy. Nothing was changed.
    #[error("{}", describe_unavailable(attempts, *cause))]
    Unavailable {
        /// Each endpoint or node with the reason why it failed.
        attempts: String,
        cause: Option<Cause>,
    },
    /// A write was sent but not confirmed.
    #[error("the outcome is unknown: {attempts}")]
    UnknownOutcome {
        /// Each endpoint with the reason why it failed.
        attempts: String,
        /// Says if the request can be repeated, and with which key.
        retry_safety: RetrySafety,
    },
    /// The coordinator does not know the file.
    #[error("{0}")]
    NotFound(String),
    /// A rule forbids the change, such as that a name cannot be both a file and a folder.
    #[error("{0}")]
    Refused(String),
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
    /// The nodes with a chunk have no more traffic for readers of public files and holders of links.
    #[error("the storage nodes have used up this month's traffic for visitors")]
    NoTrafficForVisitors,
    /// The id looks like a hash, but is not the content's hash.
    #[error("the content has the hash {0}, which differs from the id: the file may have been replaced")]
    IdMismatch(blake3::Hash),
    /// Some files of a folder failed. Each failure has the local path (put) or the id (get).
    #[error("{} of {total} files were not transferred", failures.len())]
    Incomplete {
        total: usize,
        failures: Vec<(String, ClientError)>,
    },
    /// An option or a name cannot be used.
    #[error("{0}")]
    Invalid(String),
    /// A local file cannot be read or written.
    #[error("cannot {action}: {source}")]
    Io { action: String, source: io::Error },
    /// Content cannot wait in a temporary file.
    #[error("cannot keep content in {} (TMPDIR): {}", std::env::temp_dir().display(), .0)]
    Spool(#[from] SpoolError),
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

/// The temporary file of a stream cannot take or return content.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    /// The budget has no disk space left.
    #[error("the space for temporary files is used up")]
    Full,
    /// The temporary file cannot be used.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<SpoolError> for io::Error {
    fn from(error: SpoolError) -> Self {
        match error {
            SpoolError::Full => Self::new(io::ErrorKind::StorageFull, error),
            SpoolError::Io(error) => error,
        }
    }
}

impl From<Panicked> for ClientError {
    fn from(_: Panicked) -> Self {
        Self::Aborted
    }
}

impl ClientError {
    /// Converts the final refusal of one file of a batch.
    pub fn of_refusal(refusal: Refusal) -> Self {
        let status = match Code::from(refusal.code) {
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::ResourceExhausted => StatusCode::INSUFFICIENT_STORAGE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::FileRefused {
            status,
            cause: Cause::of_refusal(&refusal),
            reason: refusal.details,
        }
    }

    #[doc(hidden)]
    pub fn io(action: impl Into<String>, source: io::Error) -> Self {
        let action = action.into();
        Self::Io { action, source }
    }

    #[doc(hidden)]
    pub const fn unavailable(attempts: String) -> Self {
        Self::Unavailable {
            attempts,
            cause: None,
        }
    }

    /// Returns the status with which the coordinator rejected the whole request.
    pub const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Rejected { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Returns the cause, if it is one that this client knows.
    pub const fn cause(&self) -> Option<Cause> {
        match self {
            Self::Rejected { cause, .. }
            | Self::FileRefused { cause, .. }
            | Self::Unavailable { cause, .. } => *cause,
            Self::CoordinatorTooOld { .. } => Some(Cause::UnknownRoute),
            Self::UnknownOutcome { .. } => Some(Cause::UnknownOutcome),
            _ => None,
        }
    }

    /// Returns true if the credentials do not permit the request.
    pub fn is_forbidden(&self) -> bool {
        self.status() == Some(StatusCode::FORBIDDEN)
    }

    /// Takes back the claim that nothing was changed, because an earlier attempt may have taken effect.
    #[doc(hidden)]
    pub fn after_unknown_outcome(self) -> Self {
        match self {
            Self::Unavailable { attempts, .. } => Self::UnknownOutcome {
                attempts: format!(
                    "an earlier attempt may have succeeded, and the last one failed: {attempts}"
                ),
                retry_safety: RetrySafety::Idempotent,
            },
            error => error,
        }
    }

    /// Returns the error of a request for another of its files. Errors of this host cannot be cloned, and keep only their text.
    #[doc(hidden)]
    pub fn duplicate(&self) -> Self {
        match self {
            Self::Rejected {
                status,
                reason,
                url,
                cause,
            } => Self::Rejected {
                status: *status,
                reason: reason.clone(),
                url: url.clone(),
                cause: *cause,
            },
            Self::CoordinatorTooOld { problem } => Self::CoordinatorTooOld {
                problem: problem.clone(),
            },
            Self::InvalidResponse { url, problem } => Self::InvalidResponse {
                url: url.clone(),
                problem: problem.clone(),
            },
            Self::Unavailable { attempts, cause } => Self::Unavailable {
                attempts: attempts.clone(),
                cause: *cause,
            },
            // The key is of no use to the caller, who can repeat the whole call.
            Self::UnknownOutcome { attempts, .. } => Self::UnknownOutcome {
                attempts: attempts.clone(),
                retry_safety: RetrySafety::Idempotent,
            },
            local => Self::unavailable(local.to_string()),
        }
    }
}

fn describe_unavailable(attempts: &str, cause: Option<Cause>) -> String {
    if cause == Some(Cause::NodesBusy) {
        return attempts.to_owned();
    }
    format!("no replica could serve the request, nothing was changed: {attempts}")
}

fn reasons(failures: &[String], default: &str) -> String {
    if failures.is_empty() {
        default.to_owned()
    } else {
        failures.join("; ")
    }
}
