//! The shared port of a relay. There, nodes open their tunnels and call back, and clients ask for a node by its name.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus::Registry;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use zephyrfs_runtime::Throttle;
use zephyrfs_runtime::panics::isolate;
use zephyrfs_server::Listener;
use zephyrfs_tls::joined::{RelayCredentials, server_name};
use zephyrfs_tls::{Failures, KEEPALIVE_INTERVAL, to_pem, unverified};

use crate::client_hello::{ClientHello, TLS_HANDSHAKE};
use crate::limits::{Slot, Slots};
use crate::metrics::Metrics;
use crate::port::{NodePort, Tunnel};
use crate::protocol::{ALPN, CALLBACK, CallKey, Greeting, Hello, Message, TUNNEL, in_time, receive, send};

/// Connections of all clients together. With their buffers, they bound the memory.
const MAX_CLIENTS: usize = 4_096;
/// Connections that have not shown yet what they are.
const MAX_NEWCOMERS: usize = 1_024;
/// Each node costs a descriptor, and a request to a coordinator every five seconds.
const MAX_NODES: usize = 1_024;
/// Tunnels that one address may begin within ten seconds. Each costs a handshake, and a request to a coordinator.
const MAX_TUNNEL_ATTEMPTS: u32 = 50;
const MAX_CERTIFICATES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Decides which nodes may use the relay.
pub trait Admission: Send + Sync {
    /// Returns true if the credentials are valid now. The error says why that is unknown.
    fn check<'a>(&'a self, shown: &'a RelayCredentials) -> BoxFuture<'a, Result<bool, String>>;
}

/// Limits of a relay.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Maximum number of connections to one node.
    pub connections: usize,
    /// Maximum rate of one node in each direction, in bytes per second.
    pub rate: NonZeroU64,
}

/// A relay. It holds no secret, and nothing that must outlast it.
pub struct Relay {
    pub(crate) settings: Settings,
    pub(crate) metrics: Metrics,
    pub(crate) clients: Slots,
    /// Clients that wait for their node to call back.
    pub(crate) waiting: Mutex<HashMap<CallKey, oneshot::Sender<TcpStream>>>,
    admission: Box<dyn Admission>,
    /// By the server name of the node.
    ports: Mutex<HashMap<String, Arc<NodePort>>>,
    max_nodes: usize,
    instance: u64,
    newcomers: Slots,
    /// Further slots for the addresses of admitted nodes, so that strangers cannot keep them from calling back.
    reserved: Slots,
    tunnel_attempts: Failures,
    tls: TlsConnector,
    log_throttle: Throttle,
}

/// Reason why a node gets no tunnel. The node logs it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "the relay's cluster does not accept this node; its access was revoked, or it belongs to another cluster"
    )]
    NotAdmitted,
    #[error("the relay cannot reach a coordinator")]
    NoCoordinator,
    #[error("this `store` is too old for the relay; install a current release")]
    TooOld,
    #[error("the relay has too many nodes; ask the operator for another relay")]
    Full,
}

impl Relay {
    /// Creates a relay, and adds its metrics to a registry.
    ///
    /// # Errors
    /// If TLS or the metrics cannot be set up.
    pub fn new(
        settings: Settings,
        admission: Box<dyn Admission>,
        registry: &Registry,
    ) -> io::Result<Arc<Self>> {
        // The handshake proves that the node has the key. `admission` then judges the certificate.
        let mut tls = unverified().map_err(io::Error::other)?;
        tls.alpn_protocols = vec![ALPN.to_vec()];
        let metrics = Metrics::new(registry).map_err(io::Error::other)?;
        // A client takes two descriptors, and a gateway in this process needs some too.
        let descriptors = zephyrfs_runtime::files::descriptor_limit();
        Ok(Arc::new(Self {
            settings,
            metrics,
            clients: Slots::new(MAX_CLIENTS.min(descriptors / 4)),
            waiting: Mutex::default(),
            admission,
            ports: Mutex::default(),
            max_nodes: MAX_NODES.min(descriptors / 8),
            instance: rand::random(),
            newcomers: Slots::new(MAX_NEWCOMERS.min(descriptors / 8)),
            reserved: Slots::new(MAX_NEWCOMERS.min(descriptors / 8)),
            tunnel_attempts: Failures::at_most(MAX_TUNNEL_ATTEMPTS),
            tls: Arc::new(tls).into(),
            log_throttle: Throttle::new(LOG_INTERVAL),
        }))
    }

    /// Accepts the connections of nodes and clients for ever.
    pub async fn serve(self: Arc<Self>, listener: impl Into<Listener>) {
        let mut listener = listener.into();
        loop {
            let (stream, address) = self.accept(&mut listener).await;
            let is_known = self
                .ports
                .lock()
                .values()
                .any(|port| port.node_ip() == address.ip());
            let slots = if is_known { &self.reserved } else { &self.newcomers };
            let Some(slot) = slots.take(address.ip()) else {
                self.metrics.over_limit.inc();
                continue;
            };
            let relay = Arc::clone(&self);
            tokio::spawn(isolate(async move {
                if let Err(error) = Box::pin(relay.greet(stream, address, slot)).await {
                    tracing::debug!(%error, %address, "A connection to the relay has failed");
                }
            }));
        }
    }

    /// Returns the next connection, prepared to carry another one.
    async fn accept(&self, listener: &mut Listener) -> (TcpStream, SocketAddr) {
        let keepalive = TcpKeepalive::new()
            .with_time(KEEPALIVE_INTERVAL)
            .with_interval(KEEPALIVE_INTERVAL);
        loop {
            let accepted = listener.accept().await.and_then(|(stream, address)| {
                stream.set_nodelay(true)?;
                SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
                Ok((
                    stream,
                    SocketAddr::new(address.ip().to_canonical(), address.port()),
                ))
            });
            match accepted {
                Ok(accepted) => return accepted,
                Err(error) if self.log_throttle.allows(Instant::now()) => {
                    tracing::warn!(%error, "The relay cannot accept connections; retrying");
                }
                Err(_) => {}
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn greet(
        self: Arc<Self>,
        mut stream: TcpStream,
        address: SocketAddr,
        slot: Slot,
    ) -> io::Result<()> {
        let from = address.ip();
        let mut start = [0; TUNNEL.len()];
        in_time(stream.read_exact(&mut start)).await?;
        match start {
            CALLBACK => {
                let mut key = CallKey::default();
                in_time(stream.read_exact(&mut key)).await?;
                let client = self.waiting.lock().remove(&key);
                let paired = client.and_then(|client| client.send(stream).ok());
                paired.ok_or_else(|| io::Error::other("no client waits for it"))
            }
            TUNNEL if self.tunnel_attempts.are_too_many(from) => {
                self.metrics.over_limit.inc();
                Ok(())
            }
            TUNNEL => {
                self.tunnel_attempts.note(from);
                let stream = in_time(self.tls.connect(from.into(), stream)).await?;
                self.run_tunnel(stream, from, slot).await
            }
            [TLS_HANDSHAKE, ..] => {
                let hello = in_time(ClientHello::read(&start, &mut stream)).await?;
                let port = hello
                    .server_name
                    .and_then(|name| self.ports.lock().get(&name).cloned());
                let Some(port) = port else {
                    self.metrics.unknown_name.inc();
                    return Err(io::Error::other("the client names no node that uses this relay"));
                };
                port.start_client(&self, stream, address, hello.received);
                Ok(())
            }
            _ => Err(io::Error::other("it comes from neither a node nor a TLS client")),
        }
    }

    async fn run_tunnel(
        self: &Arc<Self>,
        mut stream: TlsStream<TcpStream>,
        from: IpAddr,
        slot: Slot,
    ) -> io::Result<()> {
        let (_, session) = stream.get_ref();
        if session.alpn_protocol() != Some(ALPN) {
            return Err(io::Error::other("the handshake is not that of a tunnel"));
        }
        let chain = session
            .peer_certificates()
            .unwrap_or_default()
            .iter()
            .take(MAX_CERTIFICATES);
        let certificates = chain.map(|der| to_pem(der)).collect();
        send(
            &mut stream,
            &Greeting {
                instance: self.instance,
            },
        )
        .await?;
        let Hello {
            node_id,
            pass,
            can_share_port,
            ..
        } = receive(&mut stream).await?;
        if !can_share_port {
            let reason = Refusal::TooOld.to_string();
            return send(&mut stream, &Message::Refusal { reason }).await;
        }
        let shown = RelayCredentials {
            node_id: node_id.clone(),
            certificates,
            pass,
        };

        let admitted = self.admit(&shown).await;
        let (tunnel, calls) = Tunnel::new(shown, from);
        let port = match admitted.and_then(|()| self.attach(tunnel)) {
            Ok(port) => port,
            Err(refusal) => {
                let reason = refusal.to_string();
                return send(&mut stream, &Message::Refusal { reason }).await;
            }
        };
        drop(slot);
        tracing::info!(node_id, %from, "A node uses the relay");
        self.metrics.nodes.inc();
        let reason = port.run_tunnel(stream, calls).await;
        self.metrics.nodes.dec();
        tracing::info!(node_id, %reason, "The tunnel of a node has ended");
        Ok(())
    }

    pub(crate) async fn admit(&self, shown: &RelayCredentials) -> Result<(), Refusal> {
        match self.admission.check(shown).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                self.metrics.not_admitted.inc();
                Err(Refusal::NotAdmitted)
            }
            Err(error) => {
                if self.log_throttle.allows(Instant::now()) {
                    tracing::warn!(
                        error,
                        "No coordinator checks nodes for the relay, so it admits no new ones; check --endpoint and --ca-file"
                    );
                }
                Err(Refusal::NoCoordinator)
            }
        }
    }

    /// Gives a tunnel the port of its node.
    fn attach(self: &Arc<Self>, tunnel: Tunnel) -> Result<Arc<NodePort>, Refusal> {
        let node_id = tunnel.shown.node_id.clone();
        let name = server_name(&node_id);
        let mut ports = self.ports.lock();
        if let Some(port) = ports.get(&name) {
            port.replace_tunnel(tunnel);
            return Ok(Arc::clone(port));
        }
        if ports.len() >= self.max_nodes {
            self.metrics.no_port.inc();
            if self.log_throttle.allows(Instant::now()) {
                tracing::warn!(node_id, "The relay has too many nodes; start another relay");
            }
            return Err(Refusal::Full);
        }
        let port = Arc::new(NodePort::new(tunnel, &self.settings));
        ports.insert(name, Arc::clone(&port));
        tokio::spawn(Arc::clone(&port).serve(Arc::clone(self)));
        Ok(port)
    }

    /// Forgets the port of a node if it meets a condition, which no new tunnel can change meanwhile.
    pub(crate) fn release_port_if(&self, node_id: &str, condition: impl FnOnce() -> bool) -> bool {
        let mut ports = self.ports.lock();
        if !condition() {
            return false;
        }
        ports.remove(&server_name(node_id));
        true
    }
}
