//! Connects to coordinators, nodes and relays.

use std::error::Error as _;
use std::future::ready;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::{Service, service_fn};

use crate::certificates::Certificates;
use crate::dns;
use crate::socket::Socket;

/// Time to find and reach a server, unless [`Connector::with_timeout`] sets another.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Time without an acknowledgement after which a reused connection counts as dead. Routers forget connections without notice.
pub const ACK_TIMEOUT: Duration = Duration::from_secs(6);

/// Idle time after which TCP tests a connection, which also keeps it in the tables of routers.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Round trips that a TLS handshake may take. Through a relay, it takes about four.
const HANDSHAKE_ROUND_TRIPS: u32 = 6;

/// Opens connections. With TLS, servers must have a certificate for the name that was connected to.
#[derive(Debug, Clone)]
pub struct Connector {
    config: Config,
    accepts_plain: bool,
    timeout: Duration,
    prefers_ipv4: bool,
    ack_timeout: Option<Duration>,
    handshake_timeout: Option<Duration>,
}

#[derive(Debug, Clone)]
enum Config {
    Plain,
    /// Certificates that may change.
    Files(Certificates),
    Fixed(Arc<ClientConfig>),
}

impl Connector {
    const fn with_config(config: Config, accepts_plain: bool) -> Self {
        Self {
            config,
            accepts_plain,
            timeout: TIMEOUT,
            prefers_ipv4: false,
            ack_timeout: None,
            handshake_timeout: None,
        }
    }

    /// If `accepts_plain`, replicas that do not use TLS yet are reached too.
    pub const fn new(certificates: Certificates, accepts_plain: bool) -> Self {
        Self::with_config(Config::Files(certificates), accepts_plain)
    }

    /// Connects as a client.
    pub fn for_client(config: ClientConfig) -> Self {
        Self::with_config(Config::Fixed(Arc::new(config)), false)
    }

    /// Connects without TLS.
    pub const fn plain() -> Self {
        Self::with_config(Config::Plain, true)
    }

    /// Gives IPv4 a head start if a host has both kinds of addresses.
    #[must_use]
    pub fn preferring_ipv4(self) -> Self {
        Self {
            prefers_ipv4: true,
            ..self
        }
    }

    /// Ends a connection whose data is not acknowledged within this time. Only Linux can do that.
    #[must_use]
    pub fn with_ack_timeout(self, ack_timeout: Option<Duration>) -> Self {
        Self { ack_timeout, ..self }
    }

    /// Limits the time of the TLS handshake. It gets more if the connection has shown that the line is slow.
    #[must_use]
    pub fn with_handshake_timeout(self, at_least: Duration) -> Self {
        Self {
            handshake_timeout: Some(at_least),
            ..self
        }
    }

    /// Sets the time to find and reach a server.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Connects to `address` (`host:port`), where a server with a certificate for `host` must listen.
    ///
    /// # Errors
    /// If there is no connection, or the other side has no valid certificate for `host`.
    pub async fn open(&self, host: &str, address: &str) -> io::Result<PeerStream> {
        let stream = self.connect(host, || self.open_tcp(address)).await?;
        Ok(PeerStream {
            dialed: Dialed(address.to_owned()),
            ..stream
        })
    }

    /// Opens a TCP connection to `address` (`host:port`).
    ///
    /// # Errors
    /// If there is none in time.
    pub async fn open_tcp(&self, address: &str) -> io::Result<TcpStream> {
        let uri: Uri = format!("http://{address}").parse().map_err(io::Error::other)?;
        let host = uri.host().unwrap_or_default();
        let mut found = dns::resolve(host, self.timeout).await.map_err(io::Error::other)?;
        if self.prefers_ipv4 {
            found.sort_by_key(IpAddr::is_ipv6);
        }
        let found: Vec<_> = found.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect();
        // It shares the time among the addresses, and tries IPv4 and IPv6 side by side.
        let mut tcp = HttpConnector::new_with_resolver(service_fn(move |_: Name| {
            ready(io::Result::Ok(found.clone().into_iter()))
        }));
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE_INTERVAL));
        tcp.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(self.ack_timeout);
        tcp.set_connect_timeout(Some(self.timeout / 10 * 9));
        let connected = tcp.call(uri.clone()).await;
        connected.map(TokioIo::into_inner).map_err(|error| {
            let cause = error.source().unwrap_or(&error);
            io::Error::other(match dns::last_failure(host) {
                Some(failure) => format!("{cause} at the last known address; {failure}"),
                None => cause.to_string(),
            })
        })
    }

    /// Connects to `host` with the streams that `connect` opens.
    ///
    /// # Errors
    /// If there is no connection, or the other side has no valid certificate for `host`.
    pub(crate) async fn connect<C, F>(&self, host: &str, connect: C) -> io::Result<PeerStream>
    where
        C: Fn() -> F,
        F: Future<Output = io::Result<TcpStream>>,
    {
        let config = match &self.config {
            Config::Plain => return Ok(PeerStream::new(Socket::Plain(connect().await?))),
            Config::Files(certificates) => certificates
                .client()
                .ok_or_else(|| io::Error::other("tls.ca_file is not set, so no replica can be trusted"))?,
            Config::Fixed(config) => Arc::clone(config),
        };
        let name = server_name(host)?;
        let began = Instant::now();
        let handshake = TlsConnector::from(config).connect(name, connect().await?);
        let limit = self
            .handshake_timeout
            .unwrap_or(Duration::MAX)
            .max(began.elapsed() * HANDSHAKE_ROUND_TRIPS);
        let connected = timeout(limit, handshake)
            .await
            .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out"))?;
        match connected {
            Ok(stream) => Ok(PeerStream::new(Socket::Encrypted(Box::new(stream)))),
            Err(error) if self.accepts_plain && speaks_no_tls(&error) => {
                Ok(PeerStream::new(Socket::Plain(connect().await?)))
            }
            Err(error) => Err(error),
        }
    }
}

/// Connects tonic's channels to the host and port of their URI.
impl Service<Uri> for Connector {
    type Response = TokioIo<PeerStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default();
            let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") {
                443
            } else {
                80
            });
            Ok(TokioIo::new(
                connector.open(host, &format!("{host}:{port}")).await?,
            ))
        })
    }
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    let plain = host.trim_start_matches('[').trim_end_matches(']');
    if let Ok(address) = plain.parse::<IpAddr>() {
        return Ok(ServerName::from(address));
    }
    let invalid = |_| io::Error::other(format!("`{host}` is not a host name"));
    ServerName::try_from(plain.to_owned()).map_err(invalid)
}

/// Returns true if the other side answered with something else than TLS, or not at all. A certificate that is not accepted
/// is no such case.
fn speaks_no_tls(error: &io::Error) -> bool {
    let cause = error
        .get_ref()
        .and_then(|error| error.downcast_ref::<rustls::Error>());
    match cause {
        Some(rustls::Error::InvalidMessage(_)) => true,
        Some(_) => false,
        None => {
            let is_closed = matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
            );
            is_closed && error.source().is_none()
        }
    }
}

/// A connection to a server.
#[derive(Debug)]
pub struct PeerStream {
    socket: Socket<TlsStream<TcpStream>>,
    dialed: Dialed,
}

/// The `host:port` that a connection was opened to. hyper's client adds it to the extensions of each response.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dialed(pub String);

impl Connection for PeerStream {
    fn connected(&self) -> Connected {
        Connected::new().extra(self.dialed.clone())
    }
}

impl PeerStream {
    fn new(socket: Socket<TlsStream<TcpStream>>) -> Self {
        Self {
            socket,
            dialed: Dialed::default(),
        }
    }

    /// Returns the IP address of the server; `None` if the connection has ended.
    pub fn peer_ip(&self) -> Option<IpAddr> {
        let tcp = match &self.socket {
            Socket::Plain(tcp) => tcp,
            Socket::Encrypted(stream) => stream.get_ref().0,
        };
        tcp.peer_addr().ok().map(|address| address.ip().to_canonical())
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}
