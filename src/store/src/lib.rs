//! Storage node of ZephyrFS. It keeps chunks as files, serves them over HTTP, and does what the coordinator asks for.
//!
//! `disk` stores chunks durably and checks them, `node` knows what a storage node has to do, and `api` serves clients and other
//! nodes. `follow` keeps up with the replicas, and keeps their backups. `reach` finds the addresses of a joined node.
//! `traffic` enforces the limits of the node's owner, and `control` has the owner's page and commands. `program` starts and stops them,
//! and `setup` installs the service.
//!
//! Internal: any release may change this crate.

mod api;
mod args;
mod chunk_id;
mod control;
mod copy_name;
mod disk;
mod disks;
mod error;
mod follow;
mod join;
mod limits;
mod metrics;
mod node;
mod program;
mod reach;
mod readiness;
mod setup;
#[cfg(test)]
mod tests;
mod traffic;

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Uri;
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use tokio::sync::watch;
use zephyrfs_agent::{Links, SharedLinks};
use zephyrfs_api_client::Transport;
use zephyrfs_proto::capability;
use zephyrfs_proto::coordinator::connectivity::Check;
use zephyrfs_runtime::Random;

use api::Gate;
use args::Access;
pub use disk::{FileSystem, Lock, OpenFile, Space};
use disks::Disks;
pub use error::Error;
use error::StartError;
pub use limits::Limits;
use metrics::Metrics;
use node::{Node, Profile, Registration, account, keep_up, take_part};
pub use program::main;
use readiness::Readiness;

const USER_AGENT: &str = concat!("store/", env!("CARGO_PKG_VERSION"));

/// Settings of a node. They correspond to the flags of `store`.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Id of the node. The default is a random one, which its disks keep.
    pub id: Option<String>,
    /// Data directories, one for each disk.
    pub data: Vec<PathBuf>,
    /// Limit for the size of all chunks, in bytes.
    pub max_size: Option<u64>,
    /// URLs for clients and other nodes, the most widely reachable one first.
    pub addresses: Vec<String>,
    /// Capabilities, with the failure domains.
    pub capabilities: HashMap<String, String>,
    /// Maximum interval between heartbeats.
    pub heartbeat: Option<Duration>,
    /// Period in which all chunks are read once.
    pub scrub: Duration,
    /// Time after which a disk that does not answer has failed.
    pub disk_timeout: Duration,
    /// The limits of its owner.
    pub limits: Limits,
}

/// A node within this process. Dropping its routes and its work kills it.
pub struct Embedded {
    /// Its HTTP API.
    pub routes: Router,
    /// Its background work, which ends only if the node cannot continue.
    pub work: BoxFuture<'static, Error>,
    /// Sets the results of the checks of its addresses.
    pub checks: AddressChecks,
    /// Shows the state of its month's traffic.
    pub traffic: TrafficGauge,
}

/// The month's traffic of a running node, which the coordinator learns only later.
pub struct TrafficGauge(Arc<traffic::Traffic>);

impl TrafficGauge {
    /// Returns true if the node sends no chunks until the month ends.
    pub fn is_exhausted(&self) -> bool {
        self.0.allowance() == traffic::Allowance::Exhausted
    }
}

/// The checks of a running node's addresses, which need real TLS otherwise.
pub struct AddressChecks(watch::Sender<Profile>);

impl AddressChecks {
    /// Sets the check of each address, and the address that the coordinator sees. The node reports a change.
    pub fn set(&self, checks: Vec<Check>, public_ip: IpAddr) {
        self.0.send_modify(|profile| {
            profile.checks = checks;
            profile.public_ip = Some(public_ip);
        });
    }
}

/// Creates a node that runs within this process, open to everybody, and reports no CPU or memory usage.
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
) -> Result<Embedded, Error> {
    let links = SharedLinks::new(Links::over(coordinators, transport).map_err(StartError::Links)?);
    let keeps_backups = settings.capabilities.contains_key(capability::FOLLOWS_CHANGES);
    let NodeParts {
        node,
        app,
        working,
        confirming,
        profile,
        ..
    } = assemble(settings, &files, links, random, Access::Everybody, false)?;
    let backups =
        OptionFuture::from(keeps_backups.then(|| Box::pin(follow::keep_only_backups(Arc::clone(&node)))));
    let working = beside(async { working.await.into() }, backups.map(drop));
    Ok(Embedded {
        routes: app,
        work: Box::pin(beside(working, confirming)),
        checks: AddressChecks(profile),
        traffic: TrafficGauge(Arc::clone(node.traffic())),
    })
}

/// Runs `background` until `work` ends.
async fn beside<T>(work: impl Future<Output = T>, background: impl Future<Output = ()>) -> T {
    tokio::select! {
        biased;
        ended = work => ended,
        never = async { background.await; std::future::pending().await } => never,
    }
}

/// A node that is ready to run.
struct NodeParts {
    node: Arc<Node>,
    /// Changes the address and the capabilities that the node registers.
    profile: watch::Sender<Profile>,
    readiness: Arc<Readiness>,
    /// The HTTP API.
    app: Router,
    /// The background work. It ends only if the node cannot continue.
    working: BoxFuture<'static, StartError>,
    /// The job that confirms chunks.
    confirming: BoxFuture<'static, ()>,
}

fn assemble(
    settings: Settings,
    files: &Arc<dyn FileSystem>,
    links: SharedLinks,
    random: Random,
    access: Access,
    is_real_machine: bool,
) -> Result<NodeParts, StartError> {
    let disks = Disks::open(
        files,
        &settings.data,
        settings.id.as_deref(),
        settings.max_size,
        settings.disk_timeout,
        random,
    )?;
    let (node, confirming) = Node::new(disks, links, Metrics::new()?, settings.limits);
    let mut capabilities = settings.capabilities;
    capabilities.extend(settings.limits.capabilities());
    let (changes, profile) = watch::channel(Profile {
        addresses: settings.addresses,
        capabilities,
        ..Profile::default()
    });
    let registration = Registration {
        profile,
        heartbeat: settings.heartbeat,
        reports_load: is_real_machine,
    };
    let readiness = Arc::new(Readiness::new(Arc::clone(&node), rand::random()));
    let app = api::router(
        Arc::clone(&node),
        Gate::new(access, Arc::clone(&node)),
        Arc::clone(&readiness),
    );
    let app = traffic::limit_requests(app, Arc::clone(&node));
    let assembled = Arc::clone(&node);
    let working = async move {
        let upkeep = beside(
            Box::pin(keep_up(&node, settings.scrub)),
            Box::pin(account(&node, is_real_machine)),
        );
        let Err(error) = beside(Box::pin(take_part(Arc::clone(&node), registration)), upkeep).await;
        error.into()
    };
    Ok(NodeParts {
        node: assembled,
        profile: changes,
        readiness,
        app,
        working: Box::pin(working),
        confirming: Box::pin(confirming),
    })
}
