//! A gateway and a relay inside the process of a hub, which owns the port.

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::http::request::Parts;
use axum::middleware::from_fn_with_state;
use clap::Parser as _;
use zephyrfs_server::http::ServerOptions;
use zephyrfs_server::{Listener, Tasks};
use zephyrfs_tls::Acceptor;

use crate::args::Args;
use crate::gateway::Gateway;
use crate::server::{self, StartError};
use crate::{probes, relay, s3, web};

/// The settings that a hub chooses. The gateway's environment variables set all others.
#[derive(Debug)]
pub struct Options {
    /// The hub's host name or IP address.
    pub host: String,
    /// The hub's URL.
    pub url: String,
    /// The status page, as browsers reach it.
    pub status_url: String,
    /// The cluster's CA, with the gateway's credential beside it.
    pub ca_file: PathBuf,
    /// The key for links and S3 keys.
    pub gateway_key: PathBuf,
}

/// Reason why the gateway cannot start.
#[derive(Debug, thiserror::Error)]
#[error("cannot start the gateway: {0}")]
pub struct EmbeddedError(String);

/// The routes of a running gateway.
pub struct Routes {
    /// The file manager and the HTTP API.
    pub files: Router,
    /// The S3 API.
    pub s3: Router,
}

/// Starts the relay and the gateway's background work.
///
/// # Errors
/// If a file or an environment variable cannot be used.
pub fn start(options: &Options, for_relay: Listener, tasks: &Tasks) -> Result<Routes, EmbeddedError> {
    let args = Args::try_parse_from(options.arguments()).map_err(|error| EmbeddedError(error.to_string()))?;
    start_with(&args, for_relay, tasks).map_err(|error| EmbeddedError(error.to_string()))
}

fn start_with(args: &Args, for_relay: Listener, tasks: &Tasks) -> Result<Routes, StartError> {
    let mut gateway = Gateway::new(args)?;
    gateway.has_tls = true;
    let gateway = Arc::new(gateway);
    let following = Arc::clone(&gateway);
    tasks.supervise("directory", move || following.follow_cluster());
    let coordinators = relay::Coordinators::new(Arc::clone(&gateway.proxy));
    let registry = &gateway.metrics.registry;
    relay::start_on(for_relay, &args.common, coordinators, registry, tasks)?;

    let finish = |name: &'static str, app: Router<Arc<Gateway>>| {
        app.layer(from_fn_with_state((Arc::clone(&gateway), name), probes::observe))
            .with_state(Arc::clone(&gateway))
    };
    let files = web::router(Arc::clone(&gateway)).layer(server::cors(args));
    Ok(Routes {
        files: finish("http", files),
        s3: finish("s3", s3::router()),
    })
}

impl Options {
    fn arguments(&self) -> Vec<OsString> {
        let mut options: Vec<(&str, OsString)> = vec![
            ("--endpoint", (&self.url).into()),
            ("--status-url", (&self.status_url).into()),
            ("--ca-file", (&self.ca_file).into()),
            ("--gateway-key", (&self.gateway_key).into()),
            // Callers need credentials, so a foreign page gains nothing from a name of its own.
            ("--allow-host", "*".into()),
        ];
        if self.host.trim_matches(['[', ']']).parse::<IpAddr>().is_err() {
            options.push(("--s3-domain", (&self.host).into()));
        }
        let pairs = options.into_iter().flat_map(|(name, value)| [name.into(), value]);
        std::iter::once("gateway".into()).chain(pairs).collect()
    }
}

/// Returns the limits for a server of these routes.
pub fn server_options(tls: Acceptor) -> ServerOptions {
    server::options("public", tls)
}

/// Returns true if a request has a signature of S3, in a header or in a link.
pub fn is_signed_for_s3(request: &Parts) -> bool {
    let authorization = request.headers.get("authorization");
    authorization.is_some_and(|value| value.as_bytes().starts_with(b"AWS")) || s3::is_signed_link(request)
}

/// Returns true if a path belongs to [`Routes::files`].
pub fn is_page_or_file(path: &str) -> bool {
    let is_below = |folder: &&str| path.strip_prefix(folder).is_some_and(|rest| !rest.is_empty());
    ["/", "/link", "/status"].contains(&path) || ["/api/", "/files/", "/page/"].iter().any(is_below)
}
