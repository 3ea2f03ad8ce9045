//! Reasons why a node cannot join, or renew its certificate.

use std::io;
use std::path::PathBuf;

use tonic::{Code, Status};
use zephyrfs_agent::LinksError;
use zephyrfs_runtime::UtcTime;
use zephyrfs_tls::{InvalidInvitation, TlsError};

#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error(transparent)]
    Invitation(#[from] InvalidInvitation),
    #[error("cannot use {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("the disk of {} is gone, or does not answer", .0.display())]
    NoDisk(PathBuf),
    #[error("cannot keep the credentials in memory: {0}")]
    Memory(#[source] io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Links(#[from] LinksError),
    #[error(
        "this is the node {0}, but the invitation, a disk or --id names the node {1}; use an invitation and disks for {0}"
    )]
    OtherNode(String, String),
    #[error(
        "this node has joined another network, or was off while its CA was replaced; use its earlier invitation, or ask for one with --node {0}"
    )]
    OtherNetwork(String),
    #[error(
        "the invitation has expired or was revoked; ask for a new one, with --node {0} if this node has joined before"
    )]
    Expired(String),
    #[error(
        "the access of this node was revoked, and the invitation cannot renew it; ask for a new one from `coordinator node invite {0}`"
    )]
    Revoked(String),
    #[error("{}", .0.message())]
    Refused(Status),
    #[error("no coordinator answers: {}", .0.message())]
    Unavailable(Status),
    #[error(
        "the coordinator's certificate is not valid at this machine's time, {}; correct the clock, or else tell the operator ({})",
        UtcTime::now().format("%F %R UTC"),
        .0.message()
    )]
    Clock(Status),
}

impl JoinError {
    /// Returns true if the node needs another invitation.
    pub(crate) const fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Invitation(_)
                | Self::OtherNode(..)
                | Self::OtherNetwork(_)
                | Self::Expired(_)
                | Self::Revoked(_)
                | Self::Refused(_)
        )
    }

    /// Returns true if a later attempt may succeed. Many small machines set their clock only after they have started.
    pub(crate) const fn is_temporary(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Clock(_))
    }
}

impl From<Status> for JoinError {
    fn from(status: Status) -> Self {
        // Only the text of the error from TLS is left.
        let is_about_time = ["certificate expired", "certificate not valid yet"]
            .iter()
            .any(|text| status.message().contains(text));
        match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::PermissionDenied => {
                Self::Refused(status)
            }
            _ if is_about_time => Self::Clock(status),
            _ => Self::Unavailable(status),
        }
    }
}
