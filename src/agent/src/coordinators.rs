//! gRPC calls to the coordinators, under the [failover policy](zephyrfs_api_client::failover).

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Endpoint, Uri};
use tonic::{Code, Request, Response, Status};
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt as _, service_fn};
use zephyrfs_api_client::failover::{Connection, Failover, Lease, Rotation, Setback};
use zephyrfs_api_client::{Cause, Transport};
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_runtime::Throttle;
use zephyrfs_tls::{ACK_TIMEOUT, Connector, Credentials, TlsError, Token};

use super::call_meter::{CallMeter, CallTraffic};
use super::port_check::PortCheck;

/// Timeout of an attempt. A write waits this long for a new leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time for all attempts.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Time for one round trip on a line with a full queue.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const MIN_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before another attempt to register, and minimum time between two log lines about it.
const REGISTRATION_DELAY: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// gRPC client of a coordinator.
pub type GrpcClient =
    CoordinatorServiceClient<BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>>;

/// Connections to all coordinators.
#[derive(Debug)]
pub struct Coordinators {
    replicas: Vec<Replica>,
    rotation: Rotation,
    token: Option<Token>,
    meter: CallMeter,
}

/// One address of a coordinator.
#[derive(Debug)]
struct Replica {
    uri: Uri,
    route: Route,
    connection: Connection<GrpcClient>,
}

#[derive(Debug)]
enum Route {
    Network {
        connector: Connector,
        port: Arc<PortCheck>,
    },
    Transport(Arc<dyn Transport>),
}

impl Replica {
    fn new(uri: &Uri, route: Route) -> Self {
        Self {
            uri: uri.clone(),
            route,
            connection: Connection::default(),
        }
    }

    /// Returns a client that opens a connection of its own when it is first used.
    fn connect(&self, meter: &CallMeter) -> GrpcClient {
        let requests = meter.clone();
        let responses = meter.clone();
        let service = match &self.route {
            Route::Network { connector, port } => {
                let channel = Endpoint::from(self.uri.clone())
                    .http2_keep_alive_interval(ATTEMPT_TIMEOUT)
                    .keep_alive_while_idle(true)
                    .connect_with_connector_lazy(connector.clone());
                let port = Arc::clone(port);
                BoxCloneSyncService::new(service_fn(move |request: http::Request<Body>| {
                    let response = channel.clone().oneshot(requests.request(request));
                    let port = Arc::clone(&port);
                    async move { port.explain(response.await).await }
                }))
            }
            Route::Transport(transport) => {
                let transport = Arc::clone(transport);
                let service = service_fn(move |request| transport.send(requests.request(request)));
                BoxCloneSyncService::new(service.map_err(|error| Status::unavailable(error.to_string())))
            }
        };
        let service = service.map_response(move |response| responses.response(response));
        GrpcClient::with_origin(BoxCloneSyncService::new(service), self.uri.clone())
    }
}

/// The replica of one attempt.
pub(super) struct ChosenReplica<'c> {
    rotation: &'c Rotation,
    position: usize,
    connection: Lease<GrpcClient>,
}

impl ChosenReplica<'_> {
    pub(super) fn client(&self) -> GrpcClient {
        GrpcClient::clone(&self.connection)
    }

    /// Makes the next call go to another replica, and over a new connection if the error calls for that.
    pub(super) fn leave(&self, error: &Status) {
        self.rotation.leave(self.position);
        if let Some(setback) = Setback::of_status(error) {
            self.connection.report(setback);
        }
    }
}

impl Coordinators {
    /// Prepares connections. They are opened when they are needed.
    pub(super) fn new(uris: &[Uri], credentials: &Credentials) -> Result<Self, TlsError> {
        let is_encrypted = |uri: &Uri| uri.scheme_str() == Some("https");
        let connector = if uris.iter().any(is_encrypted) {
            Some(Connector::for_client(credentials.files.config("h2")?))
        } else {
            None
        };
        uris.iter()
            .filter_map(Uri::host)
            .for_each(zephyrfs_tls::dns::keep_current);
        let replicas = uris.iter().map(|uri| {
            let connector = match &connector {
                Some(connector) if is_encrypted(uri) => connector.clone(),
                _ => Connector::plain(),
            };
            // A node learns its public IPv4 address only from the replicas. It knows its IPv6 address by itself.
            let connector = connector
                .preferring_ipv4()
                .with_timeout(CONNECT_TIMEOUT)
                .with_handshake_timeout(MIN_HANDSHAKE_TIMEOUT)
                .with_ack_timeout(Some(ACK_TIMEOUT));
            let port = Arc::new(PortCheck::new(uri.clone()));
            Replica::new(uri, Route::Network { connector, port })
        });
        Ok(Self::of(replicas.collect(), credentials.token.clone()))
    }

    /// Sends all requests through `transport` instead of the network.
    pub(super) fn over(uris: &[Uri], transport: &Arc<dyn Transport>) -> Self {
        let replica = |uri| Replica::new(uri, Route::Transport(Arc::clone(transport)));
        Self::of(uris.iter().map(replica).collect(), None)
    }

    fn of(replicas: Vec<Replica>, token: Option<Token>) -> Self {
        Self {
            rotation: Rotation::new(replicas.len()),
            replicas,
            token,
            meter: CallMeter::default(),
        }
    }

    /// Returns the traffic since the last call of this method.
    #[doc(hidden)]
    pub fn take_traffic(&self) -> CallTraffic {
        self.meter.take()
    }

    /// Sends a message, which must have the same effect if it is repeated.
    ///
    /// # Errors
    /// If the failure is permanent, or lasts too long.
    pub async fn call<M, R, F>(
        &self,
        message: M,
        send: impl Fn(GrpcClient, Request<M>) -> F,
    ) -> Result<R, Status>
    where
        M: Clone,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let mut failover = Failover::new(&self.rotation, TIMEOUT);
        let mut last_error = Status::unavailable("no coordinator is configured");
        loop {
            while let Some(position) = failover.next_replica() {
                let replica = self.choose(position);
                match self
                    .attempt(replica, message.clone(), ATTEMPT_TIMEOUT, &send)
                    .await
                {
                    Err(error) if is_temporary(&error) && !failover.time_left().is_zero() => {
                        last_error = error
                    }
                    result => return result,
                }
            }
            let Some(pause) = failover.next_round(Duration::ZERO) else {
                return Err(last_error);
            };
            sleep(pause).await;
        }
    }

    /// Sends a message to the preferred coordinator, without another attempt.
    ///
    /// # Errors
    /// Those of the attempt.
    pub async fn call_once<M, R, F>(
        &self,
        message: M,
        send: impl Fn(GrpcClient, Request<M>) -> F,
    ) -> Result<R, Status>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        self.call_slow(message, Duration::ZERO, send).await
    }

    /// Like [`Self::call_once`], for a message on which the coordinator may work for this long.
    ///
    /// # Errors
    /// Those of the attempt.
    pub async fn call_slow<M, R, F>(
        &self,
        message: M,
        work: Duration,
        send: impl Fn(GrpcClient, Request<M>) -> F,
    ) -> Result<R, Status>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        self.attempt(self.preferred(), message, ATTEMPT_TIMEOUT + work, &send)
            .await
    }

    /// Opens a stream of responses at the preferred coordinator. The stream itself has no deadline.
    ///
    /// # Errors
    /// Those of the attempt to open it.
    pub async fn open_stream<M, R, F>(
        &self,
        message: M,
        send: impl Fn(GrpcClient, Request<M>) -> F,
    ) -> Result<R, Status>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let replica = self.preferred();
        let opening = timeout(ATTEMPT_TIMEOUT, send(replica.client(), self.request(message)));
        let opened = opening
            .await
            .unwrap_or_else(|_| Err(Status::cancelled("Timeout expired")));
        if let Err(error) = &opened
            && is_temporary(error)
        {
            replica.leave(error);
        }
        opened.map(Response::into_inner)
    }

    fn attempt<'c, M, R, F, S>(
        &self,
        replica: ChosenReplica<'c>,
        message: M,
        limit: Duration,
        send: &S,
    ) -> impl Future<Output = Result<R, Status>> + use<'c, M, R, F, S>
    where
        S: Fn(GrpcClient, Request<M>) -> F,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let mut request = self.request(message);
        request.set_timeout(limit);
        timeout(limit, send(replica.client(), request)).map(move |sent| {
            let sent = sent.unwrap_or_else(|_| Err(Status::cancelled("Timeout expired")));
            if let Err(error) = &sent
                && is_temporary(error)
            {
                replica.leave(error);
            }
            sent.map(Response::into_inner)
        })
    }

    /// Returns the addresses in the order in which they are tried now.
    pub fn uris(&self) -> Vec<Uri> {
        let order = self.rotation.order();
        order
            .map(|position| self.replicas[position].uri.clone())
            .collect()
    }

    pub(super) fn preferred(&self) -> ChosenReplica<'_> {
        self.choose(self.rotation.preferred())
    }

    fn choose(&self, position: usize) -> ChosenReplica<'_> {
        let replica = &self.replicas[position];
        ChosenReplica {
            rotation: &self.rotation,
            position,
            connection: replica.connection.lease(|| replica.connect(&self.meter)),
        }
    }

    /// Adds the credentials to a message.
    pub(super) fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        let token = self.token.as_ref();
        if let Some(mut token) =
            token.and_then(|token| AsciiMetadataValue::try_from(token.header().as_bytes()).ok())
        {
            token.set_sensitive(true);
            request.metadata_mut().insert("authorization", token);
        }
        request
    }
}

/// Repeats a step of the registration until it succeeds.
pub async fn until_accepted<T, F: Future<Output = Result<T, Status>>>(attempt: impl Fn() -> F) -> T {
    let log_throttle = Throttle::new(LOG_INTERVAL);
    loop {
        match attempt().await {
            Ok(result) => return result,
            Err(error) if log_throttle.allows(zephyrfs_runtime::clock::now()) => {
                tracing::warn!(problem = error.message(), "Cannot register; trying again");
            }
            Err(_) => {}
        }
        sleep(REGISTRATION_DELAY).await;
    }
}

/// Returns true if a request exceeded `grpc.max_message_size`.
pub(super) fn is_too_large(error: &Status) -> bool {
    Cause::of_grpc_status(error) == Some(Cause::MessageTooLarge)
}

/// Returns true if another attempt may succeed. A node also waits for a limit on its requests to pass.
fn is_temporary(error: &Status) -> bool {
    let is_limited = error.code() == Code::ResourceExhausted && !is_too_large(error);
    is_limited || Setback::of_status(error).is_some()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use hyper::server::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;
    use zephyrfs_proto::coordinator::NodeHeartbeatRequest;

    use super::*;

    /// Stands for a load balancer. The first two answers on its first connection are `first`, and all others are definite.
    async fn balancer(listener: TcpListener, first: Status, connections: &AtomicUsize) {
        let mut replicas = JoinSet::new();
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let is_first = connections.fetch_add(1, Ordering::Relaxed) == 0;
            let first = first.clone();
            let answers = AtomicUsize::new(0);
            let answer = hyper::service::service_fn(move |_| {
                let status = if is_first && answers.fetch_add(1, Ordering::Relaxed) < 2 {
                    first.clone()
                } else {
                    Status::not_found("a definite answer")
                };
                std::future::ready(Ok::<_, Infallible>(status.into_http::<Body>()))
            });
            let server = http2::Builder::new(TokioExecutor::new());
            replicas.spawn(server.serve_connection(TokioIo::new(stream), answer));
        }
    }

    #[tokio::test]
    async fn node_with_one_address_reconnects_unless_its_replica_is_only_busy() {
        let mut busy = Status::unavailable("too many requests");
        busy.metadata_mut().insert("cause", "overloaded".parse().unwrap());
        for (first, expected) in [
            (Status::unavailable("no leader"), 2),
            (Status::deadline_exceeded("too late"), 2),
            (busy, 1),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let uri = format!("http://{}", listener.local_addr().unwrap());
            let coordinators = Coordinators::new(&[uri.parse().unwrap()], &Credentials::default()).unwrap();
            let connections = AtomicUsize::new(0);
            let call = coordinators.call(NodeHeartbeatRequest::default(), async |mut client, request| {
                client.node_heartbeat(request).await
            });
            tokio::select! {
                () = balancer(listener, first.clone(), &connections) => {}
                answer = call => assert_eq!(answer.unwrap_err().code(), Code::NotFound),
            }
            assert_eq!(connections.into_inner(), expected, "{first}");
        }
    }
}
