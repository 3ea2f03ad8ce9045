//! A TCP load balancer that behaves like a Kubernetes Service: new connections go to the ready members in turn, and
//! open connections are left alone.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::rest::Rest;

const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The readiness probe of a server.
#[derive(Debug, Clone)]
pub(crate) struct Probe {
    pub(crate) address: SocketAddr,
    pub(crate) path: String,
    /// A balancer keeps using the server until the probe has failed for this long.
    pub(crate) grace: Duration,
}

impl Probe {
    /// Returns a client for [`Self::passes`].
    pub(crate) fn client(&self) -> Rest {
        Rest::new(format!("http://{}", self.address), PROBE_TIMEOUT)
    }

    pub(crate) async fn passes(&self, client: &Rest) -> bool {
        let response = client.send("GET", &self.path, None).await;
        response.is_ok_and(|response| response.status == 200)
    }
}

/// A balancer with one or more ports. Dropping it closes its ports and connections.
pub(crate) struct Balancer {
    addresses: Vec<SocketAddr>,
    state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct State {
    members: BTreeMap<String, Member>,
    /// The member that gets all new connections.
    pinned: Option<String>,
    /// The connections by member. They outlast the membership.
    connections: BTreeMap<String, JoinSet<()>>,
}

struct Member {
    /// One address for each port of the balancer.
    targets: Vec<SocketAddr>,
    is_ready: Arc<Mutex<bool>>,
    _prober: JoinSet<()>,
}

impl Balancer {
    /// Starts a balancer without members.
    ///
    /// # Panics
    /// If it cannot listen at an address.
    #[allow(clippy::panic, reason = "a test without its balancer fails")]
    pub(crate) async fn start(listen: &[SocketAddr]) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let mut addresses = Vec::new();
        let mut tasks = JoinSet::new();
        for (port_index, address) in listen.iter().enumerate() {
            let bound = TcpListener::bind(address).await;
            let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
            let (address, listener) =
                bound.unwrap_or_else(|error| panic!("the balancer cannot listen at {address}: {error}"));
            addresses.push(address);
            tasks.spawn(accept(listener, port_index, Arc::clone(&state)));
        }
        Self {
            addresses,
            state,
            _tasks: tasks,
        }
    }

    /// Returns the addresses at which it listens.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Adds or replaces a member, which has one target for each port. It gets connections once its probe passes.
    pub(crate) fn add(&self, name: &str, targets: Vec<SocketAddr>, probe: Probe) {
        let is_ready = Arc::new(Mutex::new(false));
        let mut prober = JoinSet::new();
        prober.spawn(follow(probe, Arc::clone(&is_ready)));
        let member = Member {
            targets,
            is_ready,
            _prober: prober,
        };
        self.state.lock().members.insert(name.to_owned(), member);
    }

    /// Sends no more new connections to a member.
    pub(crate) fn remove(&self, name: &str) {
        self.state.lock().members.remove(name);
    }

    /// Returns the names of the members that get new connections.
    pub(crate) fn ready_members(&self) -> Vec<String> {
        let state = self.state.lock();
        let ready = state.members.iter().filter(|(_, member)| *member.is_ready.lock());
        ready.map(|(name, _)| name.clone()).collect()
    }

    /// Closes the connections of all other members, and sends all new ones to this member until [`Self::unpin`].
    pub(crate) fn pin(&self, name: &str) {
        let mut state = self.state.lock();
        state.pinned = Some(name.to_owned());
        state.connections.retain(|member, _| member == name);
    }

    pub(crate) fn unpin(&self) {
        self.state.lock().pinned = None;
    }
}

impl State {
    /// Passes a connection on to the member whose turn it is. Closes it if no member is ready.
    fn assign(&mut self, client: TcpStream, port_index: usize, turn: usize) {
        let is_eligible = |(name, member): &(&String, &Member)| match &self.pinned {
            Some(pinned) => pinned == *name,
            None => *member.is_ready.lock(),
        };
        let eligible: Vec<_> = self.members.iter().filter(is_eligible).collect();
        if eligible.is_empty() {
            return;
        }
        let (name, member) = eligible[turn % eligible.len()];
        let connections = self.connections.entry(name.clone()).or_default();
        // Frees the tasks of closed connections.
        while connections.try_join_next().is_some() {}
        let target = member.targets[port_index];
        connections.spawn(async move {
            // A failure closes both sides, which is how the client and the member learn of it.
            let _ = forward(client, target).await;
        });
    }
}

#[allow(clippy::panic, reason = "a test without its balancer fails")]
async fn accept(listener: TcpListener, port_index: usize, state: Arc<Mutex<State>>) {
    for turn in 0.. {
        let accepted = listener.accept().await;
        let (client, _) = accepted.unwrap_or_else(|error| panic!("the balancer cannot accept: {error}"));
        state.lock().assign(client, port_index, turn);
    }
}

async fn forward(mut client: TcpStream, target: SocketAddr) -> std::io::Result<()> {
    let mut member = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    member.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut member).await.map(drop)
}

async fn follow(probe: Probe, is_ready: Arc<Mutex<bool>>) {
    let client = probe.client();
    let mut last_passed = Instant::now();
    loop {
        if probe.passes(&client).await {
            last_passed = Instant::now();
            *is_ready.lock() = true;
        } else if last_passed.elapsed() > probe.grace {
            *is_ready.lock() = false;
        }
        sleep(PROBE_INTERVAL).await;
    }
}
