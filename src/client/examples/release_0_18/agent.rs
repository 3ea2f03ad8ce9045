//! A storage node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, RwLockReadGuard};
use tokio::time::Instant;
use tonic::transport::Uri;
use tonic::{Request, Response, Status};
use zephyrfs_client::agent::{
    Agent, Confirmations, Coordinators, GrpcClient, Heartbeat, Links, LinksError, Node, Process, SeenState,
    SharedLinks, Storage, Unconfirmed, send_inventories, until_accepted,
};
use zephyrfs_client::{ClientError, Credentials, NodeClient, NodeError, TlsError, Transport};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::task::{Source, Task};
use zephyrfs_runtime::Random;

use crate::{has_type, returns};

/// Overrides every default. The program for release 0.17 overrides none.
struct Empty {
    links: SharedLinks,
    process: Process,
}

impl Node for Empty {
    type Session = u64;

    const EARLY_HEARTBEAT: Option<Duration> = None;
    const MAX_TASKS: usize = 1;

    async fn register(&self, _: &mut u64) -> bool {
        true
    }

    async fn while_registered(&self) {}

    async fn heartbeat(&self, _: &u64) -> Heartbeat {
        Heartbeat::Failed
    }

    fn rest(&self, _: Instant) -> Duration {
        Duration::ZERO
    }

    async fn execute(&self, _: &Task, _: Instant) -> bool {
        true
    }

    fn unreadable(&self, _: &str, _: &serde_json::Error) {}
}

impl Storage for Empty {
    fn id(&self) -> String {
        String::new()
    }

    fn links(&self) -> Arc<Links> {
        self.links.get()
    }

    async fn scan(&self, _: u8) -> Option<Vec<wire::HeldChunk>> {
        None
    }

    fn on_wrong_size(&self, _: &str) {}

    fn on_listed(&self) {}

    fn process(&self) -> Option<&Process> {
        Some(&self.process)
    }
}

fn run(node: Empty, storage: &Arc<Empty>, demand: &Notify, random: &Random) {
    let agent: Agent<Empty> = Agent::new(node);
    returns::<()>(agent.run(0));
    returns::<()>(send_inventories(storage, demand, random));
}

fn links(
    urls: &[Uri],
    credentials: &Credentials,
    transport: Arc<dyn Transport>,
    source: &Source,
) -> Result<SharedLinks, LinksError> {
    let links = Links::new("old", urls, credentials)?;
    returns::<Result<NodeClient, NodeError>>(links.reader("c", source));
    let shared = SharedLinks::new(links);
    shared.replace(Links::over(urls, transport)?);
    Ok(shared)
}

fn links_of(coordinators: Coordinators, nodes: NodeClient) -> Links {
    Links { coordinators, nodes }
}

fn call(coordinators: &Coordinators) {
    let send = |mut client: GrpcClient, request| async move { client.register_node(request).await };
    let attempt = || coordinators.call(wire::RegisterNodeRequest::default(), send);
    returns::<Result<wire::RegisterNodeResponse, Status>>(attempt());
    returns::<wire::RegisterNodeResponse>(until_accepted(attempt));
}

fn confirm(links: SharedLinks, process: Arc<Process>) {
    let (_, sending) = Confirmations::new(String::new, links.clone());
    returns::<()>(sending);
    let (confirmations, sending) = Confirmations::of_process(String::new, links, Some(process));
    returns::<()>(sending);
    returns::<Result<(), Unconfirmed>>(confirmations.confirm(wire::HeldChunk::default()));
    returns::<Result<(), Unconfirmed>>(confirmations.removed(String::new()));
    returns::<Result<(), Unconfirmed>>(confirmations.verified(wire::Verification::default()));
}

fn process<M>(request: Request<M>, response: &Response<M>) -> Request<M> {
    let process = Process::new(1_u64);
    process.recall(SeenState {
        time: 1_u64,
        index: 1_u64,
    });
    let _: Option<SeenState> = process.seen();
    process.registered(response);
    process.observe(response);
    returns::<RwLockReadGuard<'_, ()>>(process.permit_deletion());
    process.sign(request)
}

const fn incarnation(process: &Process) -> u64 {
    process.incarnation()
}

fn from_errors(tls: TlsError, client: ClientError) -> [LinksError; 2] {
    [tls.into(), client.into()]
}

fn heartbeat(value: &Heartbeat) {
    match value {
        Heartbeat::Accepted(field) => has_type::<Vec<String>>(field),
        Heartbeat::Failed => {}
        Heartbeat::MustRegister => {}
    }
}

fn unconfirmed(value: &Unconfirmed) {
    match value {
        Unconfirmed::Rejected => {}
        Unconfirmed::Unavailable(field) => has_type::<String>(field),
    }
}

fn links_error(value: &LinksError) {
    match value {
        LinksError::Tls(field) => has_type::<TlsError>(field),
        LinksError::Client(field) => has_type::<ClientError>(field),
        LinksError::NoCoordinator => {}
    }
}
