//! A replica in the test process. Each of its servers starts when a test first uses it.

pub(crate) mod calls;
pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod events;
pub(crate) mod requests;
pub(crate) mod rest;
pub(crate) mod scripted_engine;
mod setup;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::LocalBoxFuture;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};
use zephyrfs_coordinator::api::grpc;
use zephyrfs_coordinator::api::rest::{Rest, RestOptions};
use zephyrfs_coordinator::auth::Gate;
use zephyrfs_coordinator::backups::Location;
use zephyrfs_coordinator::health;
use zephyrfs_coordinator::health::{HealthChecks, Lifecycle, ListenerUp, Phase, Watchdog};
use zephyrfs_coordinator::metrics::{GrpcRequestsLayer, Metrics};
use zephyrfs_coordinator::service::{IdSource, Limits, Service, Settings};
use zephyrfs_core::Engine;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_raft::{
    Clock, Disk, DurableEngine, Files, Formation, Memory, NoTransport, Options, Peer, Threads, Timing,
};
use zephyrfs_server::http;
use zephyrfs_server::http::ServerOptions;

use crate::harness::scripted_engine::{Script, ScriptedEngine};

/// Maximum wait for a response or an expected event.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Deadline of requests without their own. A test that waits for it fails first.
pub(crate) const DEFAULT_DEADLINE: Duration = Duration::from_secs(90);

/// The engine's clock at the start of each test, in milliseconds since 1970.
pub(crate) const START: u64 = 1_700_000_000_000;

pub(crate) enum Backend {
    /// A Raft cluster of one replica, in memory.
    Memory,
    /// The same with files.
    Disk,
    /// One replica of three, with a [`ScriptedEngine`].
    Scripted,
}

/// Settings that a test can change before the replica starts.
pub(crate) struct Setup {
    pub(crate) backend: Backend,
    /// The engine's clock follows real time. Otherwise only [`Replica::advance_clock`] moves it.
    pub(crate) clock_runs: bool,
    pub(crate) phase: Phase,
    pub(crate) limits: Limits,
    pub(crate) policy: Settings,
    pub(crate) rest: RestOptions,
    pub(crate) grpc: grpc::Options,
    pub(crate) shows_metrics: bool,
}

impl Setup {
    fn new(backend: Backend) -> Box<Self> {
        Box::new(Self {
            backend,
            clock_runs: false,
            phase: Phase::Serving,
            limits: Limits::default(),
            policy: Settings {
                // Heartbeats are recorded only when the replica stops or a request waits for them.
                heartbeat_flush: Duration::from_secs(3_600),
                ..Settings::default()
            },
            rest: RestOptions {
                request_timeout: DEFAULT_DEADLINE,
                ..RestOptions::default()
            },
            grpc: grpc::Options {
                default_deadline: DEFAULT_DEADLINE,
                drain: Duration::from_secs(1),
                ..grpc::Options::default()
            },
            shows_metrics: true,
        })
    }
}

pub(crate) struct Replica {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) service: Arc<Service>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) directory: TempDir,
    /// Starts the shutdown of both APIs.
    pub(crate) shutdown: CancellationToken,
    settings: Box<Setup>,
    durable: Option<DurableEngine>,
    scripted: Option<Arc<ScriptedEngine>>,
    clock: Arc<AtomicU64>,
    checks: HealthChecks,
    metrics: Metrics,
    flusher: JoinHandle<()>,
    stop_flusher: CancellationToken,
    rest_up: Option<ListenerUp>,
    rest: OnceLock<Server>,
    grpc: OnceLock<Server>,
    health: OnceLock<SocketAddr>,
    http: OnceLock<reqwest::Client>,
    channel: OnceLock<Channel>,
}

struct Server {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Replica {
    /// Starts the only replica of a cluster.
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Starts a replica that releases the chunks of a deleted file at once.
    pub(crate) async fn start_without_undelete() -> Self {
        Self::start_with(|settings| settings.policy.gc_grace = Duration::ZERO).await
    }

    pub(crate) fn start_with(change: impl FnOnce(&mut Setup)) -> LocalBoxFuture<'static, Self> {
        let mut settings = Setup::new(Backend::Memory);
        change(&mut settings);
        Box::pin(Self::new(settings))
    }

    /// Starts replica `a` of three as a follower of `b`.
    pub(crate) async fn scripted() -> Self {
        Self::scripted_with(|_| {}).await
    }

    pub(crate) fn scripted_with(change: impl FnOnce(&mut Setup)) -> LocalBoxFuture<'static, Self> {
        let mut settings = Setup::new(Backend::Scripted);
        change(&mut settings);
        Box::pin(Self::new(settings))
    }

    async fn new(settings: Box<Setup>) -> Self {
        let directory = TempDir::new().unwrap();
        let clock = Arc::new(AtomicU64::new(START));
        let disk: Option<Arc<dyn Disk>> = match settings.backend {
            Backend::Memory => Some(Arc::new(Memory::default())),
            Backend::Disk => Some(Arc::new(
                Files::new(directory.path().join("coordinator.db")).unwrap(),
            )),
            Backend::Scripted => None,
        };
        let (engine, durable, scripted) = if let Some(disk) = disk {
            let durable = start_engine(&settings, disk, Arc::clone(&clock)).await;
            (durable.engine(), Some(durable), None)
        } else {
            let scripted = Arc::new(ScriptedEngine::follower());
            (Arc::clone(&scripted) as Arc<dyn Engine>, None, Some(scripted))
        };
        let metrics = Metrics::new().unwrap();
        let service = Arc::new(Service::new(
            Arc::clone(&engine),
            settings.limits.clone(),
            settings.policy.clone(),
            Location::Directory(directory.path().join("backups")),
            IdSource::random(),
            metrics.commands(),
        ));
        metrics.observe(&engine).unwrap();
        metrics.observe_service(&service).unwrap();
        let (lifecycle, watchdog) = (Lifecycle::starting(&["rest"]), Watchdog::begin());
        lifecycle.enter(settings.phase);
        let checks = HealthChecks::new(lifecycle.clone(), watchdog.clone());
        checks.observe(Arc::clone(&engine));
        tokio::spawn(async move { watchdog.run_until(CancellationToken::new()).await });
        let stop_flusher = CancellationToken::new();
        let (flushed, stop) = (Arc::clone(&service), stop_flusher.clone());
        Self {
            flusher: tokio::spawn(async move { flushed.nodes.flush_heartbeats_until(stop).await }),
            rest_up: Some(lifecycle.listener_up("rest")),
            engine,
            service,
            lifecycle,
            directory,
            shutdown: CancellationToken::new(),
            settings,
            durable,
            scripted,
            clock,
            checks,
            metrics,
            stop_flusher,
            rest: OnceLock::new(),
            grpc: OnceLock::new(),
            health: OnceLock::new(),
            http: OnceLock::new(),
            channel: OnceLock::new(),
        }
    }

    pub(crate) fn rest_address(&self) -> SocketAddr {
        let start = || {
            let (service, options) = (Arc::clone(&self.service), self.settings.rest.clone());
            let rest = Rest::new(service, self.checks.clone(), self.metrics.clone(), options).unwrap();
            let (listener, address) = listen();
            let task = tokio::spawn(rest.serve(listener, self.shutdown.clone()));
            Server { address, task }
        };
        self.rest.get_or_init(start).address
    }

    pub(crate) fn grpc_address(&self) -> SocketAddr {
        let start = || {
            let (service, options) = (Arc::clone(&self.service), self.settings.grpc.clone());
            let (checks, shutdown) = (self.checks.clone(), self.shutdown.clone());
            let (listener, address) = listen();
            let metrics = GrpcRequestsLayer::new(self.metrics.clone()).unwrap();
            let serving = grpc::serve(listener.into(), service, checks, options, metrics, shutdown);
            let task = tokio::spawn(async move { serving.await.unwrap() });
            Server { address, task }
        };
        self.grpc.get_or_init(start).address
    }

    fn health_address(&self) -> SocketAddr {
        *self.health.get_or_init(|| {
            let (metrics, engine, stop) = (
                self.metrics.clone(),
                Arc::clone(&self.engine),
                self.shutdown.clone(),
            );
            let shown = self.settings.shows_metrics.then(|| metrics.clone());
            tokio::spawn(async move { metrics.count_removed_nodes(&*engine, stop).await });
            let app = health::router(self.checks.clone(), shown, Gate::open());
            let (listener, address) = listen();
            let options = ServerOptions::named("health");
            tokio::spawn(http::serve(listener, app, options, CancellationToken::new()));
            address
        })
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::from_shared(format!("http://{}", self.grpc_address())).unwrap()
    }

    /// Returns the gRPC connection that all calls share.
    pub(crate) fn channel(&self) -> Channel {
        self.channel
            .get_or_init(|| self.endpoint().connect_lazy())
            .clone()
    }

    pub(crate) fn grpc(&self) -> CoordinatorServiceClient<Channel> {
        CoordinatorServiceClient::new(self.channel())
    }

    /// Opens another gRPC connection and returns a client for it.
    pub(crate) async fn connect_again(&self) -> CoordinatorServiceClient<Channel> {
        CoordinatorServiceClient::new(self.endpoint().connect().await.unwrap())
    }

    pub(crate) fn scripted_engine(&self) -> &ScriptedEngine {
        self.scripted.as_ref().expect("the replica must be scripted")
    }

    /// Changes the script of the engine.
    pub(crate) fn configure(&self, change: impl FnOnce(&mut Script)) {
        self.scripted_engine().configure(change);
    }

    /// Advances the engine's clock. Timers do not notice it.
    pub(crate) fn advance_clock(&self, time: Duration) {
        self.clock.fetch_add(time.as_millis() as u64, Ordering::Relaxed);
    }

    /// Records outstanding heartbeats and stops the recording task. The engine keeps running.
    pub(crate) async fn stop_recording(&mut self) {
        self.stop_flusher.cancel();
        (&mut self.flusher).await.unwrap();
    }

    /// Stops both APIs. The health port stays open.
    pub(crate) async fn stop_apis(&mut self) {
        self.shutdown.cancel();
        for server in [self.rest.take(), self.grpc.take()].into_iter().flatten() {
            let stopped = tokio::time::timeout(TIMEOUT, server.task).await;
            stopped.expect("the server must stop").unwrap();
        }
        drop(self.rest_up.take());
    }

    /// Stops both APIs and the engine.
    pub(crate) async fn stop(mut self) {
        self.stop_apis().await;
        if let Some(durable) = &self.durable {
            durable.stop().await.unwrap();
        }
    }
}

fn listen() -> (TcpListener, SocketAddr) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap();
    (TcpListener::from_std(listener).unwrap(), address)
}

async fn start_engine(settings: &Setup, disk: Arc<dyn Disk>, clock: Arc<AtomicU64>) -> DurableEngine {
    let started = settings.clock_runs.then(Instant::now);
    let options = Options {
        peer: Peer {
            name: "alone".to_owned(),
            address: "127.0.0.1:8092".to_owned(),
            client_address: "127.0.0.1:8080".to_owned(),
        },
        formation: Formation::default(),
        transport: Arc::new(NoTransport),
        disk,
        workers: Arc::new(Threads),
        clock: Clock::new(move || {
            let elapsed = started.map_or(0, |started| started.elapsed().as_millis() as u64);
            Timestamp::from_millis(clock.load(Ordering::Relaxed) + elapsed)
        }),
        cache_size: 16 << 20,
        max_pending_bytes: 64 << 20,
        newest_version: Version::NEWEST,
        settings: String::new(),
        observer: Arc::new(zephyrfs_raft::NoopObserver),
        timing: Timing {
            heartbeat: Duration::from_millis(80),
            election: (Duration::from_millis(250), Duration::from_millis(400)),
            flush: Duration::from_millis(50),
            snapshot_every: 100_000,
            keep_entries: 0,
            upgrade_after: Duration::ZERO,
            upgrade_gate: Default::default(),
        },
    };
    let engine = DurableEngine::start(options).await.unwrap();
    engine.recovered().await.unwrap();
    engine
}
