//! Runs a relay, alone or beside the gateway.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::routing::get;
use futures::future::BoxFuture;
use prometheus::Registry;
use zephyrfs_client::NodeClient;
use zephyrfs_client::proxy::Proxy;
use zephyrfs_relay::{Admission, DEFAULT_PORT, Relay, Settings};
use zephyrfs_server::http::{ServerOptions, serve};
use zephyrfs_server::{Listener, StopSignals, Tasks};
use zephyrfs_tls::joined::RelayCredentials;

use crate::args::CommonArgs;
use crate::failure::Failure;
use crate::gateway::{PROBE_TIMEOUT, USER_AGENT};
use crate::probes;
use crate::server::{StartError, bind};

/// The coordinators know the current tokens and CAs, so the relay need not.
#[derive(Clone)]
pub(crate) struct Coordinators {
    proxy: Arc<Proxy>,
    have_answered: Arc<AtomicBool>,
}

impl Coordinators {
    pub(crate) fn new(proxy: Arc<Proxy>) -> Self {
        Self {
            proxy,
            have_answered: Arc::default(),
        }
    }

    /// Succeeds if one has answered since the start, which shows that the relay's settings work.
    ///
    /// A later outage must not take the relay out of its load balancer, because it still serves the nodes that it has.
    async fn require_one_answer(&self) -> Result<(), Failure> {
        if !self.have_answered.load(Ordering::Relaxed) {
            self.proxy.probe(PROBE_TIMEOUT).await?;
            self.have_answered.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Admission for Coordinators {
    fn check<'a>(&'a self, shown: &'a RelayCredentials) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async {
            let checked = self.proxy.caller(None, None).api().check_relay_pass(shown).await;
            let checked = checked.map_err(|error| error.to_string())?;
            self.have_answered.store(true, Ordering::Relaxed);
            Ok(checked.is_admitted)
        })
    }
}

/// Starts a relay that ends with the process.
pub(crate) fn start(
    args: &CommonArgs,
    coordinators: Coordinators,
    registry: &Registry,
    tasks: &Tasks,
) -> Result<(), StartError> {
    if !args.endpoint.urls().all(|url| NodeClient::is_encrypted(&url)) {
        return Err(StartError::RelayWithoutTls);
    }
    let address = args
        .relay_listen
        .unwrap_or(SocketAddr::from((Ipv6Addr::UNSPECIFIED, DEFAULT_PORT)));
    start_on(bind(address)?.into(), args, coordinators, registry, tasks)
}

/// Like [`start`], on a port that is open already.
pub(crate) fn start_on(
    listener: Listener,
    args: &CommonArgs,
    coordinators: Coordinators,
    registry: &Registry,
    tasks: &Tasks,
) -> Result<(), StartError> {
    let settings = Settings {
        connections: args.relay_connections.get(),
        rate: args.relay_rate,
    };
    let relay = Relay::new(settings, Box::new(coordinators), registry)?;
    if args
        .relay_ports
        .as_deref()
        .is_some_and(|ports| !["", "none"].contains(&ports))
    {
        tracing::warn!("--relay-ports has no effect; remove it, and close those ports");
    }
    tracing::info!(address = %listener.local_addr()?, "Relay ready");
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
    let coordinators = Coordinators::new(Arc::clone(&proxy));
    let registry = probes::new_registry()?;
    let tasks = Tasks::default();
    if let Some(address) = args.metrics_listen {
        let listener = bind(address)?;
        tracing::info!(address = %listener.local_addr()?, "Serving probes and metrics");
        let app = probe_routes(coordinators.clone(), registry.clone());
        tasks.spawn(serve(
            listener,
            app,
            ServerOptions::named("metrics"),
            tasks.stop_token(),
        ));
    }
    start(args, coordinators, &registry, &tasks)?;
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

fn probe_routes(coordinators: Coordinators, registry: Registry) -> Router {
    let ready = move || async move { coordinators.require_one_answer().await.map(|()| "ready\n") };
    Router::new()
        .route("/live", get(async || "alive\n"))
        .route("/ready", get(ready))
        .route("/metrics", get(move || async move { probes::render(&registry) }))
}
