//! Calls to the coordinators. Any of them serves any request, so a failed one is repeated at the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Endpoint, Uri};
use tonic::{Code, Request, Response, Status};
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt as _, service_fn};
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_runtime::Throttle;
use zephyrfs_tls::{ACK_TIMEOUT, Connector, Credentials, TlsError, Token};

use super::call_meter::{CallMeter, CallTraffic};
use super::port_check::PortCheck;
use crate::{Cause, Transport};

/// Timeout of an attempt. A write waits this long for a new leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time for all attempts.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Time for one round trip on a line with a full queue.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const MIN_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Delay before another attempt to register, and minimum time between two log lines about it.
const REGISTRATION_DELAY: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// gRPC client of a coordinator.
pub type GrpcClient =
    CoordinatorServiceClient<BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>>;

/// Connections to all coordinators.
#[derive(Debug)]
pub struct Coordinators {
    clients: Vec<GrpcClient>,
    /// Address of each client.
    uris: Vec<Uri>,
    token: Option<Token>,
    /// Position of the one that answered last.
    preferred: AtomicUsize,
    meter: CallMeter,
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
        let meter = CallMeter::default();
        let clients = uris.iter().map(|uri| {
            let endpoint = Endpoint::from(uri.clone())
                .http2_keep_alive_interval(ATTEMPT_TIMEOUT)
                .keep_alive_while_idle(true);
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
            let channel = endpoint.connect_with_connector_lazy(connector);
            let port = Arc::new(PortCheck::new(uri.clone()));
            let meter = meter.clone();
            let send = move |request: http::Request<Body>| {
                let response = channel.clone().oneshot(meter.request(request));
                let (port, meter) = (Arc::clone(&port), meter.clone());
                async move {
                    let response = port.explain(response.await).await;
                    response.map(|response| meter.response(response))
                }
            };
            GrpcClient::new(BoxCloneSyncService::new(service_fn(send)))
        });
        Ok(Self {
            clients: clients.collect(),
            token: credentials.token.clone(),
            uris: uris.to_vec(),
            preferred: AtomicUsize::new(0),
            meter,
        })
    }

    /// Sends all requests through `transport` instead of the network.
    pub(super) fn over(uris: &[Uri], transport: &Arc<dyn Transport>) -> Self {
        let transport = Arc::clone(transport);
        let meter = CallMeter::default();
        let (requests, responses) = (meter.clone(), meter.clone());
        let service = service_fn(move |request| transport.send(requests.request(request)))
            .map_response(move |response| responses.response(response));
        let service =
            BoxCloneSyncService::new(service.map_err(|error| Status::unavailable(error.to_string())));
        Self {
            clients: uris
                .iter()
                .map(|uri| GrpcClient::with_origin(service.clone(), uri.clone()))
                .collect(),
            token: None,
            uris: uris.to_vec(),
            preferred: AtomicUsize::new(0),
            meter,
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
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let (position, client) = self.client();
            let error = match self
                .attempt(client, message.clone(), ATTEMPT_TIMEOUT, &send)
                .await
            {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if !is_temporary(&error) || is_too_large(&error) || Instant::now() + RETRY_DELAY >= deadline {
                return Err(error);
            }
            self.avoid(position);
            sleep(RETRY_DELAY).await;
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
        self.attempt(self.client().1, message, ATTEMPT_TIMEOUT + work, &send)
            .await
    }

    fn attempt<M, R, F, S>(
        &self,
        client: GrpcClient,
        message: M,
        limit: Duration,
        send: &S,
    ) -> impl Future<Output = Result<R, Status>> + use<M, R, F, S>
    where
        S: Fn(GrpcClient, Request<M>) -> F,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let mut request = self.request(message);
        request.set_timeout(limit);
        timeout(limit, send(client, request)).map(|sent| {
            sent.unwrap_or_else(|_| Err(Status::cancelled("Timeout expired")))
                .map(Response::into_inner)
        })
    }

    /// Returns the addresses in the order in which they are tried now.
    pub fn uris(&self) -> Vec<Uri> {
        let mut uris = self.uris.clone();
        uris.rotate_left(self.preferred.load(Ordering::Relaxed) % self.uris.len());
        uris
    }

    /// Returns the preferred client, with its position.
    pub(super) fn client(&self) -> (usize, GrpcClient) {
        let position = self.preferred.load(Ordering::Relaxed) % self.clients.len();
        (position, self.clients[position].clone())
    }

    /// Makes the next request go to another coordinator than this one.
    pub(super) fn avoid(&self, position: usize) {
        let next = position.wrapping_add(1);
        // Another request may have switched already.
        let _switched = self.preferred.compare_exchange(
            position,
            next % self.clients.len(),
            Ordering::Relaxed,
            Ordering::Relaxed,
        );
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

/// Returns true if another attempt may succeed.
fn is_temporary(error: &Status) -> bool {
    matches!(
        error.code(),
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Unknown
            | Code::ResourceExhausted
    )
}
