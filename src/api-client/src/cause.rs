//! Machine-readable causes of failures.

use tonic::{Code, Status};
use zephyrfs_proto::coordinator::Refusal;
use zephyrfs_proto::rest::ErrorBody;

/// The reason for a failure, in the cases where its status does not tell a caller enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// A write was sent but not confirmed. It may have taken effect.
    UnknownOutcome,
    /// The replica has too much work. Nothing was changed.
    Overloaded,
    /// The coordinator is too old to have the route or the RPC.
    UnknownRoute,
    /// The upload was aborted or has expired, or an equal one was committed.
    UploadNotFound,
    /// A chunk has too few confirmed copies.
    TooFewCopies,
    /// The caller has not proved that it had the content of a chunk.
    ReceiptMissing,
    /// No storage node is in service for a chunk. That can end without an operator.
    NoActiveNodes,
    /// Storage nodes are in service, but too full for a chunk.
    NodesFull,
    /// Earlier versions have used up the budget for history.
    HistoryFull,
    /// Every node that could take a chunk is still deleting an old copy of it.
    ChunkBeingDeleted,
    /// The replica no longer has the changes that a watch needs next.
    WatchTooOld,
    /// A gRPC request exceeds `grpc.max_message_size`.
    MessageTooLarge,
    /// The server refused the client's certificate, because it was revoked.
    CertificateRevoked,
    /// The server speaks only HTTP/2, as the gRPC port does.
    GrpcPort,
    /// The server refused the client's certificate, because it has expired or is not valid yet.
    CertificateExpired,
    /// The storage nodes stayed busy until the timeout.
    NodesBusy,
    /// A write would make one name both a file and a folder.
    NameTaken,
    /// A new name differs from a stored one only in the Unicode form of its accents.
    LookAlike,
    /// Plain content would replace an encrypted file.
    FileEncrypted,
    /// A file would join some that need a key which its writer lacks.
    OtherKey,
    /// The folder that a write demands does not exist.
    NoFolder,
    /// The cluster encrypts, and an upload has plain content.
    PlainRefused,
    /// An upload is encrypted with a key of the cluster that is not the one for its folder. Fetch the key again.
    StaleKey,
    /// The source of a copy, move, join or restore has the key of another top-level folder. Read it, and store it again.
    OtherFolderKey,
    /// The folder of a new user has files or history, or others can read it.
    FolderInUse,
    /// The lock of a version forbids the change, or the caller may not ask for such a lock.
    Locked,
    /// Clients cannot lock versions in this folder.
    NotLockable,
    /// The coordinator knows no storage node with this id, not even an unregistered one.
    NodeNotFound,
}

impl Cause {
    /// Returns the cause for which one file of a batch was refused.
    pub fn of_refusal(refusal: &Refusal) -> Option<Self> {
        Self::named(&refusal.cause).or_else(|| Self::named(&refusal.error))
    }

    /// Returns the cause for which the coordinator ended a watch.
    pub fn of_error_event(event: &ErrorBody) -> Option<Self> {
        Self::named(&event.error)
    }

    #[doc(hidden)]
    pub fn of_grpc_status(status: &Status) -> Option<Self> {
        match status.code() {
            Code::Unimplemented => Some(Self::UnknownRoute),
            // The gRPC library refuses such a message, and has only this text for it.
            Code::ResourceExhausted if status.message().contains("message length too large") => {
                Some(Self::MessageTooLarge)
            }
            _ => Self::named(status.metadata().get("cause")?.to_str().ok()?),
        }
    }

    /// Reads one of the fixed names of the API.
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name {
            "unknown outcome" => Some(Self::UnknownOutcome),
            "overloaded" => Some(Self::Overloaded),
            "not found" => Some(Self::UnknownRoute),
            "upload not found" => Some(Self::UploadNotFound),
            "too few copies" => Some(Self::TooFewCopies),
            "receipt missing" => Some(Self::ReceiptMissing),
            "history full" => Some(Self::HistoryFull),
            "no active nodes" => Some(Self::NoActiveNodes),
            "nodes full" => Some(Self::NodesFull),
            "chunk being deleted" => Some(Self::ChunkBeingDeleted),
            "too old" => Some(Self::WatchTooOld),
            "name taken" => Some(Self::NameTaken),
            "look-alike" => Some(Self::LookAlike),
            "file encrypted" => Some(Self::FileEncrypted),
            "other key" => Some(Self::OtherKey),
            "no folder" => Some(Self::NoFolder),
            "plain refused" => Some(Self::PlainRefused),
            "folder in use" => Some(Self::FolderInUse),
            "stale key" => Some(Self::StaleKey),
            "other folder key" => Some(Self::OtherFolderKey),
            "locked" => Some(Self::Locked),
            "not lockable" => Some(Self::NotLockable),
            "node not found" => Some(Self::NodeNotFound),
            _ => None,
        }
    }

    /// Returns true if one of the rules that a write has asked for refuses it.
    pub const fn is_rule(self) -> bool {
        matches!(
            self,
            Self::NameTaken | Self::LookAlike | Self::FileEncrypted | Self::OtherKey | Self::NoFolder
        )
    }
}
