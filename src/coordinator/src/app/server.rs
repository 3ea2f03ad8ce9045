//! The order in which the server starts and stops. `parts` starts each part.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use zephyrfs_api::grpc::ServeError;
use zephyrfs_api::health::Phase;
use zephyrfs_api::metrics::Metrics;
use zephyrfs_api::spans::SpanExport;
use zephyrfs_core::Engine;
use zephyrfs_core::upgrade::UpgradeGate;
use zephyrfs_server::{SignalThread, StopSignal};
use zephyrfs_service::Service;
use zephyrfs_service::jobs::{Jobs, UpgradeBackup};

use super::error::AppError;
use super::hub::{Hub, HubOptions};
use super::listeners::{BoundPorts, Listeners};
use super::opened::OpenedEngine;
use super::parts::Parts;
use super::succession::Succession;
use super::tls::Tls;
use super::{descriptors, exposure, previous_server, settings};
use crate::config::Config;

/// Interval between checks for a permanent failure of the engine and for a new leader.
const ENGINE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

const UPGRADE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum time for which a server without configuration replays its log before it looks for nodes on other machines.
const RECOVERY_WAIT: Duration = Duration::from_secs(5);

/// Runs the server until a signal stops it or it fails.
pub(super) async fn run(
    config: &Config,
    is_for_this_machine: bool,
    hub: Option<&HubOptions>,
    mut signals: SignalThread,
) -> Result<(), AppError> {
    let apis = 1 + usize::from(config.http.enabled);
    let connections =
        descriptors::connection_limits(config.limits.max_connections, apis, !config.has_peers());
    let tls = Tls::load(config)?;
    config.backup_location().check_settings()?;
    previous_server::refuse_new_state(config)?;
    let succession = Succession::of(config);
    succession.refuse_new_state(config)?;
    let (hub, listeners) = match hub.map(Hub::open).transpose()? {
        Some((hub, listeners)) => (Some(hub), listeners),
        None => (None, Listeners::bind(config, is_for_this_machine)?),
    };
    let ports = listeners.ports();
    let metrics = Metrics::new()?;
    let spans = SpanExport::start(config.spans.collector.as_deref(), &config.cluster.name);
    let peer_address = listeners.peers.as_ref().and_then(|peers| peers.local_addr().ok());

    // Serve health checks from the beginning, so that the process is not killed during a long recovery.
    let parts = Parts::start(config, connections, tls.clone(), metrics.clone())?;
    if let Some(listener) = listeners.health {
        parts.serve_health(listener);
    }
    parts.watch_certificates()?;

    let upgrade_gate = UpgradeGate::closed();
    let opened = OpenedEngine::open(config, ports, &metrics, &tls, upgrade_gate.clone()).await?;
    let engine = opened.engine();
    succession.refuse_replaced(&*engine)?;
    signals.take_over();
    parts.serve_peers(listeners.peers, &opened);
    parts.watch_engine(&opened)?;
    let public_certificate = hub.as_ref().map(|hub| hub.certificate.clone());
    let service = parts.start_service(&engine, ports, public_certificate).await?;
    let jobs = Jobs::new(opened.engine(), parts.tasks.background.stop_token());
    parts.watch_memory(Arc::clone(&service));

    let mut api_listeners = listeners.apis;
    if is_for_this_machine {
        // The data of a larger cluster never becomes ready here, but it has the nodes too.
        if let Ok(recovered) = tokio::time::timeout(RECOVERY_WAIT, opened.wait_until_ready()).await {
            recovered?;
        }
        api_listeners = exposure::keep_serving_nodes(api_listeners, config, &service).await?;
    }
    let open_addresses = settings::open_addresses(config, &api_listeners, peer_address);
    exposure::warn_if_open(config, &open_addresses);

    // Requests are accepted before this replica has found its peers. They wait for a leader, or fail with the reason
    // why there is none.
    let body_memory = settings::body_memory(config);
    let grpc = parts.serve_grpc(api_listeners.grpc, &service, body_memory.clone())?;
    if let Some(listener) = api_listeners.rest {
        parts.serve_rest(listener, &service, body_memory, open_addresses, hub)?;
    }
    let serving = async {
        opened.wait_until_ready().await?;
        succession.refuse_replaced(&*engine)?;
        succession.refuse_empty(&*engine)?;
        hold_upgrade_for_old_nodes(&parts, &service, upgrade_gate.clone());
        let backups = Arc::clone(&service.backups);
        jobs.start(UpgradeBackup::new(
            backups,
            upgrade_gate,
            config.backup.before_upgrade,
        ));
        wait_for_upgrade(&*engine).await;
        parts.start_jobs(&service, &jobs)?;
        if engine.totals().value.files == 0 {
            previous_server::warn_if_present(config);
        }
        parts.lifecycle.enter(Phase::Serving);
        log_ready(ports);
        succession.record_data(&*engine).await;
        std::future::pending::<Result<Infallible, AppError>>().await
    };
    let ended = tokio::select! {
        signal = signals.next() => {
            tracing::info!(signal = signal.name(), "Coordinator stopping");
            Ok(signal)
        }
        reason = engine_failure(&*engine, &metrics) => Err(AppError::EngineFailed(reason)),
        error = grpc_failure(grpc) => Err(error),
        error = succession.objection_of_nodes(&service.node_backups, &*engine) => Err(error),
        Err(error) = serving => Err(error),
    };

    parts.lifecycle.enter(Phase::Stopping);
    // Requests are still accepted during the transfer; the next leader executes them.
    opened.transfer_leadership().await;
    if matches!(ended, Ok(StopSignal::Terminate)) {
        // Load balancers send new connections until they notice that this process is not ready.
        let _another = tokio::time::timeout(config.health.shutdown_delay, signals.next()).await;
    }
    signals.give_back();
    service.node_backups.stop().await;
    service.watch.end_watches();
    parts.tasks.stop_all_but_peers(&jobs).await;
    if let Some(spans) = spans {
        spans.stop().await;
    }
    let closed = opened.stop().await;
    // Stop answering the other replicas last, so that the shutdown does not disturb them.
    parts.tasks.stop_peers().await;
    ended?;
    closed?;
    tracing::info!("Coordinator stopped");
    Ok(())
}

fn hold_upgrade_for_old_nodes(parts: &Parts<'_>, service: &Service, gate: UpgradeGate) {
    // With a short `cluster.upgrade_after`, the version could rise before the first check.
    gate.hold(Some("checking the storage nodes".to_owned()));
    let health = Arc::clone(&service.health);
    let hold = move || async move { health.hold_upgrade_for_old_nodes(&gate).await };
    parts.tasks.background.supervise("check for old nodes", hold);
}

/// Waits while the data is too old to serve, and logs each new reason.
async fn wait_for_upgrade(engine: &dyn Engine) {
    let mut logged = String::new();
    while let Some(reason) = engine.status().version.refusal() {
        tokio::time::sleep(UPGRADE_CHECK_INTERVAL).await;
        // A new cluster has its version by now.
        if reason != logged && engine.status().version.refusal().as_ref() == Some(&reason) {
            tracing::warn!(reason, "Waiting for the upgrade of the data");
            logged = reason;
        }
    }
}

fn log_ready(ports: BoundPorts) {
    tracing::info!(
        grpc_port = ports.grpc,
        http_port = ports.rest,
        metrics_port = ports.health,
        "Coordinator ready"
    );
}

/// Waits until the gRPC server ends without a request to do so.
async fn grpc_failure(server: JoinHandle<Result<(), ServeError>>) -> AppError {
    match server.await {
        Ok(Err(error)) => error.into(),
        Ok(Ok(())) | Err(_) => AppError::ServerEnded("gRPC"),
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
