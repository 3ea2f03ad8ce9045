//! openraft's network interface over any transport.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, Stream};
use openraft::async_runtime::Select2;
use openraft::error::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    self, AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{AnyError, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use zephyrfs_proto::peer::AppendReply;

use super::address_book::AddressBook;
use super::api::{PeerError, PeerService};
use super::backoff::retry_delay;
use super::batch_limit::BatchLimit;
use super::connections::Connections;
use super::heartbeats::HeartbeatStream;
use super::replaced::ReplacedIds;
use super::routes::Routes;
use super::snapshots::SnapshotTransfer;
use super::timeouts::Timeouts;
use super::transport::{ConnectionPurpose, Transport};
use super::wire;
use crate::log::LogStore;
use crate::machine::SnapshotView;
use crate::types::{Peer, RaftTypes};

/// A follower's reply to entries, in openraft's types.
pub(super) type AppendResult<R> = Result<raft::AppendResult<RaftTypes<R>>, RPCError<RaftTypes<R>>>;

/// Creates the links to peers that openraft requests.
pub(crate) struct PeerNetwork<R: AsyncRuntime> {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) routes: Arc<Routes<R>>,
    pub(crate) log: LogStore<R>,
    pub(crate) addresses: Arc<AddressBook>,
    pub(crate) replaced: Arc<ReplacedIds<R::Instant>>,
    pub(crate) votes: Arc<Connections>,
    /// Milliseconds for which this leader has been unable to commit.
    pub(crate) stalled_ms: Arc<AtomicU32>,
    pub(crate) timeouts: Arc<Timeouts>,
}

impl<R: AsyncRuntime> PeerNetwork<R> {
    fn link(&self, target: u64, peer: &Peer, lane: ConnectionPurpose) -> PeerLink<R> {
        PeerLink {
            target,
            peer: peer.clone(),
            lane,
            timeouts: Arc::clone(&self.timeouts),
            routes: Arc::clone(&self.routes),
            log: self.log.clone(),
            addresses: Arc::clone(&self.addresses),
            replaced: Arc::clone(&self.replaced),
            stalled_ms: Arc::clone(&self.stalled_ms),
            connections: Connections::new(&self.transport, lane),
            votes: Arc::clone(&self.votes),
            limit: Arc::default(),
            heartbeats: HeartbeatStream::default(),
        }
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<RaftTypes<R>> for PeerNetwork<R> {
    type Network = PeerLink<R>;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerLink<R> {
        self.link(target, peer, ConnectionPurpose::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> PeerLink<R> {
        self.link(target, peer, ConnectionPurpose::Heartbeats)
    }

    async fn new_snapshot_client(&mut self, target: u64, peer: &Peer) -> PeerLink<R> {
        self.link(target, peer, ConnectionPurpose::Snapshots)
    }
}

/// Link to one peer for one purpose.
pub(crate) struct PeerLink<R: AsyncRuntime> {
    pub(super) target: u64,
    pub(super) peer: Peer,
    lane: ConnectionPurpose,
    timeouts: Arc<Timeouts>,
    pub(super) routes: Arc<Routes<R>>,
    pub(super) log: LogStore<R>,
    addresses: Arc<AddressBook>,
    replaced: Arc<ReplacedIds<R::Instant>>,
    stalled_ms: Arc<AtomicU32>,
    connections: Connections,
    votes: Arc<Connections>,
    pub(super) limit: Arc<Mutex<BatchLimit>>,
    heartbeats: HeartbeatStream,
}

impl<R: AsyncRuntime> PeerLink<R> {
    /// Last known address of the peer.
    fn address(&self) -> String {
        self.addresses.find(self.target, &self.peer.address)
    }

    /// Fails if the replica at the peer's address has another id. Heartbeats pass when their backoff allows it.
    pub(super) fn check_not_replaced(&self) -> Result<(), PeerError> {
        let address = self.address();
        let is_replaced = match self.lane {
            ConnectionPurpose::Heartbeats => self.replaced.is_backing_off(self.target, &address),
            ConnectionPurpose::Log | ConnectionPurpose::Snapshots | ConnectionPurpose::Requests => {
                self.replaced.contains(self.target, &address)
            }
        };
        if is_replaced {
            return Err(PeerError::Unreachable(format!(
                "the replica at {address} has another id"
            )));
        }
        Ok(())
    }

    /// Records whether the peer or its successor answered.
    pub(super) fn record<T>(&self, answer: &Result<T, PeerError>) {
        match answer {
            Ok(_) => self.replaced.record_answer(self.target),
            Err(PeerError::WrongReceiver(_)) => self.replaced.record_refusal(self.target, &self.address()),
            Err(_) => {}
        }
    }

    /// Returns a connection to the peer's current address.
    pub(super) fn service(&self) -> Arc<dyn PeerService> {
        self.service_from(&self.connections)
    }

    /// Returns a connection that outlives this link. openraft creates a link for each vote, and a handshake can
    /// take longer than its timeout.
    fn service_for_votes(&self) -> Arc<dyn PeerService> {
        self.service_from(&self.votes)
    }

    fn service_from(&self, connections: &Connections) -> Arc<dyn PeerService> {
        let address = self.address();
        connections.get_or_connect(&address, self.timeouts.connection(&address, self.lane))
    }

    fn vote_timeout(&self) -> Duration {
        self.timeouts.vote(&self.address())
    }

    /// Sends heartbeats. Each waits for the answer to the previous one.
    fn send_heartbeats<'s, S>(&'s mut self, requests: S) -> BoxStream<'s, AppendResult<R>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes<R>>> + OptionalSend + Unpin + 'static,
    {
        let replies = futures::stream::unfold((requests, self), async |(mut requests, link)| {
            let request = requests.next().await?;
            let reply = link.send_heartbeat(&request).await;
            let reply = reply
                .and_then(wire::append_reply_from::<R>)
                .map_err(rpc_error::<R>);
            Some((reply, (requests, link)))
        });
        Box::pin(replies)
    }

    async fn send_heartbeat(
        &mut self,
        request: &AppendEntriesRequest<RaftTypes<R>>,
    ) -> Result<AppendReply, PeerError> {
        self.check_not_replaced()?;
        let service = self.service();
        let request = wire::append_request::<R>(self.routes.route_to(self.target), request);
        let request = request.map_err(|error| PeerError::Malformed(error.to_string()))?;
        let timeout = self.timeouts.heartbeat(&self.address());
        let reply = within::<R, _>(timeout, self.heartbeats.send(&service, request)).await;
        self.record(&reply);
        reply
    }
}

async fn within<R: AsyncRuntime, T>(
    timeout: Duration,
    reply: impl Future<Output = Result<T, PeerError>> + Send,
) -> Result<T, PeerError> {
    let reply = R::timeout(timeout, reply).await;
    reply.unwrap_or_else(|_| Err(PeerError::Broken("no answer in time".to_owned())))
}

/// Converts an error to openraft's type.
#[allow(clippy::needless_pass_by_value, reason = "what map_err passes")]
pub(super) fn rpc_error<R: AsyncRuntime>(error: PeerError) -> RPCError<RaftTypes<R>> {
    match error {
        PeerError::Unreachable(_)
        | PeerError::Broken(_)
        | PeerError::WrongReceiver(_)
        | PeerError::Stopped(_) => RPCError::Unreachable(Unreachable::new(&AnyError::new(&error))),
        PeerError::Malformed(_) | PeerError::UnknownEntry(_) => {
            RPCError::Network(NetworkError::new(&AnyError::new(&error)))
        }
    }
}

impl<R: AsyncRuntime> RaftNetworkV2<RaftTypes<R>> for PeerLink<R> {
    type SnapshotData = SnapshotView;

    /// A follower that returns gets its entries soon. Snapshots cost more to start, and keep openraft's longer delays.
    fn backoff(&self) -> Option<Backoff> {
        (self.lane == ConnectionPurpose::Log).then(|| Backoff::new((1..=u32::MAX).map(retry_delay)))
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes<R>>,
        option: RPCOption,
    ) -> AppendResult<R> {
        let requests = futures::stream::iter([request]);
        let mut replies = self.stream_append(requests, option).await?;
        let mut last = None;
        while let Some(reply) = replies.next().await {
            last = Some(reply?);
        }
        match last {
            Some(reply) => Ok(reply),
            None => Err(rpc_error::<R>(PeerError::Broken(
                "the stream of log entries ended without an answer".to_owned(),
            ))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendResult<R>>, RPCError<RaftTypes<R>>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes<R>>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.lane == ConnectionPurpose::Heartbeats {
                return Ok(self.send_heartbeats(input));
            }
            self.send_entries(input).await.map_err(rpc_error::<R>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes<R>>,
        _option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes<R>>, RPCError<RaftTypes<R>>> {
        let message = wire::vote_request::<R>(self.routes.route_to(self.target), &request);
        let reply = within::<R, _>(self.vote_timeout(), self.service_for_votes().vote(message)).await;
        reply
            .and_then(|reply| wire::vote_reply_from::<R>(&reply))
            .map_err(rpc_error::<R>)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes<R>>,
        _option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes<R>>, RPCError<RaftTypes<R>>> {
        let message = wire::vote_request::<R>(self.routes.route_to(self.target), &request);
        let reply = within::<R, _>(self.vote_timeout(), self.service_for_votes().pre_vote(message)).await;
        reply
            .and_then(|reply| wire::vote_reply_from::<R>(&reply))
            .map_err(rpc_error::<R>)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<RaftTypes<R>>,
        snapshot: SnapshotOf<RaftTypes<R>, SnapshotView>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes<R>>, StreamingError<RaftTypes<R>>> {
        if let Err(error) = self.check_not_replaced() {
            return Err(StreamingError::Unreachable(Unreachable::new(&AnyError::new(
                &error,
            ))));
        }
        let service = self.service();
        let transfer = SnapshotTransfer {
            routes: &self.routes,
            target: self.target,
            vote,
            snapshot: &snapshot,
            stalled_ms: &self.stalled_ms,
            late_ms: u32::try_from(self.timeouts.election().1.as_millis() / 2).unwrap_or(u32::MAX),
        };
        let (replica, index) = (&self.peer.name, snapshot.meta.last_log_id.map(|last| last.index));
        tracing::info!(
            replica,
            index,
            "Sending a snapshot to a replica that is too far behind"
        );
        match R::select2(transfer.send_until_installed(&service), cancel).await {
            Select2::First(Ok(response)) => {
                tracing::info!(replica, index, "A replica has installed a snapshot");
                Ok(response)
            }
            Select2::First(Err(error)) => {
                tracing::warn!(replica, index, %error, "Sending a snapshot failed; retrying");
                Err(StreamingError::Unreachable(Unreachable::new(&AnyError::new(
                    &error,
                ))))
            }
            Select2::Second(closed) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes<R>>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes<R>>, RPCError<RaftTypes<R>>> {
        let message = wire::transfer_request::<R>(self.routes.route_to(self.target), &request);
        let reply = within::<R, _>(
            self.vote_timeout(),
            self.service_for_votes().transfer_leader(message),
        )
        .await;
        reply
            .and_then(|reply| wire::transfer_reply_from::<R>(reply, &request))
            .map_err(rpc_error::<R>)
    }
}
