//! Runs a relay, alone or beside the gateway.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use futures::future::BoxFuture;
use prometheus::Registry;
use zephyrfs_client::NodeClient;
use zephyrfs_client::proxy::Proxy;
use zephyrfs_relay::{Admission, DEFAULT_PORT, Relay, Settings};
use zephyrfs_server::http::{ServerOptions, serve};
use zephyrfs_server::{StopSignals, Tasks, listen};
use zephyrfs_tls::joined::RelayCredentials;

use crate::args::CommonArgs;
use crate::failure::Failure;
use crate::gateway::{PROBE_TIMEOUT, USER_AGENT};
use crate::probes;
use crate::server::StartError;

/// The coordinators know the current tokens and CAs, so the relay need not.
struct AskCoordinators(Arc<Proxy>);

impl Admission for AskCoordinators {
    fn check<'a>(&'a self, shown: &'a RelayCredentials) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async {
            let checked = self.0.caller(None, None).api().check_relay_pass(shown).await;
            checked
                .map(|checked| checked.is_admitted)
                .map_err(|error| error.to_string())
        })
    }
}

/// Starts a relay that ends with the process.
pub(crate) fn start(
    args: &CommonArgs,
    proxy: &Arc<Proxy>,
    registry: &Registry,
    tasks: &Tasks,
) -> Result<(), StartError> {
    if !args.endpoint.urls().all(|url| NodeClient::is_encrypted(&url)) {
        return Err(StartError::RelayWithoutTls);
    }
    let ip = args.relay_listen.map(|address| address.ip());
    let address = args
        .relay_listen
        .unwrap_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, DEFAULT_PORT)));
    let listener = listen(ip, address.port()).map_err(|error| StartError::Listen(address, error))?;
    let settings = Settings {
        ip,
        ports: args.relay_ports.clone(),
        connections: args.relay_connections.get(),
        rate: args.relay_rate,
    };
    let relay = Relay::new(settings, Box::new(AskCoordinators(Arc::clone(proxy))), registry)?;
    let ports = format!("{}-{}", args.relay_ports.start(), args.relay_ports.end());
    tracing::info!(address = %listener.local_addr()?, ports, "Relay ready");
    tasks.spawn(relay.serve(listener));
    Ok(())
}

/// Runs only a relay and its probes, until a signal arrives.
pub(crate) async fn serve_alone(args: &CommonArgs) -> Result<(), StartError> {
    let mut signals = StopSignals::listen()?;
    let proxy = Proxy::new(
        args.endpoint.clone(),
        USER_AGENT,
        args.ca_file.clone(),
        Vec::new(),
        false,
        None,
    )?;
    let proxy = Arc::new(proxy);
    let registry = probes::new_registry()?;
    let tasks = Tasks::default();
    if let Some(address) = args.metrics_listen {
        let listener =
            listen(Some(address.ip()), address.port()).map_err(|error| StartError::Listen(address, error))?;
        tracing::info!(address = %listener.local_addr()?, "Serving probes and metrics");
        let app = probe_routes(Arc::clone(&proxy), registry.clone());
        tasks.spawn(serve(
            listener,
            app,
            ServerOptions::named("metrics"),
            tasks.stop_token(),
        ));
    }
    start(args, &proxy, &registry, &tasks)?;
    zephyrfs_server::report_started();
    tasks.supervise("directory", async move || {
        if let Err(error) = proxy.probe(PROBE_TIMEOUT).await {
            tracing::warn!(%error, "No coordinator answers yet; if that lasts, check --endpoint and --ca-file");
        }
        proxy.follow_cluster().await;
    });

    signals.next().await;
    tracing::info!("Relay stopping");
    tasks.stop();
    Ok(())
}

fn probe_routes(proxy: Arc<Proxy>, registry: Registry) -> Router {
    let ready = move || async move {
        proxy
            .probe(PROBE_TIMEOUT)
            .await
            .map(|()| "ready\n")
            .map_err(Failure::from)
    };
    Router::new()
        .route("/live", get(async || "alive\n"))
        .route("/ready", get(ready))
        .route("/metrics", get(move || async move { probes::render(&registry) }))
}
