//! Starts and stops the gRPC server.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::server::HealthReporter;
use tower::Layer as _;
use tracing::warn;
use zephyrfs_proto::coordinator::coordinator_service_server::CoordinatorServiceServer;
use zephyrfs_server::Listener;
use zephyrfs_service::Service;
use zephyrfs_tls::{Acceptor, Port};

use super::dispatcher::{Dispatcher, RequestLimits};
use super::handlers::Handlers;
use super::heartbeat_streams::HeartbeatStreams;
use super::inventories::Inventories;
use super::middleware::RpcSchemas;
use super::rotation;
use crate::auth::Gate;
use crate::connections::incoming;
use crate::health::HealthChecks;
use crate::memory::BodyMemory;
use crate::metrics::GrpcRequestsLayer;

/// Options of the gRPC server.
#[derive(Clone)]
pub struct Options {
    /// Accepts encrypted or plain connections.
    pub tls: Acceptor,
    /// Decides who may do what.
    pub gate: Gate,
    /// Maximum size of a request message in bytes.
    pub max_message_size: usize,
    /// Enables the gRPC reflection service.
    pub reflection: bool,
    /// Timeout of requests without a client deadline.
    pub default_deadline: Duration,
    /// Age at which a connection is closed after its requests. Clients then connect again, perhaps to another replica.
    pub max_connection_age: Duration,
    /// Maximum number of open connections. Further ones wait to be accepted.
    pub max_connections: usize,
    /// Maximum time for a new connection to send the HTTP/2 preface.
    pub greeting_timeout: Duration,
    /// Maximum number of concurrent requests per connection.
    pub max_streams_per_connection: u32,
    /// Maximum number of concurrent requests. Further ones are rejected.
    pub max_requests: usize,
    /// Maximum number of open heartbeat streams. Each of them also counts as a request. Further ones are rejected.
    pub max_heartbeat_streams: usize,
    /// Maximum time from the first to the last byte of a message, and for a client to read an acknowledgement of a
    /// heartbeat stream. Until then, both use memory that all requests share.
    pub message_timeout: Duration,
    /// Memory for all requests and responses together.
    pub body_memory: BodyMemory,
    /// Idle time of a connection after which the server sends a ping.
    pub keepalive_interval: Duration,
    /// Maximum time for the client to answer a ping.
    pub keepalive_timeout: Duration,
    /// Maximum time for requests to finish after the shutdown has begun.
    pub drain: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            tls: Acceptor::plain(Port::Grpc),
            gate: Gate::open(),
            max_message_size: 4 << 20,
            reflection: false,
            default_deadline: Duration::from_secs(30),
            max_connection_age: Duration::from_secs(1_800),
            max_connections: 10_000,
            greeting_timeout: Duration::from_secs(10),
            max_streams_per_connection: 1_024,
            max_requests: 8_192,
            max_heartbeat_streams: 4_096,
            message_timeout: Duration::from_secs(30),
            body_memory: BodyMemory::default(),
            keepalive_interval: Duration::from_secs(30),
            keepalive_timeout: Duration::from_secs(20),
            drain: Duration::from_secs(10),
        }
    }
}

/// Errors that prevent the gRPC server from starting, or end it.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The reflection service cannot read the descriptors of the services: a defect of the build.
    #[error("cannot set up gRPC reflection: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
    /// The compiled-in descriptors of the gRPC API cannot be read: a defect of the build.
    #[error("cannot read the descriptors of the gRPC API: {0}")]
    Descriptors(#[from] prost::DecodeError),
    /// The transport failed.
    #[error("the gRPC server failed: {0}")]
    Transport(#[from] tonic::transport::Error),
}

/// Serves until `shutdown`, then waits up to [`Options::drain`] for requests to finish. The gRPC health service reports
/// the readiness of `checks`, and connections are closed while it is not ready. `metrics` is the outermost layer, so it
/// sees every request first and every response last.
///
/// # Errors
/// [`ServeError`].
#[inline(never)]
pub fn serve(
    listener: Listener,
    service: Arc<Service>,
    checks: HealthChecks,
    options: Options,
    metrics: GrpcRequestsLayer,
    shutdown: CancellationToken,
) -> BoxFuture<'static, Result<(), ServeError>> {
    Box::pin(run(listener, service, checks, options, metrics, shutdown))
}

async fn run(
    listener: Listener,
    service: Arc<Service>,
    checks: HealthChecks,
    options: Options,
    metrics: GrpcRequestsLayer,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let (reporter, health_server) = tonic_health::server::health_reporter();
    // Otherwise the health service would start with `SERVING`.
    set_serving(&reporter, false).await;
    let stopping = CancellationToken::new();
    let dispatcher = dispatcher(&service, &stopping, health_server, &options)?;
    let routes = tower::util::MapRequest::new(metrics.layer(dispatcher), |request: Request<Body>| {
        request.map(super::middleware::fail_on_reset)
    });
    let builder = Server::builder()
        .max_connection_age(options.max_connection_age)
        .max_concurrent_streams(options.max_streams_per_connection)
        // All calls can time out during a pause. By default, 21 of them would end the connection with its other calls.
        .http2_max_pending_accept_reset_streams(Some(options.max_streams_per_connection as usize))
        .http2_keepalive_interval(Some(options.keepalive_interval))
        .http2_keepalive_timeout(Some(options.keepalive_timeout));
    let connections = incoming(
        "grpc",
        listener,
        options.tls,
        options.max_connections,
        options.greeting_timeout,
    );
    let start = move |connections, closing: CancellationToken| {
        builder
            .clone()
            .serve_with_incoming_shutdown(routes.clone(), connections, closing.cancelled_owned())
    };
    let server = rotation::serve(connections, checks.keep_alive(), &stopping, start);
    let stop = async {
        let reporting = report_readiness(reporter.clone(), checks);
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = reporting => {}
        }
        stop(&reporter, &stopping, options.drain).await;
    };
    tokio::select! {
        result = server => Ok(result?),
        () = stop => Ok(()),
    }
}

/// Announces the shutdown to clients and waits for `drain`. The server is dropped when this returns.
async fn stop(reporter: &HealthReporter, stopping: &CancellationToken, drain: Duration) {
    set_serving(reporter, false).await;
    end_watches(reporter).await;
    stopping.cancel();
    tokio::time::sleep(drain).await;
    warn!(
        ?drain,
        "Some gRPC connections did not close in time; closing them"
    );
}

/// Returns the API with its middleware, for callers that bring their own transport.
///
/// # Errors
/// [`ServeError`].
pub fn in_process(service: &Arc<Service>, options: &Options) -> Result<Dispatcher, ServeError> {
    dispatcher(
        service,
        &CancellationToken::new(),
        tonic_health::server::health_reporter().1,
        options,
    )
}

fn dispatcher(
    service: &Arc<Service>,
    stopping: &CancellationToken,
    health: HealthServer<impl Health>,
    options: &Options,
) -> Result<Dispatcher, ServeError> {
    let streams = HeartbeatStreams::new(
        Arc::clone(service),
        options.max_heartbeat_streams,
        options.message_timeout,
        options.max_connection_age,
        stopping.clone(),
    );
    let inventories = Inventories::new(Arc::clone(service), stopping.clone());
    let handlers = Handlers::new(
        Arc::clone(service),
        streams,
        inventories,
        options.max_message_size,
        options.max_connection_age,
    );
    let coordinator = CoordinatorServiceServer::new(handlers)
        .max_decoding_message_size(options.max_message_size)
        .send_compressed(CompressionEncoding::Gzip);
    let mut others = Routes::new(health);
    if options.reflection {
        others = others
            .add_service(descriptors().build_v1()?)
            .add_service(descriptors().build_v1alpha()?);
    }
    let limits = RequestLimits {
        schemas: RpcSchemas::load()?,
        max_requests: options.max_requests,
        body_memory: options.body_memory.clone(),
        max_message_size: options.max_message_size,
        default_deadline: options.default_deadline,
        message_timeout: options.message_timeout,
    };
    let gate = options.gate.clone();
    Ok(Dispatcher::new(
        Arc::clone(service),
        gate,
        coordinator,
        others,
        limits,
    ))
}

fn descriptors() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(zephyrfs_proto::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// Names that clients can ask for: the whole server, and the coordinator service.
const SERVICE_NAMES: [&str; 2] = ["", CoordinatorServiceServer::<Handlers>::NAME];

/// Interval between two readiness checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the reported status up to date until the future is dropped.
async fn report_readiness(reporter: HealthReporter, checks: HealthChecks) {
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        set_serving(&reporter, checks.ready().is_healthy()).await;
    }
}

/// Ends watch requests. They never end by themselves and would delay the shutdown. Watchers still receive the last
/// status.
async fn end_watches(reporter: &HealthReporter) {
    for name in SERVICE_NAMES {
        reporter.clone().clear_service_status(name).await;
    }
}

/// Sets the status that clients receive.
async fn set_serving(reporter: &HealthReporter, is_serving: bool) {
    let status = if is_serving {
        ServingStatus::Serving
    } else {
        ServingStatus::NotServing
    };
    for name in SERVICE_NAMES {
        reporter.set_service_status(name, status).await;
    }
}
