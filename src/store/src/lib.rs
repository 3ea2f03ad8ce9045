//! Storage node of ZephyrFS. It keeps chunks as files, serves them over HTTP, and does what the coordinator asks for.
//!
//! `disk` stores chunks durably and checks them, `node` knows what a storage node has to do, and `api` serves clients and other
//! nodes.
//!
//! Internal: any release may change this crate.

mod api;
mod args;
mod chunk_id;
mod disk;
mod disks;
mod error;
mod join;
mod metrics;
mod node;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Uri;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use zephyrfs_client::agent::{Links, SharedLinks};
use zephyrfs_client::{NodeClient, Transport};
use zephyrfs_runtime::Random;
use zephyrfs_runtime::panics::{blocking, supervise};
use zephyrfs_server::http::{self, ServerOptions};
use zephyrfs_server::listen;
use zephyrfs_server::logging::{self, Log};
use zephyrfs_tls::joined::EXPIRY_CAPABILITY;
use zephyrfs_tls::{
    Acceptor, Certificates, Credentials, NewFiles, Port, Role, Subject, TICKET_SIZES_CAPABILITY,
    TICKETS_CAPABILITY, TlsFiles, Usage,
};

use api::Gate;
use args::{Access, Args, Request};
use disk::LocalFileSystem;
pub use disk::{FileSystem, Lock, OpenFile, Space};
use disks::Disks;
pub use error::Error;
use error::StartError;
use join::Joined;
use metrics::Metrics;
use node::{Node, Profile, Registration, keep_up, take_part};

const USER_AGENT: &str = concat!("store/", env!("CARGO_PKG_VERSION"));

const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 9_000);

/// Interval between checks for new certificates.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(5);

/// Threads for blocking work that remain if all disks hang.
const SPARE_THREADS: usize = 8;

/// Range of the limit on open connections.
const MAX_CONNECTIONS: usize = 1_024;
const MIN_CONNECTIONS: usize = 8;

/// File descriptors for disk threads, tasks and the connections to coordinators.
const RESERVED_DESCRIPTORS: usize = 128;

/// Size of the buffers of a connection in bytes. Larger ones save time with large chunks.
const BUFFER_SIZE: usize = 128 << 10;

/// Settings of a node. They correspond to the flags of `store`.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Id of the node. The default is a random one, which its disks keep.
    pub id: Option<String>,
    /// Data directories, one for each disk.
    pub data: Vec<PathBuf>,
    /// Limit for the size of all chunks, in bytes.
    pub max_size: Option<u64>,
    /// URL for clients and other nodes.
    pub address: String,
    /// Capabilities, with the failure domains.
    pub capabilities: HashMap<String, String>,
    /// Maximum interval between heartbeats.
    pub heartbeat: Option<Duration>,
    /// Period in which all chunks are read once.
    pub scrub: Duration,
    /// Time after which a disk that does not answer has failed.
    pub disk_timeout: Duration,
}

/// Creates a node that runs within this process, open to everybody, and reports no CPU or memory usage.
///
/// Returns its HTTP API, and its background work, which ends only if the node cannot continue. Dropping both kills the node.
///
/// # Errors
/// If there is no coordinator, or the data directories cannot be used.
#[expect(clippy::needless_pass_by_value, reason = "the node keeps its file system")]
pub fn embed(
    settings: Settings,
    coordinators: &[Uri],
    files: Arc<dyn FileSystem>,
    transport: Arc<dyn Transport>,
    random: Random,
) -> Result<(Router, impl Future<Output = Error> + Send + 'static + use<>), Error> {
    let links = SharedLinks::new(Links::over(coordinators, transport).map_err(StartError::Links)?);
    let (_, app, working, confirming) = assemble(settings, &files, links, random, Access::Everybody, false)?;
    Ok((app, Box::pin(beside(async { working.await.into() }, confirming))))
}

/// Runs `background` until `work` ends.
async fn beside<T>(work: impl Future<Output = T>, background: impl Future<Output = ()>) -> T {
    tokio::select! {
        biased;
        ended = work => ended,
        never = async { background.await; std::future::pending().await } => never,
    }
}

/// A node, and the means to change what it registers.
type Handle = (Arc<Node>, watch::Sender<Profile>);

/// Returns a node, its HTTP API, its background work, and the job that confirms chunks.
fn assemble(
    settings: Settings,
    files: &Arc<dyn FileSystem>,
    links: SharedLinks,
    random: Random,
    access: Access,
    reports_load: bool,
) -> Result<
    (
        Handle,
        Router,
        impl Future<Output = StartError> + use<>,
        impl Future<Output = ()> + use<>,
    ),
    StartError,
> {
    let disks = Disks::open(
        files,
        &settings.data,
        settings.id.as_deref(),
        settings.max_size,
        settings.disk_timeout,
        random,
    )?;
    let (node, confirming) = Node::new(disks, links, Metrics::new()?);
    let (changes, profile) = watch::channel(Profile {
        address: settings.address,
        capabilities: settings.capabilities,
    });
    let registration = Registration {
        profile,
        heartbeat: settings.heartbeat,
        reports_load,
    };
    let app = api::router(Arc::clone(&node), Gate::new(access, Arc::clone(&node)));
    let assembled = Arc::clone(&node);
    let working = async move {
        let Err(error) = beside(
            Box::pin(take_part(Arc::clone(&node), registration)),
            keep_up(&node, settings.scrub),
        )
        .await;
        error.into()
    };
    Ok(((assembled, changes), app, Box::pin(working), confirming))
}

/// Runs the storage node until a signal stops it.
#[allow(clippy::print_stderr, reason = "logging is not initialized yet")]
pub fn main() -> ExitCode {
    let args = match args::parse(std::env::args_os()) {
        Ok(Request::Run(args)) => *args,
        Ok(Request::Help(files)) => {
            return match files.generate(args::command(), &mut std::io::stdout()) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    eprintln!("store: {error}");
                    ExitCode::FAILURE
                }
            };
        }
        Err(error) => error.exit(),
    };
    let log = Log {
        level: args.log_level,
        format: args.log_format,
    };
    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    if let Err(error) = logging::init(&log, &environment) {
        eprintln!("store: {error}");
        return ExitCode::FAILURE;
    }
    zephyrfs_runtime::memory::avoid_huge_pages();
    zephyrfs_runtime::files::raise_descriptor_limit();
    zephyrfs_runtime::files::keep_private();
    let runtime = zephyrfs_runtime::threads::chosen_workers().and_then(|_| {
        tokio::runtime::Builder::new_multi_thread()
            .max_blocking_threads(SPARE_THREADS + disk::MAX_OPERATIONS * args.data.len())
            .enable_all()
            .build()
    });
    let ended = runtime.map_err(StartError::Runtime).and_then(|runtime| {
        let ended = runtime.block_on(run(args));
        runtime.shutdown_timeout(Duration::from_secs(1));
        ended
    });
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Each connection needs a descriptor for itself, and one for its chunk.
fn connection_limit() -> usize {
    let descriptors = zephyrfs_runtime::files::descriptor_limit();
    (descriptors.saturating_sub(RESERVED_DESCRIPTORS) / 2).clamp(MIN_CONNECTIONS, MAX_CONNECTIONS)
}

async fn run(mut args: Args) -> Result<(), StartError> {
    let signals = [SignalKind::terminate(), SignalKind::interrupt()].map(signal);
    let [mut terminate, mut interrupt] = match signals {
        [Ok(terminate), Ok(interrupt)] => [terminate, interrupt],
        [Err(error), _] | [_, Err(error)] => return Err(StartError::Runtime(error)),
    };
    let mut signalled = pin!(async {
        tokio::select! { _ = terminate.recv() => {} _ = interrupt.recv() => {} }
    });
    let address = args.listen.unwrap_or(DEFAULT_ADDRESS);
    let listener = listen(args.listen.map(|address| address.ip()), address.port());
    let listener = listener.map_err(|source| StartError::Listen { address, source })?;
    let listening = listener.local_addr().unwrap_or(address);
    let (credentials, joined) = tokio::select! {
        identified = Box::pin(identify(&mut args)) => identified?,
        () = &mut signalled => return Ok(()),
    };
    let certificates = certificates(&credentials)?;
    let access = access(&args, &credentials)?;
    let url = own_url(&args, listening, certificates.is_some());
    let fallback = (args.advertise.is_none() && listening.ip().is_unspecified()).then(|| url.clone());
    let seen = fallback
        .as_ref()
        .and_then(|_| join::url_of(joined.as_ref()?.seen_ip(), listening.port()));
    if access == Access::Everybody {
        tracing::warn!(address = %listening, "Anyone who can reach this address can read and store chunks; use --cert-file, --key-file and --ca-file to change that");
    }
    let files: Arc<dyn FileSystem> = Arc::new(LocalFileSystem);
    let links = SharedLinks::new(Links::new(USER_AGENT, &args.coordinator, &credentials)?);
    let settings = Settings {
        id: args.id.clone(),
        data: args.data.clone(),
        max_size: args.max_size,
        scrub: args.scrub,
        disk_timeout: args.disk_timeout,
        address: seen.unwrap_or(url),
        capabilities: capabilities(&args),
        heartbeat: args.heartbeat,
    };
    let tls = match &certificates {
        Some(certificates) => Acceptor::encrypted(Port::Http, certificates.clone(), false),
        None => Acceptor::plain(Port::Http),
    };
    let options = ServerOptions {
        tls,
        max_connections: connection_limit(),
        buffer_size: BUFFER_SIZE,
        ..ServerOptions::named("chunks")
    };
    let stop = CancellationToken::new();
    let ((node, profile), app, working, confirming) =
        assemble(settings, &files, links.clone(), Random::default(), access, true)?;
    // Uploads need confirmations while the node stops.
    tokio::spawn(confirming);
    if let Some((joined, certificates)) = joined.zip(certificates.clone()) {
        tokio::spawn(joined.keep_renewed(certificates));
        tokio::spawn(join::follow_address(
            links.clone(),
            profile.clone(),
            listening.port(),
            fallback,
        ));
    }
    let app = api::complete_changes(app, options.max_connections);
    let serving = http::serve(listener, app, options, stop.clone());
    tracing::info!(address = %listening, "Storage node ready");
    zephyrfs_server::report_started();
    let renewal = async {
        match certificates {
            Some(certificates) => {
                supervise("certificates", || {
                    renew(&certificates, &args, &credentials, &links, &profile)
                })
                .await
            }
            None => std::future::pending().await,
        }
    };
    let stopping = async {
        let ended = tokio::select! {
            biased;
            () = signalled => Ok(()),
            error = beside(working, renewal) => Err(error),
        };
        tracing::info!("Storage node stopping");
        stop.cancel();
        node::announce_stop(&node).await;
        ended
    };
    tokio::join!(serving, stopping).1
}

/// Reads the credentials or joins, and completes the id and the coordinators.
async fn identify(args: &mut Args) -> Result<(Credentials, Option<Joined>), StartError> {
    // An empty variable means no id.
    args.id.take_if(|id| id.is_empty());
    if let Some(invitation) = &args.join {
        let joined = Joined::start(invitation, args, id_on_disks(args).await).await?;
        (args.id, args.coordinator) = (Some(joined.id().to_owned()), joined.coordinators.clone());
        return Ok((joined.credentials(), Some(joined)));
    }
    let credentials = args.credentials.read()?;
    if let (None, None, Some((certificate, _))) = (&args.id, &credentials.token, &credentials.files.identity)
        && let Ok(subject) = Subject::in_file(certificate)
        && subject.has_role(Role::Node.as_str())
    {
        args.id = Some(id_on_disks(args).await.unwrap_or(subject.name));
    }
    Ok((credentials, None))
}

async fn id_on_disks(args: &Args) -> Option<String> {
    for root in args.data.clone() {
        if let Ok(Ok(Some(id))) =
            tokio::time::timeout(args.disk_timeout, blocking(move || disk::node_id_on(&root))).await
        {
            return Some(id);
        }
    }
    None
}

/// Returns who may use the chunks. A node with credentials belongs to a protected cluster, so it must not be open by default.
fn access(args: &Args, credentials: &Credentials) -> Result<Access, StartError> {
    let subject = credentials
        .files
        .identity
        .as_ref()
        .map(|(certificate, _)| Subject::in_file(certificate));
    let has_certificate = subject.is_some();
    let has_role = subject.is_some_and(|subject| {
        credentials.files.ca.is_some() || subject.is_ok_and(|subject| !subject.roles.is_empty())
    });
    let usual = if has_role || credentials.token.is_some() {
        Access::Clients
    } else {
        Access::Everybody
    };
    let access = args.access.unwrap_or(usual);
    // Clients send tickets only over HTTPS, which a proxy may provide.
    let is_encrypted = args
        .advertise
        .as_deref()
        .filter(|address| address.contains("://"))
        .map_or(has_certificate, NodeClient::is_encrypted);
    if access == Access::Clients && !is_encrypted {
        return Err(StartError::NoCertificate);
    }
    Ok(access)
}

fn certificates(credentials: &Credentials) -> Result<Option<Certificates>, StartError> {
    let Some((certificate, key)) = credentials.files.identity.clone() else {
        return Ok(None);
    };
    let ca = credentials.files.ca.clone();
    let usage = if credentials.token.is_none() && ca.is_some() {
        Usage::Node
    } else {
        Usage::Server
    };
    Ok(Some(Certificates::load(TlsFiles {
        certificate,
        key,
        ca,
        peer: None,
        usage,
    })?))
}

/// Uses new certificates when their files change, and reports those that expire.
async fn renew(
    certificates: &Certificates,
    args: &Args,
    credentials: &Credentials,
    links: &SharedLinks,
    profile: &watch::Sender<Profile>,
) {
    let check_host = || {
        let url = profile.borrow().address.parse::<Uri>().unwrap_or_default();
        if let Some(host) = url
            .host()
            .filter(|host| args.join.is_none() && !certificates.is_for(host))
        {
            tracing::warn!(
                host,
                "The certificate does not name the advertised host, so clients will refuse it; correct --advertise, or renew it with --host"
            );
        }
    };
    check_host();
    let mut ticks = tokio::time::interval(CERTIFICATE_INTERVAL);
    loop {
        ticks.tick().await;
        let warning = certificates.expiry().warning();
        profile.send_modify(|Profile { capabilities, .. }| {
            let known = capabilities.remove(EXPIRY_CAPABILITY);
            if warning.is_some() && warning != known {
                tracing::warn!(warning, "A certificate expires soon, or has expired");
            }
            capabilities.extend(warning.map(|warning| (EXPIRY_CAPABILITY.to_owned(), warning)));
        });
        match certificates.reload() {
            NewFiles::Unchanged => {}
            NewFiles::InUse => match Links::new(USER_AGENT, &args.coordinator, credentials) {
                Ok(renewed) => {
                    links.replace(renewed);
                    check_host();
                    tracing::info!("New certificates are in use");
                }
                Err(error) => tracing::warn!(%error, "New certificates cannot be used for requests"),
            },
            NewFiles::Unusable(error) => {
                tracing::warn!(%error, "New certificates cannot be used; the previous ones stay in use");
            }
        }
    }
}

/// Returns the URL at which others reach this node.
fn own_url(args: &Args, listening: SocketAddr, is_encrypted: bool) -> String {
    let scheme = if is_encrypted { "https" } else { "http" };
    match &args.advertise {
        Some(address) if address.contains("://") => address.clone(),
        Some(address) => format!("{scheme}://{address}"),
        None if listening.ip().is_unspecified() => format!("{scheme}://{}:{}", host_name(), listening.port()),
        None => format!("{scheme}://{listening}"),
    }
}

fn capabilities(args: &Args) -> HashMap<String, String> {
    let host = args.host.clone().unwrap_or_else(host_name);
    let domains = [
        ("region", args.region.clone()),
        ("zone", args.zone.clone()),
        ("rack", args.rack.clone()),
        ("host", Some(host)),
        ("chunks-http", Some("1".to_owned())),
        (TICKETS_CAPABILITY, Some("1".to_owned())),
        (TICKET_SIZES_CAPABILITY, Some("1".to_owned())),
    ];
    let named = domains
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)));
    named.collect()
}

fn host_name() -> String {
    gethostname::gethostname().to_string_lossy().into_owned()
}
