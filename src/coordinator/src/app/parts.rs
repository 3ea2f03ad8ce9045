//! Starts the parts of the server: listeners, the service and background tasks. `server` decides the order.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::from_fn_with_state;
use futures::StreamExt as _;
use tokio::task::JoinHandle;
use zephyrfs_api::BodyMemory;
use zephyrfs_api::auth::Gate;
use zephyrfs_api::connections::incoming;
use zephyrfs_api::foreign_hosts::refuse_foreign_hosts;
use zephyrfs_api::grpc::{self, ServeError};
use zephyrfs_api::health::{self, HealthChecks, Lifecycle, Watchdog};
use zephyrfs_api::metrics::{CertificateMetrics, DiskMetrics, GrpcRequestsLayer, Metrics, Stalls};
use zephyrfs_api::rest::Rest;
use zephyrfs_core::Engine;
use zephyrfs_hub::PublicCertificate;
use zephyrfs_raft::{Files, StartError, serve_peers};
use zephyrfs_server::{Listener, http};
use zephyrfs_service::jobs::{Jobs, ScheduledBackups};
use zephyrfs_service::{IdSource, Service};
use zephyrfs_tls::Port;

use super::descriptors::ConnectionLimits;
use super::error::AppError;
use super::hub::Hub;
use super::keys::SpareKeys;
use super::listeners::BoundPorts;
use super::opened::OpenedEngine;
use super::start_report::report_start;
use super::task_groups::TaskGroups;
use super::tls::Tls;
use super::{disk_space, memory, settings};
use crate::config::{Config, DatabaseEngine};

/// Time for a new connection to the peer port to send the HTTP/2 preface.
const PEER_PREFACE_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which the announcements of the replicas are read.
const DIRECTORY_INTERVAL: Duration = Duration::from_secs(1);

/// The state that the parts share.
pub(super) struct Parts<'c> {
    config: &'c Config,
    connections: ConnectionLimits,
    tls: Tls,
    metrics: Metrics,
    checks: HealthChecks,
    gate: Gate,
    pub(super) lifecycle: Lifecycle,
    pub(super) tasks: TaskGroups,
}

impl<'c> Parts<'c> {
    /// Starts the tasks that watch the process itself.
    pub(super) fn start(
        config: &'c Config,
        connections: ConnectionLimits,
        tls: Tls,
        metrics: Metrics,
    ) -> Result<Self, AppError> {
        let lifecycle = Lifecycle::starting(&listener_names(config));
        let watchdog = Watchdog::begin();
        let checks = HealthChecks::new(lifecycle.clone(), watchdog.clone());

        let tasks = TaskGroups::default();
        let background = &tasks.background;
        background.spawn(report_start(checks.clone(), background.stop_token()));
        let stop = background.stop_token();
        background.spawn(async move { watchdog.run_until(stop).await });
        background.spawn(metrics.add::<Stalls>()?.measure_until(background.stop_token()));

        let gate = settings::gate(config, metrics.add()?)?;
        Ok(Self {
            config,
            connections,
            tls,
            metrics,
            checks,
            gate,
            lifecycle,
            tasks,
        })
    }

    fn probes(&self) -> Router {
        let metrics = if self.config.health.metrics_enabled {
            Some(self.metrics.clone())
        } else {
            None
        };
        let hosts = settings::allowed_hosts(self.config, &self.gate);
        health::router(self.checks.clone(), metrics, self.gate.clone())
            .layer(from_fn_with_state(hosts, refuse_foreign_hosts))
    }

    pub(super) fn serve_health(&self, listener: Listener) {
        let app = self.probes();
        let options = settings::health_options(self.config, self.connections.probes, &self.tls);
        let stop = self.tasks.after_apis.stop_token();
        self.tasks
            .after_apis
            .spawn(async move { http::serve(listener, app, options, stop).await });
    }

    pub(super) fn watch_certificates(&self) -> Result<(), AppError> {
        if self.tls.is_used() {
            let tls = self.tls.clone();
            let metrics = self.metrics.add::<CertificateMetrics>()?;
            self.tasks
                .background
                .supervise("certificates", move || tls.watch(metrics));
        }
        Ok(())
    }

    /// Answers the other replicas, if there are any.
    pub(super) fn serve_peers(&self, listener: Option<Listener>, opened: &OpenedEngine) {
        let (Some(listener), OpenedEngine::Raft(raft)) = (listener, opened) else {
            return;
        };
        let service = raft.peer_service();
        let acceptor = self.tls.acceptor(Port::Peers);
        let max_connections = self.connections.peers;
        let stop = self.tasks.peers.stop_token().cancelled_owned();
        let up = self.lifecycle.listener_up("peers");
        let admission = settings::peer_admission(self.config);
        let engine = opened.engine();
        self.tasks.peers.spawn(async move {
            let _up = up;
            let peers = incoming("peers", listener, acceptor, max_connections, PEER_PREFACE_TIMEOUT);
            let peers = match admission {
                Some(admission) => admission.filter(peers, engine).boxed(),
                None => peers.boxed(),
            };
            if let Err(error) = serve_peers(peers, service, stop).await {
                tracing::error!(%error, "The server for other replicas failed");
            }
        });
    }

    /// Includes the engine in the metrics and health checks.
    pub(super) fn watch_engine(&self, opened: &OpenedEngine) -> Result<(), AppError> {
        if let OpenedEngine::Raft(_) = opened {
            self.watch_disk_space(opened.engine())?;
        }
        let engine = opened.engine();
        self.metrics.observe(&engine)?;
        self.checks.observe(Arc::clone(&engine));
        let checks = self.checks.clone();
        self.tasks
            .background
            .supervise("readiness", move || checks.follow_readiness());
        let metrics = self.metrics.clone();
        self.tasks
            .background
            .supervise_to_end("removed nodes", move |stop| async move {
                metrics.count_removed_nodes(&*engine, stop).await;
            });
        Ok(())
    }

    fn watch_disk_space(&self, engine: Arc<dyn Engine>) -> Result<(), AppError> {
        let path = self.config.data_path.clone();
        let files = Files::new(self.config.database_path()).map_err(StartError::from)?;
        let metrics = self.metrics.add::<DiskMetrics>()?;
        self.tasks.background.supervise_to_end("disk space", move |stop| {
            disk_space::watch(path, files, metrics, engine, stop)
        });
        Ok(())
    }

    pub(super) fn watch_memory(&self, service: Arc<Service>) {
        let limit = self.config.health.memory_limit;
        let interval = self.config.health.check_interval;
        self.tasks
            .background
            .supervise_to_end("memory", move |stop| memory::watch(limit, interval, stop));
        self.tasks
            .background
            .supervise("memory pressure", move || memory::report_pressure(limit, service));
    }

    /// Creates the service, and starts the tasks that its requests need.
    pub(super) async fn start_service(
        &self,
        engine: &Arc<dyn Engine>,
        ports: BoundPorts,
        public_certificate: Option<PublicCertificate>,
    ) -> Result<Arc<Service>, AppError> {
        let config = self.config;
        let service = Arc::new(Service::new(
            Arc::clone(engine),
            settings::limits(config),
            settings::service(config),
            settings::backups(config)?,
            IdSource::random(),
            self.metrics.commands(),
        ));
        SpareKeys::of(config).load_into(&service.keys);
        self.gate.read_tokens_from(Arc::clone(&service));
        self.tls.update_revocations(&service).await;
        self.follow_credentials(Arc::clone(&service), ports, public_certificate);
        self.metrics.observe_service(&service)?;
        self.record_heartbeats(Arc::clone(&service));
        Ok(service)
    }

    fn follow_credentials(
        &self,
        service: Arc<Service>,
        ports: BoundPorts,
        public_certificate: Option<PublicCertificate>,
    ) {
        let addresses = settings::own_addresses(self.config, ports);
        let lifecycle = self.lifecycle.clone();
        let gate = self.gate.clone();
        let tls = self.tls.clone();
        self.tasks
            .background
            .supervise("credentials", move || async move {
                tokio::join!(
                    gate.clone().refresh_keys(),
                    tls.follow_revocations(&service, &gate),
                    tls.follow_certificates(&service, &addresses, public_certificate.as_ref()),
                    follow_directory(&service, &lifecycle)
                );
            });
    }

    fn record_heartbeats(&self, service: Arc<Service>) {
        self.tasks
            .after_apis
            .supervise_to_end("heartbeats", move |stop| async move {
                service.nodes.flush_heartbeats_until(stop).await;
            });
    }

    pub(super) fn serve_grpc(
        &self,
        listener: Listener,
        service: &Arc<Service>,
        body_memory: BodyMemory,
    ) -> Result<JoinHandle<Result<(), ServeError>>, AppError> {
        let up = self.lifecycle.listener_up("grpc");
        let options = settings::grpc_options(
            self.config,
            self.connections.api,
            &self.tls,
            self.gate.clone(),
            body_memory,
        );
        let serving = grpc::serve(
            listener,
            Arc::clone(service),
            self.checks.clone(),
            options,
            GrpcRequestsLayer::new(self.metrics.clone())?,
            self.tasks.apis.stop_token(),
        );
        Ok(self.tasks.apis.spawn(async move {
            let _up = up;
            serving.await
        }))
    }

    pub(super) fn serve_rest(
        &self,
        listener: Listener,
        service: &Arc<Service>,
        body_memory: BodyMemory,
        open_addresses: Vec<String>,
        hub: Option<Hub>,
    ) -> Result<(), AppError> {
        let options = settings::rest_options(
            self.config,
            self.connections.api,
            &self.tls,
            self.gate.clone(),
            open_addresses,
            body_memory,
        );
        let mut rest = Rest::new(
            Arc::clone(service),
            self.checks.clone(),
            self.metrics.clone(),
            options,
        )?;
        if let Some(hub) = hub {
            rest = rest.extended(|routes| hub.serve(routes, self.probes(), &self.tasks.apis))?;
        }
        let up = self.lifecycle.listener_up("rest");
        let stop = self.tasks.apis.stop_token();
        self.tasks.apis.spawn(async move {
            let _up = up;
            rest.serve(listener, stop).await;
        });
        Ok(())
    }

    /// Starts the work that needs a recovered engine with current data.
    pub(super) fn start_jobs(&self, service: &Arc<Service>, jobs: &Jobs) -> Result<(), AppError> {
        let config = self.config;
        service.start_jobs(jobs);
        if config.is_secure() && config.database.engine == DatabaseEngine::Postgres {
            let access = Arc::clone(&service.access);
            self.tasks
                .background
                .supervise("key for tickets", move || async move {
                    access.keep_key_published().await;
                });
        }
        let (spare_keys, keys) = (SpareKeys::of(config), Arc::clone(&service.keys));
        self.tasks
            .background
            .supervise("keys of the cluster", move || async move {
                spare_keys.follow(&keys).await
            });
        let node_backups = Arc::clone(&service.node_backups);
        self.tasks.background.supervise(
            "backups on nodes",
            move || async move { node_backups.run().await },
        );
        if let Some(schedule) = config.backup_schedule() {
            let backups = Arc::clone(&service.backups);
            jobs.start(ScheduledBackups::new(
                Arc::clone(&backups),
                self.metrics.add()?,
                schedule,
            ));
            self.tasks
                .background
                .supervise("room for the database", move || async move {
                    backups.leave_room_for_database().await;
                });
        }
        Ok(())
    }
}

/// Keeps the directory current, and this replica out of service while its CA of joined nodes is the wrong one.
async fn follow_directory(service: &Service, lifecycle: &Lifecycle) {
    loop {
        if let Err(error) = service.directory.refresh().await {
            tracing::debug!(%error, "Cannot update the directory");
        }
        let reason = service.access.node_ca_conflict();
        if reason.is_some() && lifecycle.obstacle().is_none() {
            tracing::error!(reason, "This replica is not ready");
        }
        lifecycle.set_obstacle(reason);
        tokio::time::sleep(DIRECTORY_INTERVAL).await;
    }
}

/// Returns the listeners that must be up before the replica is ready.
fn listener_names(config: &Config) -> Vec<&'static str> {
    let mut names = vec!["grpc"];
    if config.http.enabled {
        names.push("rest");
    }
    if config.has_peers() {
        names.push("peers");
    }
    names
}
