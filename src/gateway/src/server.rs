//! Starts and stops the listeners.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::from_fn_with_state;
use futures::future::join_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tower_http::cors::{AllowHeaders, Any, CorsLayer};
use zephyrfs_client::{CipherError, ClientError, TransferError};
use zephyrfs_server::http::{ServerOptions, serve};
use zephyrfs_server::listen;
use zephyrfs_server::logging::{self, Log};
use zephyrfs_tls::{Acceptor, Certificates, NewFiles, Port, TlsError, TlsFiles, Usage};

use crate::args::Args;
use crate::gateway::Gateway;
use crate::{probes, s3, web};

/// Open connections of each listener. With their buffers, they bound the memory outside of the budgets.
const MAX_CONNECTIONS: usize = 512;

/// Each thread keeps some memory.
const BLOCKING_THREADS: usize = 8;

/// A paused video or a slow pipe reads nothing for long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);

const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(5);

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
    #[error("there is no token; use --token-file, or set COORDINATOR_TOKEN")]
    NoToken,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Key(#[from] TransferError),
    #[error(transparent)]
    Cipher(#[from] CipherError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
}

/// Serves until a signal arrives.
pub(crate) fn run(args: &Args) -> Result<(), StartError> {
    let environment =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    logging::init(
        &Log {
            level: args.log_level,
            format: args.log_format,
        },
        &environment.collect(),
    )
    .map_err(io::Error::other)?;
    zephyrfs_runtime::memory::avoid_huge_pages();
    zephyrfs_runtime::files::raise_descriptor_limit();
    zephyrfs_runtime::threads::chosen_workers()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .max_blocking_threads(BLOCKING_THREADS)
        .enable_all()
        .build()?;
    let ended = runtime.block_on(serve_all(args));
    runtime.shutdown_timeout(Duration::from_secs(1));
    ended
}

async fn serve_all(args: &Args) -> Result<(), StartError> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let gateway = Arc::new(Gateway::new(args)?);
    let load = |(certificate, key)| {
        Certificates::load(TlsFiles {
            certificate,
            key,
            ca: None,
            peer: None,
            usage: Usage::Server,
        })
    };
    let certificates = args
        .tls_cert
        .clone()
        .zip(args.tls_key.clone())
        .map(load)
        .transpose()?;
    let (stop, mut servers) = (CancellationToken::new(), Vec::new());
    let mut start =
        |name, address: Option<SocketAddr>, app: Router<Arc<Gateway>>, certificates: Option<Certificates>| {
            let Some(address) = address else { return Ok(None) };
            let listener = listen(Some(address.ip()), address.port())
                .map_err(|error| StartError::Listen(address, error))?;
            let url = format!(
                "{}://{}",
                if certificates.is_some() { "https" } else { "http" },
                listener.local_addr()?
            );
            let tls = certificates.map_or_else(
                || Acceptor::plain(Port::Http),
                |certificates| Acceptor::encrypted(Port::Http, certificates, false),
            );
            let options = ServerOptions {
                tls,
                max_connections: MAX_CONNECTIONS,
                write_timeout: WRITE_TIMEOUT,
                ..ServerOptions::named(name)
            };
            servers.push(serve(
                listener,
                app.with_state(Arc::clone(&gateway)),
                options,
                stop.clone(),
            ));
            Ok::<_, StartError>(Some(url))
        };
    let cors = CorsLayer::new()
        .allow_origin(args.cors_origin.clone())
        .allow_methods(Any)
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any);
    let public = |name, app: Router<_>| {
        app.layer(cors.clone())
            .layer(from_fn_with_state((Arc::clone(&gateway), name), probes::observe))
    };
    let http = start(
        "http",
        Some(args.listen),
        public("http", web::router()),
        certificates.clone(),
    )?;
    let s3 = start(
        "s3",
        args.s3_listen,
        public("s3", s3::router()),
        certificates.clone(),
    )?;
    let metrics = start("metrics", args.metrics_listen, probes::router(), None)?;
    if certificates.is_none()
        && args
            .s3_listen
            .iter()
            .chain([&args.listen])
            .any(|address| !address.ip().is_loopback())
    {
        tracing::warn!(
            "Tokens and content travel without encryption; use --tls-cert and --tls-key, or a proxy with TLS"
        );
    }
    tracing::info!(http, s3, metrics, "Gateway ready");
    zephyrfs_server::report_started();
    let stopping = async {
        loop {
            tokio::select! {
             _ = terminate.recv() => break,
             _ = interrupt.recv() => break,
             () = tokio::time::sleep(CERTIFICATE_INTERVAL) => certificates.iter().for_each(|certificates| renew(&gateway, certificates)),
            }
        }
        tracing::info!("Gateway stopping");
        stop.cancel();
    };
    tokio::join!(join_all(servers), stopping);
    Ok(())
}

fn renew(gateway: &Gateway, certificates: &Certificates) {
    match certificates.reload() {
        NewFiles::Unchanged => {}
        NewFiles::InUse => tracing::info!("New certificates are in use"),
        NewFiles::Unusable(error) => {
            tracing::warn!(%error, "New certificates cannot be used; the previous ones stay in use")
        }
    }
    let (warning, expiring) = (
        certificates.expiry().warning(),
        &gateway.metrics.certificate_expiring,
    );
    if warning.is_some() && expiring.get() == 0 {
        tracing::warn!(warning, "A certificate expires soon, or has expired");
    }
    expiring.set(warning.is_some().into());
}
