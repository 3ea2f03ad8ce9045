//! Transports between replicas.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use zephyrfs_proto::peer::{
    AppendReply, AppendRequest, ChangeClusterReply, ChangeClusterRequest, DescribeReply, DescribeRequest,
    FormReply, FormRequest, ForwardReply, ForwardRequest, GreetReply, GreetRequest, InstallReply,
    InstallRequest, JoinReply, JoinRequest, ReadIndexReply, ReadIndexRequest, StallReply, StallReport,
    SupportTakeoverReply, SupportTakeoverRequest, TransferLeaderReply, TransferLeaderRequest, VoteReply,
    VoteRequest,
};

use super::api::{PeerError, PeerService, Replies, Requests};

/// Purpose of a connection. Each purpose has its own connection, so that none waits behind the data of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ConnectionPurpose {
    /// Log entries. Votes and leadership transfers have a second connection of this kind.
    Log,
    /// Heartbeats.
    Heartbeats,
    /// Snapshots.
    Snapshots,
    /// Forwarded commands, reads, and membership requests.
    Requests,
}

/// Connects to peers.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Returns a connection to the replica at `address` (`host:port`). It connects on first use, and again after an
    /// interruption. A peer that is silent for `timeout` is considered dead.
    fn reach(&self, address: &str, lane: ConnectionPurpose, timeout: Duration) -> Arc<dyn PeerService>;

    /// Resolves a name to all its addresses, `host:port` each. An unknown name counts as unreachable.
    ///
    /// # Errors
    /// [`PeerError::Unreachable`].
    async fn resolve(&self, name: &str) -> Result<Vec<String>, PeerError>;
}

/// The transport of a single replica. All requests fail.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoTransport;

#[async_trait]
impl Transport for NoTransport {
    fn reach(&self, address: &str, _lane: ConnectionPurpose, _timeout: Duration) -> Arc<dyn PeerService> {
        Arc::new(UnreachablePeer(alone(address)))
    }

    async fn resolve(&self, name: &str) -> Result<Vec<String>, PeerError> {
        Err(PeerError::Unreachable(alone(name)))
    }
}

fn alone(address: &str) -> String {
    format!("this replica runs alone and cannot connect to {address}")
}

/// A peer that cannot be reached. All requests fail with this reason.
pub(crate) struct UnreachablePeer(pub(crate) String);

impl UnreachablePeer {
    fn refusal(&self) -> PeerError {
        PeerError::Unreachable(self.0.clone())
    }
}

#[async_trait]
impl PeerService for UnreachablePeer {
    async fn append(&self, _: Requests<AppendRequest>) -> Result<Replies<AppendReply>, PeerError> {
        Err(self.refusal())
    }

    async fn vote(&self, _: VoteRequest) -> Result<VoteReply, PeerError> {
        Err(self.refusal())
    }

    async fn pre_vote(&self, _: VoteRequest) -> Result<VoteReply, PeerError> {
        Err(self.refusal())
    }

    async fn transfer_leader(&self, _: TransferLeaderRequest) -> Result<TransferLeaderReply, PeerError> {
        Err(self.refusal())
    }

    async fn install(&self, _: Requests<InstallRequest>) -> Result<Replies<InstallReply>, PeerError> {
        Err(self.refusal())
    }

    async fn read_index(&self, _: ReadIndexRequest) -> Result<ReadIndexReply, PeerError> {
        Err(self.refusal())
    }

    async fn forward(&self, _: Requests<ForwardRequest>) -> Result<Replies<ForwardReply>, PeerError> {
        Err(self.refusal())
    }

    async fn greet(&self, _: GreetRequest) -> Result<GreetReply, PeerError> {
        Err(self.refusal())
    }

    async fn form(&self, _: FormRequest) -> Result<FormReply, PeerError> {
        Err(self.refusal())
    }

    async fn join(&self, _: JoinRequest) -> Result<JoinReply, PeerError> {
        Err(self.refusal())
    }

    async fn describe(&self, _: DescribeRequest) -> Result<DescribeReply, PeerError> {
        Err(self.refusal())
    }

    async fn change_cluster(&self, _: ChangeClusterRequest) -> Result<ChangeClusterReply, PeerError> {
        Err(self.refusal())
    }

    async fn report_stall(&self, _: StallReport) -> Result<StallReply, PeerError> {
        Err(self.refusal())
    }

    async fn support_takeover(&self, _: SupportTakeoverRequest) -> Result<SupportTakeoverReply, PeerError> {
        Err(self.refusal())
    }
}
