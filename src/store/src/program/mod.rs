//! The `store` program: the order in which a node starts and stops.

mod credentials;
mod renewal;
mod settings;

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use zephyrfs_agent::SharedLinks;
use zephyrfs_relay::{NodeIdentity, Tunnels};
use zephyrfs_runtime::Random;
use zephyrfs_server::logging::Log;
use zephyrfs_server::program::{self, Threads};
use zephyrfs_server::{StopSignals, Tasks, http, listen};

use crate::args::{self, Access, Args, Request};
use crate::control::{self, OwnerCommand};
use crate::disk::{self, FileSystem, LocalFileSystem};
use crate::error::StartError;
use crate::follow::{self, Follower};
use crate::join::{Copies, Joined, Lessons};
use crate::reach::{OwnAddress, Reacher};
use crate::setup::{self, JoinArgs, SetupError};
use crate::traffic::{Lan, Traffic};
use crate::{api, assemble, node};
use renewal::Renewal;

const PROGRAM: &str = "store";

const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 9_000);

/// Longest time for which a joined node looks for its addresses before it registers.
const FIRST_SURVEY_TIME: Duration = Duration::from_secs(6);

/// Interval between two looks at the network. A laptop moves between LANs.
const LAN_INTERVAL: Duration = Duration::from_secs(10);

/// Threads for blocking work that remain if all disks hang.
const SPARE_THREADS: usize = 8;

/// Runs the storage node until a signal stops it.
pub fn main() -> ExitCode {
    execute(std::env::args_os().collect())
}

fn execute(arguments: Vec<OsString>) -> ExitCode {
    let args = match args::parse(arguments) {
        Ok(Request::Run(args)) if args.join_only => {
            zephyrfs_runtime::files::keep_private();
            return run_setup(Box::pin(credentials::join_only(*args)));
        }
        Ok(Request::Run(args)) => *args,
        Ok(Request::Join(args)) => return join(&args),
        Ok(Request::Owner(command)) => return run_command(&command),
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

fn join(args: &JoinArgs) -> ExitCode {
    if !args.foreground {
        return run_setup(Box::pin(setup::install(args, &mut std::io::stdout())));
    }
    match setup::foreground_arguments(args) {
        Ok(arguments) => execute(arguments),
        Err(error) => fail_setup(&error),
    }
}

fn run_setup(work: impl Future<Output = Result<(), SetupError>>) -> ExitCode {
    match program::block_on(Threads::default(), work) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => fail_setup(&error),
        Err(error) => program::fail_without_log(PROGRAM, &StartError::Runtime(error)),
    }
}

fn fail_setup(error: &SetupError) -> ExitCode {
    program::fail_without_log(PROGRAM, error);
    error.code().into()
}

fn run_command(command: &OwnerCommand) -> ExitCode {
    match program::block_on(Threads::default(), command.run(&mut std::io::stdout())) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => program::fail_without_log(PROGRAM, &error),
        Err(error) => program::fail_without_log(PROGRAM, &StartError::Runtime(error)),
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
    let address = OwnAddress {
        url: settings::own_url(&args, listening, certificates.is_some()),
        is_advertised: args.advertise.is_some(),
        listening,
    };
    if access == Access::Everybody {
        tracing::warn!(address = %listening, "Callers at this address can read and store chunks without credentials; use --cert-file, --key-file and --ca-file to change that");
    }

    let files: Arc<dyn FileSystem> = Arc::new(LocalFileSystem::default());
    let book = follow::address_book(&args, joined.as_ref()).await;
    let links = SharedLinks::new(follow::connect(book.in_use(), &credentials)?);
    let settings = settings::node(&args, address.first_guess(joined.as_ref().map(Joined::seen_ip)));
    let parts = assemble(settings, &files, links.clone(), Random::default(), access, true)?;

    let tasks = Tasks::default();
    // Uploads need confirmations while the node stops, so this task ignores the stop.
    tasks.spawn(parts.confirming);
    let (reach, shown_reach) = watch::channel(None);
    tasks.spawn(control::serve(
        Arc::clone(&parts.node),
        args.page_port,
        args.state_dir.clone(),
        shown_reach,
        tasks.stop_token(),
    ));
    if let Some(dns_ttl) = args.dns_ttl {
        tasks.spawn(parts.readiness.require_address(address.url.clone(), dns_ttl));
    }
    // Behind a proxy, all clients have its address.
    if !args
        .advertise
        .as_ref()
        .is_some_and(|address| address.contains("://"))
    {
        tasks.spawn(follow_lan(Arc::clone(parts.node.traffic())));
    }
    let lessons = Arc::new(Lessons::default());
    let follower = Follower::new(
        Arc::clone(&parts.node),
        links.clone(),
        credentials.clone(),
        certificates.clone(),
        book,
        Arc::clone(&lessons),
        args.state_dir.clone(),
    );
    tasks.spawn(follower.run());
    let (relayed_clients, relayed) = mpsc::channel(1);
    let mut first_survey = None;
    if let Some(joined) = joined
        && let Some(certificates) = &certificates
    {
        let identity = NodeIdentity {
            id: joined.id().to_owned(),
            token: credentials.token.clone(),
            certificates: certificates.clone(),
        };
        let reacher = Reacher::new(
            Arc::clone(&parts.node),
            address,
            parts.profile.clone(),
            links.clone(),
            credentials.clone(),
            Tunnels::new(identity, relayed_clients),
            reach,
        );
        let (surveying, surveyed) = oneshot::channel();
        first_survey = Some(surveyed);
        let copies = Copies::new(Arc::clone(&parts.node), &args);
        tasks.spawn(joined.keep_renewed(certificates.clone(), links.clone(), lessons, copies));
        tasks.spawn(reacher.run(surveying));
    }
    let options = settings::server(certificates.clone());
    let mut app = api::complete_changes(parts.app, options.max_connections);
    if access == Access::Everybody {
        app = api::refuse_outsiders(app, Arc::clone(&parts.node), args.access.is_some());
    }
    let serving = http::serve_with_relays(listener.into(), relayed, app, options, tasks.stop_token());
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

    let working = async {
        if let Some(surveyed) = first_survey {
            // Otherwise the node registers its first guess, and corrects that later.
            let _has_ended = timeout(FIRST_SURVEY_TIME, surveyed).await;
        }
        parts.working.await
    };
    let stopping = async {
        let ended = tokio::select! {
            biased;
            _ = signals.next() => Ok(()),
            error = working => Err(error),
        };
        tracing::info!("Storage node stopping");
        tasks.stop();
        node::announce_stop(&parts.node).await;
        ended
    };
    let ((), ended) = tokio::join!(serving, stopping);
    node::close_account(&parts.node).await;
    ended
}

async fn follow_lan(traffic: Arc<Traffic>) {
    loop {
        traffic.set_lan(Lan::current());
        sleep(LAN_INTERVAL).await;
    }
}

/// Returns the listener and its actual address.
fn bind(args: &Args) -> Result<(TcpListener, SocketAddr), StartError> {
    let mut chosen = args.listen;
    if chosen.is_none() && settings::is_for_this_machine(args) {
        tracing::warn!(
            "Only this machine can connect, because the coordinators are on loopback; to serve other machines, set --listen or --advertise"
        );
        chosen = Some(SocketAddr::new(
            Ipv4Addr::LOCALHOST.into(),
            DEFAULT_ADDRESS.port(),
        ));
    }
    let address = chosen.unwrap_or(DEFAULT_ADDRESS);
    let ip = chosen.map(|address| address.ip());
    let listener = listen(ip, address.port()).map_err(|source| StartError::Listen { address, source })?;
    let listening = listener.local_addr().unwrap_or(address);
    Ok((listener, listening))
}
