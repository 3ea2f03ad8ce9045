//! The hub's only port. It reads nothing from a connection, so each server sees its clients as if it had a port of its own.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::Sender;
use tokio::time::{sleep, timeout};
use zephyrfs_relay::Slots;
use zephyrfs_runtime::Throttle;
use zephyrfs_runtime::files::descriptor_limit;
use zephyrfs_runtime::panics::isolate;
use zephyrfs_server::{Listener, listen};

use crate::challenge::Challenge;
use crate::destination::Destination;

/// Connections that have not shown yet what they are.
const MAX_NEWCOMERS: usize = 2_048;
/// Real hellos have less than 2 KiB, even with post-quantum keys.
const MAX_HELLO: usize = 8 << 10;
const HELLO_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause before another look at an incomplete hello doubles between these.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LAST_PAUSE: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The connections for each server.
#[derive(Debug)]
pub struct Listeners {
    /// For the relay.
    pub relay: Listener,
    /// For the server of the other replicas.
    pub peers: Listener,
    /// For the gRPC API.
    pub grpc: Listener,
    /// For HTTP with the cluster's certificate.
    pub private: Listener,
    /// For HTTP with the public certificate.
    pub public: Listener,
}

/// A port that passes its connections on to [`Listeners`].
pub struct SharedPort {
    socket: TcpListener,
    servers: Arc<Servers>,
}

struct Servers {
    relay: Sender<(TcpStream, SocketAddr)>,
    peers: Sender<(TcpStream, SocketAddr)>,
    grpc: Sender<(TcpStream, SocketAddr)>,
    private: Sender<(TcpStream, SocketAddr)>,
    public: Sender<(TcpStream, SocketAddr)>,
    challenge: Challenge,
}

impl SharedPort {
    /// Listens on all addresses.
    ///
    /// # Errors
    /// If the port is in use, or this user may not use it.
    pub fn bind(port: u16, challenge: Challenge) -> io::Result<(Self, Listeners)> {
        let socket = listen(None, port)?;
        let address = socket.local_addr()?;
        let (relay, to_relay) = Listener::shared(address);
        let (peers, to_peers) = Listener::shared(address);
        let (grpc, to_grpc) = Listener::shared(address);
        let (private, to_private) = Listener::shared(address);
        let (public, to_public) = Listener::shared(address);
        let servers = Arc::new(Servers {
            relay: to_relay,
            peers: to_peers,
            grpc: to_grpc,
            private: to_private,
            public: to_public,
            challenge,
        });
        let listeners = Listeners {
            relay,
            peers,
            grpc,
            private,
            public,
        };
        Ok((Self { socket, servers }, listeners))
    }

    /// Accepts connections for ever.
    pub async fn serve(self) {
        let newcomers = Slots::new(MAX_NEWCOMERS.min(descriptor_limit() / 8));
        let log_throttle = Throttle::new(LOG_INTERVAL);
        loop {
            let (stream, client) = match self.socket.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    if log_throttle.allows(Instant::now()) {
                        tracing::warn!(%error, "The hub cannot accept connections; retrying");
                    }
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            };
            let Some(slot) = newcomers.take(client.ip().to_canonical()) else {
                if log_throttle.allows(Instant::now()) {
                    tracing::warn!(%client, "Too many silent connections; closing further ones");
                }
                continue;
            };
            let servers = Arc::clone(&self.servers);
            tokio::spawn(isolate(async move {
                let passed = timeout(HELLO_TIMEOUT, servers.pass_on(stream, client)).await;
                if let Err(error) = passed.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    tracing::debug!(%error, %client, "A connection to the hub has failed");
                }
                drop(slot);
            }));
        }
    }
}

impl Servers {
    async fn pass_on(&self, stream: TcpStream, client: SocketAddr) -> io::Result<()> {
        let server = match destination_of(&stream).await? {
            Destination::Challenge => return Box::pin(self.challenge.answer(stream)).await,
            Destination::Relay => &self.relay,
            Destination::Peers => &self.peers,
            Destination::Grpc => &self.grpc,
            Destination::Private => &self.private,
            Destination::Public => &self.public,
        };
        // Waiting would let the clients of one busy server take the slots of all others.
        let sent = server.try_send((stream, client));
        sent.map_err(|_| io::Error::other("its server is full, or has stopped"))
    }
}

async fn destination_of(stream: &TcpStream) -> io::Result<Destination> {
    let mut start = vec![0; MAX_HELLO];
    let mut pause = FIRST_PAUSE;
    loop {
        let length = stream.peek(&mut start).await?;
        if let Some(destination) = Destination::of(&start[..length]) {
            return Ok(destination);
        }
        if length == 0 || length == MAX_HELLO {
            return Err(io::Error::other("the client's hello is missing or too long"));
        }
        // The socket stays readable while it has unread bytes, so it cannot signal further ones.
        sleep(pause).await;
        pause = (pause * 2).min(LAST_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::SharedPort;
    use crate::Challenge;
    use crate::destination::tests::hello;

    #[tokio::test]
    async fn hello_in_two_parts_arrives_whole_and_delays_no_other_client() {
        let (port, mut listeners) = SharedPort::bind(0, Challenge::default()).unwrap();
        let address = ("127.0.0.1", listeners.grpc.local_addr().unwrap().port());
        tokio::spawn(port.serve());
        let sent = hello("hub.example", &["h2"]);
        let mut slow = TcpStream::connect(address).await.unwrap();
        slow.write_all(&sent[..20]).await.unwrap();

        let mut browser = TcpStream::connect(address).await.unwrap();
        browser.write_all(&hello("hub.example", &[])).await.unwrap();
        let (_, client) = listeners.public.accept().await.unwrap();
        assert_eq!(client.port(), browser.local_addr().unwrap().port());

        slow.write_all(&sent[20..]).await.unwrap();
        let (mut stream, _) = listeners.grpc.accept().await.unwrap();
        let mut received = vec![0; sent.len()];
        stream.read_exact(&mut received).await.unwrap();
        assert_eq!(received, sent);
    }
}
