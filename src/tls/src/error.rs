//! Errors with certificates.

use std::io;
use std::path::PathBuf;

use crate::token::InvalidToken;

/// A problem with certificates or keys. The texts never contain key material.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// A file has no content of the expected kind.
    #[error("{path} contains no {expected} in PEM format{hint}")]
    Content {
        /// The file.
        path: PathBuf,
        /// What is missing, such as `certificate`.
        expected: &'static str,
        /// What was found instead, or nothing.
        hint: &'static str,
    },
    /// A certificate cannot be decoded.
    #[error("{path} contains an invalid certificate: {reason}")]
    Certificate {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A certificate is too old.
    #[error("the certificate in {path} has expired; replace the file")]
    Expired {
        /// The file.
        path: PathBuf,
    },
    /// The certificate and the key cannot be used together.
    #[error("{certificate} and {key} cannot be used: {reason}")]
    Pair {
        /// File of the certificate.
        certificate: PathBuf,
        /// File of the key.
        key: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A certificate is valid, but not for what it is needed.
    #[error("the certificate in {path} {problem}")]
    Unsuitable {
        /// The file.
        path: PathBuf,
        /// What it lacks, and what to do.
        problem: &'static str,
    },
    /// An authority cannot issue certificates.
    #[error("the CA cannot be used: {0}")]
    Authority(String),
    /// A certificate without its key, or the reverse.
    #[error("--cert-file and --key-file must be used together")]
    Incomplete,
    /// A text is no token.
    #[error("{origin}: {reason}")]
    Token {
        /// Where the text is from.
        origin: String,
        /// The problem.
        reason: InvalidToken,
    },
    /// TLS cannot be set up, which is a bug.
    #[error("cannot set up TLS: {0}")]
    Setup(String),
    /// A certificate cannot be created.
    #[error("cannot create the certificate: {0}")]
    Issue(#[from] rcgen::Error),
    /// The name of a host cannot be part of a certificate.
    #[error("`{0}` is not a host name or IP address")]
    Host(String),
}
