//! Simulated connections to an address. The server side of a call runs in the server's process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::tests::runtime::{SimInstant, SimRuntime};
use async_trait::async_trait;
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, Either, select};
use futures::{FutureExt, SinkExt, StreamExt};
use openraft::type_config::AsyncRuntime;
use prost::Message;
use zephyrfs_proto::peer::{
    AppendReply, AppendRequest, ChangeClusterReply, ChangeClusterRequest, DescribeReply, DescribeRequest,
    FormReply, FormRequest, ForwardReply, ForwardRequest, GreetReply, GreetRequest, InstallReply,
    InstallRequest, JoinReply, JoinRequest, ReadIndexReply, ReadIndexRequest, StallReply, StallReport,
    SupportTakeoverReply, SupportTakeoverRequest, TransferLeaderReply, TransferLeaderRequest, VoteReply,
    VoteRequest,
};

use super::late_replies::delay_while_held;
use super::network::{Endpoint, Lookup, Network, now};
use crate::peers::{PeerError, PeerService, Replies, Requests};
use crate::tests::process::Process;

/// Keepalive timeout of servers.
const SERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// Time until a connection attempt without a response is repeated.
const FIRST_RETRANSMISSION: Duration = Duration::from_secs(1);

/// Maximum number of buffered messages per stream and direction.
const WINDOW: usize = 32;

/// A client for one address.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) network: Arc<Network>,
    pub(super) host: String,
    pub(super) process: Arc<Process>,
    pub(super) address: String,
    pub(super) timeout: Duration,
    pub(super) is_connected: Arc<AtomicBool>,
    /// Bytes queued for transmission.
    pub(super) unsent: Arc<AtomicU64>,
}

/// Closes an idle connection when its keepalive fails.
fn keep_alive(connection: &Connection) -> impl Future<Output = ()> + Send + use<> {
    let connected = Arc::downgrade(&connection.link.is_connected);
    let Link {
        network,
        host,
        timeout,
        unsent,
        ..
    } = connection.link.clone();
    let (to, process) = (connection.to.clone(), Arc::clone(&connection.process));
    async move {
        let used = async {
            while connected
                .upgrade()
                .is_some_and(|connected| connected.load(Ordering::Relaxed))
            {
                SimRuntime::sleep(timeout).await;
            }
        };
        first(
            network.keepalive_timeout(&host, &to, &process, &unsent, timeout),
            used,
        )
        .await;
        if let Some(connected) = connected.upgrade() {
            connected.store(false, Ordering::Relaxed);
        }
    }
}

/// Returns the result of the future that finishes first, and drops the other one.
async fn first<A>(one: impl Future<Output = A>, other: impl Future<Output = A>) -> A {
    match select(Box::pin(one), Box::pin(other)).await {
        Either::Left((reply, _)) | Either::Right((reply, _)) => reply,
    }
}

/// The connection of one call.
#[derive(Clone)]
struct Connection {
    link: Link,
    to: String,
    process: Arc<Process>,
}

/// Dropped when the caller stops waiting for the reply.
struct Caller {
    _gone: oneshot::Sender<()>,
}

impl Connection {
    /// Waits until the keepalive of the client fails.
    async fn timed_out(&self) -> PeerError {
        let Link {
            network,
            host,
            timeout,
            unsent,
            ..
        } = &self.link;
        network
            .keepalive_timeout(host, &self.to, &self.process, unsent, *timeout)
            .await;
        self.broken("keepalive timed out")
    }

    fn broken(&self, why: &str) -> PeerError {
        self.link.is_connected.store(false, Ordering::Relaxed);
        PeerError::Broken(format!("{}: {why}", self.link.address))
    }

    /// Waits until the server notices that the caller is gone.
    async fn caller_gone(&self, gone: oneshot::Receiver<()>) {
        let Link {
            network,
            host,
            process,
            unsent,
            ..
        } = &self.link;
        let closed = async {
            let _ = gone.await;
            network.deliver(host, &self.to, now() + network.delay()).await;
        };
        let expired = network.keepalive_timeout(host, &self.to, process, unsent, SERVER_TIMEOUT);
        first(closed, expired).await;
    }

    /// Transmits a message from the caller.
    async fn upload(&self, message: &impl Message) {
        let Link {
            network,
            host,
            unsent,
            ..
        } = &self.link;
        network.transmit(host, message.encoded_len(), unsent).await;
    }

    /// Transmits a message to the caller.
    async fn download(&self, message: &impl Message) {
        let bytes = message.encoded_len();
        self.link
            .network
            .transmit(&self.to, bytes, &AtomicU64::default())
            .await;
    }

    fn deliver_request(&self) -> impl Future<Output = ()> + use<> {
        self.message(None)
    }

    fn deliver_reply(&self) -> impl Future<Output = ()> + use<> {
        let at = now() + self.link.network.delay();
        self.reply(at)
    }

    fn message(&self, at: Option<SimInstant>) -> impl Future<Output = ()> + use<> {
        let this = self.clone();
        async move {
            let Link { network, host, .. } = &this.link;
            let at = at.unwrap_or_else(|| now() + network.delay());
            network.deliver(host, &this.to, at).await;
        }
    }

    fn reply(&self, at: SimInstant) -> impl Future<Output = ()> + use<> {
        let this = self.clone();
        async move {
            let Link { network, host, .. } = &this.link;
            network.deliver(&this.to, host, at).await;
        }
    }
}

impl Link {
    /// Finds the process at the address. Like TCP, it asks a silent host again, in growing intervals.
    async fn find_endpoint(&self) -> Result<Endpoint, PeerError> {
        let deadline = now() + self.timeout;
        let mut interval = FIRST_RETRANSMISSION;
        let reason = loop {
            match self.network.find(&self.host, &self.address) {
                Lookup::Listening(endpoint) => return Ok(endpoint),
                Lookup::Refused => break "connection refused",
                Lookup::NoResponse => SimRuntime::sleep_until(deadline.min(now() + interval)).await,
            }
            if now() >= deadline {
                break "no answer";
            }
            interval *= 2;
        };
        Err(PeerError::Unreachable(format!("{}: {reason}", self.address)))
    }

    /// Connects if necessary, and delivers the start of a call.
    async fn connect(&self) -> Result<(Connection, Arc<dyn PeerService>), PeerError> {
        SimRuntime::sleep(self.network.delay()).await;
        let Endpoint {
            host,
            process,
            service,
        } = self.find_endpoint().await?;
        let connection = Connection {
            link: self.clone(),
            to: host,
            process,
        };
        if !self.is_connected.load(Ordering::Relaxed) {
            let handshake = async {
                connection.deliver_request().await;
                connection.deliver_reply().await;
                true
            };
            if !first(handshake, connection.timed_out().map(|_| false)).await {
                return Err(PeerError::Unreachable(format!("{}: no answer", self.address)));
            }
            self.is_connected.store(true, Ordering::Relaxed);
            self.process.spawn(keep_alive(&connection));
        }
        let arrived = first(
            connection.deliver_request().map(|()| true),
            connection.timed_out().map(|_| false),
        );
        if arrived.await && !connection.process.is_dead() {
            return Ok((connection, service));
        }
        Err(connection.broken("the connection was lost"))
    }

    async fn unary<Q, A>(
        &self,
        request: Q,
        call: impl FnOnce(Arc<dyn PeerService>, Q) -> BoxFuture<'static, Result<A, PeerError>> + Send + 'static,
    ) -> Result<A, PeerError>
    where
        Q: Message + 'static,
        A: Message + 'static,
    {
        let (connection, service) = self.connect().await?;
        let uploaded = connection.upload(&request).map(|()| Ok(()));
        first(uploaded, connection.timed_out().map(Err)).await?;
        let (reply_sender, reply_receiver) = oneshot::channel();
        let (caller, gone) = oneshot::channel();
        let _caller = Caller { _gone: caller };
        let server_side = connection.clone();
        connection.process.spawn(async move {
            let response = call(service, request).map(Some);
            let caller_gone = server_side.caller_gone(gone).map(|()| None);
            if let Some(reply) = first(response, caller_gone).await {
                drop(reply_sender.send(reply));
            }
        });
        let response = async {
            match reply_receiver.await {
                Ok(reply) => {
                    if let Ok(reply) = &reply {
                        connection.download(reply).await;
                    }
                    connection.deliver_reply().await;
                    reply
                }
                // The process ended. Its host resets the connection if it has power.
                Err(_) => {
                    connection.deliver_reply().await;
                    Err(connection.broken("the connection was reset"))
                }
            }
        };
        first(response, connection.timed_out().map(Err)).await
    }

    async fn stream<Q, A>(
        &self,
        requests: Requests<Q>,
        call: impl FnOnce(Arc<dyn PeerService>, Requests<Q>) -> BoxFuture<'static, Result<Replies<A>, PeerError>>
        + Send
        + 'static,
    ) -> Result<Replies<A>, PeerError>
    where
        Q: Message + 'static,
        A: Message + 'static,
    {
        let (connection, service) = self.connect().await?;
        let (upload, uploaded) = mpsc::channel(WINDOW);
        let (download, downloaded) = mpsc::channel(WINDOW);
        let (caller, gone) = oneshot::channel();
        let sending = connection.clone();
        // As in HTTP/2, a stream stays open until the caller has dropped both of its directions.
        let caller = Arc::new(Caller { _gone: caller });
        let sender = Arc::clone(&caller);
        self.process
            .spawn(send(requests, sending, upload).map(|()| drop(sender)));
        let server_side = connection.clone();
        connection.process.spawn(async move {
            let serving = serve(service, uploaded, server_side.clone(), download, call);
            first(serving, server_side.caller_gone(gone)).await;
        });
        let mut replies = receive(connection, downloaded, caller);
        // The response headers come first.
        match replies.next().await {
            Some(Ok(Reply::Head)) => {}
            Some(Ok(Reply::Item(_) | Reply::End)) | None => {
                return Err(PeerError::Broken("the response has no headers".to_owned()));
            }
            Some(Err(error)) => return Err(error),
        }
        let items = replies.filter_map(|reply| {
            std::future::ready(match reply {
                Ok(Reply::Item(item)) => Some(Ok(item)),
                Ok(Reply::Head | Reply::End) => None,
                Err(error) => Some(Err(error)),
            })
        });
        Ok(Box::pin(items))
    }
}

/// An item of a response stream.
enum Reply<A> {
    Head,
    Item(A),
    End,
}

type Timed<T> = (SimInstant, T);

/// Returns the arrival time of a message that is sent now. Messages do not overtake each other.
fn due(network: &Network, last: &mut SimInstant) -> SimInstant {
    *last = (*last).max(now() + network.delay());
    *last
}

/// Transmits the requests of a caller.
async fn send<Q: Message>(
    mut requests: Requests<Q>,
    connection: Connection,
    mut upload: mpsc::Sender<Timed<Q>>,
) {
    let mut last = now();
    loop {
        // Ends as soon as the server stops reading.
        let closed = futures::future::poll_fn(|context| match upload.poll_ready(context) {
            std::task::Poll::Ready(Err(_)) => std::task::Poll::Ready(None),
            std::task::Poll::Ready(Ok(())) | std::task::Poll::Pending => std::task::Poll::Pending,
        });
        let Some(request) = first(requests.next(), closed).await else {
            return;
        };
        connection.upload(&request).await;
        let at = due(&connection.link.network, &mut last);
        if upload.send((at, request)).await.is_err() {
            return;
        }
    }
}

/// Runs a call on the server and transmits its replies.
async fn serve<Q, A>(
    service: Arc<dyn PeerService>,
    uploaded: mpsc::Receiver<Timed<Q>>,
    connection: Connection,
    mut download: mpsc::Sender<Timed<Result<Reply<A>, PeerError>>>,
    call: impl FnOnce(Arc<dyn PeerService>, Requests<Q>) -> BoxFuture<'static, Result<Replies<A>, PeerError>>,
) where
    Q: Send + 'static,
    A: Message + 'static,
{
    let incoming = connection.clone();
    let requests = uploaded.then(move |(at, request)| incoming.message(Some(at)).map(|()| request));
    let network = Arc::clone(&connection.link.network);
    let mut last = now();
    let mut replies = match call(service, Box::pin(requests)).await {
        Ok(replies) => replies,
        Err(error) => {
            let at = due(&network, &mut last);
            drop(download.send((at, Err(error))).await);
            return;
        }
    };
    let at = due(&network, &mut last);
    let mut sent = download.send((at, Ok(Reply::Head))).await;
    while sent.is_ok() {
        let Some(reply) = replies.next().await else {
            let at = due(&network, &mut last);
            drop(download.send((at, Ok(Reply::End))).await);
            return;
        };
        if let Ok(reply) = &reply {
            connection.download(reply).await;
        }
        let at = due(&network, &mut last);
        sent = download.send((at, reply.map(Reply::Item))).await;
    }
}

/// Receives replies until the end, an error, or a keepalive timeout.
fn receive<A: Send + 'static>(
    connection: Connection,
    downloaded: mpsc::Receiver<Timed<Result<Reply<A>, PeerError>>>,
    caller: Arc<Caller>,
) -> futures::stream::BoxStream<'static, Result<Reply<A>, PeerError>> {
    struct ReplyStream<A> {
        connection: Connection,
        replies: mpsc::Receiver<Timed<Result<Reply<A>, PeerError>>>,
        _caller: Arc<Caller>,
    }
    let state = ReplyStream {
        connection,
        replies: downloaded,
        _caller: caller,
    };
    Box::pin(futures::stream::unfold(Some(state), |state| async {
        let mut state = state?;
        let connection = state.connection.clone();
        let next = async {
            match state.replies.next().await {
                Some((at, reply)) => {
                    connection.reply(at).await;
                    reply
                }
                None => {
                    connection.deliver_reply().await;
                    Err(connection.broken("the connection was reset"))
                }
            }
        };
        let reply = first(next, connection.timed_out().map(Err)).await;
        match reply {
            Ok(Reply::End) => None,
            Ok(reply) => Some((Ok(reply), Some(state))),
            Err(error) => Some((Err(error), None)),
        }
    }))
}

#[async_trait]
impl PeerService for Link {
    async fn append(&self, mut requests: Requests<AppendRequest>) -> Result<Replies<AppendReply>, PeerError> {
        let link = self.clone();
        let requests = futures::stream::poll_fn(move |context| {
            match link.network.preemption(&link.host, &link.address) {
                Some(preemption) => preemption.run(|| requests.poll_next_unpin(context)),
                None => requests.poll_next_unpin(context),
            }
        });
        let replies = self.stream(Box::pin(requests), |peer, requests| {
            async move { peer.append(requests).await }.boxed()
        });
        Ok(delay_while_held(
            replies.await?,
            Arc::clone(&self.network),
            self.host.clone(),
        ))
    }

    async fn vote(&self, request: VoteRequest) -> Result<VoteReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.vote(request).await }.boxed()
        })
        .await
    }

    async fn pre_vote(&self, request: VoteRequest) -> Result<VoteReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.pre_vote(request).await }.boxed()
        })
        .await
    }

    async fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> Result<TransferLeaderReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.transfer_leader(request).await }.boxed()
        })
        .await
    }

    async fn install(&self, requests: Requests<InstallRequest>) -> Result<Replies<InstallReply>, PeerError> {
        self.stream(requests, |peer, requests| {
            async move { peer.install(requests).await }.boxed()
        })
        .await
    }

    async fn read_index(&self, request: ReadIndexRequest) -> Result<ReadIndexReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.read_index(request).await }.boxed()
        })
        .await
    }

    async fn forward(&self, requests: Requests<ForwardRequest>) -> Result<Replies<ForwardReply>, PeerError> {
        self.stream(requests, |peer, requests| {
            async move { peer.forward(requests).await }.boxed()
        })
        .await
    }

    async fn greet(&self, request: GreetRequest) -> Result<GreetReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.greet(request).await }.boxed()
        })
        .await
    }

    async fn form(&self, request: FormRequest) -> Result<FormReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.form(request).await }.boxed()
        })
        .await
    }

    async fn join(&self, request: JoinRequest) -> Result<JoinReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.join(request).await }.boxed()
        })
        .await
    }

    async fn change_cluster(&self, request: ChangeClusterRequest) -> Result<ChangeClusterReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.change_cluster(request).await }.boxed()
        })
        .await
    }

    async fn describe(&self, request: DescribeRequest) -> Result<DescribeReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.describe(request).await }.boxed()
        })
        .await
    }

    async fn report_stall(&self, report: StallReport) -> Result<StallReply, PeerError> {
        self.unary(report, |peer, report| {
            async move { peer.report_stall(report).await }.boxed()
        })
        .await
    }

    async fn support_takeover(
        &self,
        request: SupportTakeoverRequest,
    ) -> Result<SupportTakeoverReply, PeerError> {
        self.unary(request, |peer, request| {
            async move { peer.support_takeover(request).await }.boxed()
        })
        .await
    }
}
