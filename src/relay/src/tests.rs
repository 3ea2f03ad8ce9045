//! A relay and the tunnels of a node, with real sockets and certificates.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::rustls::ClientConnection;
use zephyrfs_tls::joined::{NodeAuthority, RelayCredentials, create_key, is_relay_pass, public_key};
use zephyrfs_tls::{
    Acceptor, Authority, Certificates, Port, TlsFiles, Usage, from_pem, secret_digest, unverified,
};

use crate::client_hello::ClientHello;
use crate::protocol::{CALLBACK, TUNNEL};
use crate::{Admission, NodeIdentity, Relay, Settings, Tunnels};

const DAY: Duration = Duration::from_hours(24);

/// Admits the holder of the token with this secret.
struct Secret(Arc<Mutex<&'static str>>);

impl Admission for Secret {
    fn check<'a>(&'a self, shown: &'a RelayCredentials) -> BoxFuture<'a, Result<bool, String>> {
        let digest = secret_digest(&self.0.lock());
        Box::pin(async move {
            Ok(is_relay_pass(
                &shown.pass,
                &digest,
                &from_pem(&shown.certificates)[0],
            ))
        })
    }
}

fn certificates() -> Certificates {
    let folder = TempDir::new().unwrap();
    let write = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name)
    };
    let ca = Authority::create("nodes").unwrap();
    let key = create_key().unwrap();
    let ca = NodeAuthority::load(&write("ca", &ca.certificate), &write("ca-key", &ca.key), &[]).unwrap();
    let certificate = write("own", &ca.issue("ben", &public_key(&key).unwrap(), DAY).unwrap());
    Certificates::load(TlsFiles {
        certificate,
        key: write("key", &key),
        ca: None,
        peer: None,
        usage: Usage::Server,
    })
    .unwrap()
}

struct Scene {
    relay: SocketAddr,
    secret: Arc<Mutex<&'static str>>,
    tunnels: Tunnels,
    clients: mpsc::Receiver<(TcpStream, SocketAddr)>,
}

impl Scene {
    async fn start(secret: &'static str) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let relay = listener.local_addr().unwrap();
        let settings = Settings {
            connections: 4,
            rate: NonZeroU64::MAX,
        };
        let secret = Arc::new(Mutex::new(secret));
        let admission = Box::new(Secret(Arc::clone(&secret)));
        tokio::spawn(
            Relay::new(settings, admission, &prometheus::Registry::new())
                .unwrap()
                .serve(listener),
        );

        Self::join(relay, secret, format!("node-{}", relay.port())).await
    }

    /// Connects a node to a running relay.
    async fn join(relay: SocketAddr, secret: Arc<Mutex<&'static str>>, id: String) -> Self {
        let (sender, clients) = mpsc::channel(1);
        let identity = NodeIdentity {
            id,
            token: "zfs_0_right".parse().ok(),
            certificates: certificates(),
        };
        let mut tunnels = Tunnels::new(identity, sender);
        tunnels.use_relays(vec![relay.to_string()]);
        tunnels.until(Tunnels::are_settled).await;
        Self {
            relay,
            secret,
            tunnels,
            clients,
        }
    }

    fn port(&self) -> Result<u16, String> {
        self.tunnels.states().into_values().next().unwrap()
    }

    async fn send(&self, port: u16, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect((self.relay.ip(), port)).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    }

    /// Returns the ends of the client and of the node.
    async fn connect(&mut self) -> (TcpStream, TcpStream) {
        let hello = client_hello(&self.tunnels.server_name());
        let client = self.send(self.relay.port(), &hello).await;
        let (mut node, address) = self.clients.recv().await.unwrap();
        assert_eq!(address, client.local_addr().unwrap());
        let mut received = vec![0; hello.len()];
        node.read_exact(&mut received).await.unwrap();
        assert_eq!(received, hello);
        (client, node)
    }
}

/// Returns the first bytes of a real TLS client.
fn client_hello(host: &str) -> Vec<u8> {
    let name = host.to_owned().try_into().unwrap();
    let mut client = ClientConnection::new(Arc::new(unverified().unwrap()), name).unwrap();
    let mut bytes = Vec::new();
    client.write_tls(&mut bytes).unwrap();
    bytes
}

async fn assert_closed(mut stream: TcpStream) {
    let read = tokio::time::timeout(Duration::from_secs(60), stream.read_u8()).await;
    read.expect("the connection is still open").unwrap_err();
}

#[tokio::test]
async fn transfer_outlasts_its_tunnel_but_not_a_revocation() {
    let mut scene = Scene::start("right").await;
    let (mut client, mut node) = scene.connect().await;
    scene.tunnels.use_relays(Vec::new());
    node.write_u8(7).await.unwrap();
    assert_eq!(client.read_u8().await.unwrap(), 7);

    *scene.secret.lock() = "replaced";
    assert_closed(client).await;
    assert_closed(node).await;
}

#[tokio::test]
async fn node_without_the_current_token_learns_why_it_gets_no_port() {
    let reason = Scene::start("replaced").await.port().unwrap_err();
    assert!(reason.contains("does not accept this node"), "{reason}");
}

#[tokio::test]
async fn one_address_gets_half_of_the_connections() {
    let mut scene = Scene::start("right").await;
    let _open = [scene.connect().await, scene.connect().await];
    let hello = client_hello(&scene.tunnels.server_name());
    assert_closed(scene.send(scene.relay.port(), &hello).await).await;
}

#[tokio::test]
async fn other_protocols_and_guessed_keys_reach_nobody() {
    let mut scene = Scene::start("right").await;
    let guess = [&CALLBACK[..], &[0; 16]].concat();
    for bytes in [b"GET / HTTP/1.1\r\n\r\n".as_slice(), &guess] {
        assert_closed(scene.send(scene.relay.port(), bytes).await).await;
    }
    scene.connect().await;
}

#[tokio::test]
async fn public_port_of_a_node_refuses_the_handshake_of_a_relay() {
    let scene = Scene::start("right").await;
    let forwarded = scene.send(scene.relay.port(), &TUNNEL).await;
    let mut public = Acceptor::encrypted(Port::Http, certificates(), false).accept(forwarded);
    let error = public.read_u8().await.unwrap_err();
    assert!(error.to_string().contains("protocol"), "{error}");
}

#[tokio::test]
async fn nodes_on_the_shared_port_get_their_own_clients_until_they_are_revoked() {
    let mut ben = Scene::start("right").await;
    let mut cat = Scene::join(ben.relay, Arc::clone(&ben.secret), "cat".to_owned()).await;
    let mut clients = Vec::new();
    for scene in [&mut ben, &mut cat] {
        assert_eq!(scene.port(), Ok(scene.relay.port()));
        let (mut client, mut node) = scene.connect().await;
        client.write_u8(1).await.unwrap();
        assert_eq!(node.read_u8().await.unwrap(), 1);
        node.write_u8(2).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 2);
        clients.push((client, node));
    }

    *ben.secret.lock() = "replaced";
    for (client, _node) in clients {
        assert_closed(client).await;
    }
}

#[tokio::test]
async fn client_that_names_no_known_node_is_closed() {
    let mut scene = Scene::start("right").await;
    for hello in [
        client_hello("relay.example"),
        client_hello("127.0.0.1"),
        vec![0x16; 100],
    ] {
        assert_closed(scene.send(scene.relay.port(), &hello).await).await;
    }
    scene.connect().await;
}

#[tokio::test]
async fn hello_is_read_byte_by_byte_but_not_without_end() {
    let read = async |bytes: Vec<u8>| {
        let (mut writer, mut reader) = tokio::io::duplex(1);
        let start = bytes[..1].to_vec();
        tokio::spawn(async move { writer.write_all(&bytes[1..]).await });
        ClientHello::read(&start, &mut reader).await
    };
    let whole = client_hello("ben.example");
    let hello = read(whole.clone()).await.unwrap();
    assert_eq!(hello.server_name.as_deref(), Some("ben.example"));
    assert_eq!(hello.received, whole);

    // The message claims 60,000 bytes, and comes in records of four.
    let header = [0x16, 3, 1, 0, 4];
    let mut long = [&header[..], &[1, 0, 0xea, 0x60]].concat();
    long.extend([&header[..], &[0; 4]].concat().repeat(15_000));
    for bytes in [whole[..whole.len() - 1].to_vec(), long] {
        let error = read(bytes).await.unwrap_err();
        assert!(error.to_string().contains("incomplete or too long"), "{error}");
    }
}

#[tokio::test]
async fn relay_with_two_names_gets_one_tunnel() {
    let mut scene = Scene::start("right").await;
    let alias = format!("localhost:{}", scene.relay.port());
    scene
        .tunnels
        .use_relays(vec![scene.relay.to_string(), alias.clone()]);
    scene.tunnels.until(Tunnels::are_settled).await;
    assert!(
        scene.tunnels.states()[&alias]
            .as_ref()
            .unwrap_err()
            .contains("the same relay")
    );
    scene.connect().await;
}
