//! Errors of the journal.

use std::io;

/// Error of a journal.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An operation on a file or on the directory failed.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// Operation, such as `sync`.
        action: &'static str,
        /// File or directory.
        path: String,
        /// Cause.
        source: io::Error,
    },
    /// Another process uses the journal, or this process has it open already.
    #[error("{path} is locked: another process uses this journal; stop that process first")]
    Locked {
        /// Locked file.
        path: String,
    },
    /// There is no journal.
    #[error("no journal in {path}")]
    NoJournal {
        /// Directory.
        path: String,
    },
    /// There is a journal where one was to be created.
    #[error("{path} already exists; open this journal instead of creating one")]
    Exists {
        /// File of the existing journal.
        path: String,
    },
    /// A file that contains acknowledged records is missing.
    #[error("{path} is missing; put the file back, or restore the data from a backup or another replica")]
    MissingFile {
        /// Missing file.
        path: String,
    },
    /// A file was deleted, replaced or overwritten while the journal was open.
    #[error("{path} was deleted or replaced while the journal was open; put the original back")]
    Replaced {
        /// The file.
        path: String,
    },
    /// Acknowledged records are damaged or lost.
    #[error(
        "{path} is damaged at offset {offset}: {reason}; restore the data from a backup or another replica"
    )]
    Damaged {
        /// Damaged file.
        path: String,
        /// Where the damage starts, in bytes.
        offset: u64,
        /// Finding.
        reason: &'static str,
    },
    /// A newer version of this program wrote the journal.
    #[error(
        "{path} has format {found}, but this binary only supports format {supported}; use a newer version"
    )]
    Format {
        /// File that contains the version of the format.
        path: String,
        /// Version in the file.
        found: u32,
        /// Supported version.
        supported: u32,
    },
    /// A record, batch or base record is too large. Nothing was written.
    #[error("{bytes} bytes are too large for the journal (limit: {limit}); write smaller records")]
    TooLarge {
        /// Requested size.
        bytes: usize,
        /// Maximum size.
        limit: usize,
    },
    /// An earlier write failed, so the content of the disk is unknown.
    #[error("the journal is read-only since a write failed; open it again to continue")]
    Failed,
    /// The requested records were released.
    #[error("the records from key {key} on were released during the read")]
    Released {
        /// First key that could not be read.
        key: u64,
    },
}
