//! Startup, operation and shutdown of the server.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use zephyrfs_api::connections::incoming;
use zephyrfs_api::grpc;
use zephyrfs_api::health::{self, HealthChecks, Lifecycle, Phase, Watchdog};
use zephyrfs_api::metrics::{CertificateMetrics, DiskMetrics, GrpcRequestsLayer, Metrics, Stalls};
use zephyrfs_api::rest::Rest;
use zephyrfs_api::spans::SpanExport;
use zephyrfs_core::Engine;
use zephyrfs_core::upgrade::UpgradeGate;
use zephyrfs_raft::{Files, StartError, serve_peers};
use zephyrfs_server::{http, panics};
use zephyrfs_service::backups::BackupSettings;
use zephyrfs_service::jobs::{Jobs, ScheduledBackups, UpgradeBackup};
use zephyrfs_service::{IdSource, Service};
use zephyrfs_tls::Port;

use super::error::AppError;
use super::listeners::{Listeners, port_of};
use super::opened::OpenedEngine;
use super::settings::DRAIN_TIMEOUT;
use super::tls::Tls;
use super::{descriptors, disk_space, memory, origin, previous_server, settings, start_report};
use crate::config::{AuthMode, Config, DatabaseEngine};
use crate::signals::{StopSignal, StopSignals};

/// Time for connections of peers to close during shutdown.
const PEERS_DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// Time for a new connection to the peer port to send the HTTP/2 preface.
const PEER_PREFACE_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between checks for a permanent failure of the engine and for a new leader.
const ENGINE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the server until a signal stops it or it fails.
pub(super) async fn run(config: &Config, mut signals: StopSignals) -> Result<(), AppError> {
    let apis = 1 + usize::from(config.http.enabled);
    let connections =
        descriptors::connection_limits(config.limits.max_connections, apis, !config.has_peers());
    let tls = Tls::load(config)?;
    config.backup_location().check_settings()?;
    previous_server::refuse_new_state(config)?;
    let listeners = Listeners::bind(config)?;
    let metrics = Metrics::new()?;
    let spans = SpanExport::start(config.spans.collector.as_deref(), &config.cluster.name);
    let open_addresses = settings::open_addresses(config, &listeners);
    if !open_addresses.is_empty() {
        tracing::warn!(
            addresses = open_addresses.join(", "),
            allowed_web_pages = config.http.cors_origins.join(", "),
            "Anyone who can reach these addresses can change and delete data; docs/guides/secure-cluster.md explains how to enable TLS and authentication"
        );
    }
    let mut served = vec!["grpc"];
    served.extend(config.http.enabled.then_some("rest"));
    served.extend(config.has_peers().then_some("peers"));
    let lifecycle = Lifecycle::starting(&served);
    let watchdog = Watchdog::begin();
    let checks = HealthChecks::new(lifecycle.clone(), watchdog.clone());
    let tasks = ServerTasks::default();
    let stop = tasks.stop.clone();
    tasks.spawn(start_report::report_start(checks.clone(), stop.clone()));

    // Serve health checks from the beginning, so that the process is not killed during a long recovery.
    tasks.spawn(async move { watchdog.run_until(stop).await });
    tasks.spawn(metrics.add::<Stalls>()?.measure_until(tasks.stop.clone()));
    let shown = config.health.metrics_enabled.then(|| metrics.clone());
    let gate = settings::gate(config, metrics.add()?)?;
    let health_app = health::router(checks.clone(), shown, gate.clone());
    let health_port = port_of(&listeners.health);
    let options = settings::health_options(config, connections.probes, &tls);
    let health_stop = tasks.health_stop.clone();
    tasks.spawn(async move { http::serve(listeners.health, health_app, options, health_stop).await });

    if tls.is_used() {
        let (watched, shown, stop) = (
            tls.clone(),
            metrics.add::<CertificateMetrics>()?,
            tasks.stop.clone(),
        );
        tasks.spawn(panics::supervise("certificates", move || {
            watched.clone().watch(shown.clone(), stop.clone())
        }));
    }

    let ports = settings::BoundPorts {
        grpc: port_of(&listeners.grpc),
        peers: listeners.peers.as_ref().and_then(port_of),
    };
    let upgrade_gate = UpgradeGate::closed();
    let opened = OpenedEngine::open(config, ports, &metrics, &tls, upgrade_gate.clone()).await?;
    signals.take_over();
    if let (Some(listener), OpenedEngine::Raft(raft)) = (listeners.peers, &opened) {
        let service = raft.peer_service();
        let stop = tasks.peers_stop.clone().cancelled_owned();
        let up = lifecycle.listener_up("peers");
        let accepted = tls.acceptor(Port::Peers);
        tasks.peers.spawn(async move {
            let _up = up;
            let peers = incoming(
                "peers",
                listener,
                accepted,
                connections.peers,
                PEER_PREFACE_TIMEOUT,
            );
            if let Err(error) = serve_peers(peers, service, stop).await {
                tracing::error!(%error, "The server for other replicas failed");
            }
        });
    }
    let engine = opened.engine();
    if let OpenedEngine::Raft(_) = &opened {
        let files = Files::new(config.database_path()).map_err(StartError::from)?;
        let (path, shown, stop) = (
            config.data_path.clone(),
            metrics.add::<DiskMetrics>()?,
            tasks.stop.clone(),
        );
        let engine = Arc::clone(&engine);
        tasks.spawn(panics::supervise("disk space", move || {
            disk_space::watch(
                path.clone(),
                files.clone(),
                shown.clone(),
                Arc::clone(&engine),
                stop.clone(),
            )
        }));
    }
    metrics.observe(&engine)?;
    checks.observe(Arc::clone(&engine));
    let (counted, counter, stop) = (Arc::clone(&engine), metrics.clone(), tasks.stop.clone());
    tasks.spawn(async move {
        panics::supervise("removed nodes", || {
            counter.count_removed_nodes(&*counted, stop.clone())
        })
        .await;
    });
    let service = Arc::new(Service::new(
        Arc::clone(&engine),
        settings::limits(config),
        settings::service(config),
        BackupSettings {
            location: config.backup_location(),
            origins: origin::origins(config),
            is_group_readable: config.backup.group_readable,
        },
        IdSource::random(),
        metrics.commands(),
    ));
    gate.read_tokens_from(Arc::clone(&service));
    tls.update_revocations(&service).await;
    let (checked, following, state, stop) = (
        gate.clone(),
        tls.clone(),
        Arc::clone(&service),
        tasks.stop.clone(),
    );
    tasks.spawn(async move {
        let follow = || async {
            tokio::join!(
                checked.clone().refresh_keys(),
                following.follow_revocations(&state, &checked),
                following.follow_certificates(&state)
            );
        };
        stop.run_until_cancelled(panics::supervise("credentials", follow))
            .await;
    });
    metrics.observe_service(&service)?;
    let beats = Arc::clone(&service);
    let beats_stop = tasks.beats_stop.clone();
    tasks.spawn(async move {
        panics::supervise("heartbeats", || {
            beats.nodes.flush_heartbeats_until(beats_stop.clone())
        })
        .await;
    });

    let jobs = Jobs::new(Arc::clone(&engine), tasks.stop.clone());
    let (limit, interval, stop) = (
        config.health.memory_limit,
        config.health.check_interval,
        tasks.stop.clone(),
    );
    tasks.spawn(panics::supervise("memory", move || {
        memory::watch(limit, interval, stop.clone())
    }));

    let grpc_port = port_of(&listeners.grpc);
    let up = lifecycle.listener_up("grpc");
    let stopping = tasks.stop.clone().cancelled_owned();
    let options = settings::grpc_options(config, connections.api, &tls, gate.clone());
    let body_memory = options.body_memory.clone();
    let counting = GrpcRequestsLayer::new(metrics.clone())?;
    let (served, readiness) = (Arc::clone(&service), checks.clone());
    let grpc = grpc::serve(listeners.grpc, served, readiness, options, counting, stopping);
    let mut grpc = tasks.servers.spawn(async move {
        let _up = up;
        grpc.await
    });
    let rest_port = listeners.rest.as_ref().and_then(port_of);
    if let Some(listener) = listeners.rest {
        let rest = Rest::new(
            Arc::clone(&service),
            checks,
            metrics.clone(),
            settings::rest_options(config, connections.api, &tls, gate, open_addresses, body_memory),
        )?;
        let up = lifecycle.listener_up("rest");
        let stop = tasks.stop.clone();
        tasks.servers.spawn(async move {
            let _up = up;
            rest.serve(listener, stop).await;
        });
    }
    // Requests are accepted before this replica has found its peers. They wait for a leader, or fail with the reason
    // why there is none.
    let serving = async {
        opened.wait_until_ready().await?;
        service.start_jobs(&jobs);
        if config.auth.mode != AuthMode::Off && config.database.engine == DatabaseEngine::Postgres {
            let (access, stop) = (Arc::clone(&service.access), tasks.stop.clone());
            tasks.spawn(async move {
                stop.run_until_cancelled(panics::supervise("key for tickets", || {
                    access.keep_key_published()
                }))
                .await;
            });
        }
        jobs.start(UpgradeBackup::new(Arc::clone(&service.backups), upgrade_gate));
        if !config.backup.interval.is_zero() {
            let (interval, keep) = (config.backup.interval, config.backup.keep);
            let shown = metrics.add()?;
            jobs.start(ScheduledBackups::new(
                Arc::clone(&service.backups),
                shown,
                interval,
                keep,
            ));
        }
        if engine.totals().value.files == 0 {
            previous_server::warn_if_present(config);
        }
        lifecycle.enter(Phase::Serving);
        tracing::info!(
            grpc_port,
            http_port = rest_port,
            metrics_port = health_port,
            "Coordinator ready"
        );
        std::future::pending::<Result<Infallible, AppError>>().await
    };
    let ended = tokio::select! {
        signal = signals.next() => {
            tracing::info!(signal = signal.name(), "Coordinator stopping");
            Ok(signal)
        }
        reason = engine_failure(&*engine, &metrics) => Err(AppError::EngineFailed(reason)),
        served = &mut grpc => Err(match served {
            Ok(Err(error)) => error.into(),
            Ok(Ok(())) | Err(_) => AppError::ServerEnded("gRPC"),
        }),
        Err(error) = serving => Err(error),
    };

    lifecycle.enter(Phase::Stopping);
    // Requests are still accepted during the transfer; the next leader executes them.
    opened.transfer_leadership().await;
    if matches!(ended, Ok(StopSignal::Terminate)) {
        // Load balancers send new connections until they notice that this process is not ready.
        let _another = tokio::time::timeout(config.health.shutdown_delay, signals.next()).await;
    }
    signals.give_back();
    service.watch.end_watches();
    tasks.stop.cancel();
    jobs.ended().await;
    tasks.join_servers().await;
    tasks.beats_stop.cancel();
    tasks.health_stop.cancel();
    tasks.join_others().await;
    if let Some(spans) = spans {
        spans.stop().await;
    }
    let closed = opened.stop().await;
    // Stop answering the other replicas last, so that the shutdown does not disturb them.
    tasks.peers_stop.cancel();
    tasks.join_peers().await;
    ended?;
    closed?;
    tracing::info!("Coordinator stopped");
    Ok(())
}

/// Background tasks with their cancellation tokens. Servers stop first, then the tasks that they depend on.
struct ServerTasks {
    stop: CancellationToken,
    beats_stop: CancellationToken,
    health_stop: CancellationToken,
    peers_stop: CancellationToken,
    servers: TaskTracker,
    peers: TaskTracker,
    others: TaskTracker,
}

impl Default for ServerTasks {
    fn default() -> Self {
        Self {
            stop: CancellationToken::new(),
            beats_stop: CancellationToken::new(),
            health_stop: CancellationToken::new(),
            peers_stop: CancellationToken::new(),
            servers: TaskTracker::new(),
            peers: TaskTracker::new(),
            others: TaskTracker::new(),
        }
    }
}

impl ServerTasks {
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // With one type for all tasks, tokio's task code is compiled once.
        self.others.spawn(task.boxed());
    }

    /// Waits until the servers have stopped. They limit the time for requests in progress themselves, so this timeout
    /// is a little longer.
    async fn join_servers(&self) {
        self.servers.close();
        if tokio::time::timeout(DRAIN_TIMEOUT + Duration::from_secs(2), self.servers.wait())
            .await
            .is_err()
        {
            tracing::warn!("A server did not stop in time; aborting its requests");
        }
    }

    /// Waits briefly until the connections of peers are closed. Peers keep them open, so the remaining ones are
    /// aborted.
    async fn join_peers(&self) {
        self.peers.close();
        if tokio::time::timeout(PEERS_DRAIN_TIMEOUT, self.peers.wait())
            .await
            .is_err()
        {
            tracing::debug!("Aborting connections of other replicas");
        }
    }

    async fn join_others(&self) {
        self.others.close();
        if tokio::time::timeout(DRAIN_TIMEOUT, self.others.wait())
            .await
            .is_err()
        {
            tracing::warn!("A background task did not stop in time; aborting it");
        }
    }
}

/// Waits until the engine fails permanently and returns the reason. Counts leader changes until then.
async fn engine_failure(engine: &dyn Engine, metrics: &Metrics) -> String {
    let mut ticks = tokio::time::interval(ENGINE_CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        let status = engine.status();
        metrics.observe_status(&status);
        if let Some(reason) = status.failed {
            return reason;
        }
    }
}
