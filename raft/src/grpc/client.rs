//! gRPC client for other replicas.

use std::error::Error;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use futures::{Stream, StreamExt};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, ConnectError, Response, Status, Streaming};
use tower::service_fn;
use zephyrfs_proto::peer::peers_client::PeersClient;
use zephyrfs_proto::peer::{
    AppendReply, AppendRequest, ChangeClusterReply, ChangeClusterRequest, DescribeReply, DescribeRequest,
    FormReply, FormRequest, ForwardReply, ForwardRequest, GreetReply, GreetRequest, InstallReply,
    InstallRequest, JoinReply, JoinRequest, ReadIndexReply, ReadIndexRequest, StallReply, StallReport,
    SupportTakeoverReply, SupportTakeoverRequest, TransferLeaderReply, TransferLeaderRequest, VoteReply,
    VoteRequest,
};
use zephyrfs_tls::{Connector, dns};

use super::dialer::Dialer;
use super::{CONNECTION_WINDOW, MAX_MESSAGE, STREAM_WINDOW};
use crate::peers::{ConnectionPurpose, PeerError, PeerService, Replies, Requests, Transport};

/// Time to find and reach a peer on a LAN. Discovery gives up after a second there, and should learn the cause.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The same for connections with a long timeout.
const MAX_DIAL_TIMEOUT: Duration = Duration::from_secs(4);

/// Connects to peers over gRPC.
#[derive(Debug, Clone)]
pub struct Grpc {
    dialer: Dialer,
}

impl Default for Grpc {
    fn default() -> Self {
        Self {
            dialer: Dialer::new(Connector::plain()),
        }
    }
}

impl Grpc {
    /// Encrypts all connections.
    pub fn encrypted(connector: Connector) -> Self {
        Self {
            dialer: Dialer::new(connector),
        }
    }
}

#[async_trait]
impl Transport for Grpc {
    fn reach(&self, address: &str, _lane: ConnectionPurpose, timeout: Duration) -> Arc<dyn PeerService> {
        let endpoint = match Endpoint::from_shared(format!("http://{address}")) {
            Ok(endpoint) => endpoint,
            Err(error) => {
                return Arc::new(crate::peers::UnreachablePeer(format!(
                    "invalid address {address}: {error}"
                )));
            }
        };
        // Keepalive messages detect a dead peer, even while nothing else is sent.
        let endpoint = endpoint
            .connect_timeout(timeout)
            .http2_keep_alive_interval(timeout / 2)
            .keep_alive_timeout(timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        let dial_timeout = (timeout / 2).clamp(DIAL_TIMEOUT, MAX_DIAL_TIMEOUT).min(timeout);
        let dialer = self.dialer.clone();
        let channel = endpoint
            .connect_with_connector_lazy(service_fn(move |uri| dialer.clone().open(uri, dial_timeout)));
        let client = PeersClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE);
        Arc::new(RemotePeer {
            client,
            address: address.into(),
        })
    }

    async fn resolve(&self, name: &str) -> Result<Vec<String>, PeerError> {
        let parts = name
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = parts.ok_or_else(|| PeerError::Unreachable(format!("{name} has no port")))?;
        let found = dns::resolve(host, DIAL_TIMEOUT)
            .await
            .map_err(|error| PeerError::Unreachable(error.to_string()))?;
        let mut addresses: Vec<String> = found
            .into_iter()
            .map(|ip| SocketAddr::new(ip, port).to_string())
            .collect();
        addresses.sort();
        addresses.dedup();
        self.dialer.record_names(name, &addresses);
        Ok(addresses)
    }
}

/// Connection to another replica.
struct RemotePeer {
    client: PeersClient<Channel>,
    address: Arc<str>,
}

impl RemotePeer {
    fn client(&self) -> PeersClient<Channel> {
        self.client.clone()
    }

    async fn answer<T>(
        &self,
        answer: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, PeerError> {
        let answer = answer.await.map_err(|status| error(&self.address, status))?;
        Ok(answer.into_inner())
    }
}

#[allow(clippy::needless_pass_by_value, reason = "what map_err passes")]
fn error(address: &str, status: Status) -> PeerError {
    let message = status.message().to_owned();
    match status.code() {
        Code::FailedPrecondition => PeerError::WrongReceiver(message),
        Code::InvalidArgument => PeerError::Malformed(message),
        Code::Aborted => PeerError::Stopped(message),
        _ if was_not_connected(&status) && message.contains("DNS") => PeerError::Unreachable(format!(
            "{message}; check the name server, CLUSTER_PEERS here and PEER_ADVERTISE of {address}"
        )),
        _ if was_not_connected(&status) => PeerError::Unreachable(format!("not connected: {message}")),
        code => PeerError::Broken(format!("{code:?}: {message}")),
    }
}

/// Returns true if there was no connection, so that nothing was sent.
fn was_not_connected(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// A stream of requests. This newtype exists because the compiler cannot infer the lifetimes of the boxed stream
/// itself.
struct Outbound<T>(Requests<T>);

impl<T> Stream for Outbound<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_next_unpin(context)
    }
}

fn replies<T: Send + 'static>(peer: &RemotePeer, stream: Streaming<T>) -> Replies<T> {
    let address = Arc::clone(&peer.address);
    Box::pin(stream.map(move |reply| reply.map_err(|status| error(&address, status))))
}

#[async_trait]
impl PeerService for RemotePeer {
    async fn append(&self, requests: Requests<AppendRequest>) -> Result<Replies<AppendReply>, PeerError> {
        let answer = self.answer(self.client().append(Outbound(requests))).await?;
        Ok(replies(self, answer))
    }

    async fn vote(&self, request: VoteRequest) -> Result<VoteReply, PeerError> {
        self.answer(self.client().vote(request)).await
    }

    async fn pre_vote(&self, request: VoteRequest) -> Result<VoteReply, PeerError> {
        self.answer(self.client().pre_vote(request)).await
    }

    async fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> Result<TransferLeaderReply, PeerError> {
        self.answer(self.client().transfer_leader(request)).await
    }

    async fn install(&self, requests: Requests<InstallRequest>) -> Result<Replies<InstallReply>, PeerError> {
        let answer = self.answer(self.client().install(Outbound(requests))).await?;
        Ok(replies(self, answer))
    }

    async fn read_index(&self, request: ReadIndexRequest) -> Result<ReadIndexReply, PeerError> {
        self.answer(self.client().read_index(request)).await
    }

    async fn forward(&self, requests: Requests<ForwardRequest>) -> Result<Replies<ForwardReply>, PeerError> {
        let answer = self.answer(self.client().forward(Outbound(requests))).await?;
        Ok(replies(self, answer))
    }

    async fn greet(&self, request: GreetRequest) -> Result<GreetReply, PeerError> {
        self.answer(self.client().greet(request)).await
    }

    async fn form(&self, request: FormRequest) -> Result<FormReply, PeerError> {
        self.answer(self.client().form(request)).await
    }

    async fn join(&self, request: JoinRequest) -> Result<JoinReply, PeerError> {
        self.answer(self.client().join(request)).await
    }

    async fn describe(&self, request: DescribeRequest) -> Result<DescribeReply, PeerError> {
        self.answer(self.client().describe(request)).await
    }

    async fn change_cluster(&self, request: ChangeClusterRequest) -> Result<ChangeClusterReply, PeerError> {
        self.answer(self.client().change_cluster(request)).await
    }

    async fn report_stall(&self, report: StallReport) -> Result<StallReply, PeerError> {
        self.answer(self.client().report_stall(report)).await
    }

    async fn support_takeover(
        &self,
        request: SupportTakeoverRequest,
    ) -> Result<SupportTakeoverReply, PeerError> {
        self.answer(self.client().support_takeover(request)).await
    }
}
