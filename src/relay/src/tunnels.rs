//! The side of a node: keeps tunnels to relays, and calls back for each client.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::task::AbortOnDropHandle;
use zephyrfs_runtime::Throttle;
use zephyrfs_tls::joined::server_name;
use zephyrfs_tls::{Certificates, Connector, Port, Token};

use crate::protocol::{
    ALPN, CALLBACK, CallKey, Greeting, Hello, Message, TUNNEL, in_time, keep_pinging, receive, send,
};

/// With two, clients need not wait for the node when a relay fails.
const MAX_TUNNELS: usize = 2;
/// A relay must not be able to use up the node's memory or descriptors.
const MAX_CALLBACKS: usize = 256;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(10);
const LOG_INTERVAL: Duration = Duration::from_mins(10);

/// The credentials of a joined node.
#[derive(Clone)]
pub struct NodeIdentity {
    /// Its id.
    pub id: String,
    /// Its token. Relays get only a pass that is derived from it.
    pub token: Option<Token>,
    /// The certificates that it serves.
    pub certificates: Certificates,
}

/// The tunnels of a node. Dropping this closes them.
pub struct Tunnels {
    shared: Arc<Shared>,
    keepers: BTreeMap<String, AbortOnDropHandle<()>>,
}

struct Shared {
    identity: NodeIdentity,
    clients: mpsc::Sender<(TcpStream, SocketAddr)>,
    /// By relay: the node's port, or why it has none. Relays that were not tried yet are absent.
    states: watch::Sender<BTreeMap<String, Result<u16, String>>>,
    /// Changes when the open tunnels must be replaced.
    renewals: watch::Sender<()>,
    turns: Semaphore,
    /// The process behind each relay that has a tunnel.
    instances: Mutex<BTreeMap<String, u64>>,
    callbacks: Arc<Semaphore>,
}

impl Tunnels {
    /// Starts without tunnels. The connections of clients go to `clients`, each with the address of its client.
    pub fn new(identity: NodeIdentity, clients: mpsc::Sender<(TcpStream, SocketAddr)>) -> Self {
        let shared = Shared {
            identity,
            clients,
            states: watch::Sender::default(),
            renewals: watch::Sender::default(),
            instances: Mutex::default(),
            turns: Semaphore::new(MAX_TUNNELS),
            callbacks: Arc::new(Semaphore::new(MAX_CALLBACKS)),
        };
        Self {
            shared: Arc::new(shared),
            keepers: BTreeMap::new(),
        }
    }

    /// Keeps tunnels to two of these relays (`host:port`), and to no others.
    pub fn use_relays(&mut self, mut relays: Vec<String>) {
        self.keepers.retain(|relay, _| relays.contains(relay));
        self.shared
            .instances
            .lock()
            .retain(|relay, _| relays.contains(relay));
        // Spreads the nodes over the relays.
        relays.sort_by_key(|relay| {
            *blake3::hash(format!("{relay} {}", self.shared.identity.id).as_bytes()).as_bytes()
        });
        relays.retain(|relay| !self.keepers.contains_key(relay));
        for relay in relays {
            self.shared
                .states
                .send_if_modified(|states| states.remove(&relay).is_some());
            let keeper = tokio::spawn(Box::pin(Arc::clone(&self.shared).keep(relay.clone())));
            self.keepers.insert(relay, AbortOnDropHandle::new(keeper));
        }
    }

    /// Returns the TLS server name by which relays find the node.
    pub fn server_name(&self) -> String {
        server_name(&self.shared.identity.id)
    }

    /// Replaces the open tunnels, because the node has another address.
    pub fn renew(&self) {
        self.shared.renewals.send_replace(());
    }

    /// Returns for each relay that was tried the node's port there, or why it has none.
    pub fn states(&self) -> BTreeMap<String, Result<u16, String>> {
        let mut states = self.shared.states.borrow().clone();
        states.retain(|relay, _| self.keepers.contains_key(relay));
        states
    }

    /// Waits until a condition about [`Self::states`] holds.
    pub async fn until(&self, condition: impl Fn(&Self) -> bool) {
        let mut changes = self.shared.states.subscribe();
        while !condition(self) && changes.changed().await.is_ok() {}
    }

    /// Returns true if the node has enough tunnels, or has tried all relays.
    pub fn are_settled(&self) -> bool {
        let states = self.states();
        states.len() == self.keepers.len() || states.values().flatten().count() >= MAX_TUNNELS
    }
}

impl Shared {
    async fn keep(self: Arc<Self>, relay: String) {
        let mut port = None;
        let mut pause = MIN_PAUSE;
        let log_throttle = Throttle::new(LOG_INTERVAL);
        loop {
            let turn = self.turns.acquire().await;
            // The port stays registered while a tunnel is replaced at the first attempt.
            let error = loop {
                let began = Instant::now();
                let chain = self.identity.certificates.chain();
                let (stream, number) = match self.open(&relay, port, &chain).await {
                    Ok(opened) => opened,
                    Err(error) => break error,
                };
                port = Some(number);
                pause = MIN_PAUSE;
                self.set_state(&relay, Ok(number));
                let Err(reason) = self.answer_calls(stream, &chain).await;
                tracing::debug!(relay, %reason, "A tunnel has ended");
                if reason.kind() == io::ErrorKind::TimedOut {
                    break reason;
                }
                sleep(MIN_PAUSE.saturating_sub(began.elapsed())).await;
            };
            drop(turn);
            self.instances.lock().remove(&relay);
            // Many clusters have no relay, so a failure is news only at one that has worked.
            if port.is_some() && log_throttle.allows(Instant::now()) {
                tracing::warn!(relay, %error, "Cannot use a relay; trying again");
            }
            self.set_state(&relay, Err(error.to_string()));
            sleep(pause).await;
            pause = MAX_PAUSE.min(pause * 2);
        }
    }

    /// Two tunnels to one relay would keep replacing each other.
    fn claim(&self, relay: &str, greeting: &Greeting) -> io::Result<()> {
        let mut instances = self.instances.lock();
        instances.remove(relay);
        if let Some((other, _)) = instances.iter().find(|(_, known)| **known == greeting.instance) {
            return Err(io::Error::other(format!("it is the same relay as {other}")));
        }
        instances.insert(relay.to_owned(), greeting.instance);
        Ok(())
    }

    fn set_state(&self, relay: &str, state: Result<u16, String>) {
        self.states
            .send_modify(|states| drop(states.insert(relay.to_owned(), state)));
    }

    /// Returns a tunnel, and the node's port at the relay.
    async fn open(
        &self,
        relay: &str,
        port: Option<u16>,
        chain: &[Vec<u8>],
    ) -> io::Result<(TlsStream<TcpStream>, u16)> {
        let NodeIdentity {
            id,
            token,
            certificates,
        } = &self.identity;
        let pass = token
            .as_ref()
            .zip(chain.first())
            .and_then(|(token, own)| token.relay_pass(own));
        let (Some(pass), Some(mut config)) = (pass, certificates.server(Port::Http)) else {
            return Err(io::Error::other("this node has not joined with an invitation"));
        };
        Arc::make_mut(&mut config).alpn_protocols = vec![ALPN.to_vec()];

        let mut stream = connect(relay).await?;
        stream.write_all(&TUNNEL).await?;
        let mut stream = in_time(TlsAcceptor::from(config).accept(stream)).await?;
        self.claim(relay, &receive(&mut stream).await?)?;
        send(
            &mut stream,
            &Hello {
                node_id: id.clone(),
                pass,
                port,
                can_share_port: true,
            },
        )
        .await?;
        match receive(&mut stream).await? {
            Message::Welcome { port } => {
                // A load balancer may publish the shared port under another number than the relay knows.
                let shared = stream.get_ref().0.peer_addr()?.port();
                Ok((stream, port.unwrap_or(shared)))
            }
            Message::Refusal { reason } => Err(io::Error::other(reason)),
            Message::Call { .. } | Message::Ping => Err(io::Error::other("the relay has named no port")),
        }
    }

    /// Runs a tunnel that was opened with these certificates.
    async fn answer_calls(
        self: &Arc<Self>,
        stream: TlsStream<TcpStream>,
        chain: &[Vec<u8>],
    ) -> io::Result<Infallible> {
        // The relay's name may have several addresses.
        let relay = stream.get_ref().0.peer_addr()?;
        let mut renewals = self.renewals.subscribe();
        let (mut reader, mut writer) = tokio::io::split(stream);
        let answering = async {
            // The relay would end the tunnel when the old certificate expires.
            while self.identity.certificates.chain() == chain {
                if let Message::Call { key, client } = receive(&mut reader).await? {
                    self.call_back(relay, key, client);
                }
            }
            Err(io::Error::other("the node has a new certificate"))
        };
        tokio::select! {
            ended = answering => ended,
            ended = keep_pinging(&mut writer) => ended,
            _ = renewals.changed() => Err(io::Error::other("the node has a new address")),
        }
    }

    fn call_back(&self, relay: SocketAddr, key: CallKey, client: SocketAddr) {
        let Ok(permit) = Arc::clone(&self.callbacks).try_acquire_owned() else {
            tracing::debug!(%relay, %client, "Too many clients wait at relays");
            return;
        };
        let clients = self.clients.clone();
        tokio::spawn(async move {
            let calling = async {
                let mut stream = connect(&relay.to_string()).await?;
                stream.write_all(&[&CALLBACK[..], &key].concat()).await?;
                clients.send((stream, client)).await.map_err(io::Error::other)
            };
            if let Err(error) = in_time(calling).await {
                tracing::debug!(%error, %relay, %client, "Cannot take a client from a relay");
            }
            drop(permit);
        });
    }
}

async fn connect(relay: &str) -> io::Result<TcpStream> {
    Connector::plain()
        .with_timeout(CONNECT_TIMEOUT)
        .open_tcp(relay)
        .await
}
