//! The place of one node at a relay, and the connections of its clients.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::WriteHalf;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use zephyrfs_runtime::panics::isolate;
use zephyrfs_tls::Failures;
use zephyrfs_tls::joined::RelayCredentials;

use crate::limits::{Rate, Slots};
use crate::protocol::{CallKey, Message, PING_INTERVAL, TIMEOUT, in_time, receive, send};
use crate::server::{Refusal, Relay, Settings};

/// Time between two questions whether the node is still admitted.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Connections that one address may open to a node within ten seconds. Each costs the node a handshake.
const MAX_NEW_CONNECTIONS: u32 = 1_000;
/// A side that stops reading must not keep its slot.
const WRITE_TIMEOUT: Duration = Duration::from_secs(120);
const QUEUED_CALLS: usize = 64;
const BUFFER_BYTES: usize = 16 << 10;

/// The newest tunnel of a node.
pub(crate) struct Tunnel {
    pub(crate) shown: RelayCredentials,
    from: IpAddr,
    /// Closed once the tunnel has ended.
    calls: mpsc::Sender<Message>,
}

impl Tunnel {
    pub(crate) fn new(shown: RelayCredentials, from: IpAddr) -> (Self, mpsc::Receiver<Message>) {
        let (calls, receiver) = mpsc::channel(QUEUED_CALLS);
        (Self { shown, from, calls }, receiver)
    }
}

/// It outlasts a tunnel, so transfers continue while the node renews its certificate or changes to a direct address.
pub(crate) struct NodePort {
    tunnel: Mutex<Tunnel>,
    /// Ends the port with all that uses it.
    closed: CancellationToken,
    /// Ends the current connections.
    connections: Mutex<CancellationToken>,
    slots: Slots,
    new_connections: Failures,
    to_node: Rate,
    from_node: Rate,
}

impl NodePort {
    pub(crate) fn new(tunnel: Tunnel, settings: &Settings) -> Self {
        let closed = CancellationToken::new();
        Self {
            tunnel: Mutex::new(tunnel),
            connections: Mutex::new(closed.child_token()),
            closed,
            slots: Slots::new(settings.connections),
            new_connections: Failures::at_most(MAX_NEW_CONNECTIONS),
            to_node: Rate::new(settings.rate),
            from_node: Rate::new(settings.rate),
        }
    }

    pub(crate) fn node_ip(&self) -> IpAddr {
        self.tunnel.lock().from
    }

    pub(crate) fn replace_tunnel(&self, new: Tunnel) {
        let mut tunnel = self.tunnel.lock();
        if tunnel.from != new.from || tunnel.shown.pass != new.shown.pass {
            self.end_connections();
        }
        *tunnel = new;
    }

    /// Clients cannot tell that the other half of their connection is dead.
    fn end_connections(&self) {
        std::mem::replace(&mut *self.connections.lock(), self.closed.child_token()).cancel();
    }

    /// Tells the node about its clients. Returns the reason why the tunnel has ended.
    pub(crate) async fn run_tunnel(
        &self,
        stream: impl AsyncRead + AsyncWrite,
        mut calls: mpsc::Receiver<Message>,
    ) -> io::Error {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let listening = async {
            loop {
                receive::<Message>(&mut reader).await?;
                // A node must not keep the relay busy with pings.
                sleep(PING_INTERVAL / 100).await;
            }
        };
        let telling = async {
            send(&mut writer, &Message::Welcome { port: None }).await?;
            while let Some(message) = timeout(PING_INTERVAL, calls.recv())
                .await
                .unwrap_or(Some(Message::Ping))
            {
                send(&mut writer, &message).await?;
            }
            Err(io::Error::other("the node has opened another one"))
        };
        let Err(reason): io::Result<Infallible> = tokio::select! {
            ended = listening => ended,
            ended = telling => ended,
            () = self.closed.cancelled() => Err(io::Error::other("the node is no longer admitted")),
        };
        if reason.kind() == io::ErrorKind::TimedOut {
            self.end_connections();
        }
        reason
    }

    /// Serves the node until it has left, or is no longer admitted.
    pub(crate) async fn serve(self: Arc<Self>, relay: Arc<Relay>) {
        self.until_released(&relay).await;
        self.closed.cancel();
    }

    async fn until_released(&self, relay: &Relay) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let shown = self.tunnel.lock().shown.clone();
            // Without a coordinator, no node can be revoked either.
            let is_refused = matches!(relay.admit(&shown).await, Err(Refusal::NotAdmitted));
            let is_over = || {
                let tunnel = self.tunnel.lock();
                is_refused && tunnel.shown == shown || tunnel.calls.is_closed() && self.slots.are_all_free()
            };
            if relay.release_port_if(&shown.node_id, is_over) {
                return;
            }
        }
    }

    /// Passes a client on to the node, if the limits allow it. `received` was already read from the client.
    pub(crate) fn start_client(
        self: &Arc<Self>,
        relay: &Arc<Relay>,
        stream: TcpStream,
        client: SocketAddr,
        received: Vec<u8>,
    ) {
        let ip = client.ip();
        let slots = self.slots.take(ip).zip(relay.clients.take(ip));
        if slots.is_none() || self.new_connections.are_too_many(ip) {
            relay.metrics.over_limit.inc();
            return;
        }
        self.new_connections.note(ip);
        let port = Arc::clone(self);
        let relay = Arc::clone(relay);
        let end = self.connections.lock().clone();
        tokio::spawn(async move {
            let key = rand::random();
            relay.metrics.connections.inc();
            let carrying = port.carry(&relay, stream, client, received, key);
            let carried = isolate(end.run_until_cancelled(carrying)).await;
            if let Ok(Some(Err(error))) = carried {
                tracing::debug!(%error, %client, "A relayed connection has failed");
            }
            relay.waiting.lock().remove(&key);
            relay.metrics.connections.dec();
            drop(slots);
        });
    }

    /// Has the node call back, and passes the bytes on in both directions.
    async fn carry(
        &self,
        relay: &Relay,
        mut stream: TcpStream,
        client: SocketAddr,
        received: Vec<u8>,
        key: CallKey,
    ) -> io::Result<()> {
        let (sender, callback) = oneshot::channel();
        relay.waiting.lock().insert(key, sender);
        let calls = self.tunnel.lock().calls.clone();
        let calling = async move {
            let told = calls.send(Message::Call { key, client }).await;
            drop(calls);
            told.map_err(|_| io::Error::other("the node has no tunnel"))?;
            callback.await.map_err(io::Error::other)
        };
        let mut node = in_time(calling).await?;

        let (from_client, to_client) = stream.split();
        let (from_node, to_node) = node.split();
        let requests = async {
            let from_client = received.as_slice().chain(from_client);
            let ended = pass_on(from_client, to_node, &self.to_node, &relay.metrics.to_node).await;
            // The response may still be on its way, such as the refusal of an upload.
            sleep(TIMEOUT).await;
            ended
        };
        tokio::select! {
            ended = requests => ended,
            ended = pass_on(from_node, to_client, &self.from_node, &relay.metrics.from_node) => ended,
        }
    }
}

/// Copies one direction, and then tells the receiver that it has ended.
async fn pass_on(
    mut from: impl AsyncRead + Unpin,
    mut to: WriteHalf<'_>,
    rate: &Rate,
    counter: &IntCounter,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = match from.read(&mut buffer).await {
            Ok(length @ 1..) => length,
            ended => return ended.and(to.shutdown().await),
        };
        rate.admit(length).await;
        timeout(WRITE_TIMEOUT, to.write_all(&buffer[..length])).await??;
        counter.inc_by(length as u64);
    }
}
