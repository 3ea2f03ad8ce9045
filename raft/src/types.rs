//! Type configuration of openraft, and the types of log entries.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use openraft::impls::leader_id_std::LeaderId;
use openraft::impls::{BoxedErrorSource, Entry, EntryPayload, InlineBatch, Vote};
use openraft::type_config::AsyncRuntime;
use openraft::vote::RaftLeaderId;
use openraft::{ChangeMembers, Membership, OptionalSend, RaftTypeConfig};
use zephyrfs_core::encoding::{self, DecodeError, EncodeError, Encoded, Version};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{Envelope, Proposal};

use crate::recent::Decision;
use crate::responder::CommandResponder;
use crate::timeline::Timeline;

/// The term of an elected leader, which identifies that leader.
pub(crate) type LeaderTerm = <LeaderId<u64, u64> as RaftLeaderId>::Committed;

/// openraft's type configuration. The runtime is a parameter, so that the simulator runs the same code.
pub struct RaftTypes<R>(PhantomData<fn() -> R>);

impl<R: AsyncRuntime> RaftTypeConfig for RaftTypes<R> {
    type D = LogData;
    type R = Outcome;
    type NodeId = u64;
    type Node = Peer;
    type Term = u64;
    // At most one leader per term, as in the Raft paper.
    type LeaderId = LeaderId<u64, u64>;
    type Vote = Vote<Self::LeaderId>;
    type Membership = Membership<u64, Peer>;
    type MembershipEdit = ChangeMembers<u64, Peer>;
    type Payload = EntryPayload<Self::D, Self::Membership>;
    type Entry = Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = R;
    type Responder<T>
        = CommandResponder<R, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

// openraft requires these traits although the type has no values. Deriving them would require them of the runtime, too.
impl<R> fmt::Debug for RaftTypes<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Types")
    }
}
impl<R> Clone for RaftTypes<R> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<R> Copy for RaftTypes<R> {}
impl<R> Default for RaftTypes<R> {
    fn default() -> Self {
        Self(PhantomData)
    }
}
impl<R> PartialEq for RaftTypes<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<R> Eq for RaftTypes<R> {}
impl<R> PartialOrd for RaftTypes<R> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<R> Ord for RaftTypes<R> {
    fn cmp(&self, _: &Self) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}

/// Name and addresses of a replica, as stored in the membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// Stable name of the replica.
    pub name: String,
    /// Address for other replicas, `host:port`.
    pub address: String,
    /// Address of the gRPC API for clients, `host:port`.
    pub client_address: String,
}

/// Content of a log entry, except memberships.
#[derive(Debug, Clone)]
pub enum LogData {
    /// A command.
    Command(LogCommand),
    /// From this entry on, replicas may write data of this version.
    RaiseVersion(Version),
    /// Each replica computes a digest of its state at this entry. Needs data version 8.
    Checkpoint {
        /// The digest covers all rows, not only the latest writes.
        is_full: bool,
    },
    /// Commands that are decided in this order, each with its own result. Needs data version 16.
    Group(Arc<[LogCommand]>),
}

impl LogData {
    /// Returns an entry with these commands. A single one has the form that all data versions know.
    pub(crate) fn of(commands: Vec<LogCommand>) -> Self {
        match <[_; 1]>::try_from(commands) {
            Ok([only]) => Self::Command(only),
            Err(commands) => Self::Group(commands.into()),
        }
    }

    /// Returns the commands in the order in which they are decided.
    pub(crate) fn commands(&self) -> &[LogCommand] {
        match self {
            Self::Command(command) => std::slice::from_ref(command),
            Self::Group(commands) => commands,
            Self::RaiseVersion(_) | Self::Checkpoint { .. } => &[],
        }
    }

    /// Size of the encoded content, except for a few bytes.
    pub(crate) fn size(&self) -> usize {
        let commands = self.commands().iter();
        commands.map(|command| command.encoded.bytes.len()).sum()
    }

    /// Returns the progress of the commands that this replica proposed.
    pub(crate) fn timelines(&self) -> impl Iterator<Item = &Arc<Timeline>> {
        let commands = self.commands().iter();
        commands.filter_map(|command| command.timeline.as_ref())
    }
}

impl fmt::Display for LogData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(command) => command.fmt(f),
            Self::RaiseVersion(version) => write!(f, "raise the cluster's version to {version}"),
            Self::Checkpoint { .. } => f.write_str("checkpoint"),
            Self::Group(commands) => write!(f, "{} commands ({} bytes)", commands.len(), self.size()),
        }
    }
}

/// A command in the log with its encoded form. The proposer encodes it once; the log and the connections between
/// replicas use the same bytes.
#[derive(Clone)]
pub struct LogCommand {
    envelope: Arc<Envelope>,
    encoded: Arc<Encoded>,
    /// Only at the leader that proposed the command; not stored.
    timeline: Option<Arc<Timeline>>,
}

impl LogCommand {
    /// Encodes a command.
    ///
    /// # Errors
    /// If encoding fails.
    pub fn new(envelope: Envelope) -> Result<Self, EncodeError> {
        let encoded = Arc::new(encoding::encode(&envelope)?);
        Ok(Self {
            envelope: Arc::new(envelope),
            encoded,
            timeline: None,
        })
    }

    /// Adds the time to an encoded proposal. An encoded envelope is its time followed by its proposal.
    ///
    /// # Errors
    /// If the time cannot be encoded.
    pub fn stamped(
        proposed_at: Timestamp,
        proposal: Proposal,
        encoded: &Encoded,
    ) -> Result<Self, EncodeError> {
        let mut bytes = encoding::encode(&proposed_at)?.bytes;
        bytes.reserve_exact(encoded.bytes.len());
        bytes.extend_from_slice(&encoded.bytes);
        Ok(Self {
            envelope: Arc::new(Envelope {
                proposed_at,
                proposal,
            }),
            encoded: Arc::new(Encoded {
                version: encoded.version,
                bytes,
            }),
            timeline: None,
        })
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// If this program cannot decode the bytes.
    pub fn decode(bytes: &[u8], version: Version) -> Result<Self, DecodeError> {
        Ok(Self {
            envelope: Arc::new(encoding::decode(bytes, version)?),
            encoded: Arc::new(Encoded {
                version,
                bytes: bytes.to_vec(),
            }),
            timeline: None,
        })
    }

    /// Measures the progress of the command.
    pub(crate) fn measured_by(self, timeline: &Arc<Timeline>) -> Self {
        Self {
            timeline: Some(Arc::clone(timeline)),
            ..self
        }
    }

    /// The command.
    pub fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// Its encoded form.
    pub fn encoded(&self) -> &Encoded {
        &self.encoded
    }
}

// Commands contain client data, so log lines show only their kind and size.
impl fmt::Debug for LogCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for LogCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({} bytes)",
            self.envelope.proposal.command.name(),
            self.encoded.bytes.len()
        )
    }
}

/// Result of applying a log entry: the decisions of its commands, in their order.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Outcome(pub Vec<Arc<Decision>>);
