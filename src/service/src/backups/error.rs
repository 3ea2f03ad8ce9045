//! Errors of backups.

use std::io;
use std::path::PathBuf;

use zephyrfs_tls::TlsError;

use super::dump_file::{DumpReadError, WriteError};

/// Error while writing, listing or reading backups.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The directory cannot be used.
    #[error("cannot use the backup directory {}: {source}; check backup.location and data_path", path.display())]
    Directory {
        /// Directory.
        path: PathBuf,
        /// Cause.
        source: io::Error,
    },
    /// The temporary file of a backup for or from the nodes cannot be used.
    #[error("cannot use a temporary file in {}: {source}; check its space and permissions", path.display())]
    Scratch {
        /// Directory.
        path: PathBuf,
        /// Cause.
        source: io::Error,
    },
    /// There are no credentials for the bucket.
    #[error(
        "no credentials for {location}: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_WEB_IDENTITY_TOKEN_FILE \
         and AWS_ROLE_ARN"
    )]
    NoCredentials {
        /// Bucket.
        location: String,
    },
    /// An environment variable is invalid. Its value may be a secret.
    #[error("the environment variable {name} {problem}; correct it, or change backup.location")]
    Variable {
        /// Name of the variable.
        name: String,
        /// Description of the mistake.
        problem: &'static str,
    },
    /// The CA certificates in `AWS_CA_BUNDLE` cannot be used.
    #[error("cannot set up TLS for the bucket; check AWS_CA_BUNDLE: {0}")]
    Tls(#[from] TlsError),
    /// The directory or the server failed.
    #[error("cannot access the backups in {location}: {source}")]
    Access {
        /// Directory or bucket.
        location: String,
        /// Cause.
        source: object_store::Error,
    },
    /// The dump cannot be written.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The dump was written, but cannot be read back.
    #[error("the new backup cannot be read back, so it does not count: {0}")]
    Unreadable(#[from] DumpReadError),
    /// The dump was written, but has other content.
    #[error(
        "the new backup {name} differs from what was written, so it does not count; check the disk or server"
    )]
    Changed {
        /// Backup.
        name: String,
    },
    /// The description cannot be encoded. This is a bug.
    #[error("cannot describe the backup: {0}")]
    Description(#[from] serde_json::Error),
    /// The caller gave up.
    #[error("the backup was abandoned")]
    Abandoned,
}
