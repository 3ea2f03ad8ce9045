//! Starts and stops the listeners.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::from_fn_with_state;
use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join_all};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower_http::cors::{AllowHeaders, Any, CorsLayer};
use zephyrfs_client::{CipherError, ClientError};
use zephyrfs_server::http::{ServerOptions, serve};
use zephyrfs_server::logging::Log;
use zephyrfs_server::program::{self, Threads};
use zephyrfs_server::{CertificateReloader, StopSignals, Tasks, listen};
use zephyrfs_tls::{Acceptor, Certificates, Port, TlsError, TlsFiles, Usage};

use crate::args::{Args, CommonArgs};
use crate::gateway::Gateway;
use crate::{probes, relay, s3, web};

/// Open connections of each listener. With their buffers, they bound the memory outside of the budgets.
const MAX_CONNECTIONS: usize = 512;

/// Each thread keeps some memory.
const BLOCKING_THREADS: usize = 8;

/// A paused video or a slow pipe reads nothing for long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error("cannot listen on {0}: {1}")]
    Listen(SocketAddr, io::Error),
    #[error("cannot create a file in TMPDIR: {0}; set it to a writable directory")]
    Spool(io::Error),
    #[error(
        "--gateway-key and --encryption-key name the same key; create another one with `coordinator key create`"
    )]
    SameKey,
    #[error(
        "a relay serves invited nodes, which need a secure cluster; set --endpoint to its https:// URLs, and --ca-file"
    )]
    RelayWithoutTls,
    #[error("there is no token; use --token-file, or set COORDINATOR_TOKEN")]
    NoToken,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Cipher(#[from] CipherError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
}

/// Sets up the log and the threads, and runs the servers.
pub(crate) fn run(
    args: &CommonArgs,
    servers: impl Future<Output = Result<(), StartError>>,
) -> Result<(), StartError> {
    let log = Log {
        level: args.log_level,
        format: args.log_format,
    };
    program::prepare(&log, &program::environment()).map_err(io::Error::other)?;
    let threads = Threads {
        max_blocking: Some(BLOCKING_THREADS),
        ..Threads::default()
    };
    program::block_on(threads, servers)?
}

/// Serves until a signal arrives.
pub(crate) async fn serve_all(args: &Args) -> Result<(), StartError> {
    let mut signals = StopSignals::listen()?;
    let mut gateway = Gateway::new(args)?;
    let certificates = load_certificates(args)?;
    gateway.s3_hosts.certificates.clone_from(&certificates);
    let gateway = Arc::new(gateway);

    let tasks = Tasks::default();
    let following = Arc::clone(&gateway);
    tasks.supervise("directory", move || following.follow_cluster());
    let mut servers = Servers {
        gateway: Arc::clone(&gateway),
        certificates: certificates.clone(),
        shutdown_timeout: args.shutdown_timeout,
        stop: tasks.stop_token(),
        serving: Vec::new(),
    };
    let files = web::router(Arc::clone(&gateway)).layer(cors(args));
    let http = servers.add_public("http", args.listen, files)?;
    let s3 = match args.s3_listen {
        Some(address) => Some(servers.add_public("s3", address, s3::router())?),
        None => None,
    };
    let metrics = match args.common.metrics_listen {
        Some(address) => Some(servers.add("metrics", address, probes::router(), None)?),
        None => None,
    };
    if args.relay {
        let coordinators = relay::Coordinators::new(Arc::clone(&gateway.proxy));
        relay::start(&args.common, coordinators, &gateway.metrics.registry, &tasks)?;
    }
    match certificates {
        Some(certificates) => {
            tasks.supervise("certificates", move || watch_certificates(gateway, certificates))
        }
        None => warn_if_exposed(args),
    }
    tracing::info!(http, s3, metrics, "Gateway ready");
    zephyrfs_server::report_started();

    let stopping = async {
        signals.next().await;
        tracing::info!("Gateway stopping");
        tasks.stop();
        signals.next().await;
        tracing::info!("Not waiting for transfers, because of a second signal");
    };
    tokio::select! {
        _ = join_all(servers.serving) => {}
        () = stopping => {}
    }
    Ok(())
}

/// The HTTP servers, and the settings that they share.
struct Servers {
    gateway: Arc<Gateway>,
    certificates: Option<Certificates>,
    shutdown_timeout: Duration,
    stop: CancellationToken,
    serving: Vec<LocalBoxFuture<'static, ()>>,
}

impl Servers {
    /// Adds a server for users, with TLS and metrics. Returns its URL.
    fn add_public(
        &mut self,
        name: &'static str,
        address: SocketAddr,
        app: Router<Arc<Gateway>>,
    ) -> Result<String, StartError> {
        let observe = from_fn_with_state((Arc::clone(&self.gateway), name), probes::observe);
        self.add(name, address, app.layer(observe), self.certificates.clone())
    }

    /// Binds the address, and returns the URL of the server.
    fn add(
        &mut self,
        name: &'static str,
        address: SocketAddr,
        app: Router<Arc<Gateway>>,
        certificates: Option<Certificates>,
    ) -> Result<String, StartError> {
        let listener = bind(address)?;
        let scheme = if certificates.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr()?);
        let tls = match certificates {
            Some(certificates) => Acceptor::encrypted(Port::Http, certificates, false),
            None => Acceptor::plain(Port::Http),
        };
        let options = ServerOptions {
            drain_timeout: self.shutdown_timeout,
            ..options(name, tls)
        };
        let app = app.with_state(Arc::clone(&self.gateway));
        self.serving
            .push(serve(listener, app, options, self.stop.clone()).boxed_local());
        Ok(url)
    }
}

/// Returns the limits of a listener.
pub(crate) fn options(name: &'static str, tls: Acceptor) -> ServerOptions {
    ServerOptions {
        tls,
        max_connections: MAX_CONNECTIONS,
        write_timeout: WRITE_TIMEOUT,
        ..ServerOptions::named(name)
    }
}

/// Returns `None` for `[::]`, which stands for all addresses, even on a machine without IPv6.
fn chosen_ip(address: SocketAddr) -> Option<IpAddr> {
    Some(address.ip()).filter(|ip| *ip != Ipv6Addr::UNSPECIFIED)
}

pub(crate) fn bind(address: SocketAddr) -> Result<TcpListener, StartError> {
    listen(chosen_ip(address), address.port()).map_err(|error| StartError::Listen(address, error))
}

pub(crate) fn cors(args: &Args) -> CorsLayer {
    CorsLayer::new()
        .allow_origin(args.cors_origin.clone())
        .allow_methods(Any)
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any)
}

fn load_certificates(args: &Args) -> Result<Option<Certificates>, TlsError> {
    let (Some(certificate), Some(key)) = (&args.tls_cert, &args.tls_key) else {
        return Ok(None);
    };
    let files = TlsFiles {
        certificate: certificate.clone(),
        key: key.clone(),
        ca: None,
        peer: None,
        usage: Usage::Server,
    };
    Certificates::load(files).map(Some)
}

/// Warns if other machines can reach a gateway without TLS.
fn warn_if_exposed(args: &Args) {
    let mut addresses = args.s3_listen.iter().chain([&args.listen]);
    if addresses.any(|address| !address.ip().is_loopback()) {
        tracing::warn!(
            "Tokens and content travel without encryption; use --tls-cert and --tls-key, or a proxy with TLS"
        );
    }
}

/// Uses new certificates when their files change, and reports those that expire.
async fn watch_certificates(gateway: Arc<Gateway>, certificates: Certificates) {
    let mut reloader = CertificateReloader::new(certificates.clone());
    // Skip the first check: the files were just loaded.
    reloader.tick().await;
    loop {
        reloader.tick().await;
        if reloader.reload().await {
            tracing::info!("New certificates are in use");
        }
        let warning = certificates.expiry().warning();
        let expiring = &gateway.metrics.certificate_expiring;
        if warning.is_some() && expiring.get() == 0 {
            tracing::warn!(warning, "A certificate expires soon, or has expired");
        }
        expiring.set(warning.is_some().into());
    }
}
