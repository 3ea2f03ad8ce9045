//! The `store` program: the order in which a node starts and stops.

mod credentials;
mod renewal;
mod settings;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;

use tokio::net::TcpListener;
use zephyrfs_client::agent::SharedLinks;
use zephyrfs_runtime::Random;
use zephyrfs_server::logging::Log;
use zephyrfs_server::program::{self, Threads};
use zephyrfs_server::{StopSignals, Tasks, http, listen};

use crate::args::{self, Access, Args, Request};
use crate::disk::{self, FileSystem, LocalFileSystem};
use crate::error::StartError;
use crate::follow::{self, Follower};
use crate::join::{self, Joined, Lessons};
use crate::{api, assemble, node};
use renewal::Renewal;

const PROGRAM: &str = "store";

const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 9_000);

/// Threads for blocking work that remain if all disks hang.
const SPARE_THREADS: usize = 8;

/// Runs the storage node until a signal stops it.
pub fn main() -> ExitCode {
    let args = match args::parse(std::env::args_os()) {
        Ok(Request::Run(args)) => *args,
        Ok(Request::Help(files)) => {
            return match files.generate(args::command(), &mut std::io::stdout()) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => program::fail_without_log(PROGRAM, &error),
            };
        }
        Err(error) => error.exit(),
    };
    let log = Log {
        level: args.log_level,
        format: args.log_format,
    };
    if let Err(error) = program::prepare(&log, &program::environment()) {
        return program::fail_without_log(PROGRAM, &error);
    }
    zephyrfs_runtime::files::keep_private();
    let threads = Threads {
        max_blocking: Some(SPARE_THREADS + disk::MAX_OPERATIONS * args.data.len()),
        ..Threads::default()
    };
    match program::block_on(threads, run(args)) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => program::fail(&error),
        Err(error) => program::fail(&StartError::Runtime(error)),
    }
}

async fn run(mut args: Args) -> Result<(), StartError> {
    let mut signals = StopSignals::listen().map_err(StartError::Runtime)?;
    let (listener, listening) = bind(&args)?;
    let (credentials, joined) = tokio::select! {
        identified = Box::pin(credentials::identify(&mut args)) => identified?,
        _ = signals.next() => return Ok(()),
    };
    let certificates = credentials::certificates(&credentials)?;
    let access = credentials::access(&args, &credentials)?;
    let address = OwnAddress::new(&args, listening, certificates.is_some(), joined.as_ref());
    if access == Access::Everybody {
        tracing::warn!(address = %listening, "Anyone who can reach this address can read and store chunks; use --cert-file, --key-file and --ca-file to change that");
    }

    let files: Arc<dyn FileSystem> = Arc::new(LocalFileSystem::default());
    let book = follow::address_book(&args, joined.as_ref()).await;
    let links = SharedLinks::new(follow::connect(book.in_use(), &credentials)?);
    let settings = settings::node(&args, address.url);
    let parts = assemble(settings, &files, links.clone(), Random::default(), access, true)?;

    let tasks = Tasks::default();
    // Uploads need confirmations while the node stops, so this task ignores the stop.
    tasks.spawn(parts.confirming);
    let lessons = Arc::new(Lessons::default());
    let follower = Follower::new(
        Arc::clone(&parts.node),
        links.clone(),
        credentials.clone(),
        certificates.clone(),
        book,
        Arc::clone(&lessons),
    );
    tasks.spawn(follower.run());
    if let Some(joined) = joined
        && let Some(certificates) = &certificates
    {
        tasks.spawn(joined.keep_renewed(certificates.clone(), links.clone(), lessons));
        tasks.spawn(join::follow_address(
            links.clone(),
            parts.profile.clone(),
            listening.port(),
            address.fallback,
        ));
    }
    let options = settings::server(certificates.clone());
    let app = api::complete_changes(parts.app, options.max_connections);
    let serving = http::serve(listener, app, options, tasks.stop_token());
    tracing::info!(address = %listening, "Storage node ready");
    zephyrfs_server::report_started();
    if let Some(certificates) = certificates {
        let renewal = Renewal {
            certificates,
            credentials,
            links,
            profile: parts.profile.clone(),
            has_joined: args.join.is_some(),
        };
        tasks.supervise("certificates", move || renewal.run());
    }

    let stopping = async {
        let ended = tokio::select! {
            biased;
            _ = signals.next() => Ok(()),
            error = parts.working => Err(error),
        };
        tracing::info!("Storage node stopping");
        tasks.stop();
        node::announce_stop(&parts.node).await;
        ended
    };
    let ((), ended) = tokio::join!(serving, stopping);
    ended
}

/// Returns the listener and its actual address.
fn bind(args: &Args) -> Result<(TcpListener, SocketAddr), StartError> {
    let address = args.listen.unwrap_or(DEFAULT_ADDRESS);
    let ip = args.listen.map(|address| address.ip());
    let listener = listen(ip, address.port()).map_err(|source| StartError::Listen { address, source })?;
    let listening = listener.local_addr().unwrap_or(address);
    Ok((listener, listening))
}

/// The address that the node registers.
struct OwnAddress {
    url: String,
    /// The URL with the host name, unless a flag chooses the address. A joined node then prefers the IP address that the coordinator sees.
    fallback: Option<String>,
}

impl OwnAddress {
    fn new(args: &Args, listening: SocketAddr, is_encrypted: bool, joined: Option<&Joined>) -> Self {
        let url = settings::own_url(args, listening, is_encrypted);
        if args.advertise.is_some() || !listening.ip().is_unspecified() {
            return Self { url, fallback: None };
        }
        let seen = joined.and_then(|joined| join::url_of(joined.seen_ip(), listening.port()));
        Self {
            url: seen.unwrap_or_else(|| url.clone()),
            fallback: Some(url),
        }
    }
}
