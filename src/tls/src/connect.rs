//! Connects to coordinators.

use std::error::Error as _;
use std::future::ready;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::{Service, service_fn};

use crate::certificates::Certificates;
use crate::dns;
use crate::socket::Socket;

/// Time to find and reach a server, unless [`Connector::with_timeout`] sets another.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Opens connections. With TLS, servers must have a certificate for the name that was connected to.
#[derive(Debug, Clone)]
pub struct Connector {
    config: Config,
    accepts_plain: bool,
    timeout: Duration,
}

#[derive(Debug, Clone)]
enum Config {
    Plain,
    /// Certificates that may change.
    Files(Certificates),
    Fixed(Arc<ClientConfig>),
}

impl Connector {
    /// If `accepts_plain`, replicas that do not use TLS yet are reached too.
    pub const fn new(certificates: Certificates, accepts_plain: bool) -> Self {
        Self {
            config: Config::Files(certificates),
            accepts_plain,
            timeout: TIMEOUT,
        }
    }

    /// Connects as a client.
    pub fn for_client(config: ClientConfig) -> Self {
        Self {
            config: Config::Fixed(Arc::new(config)),
            accepts_plain: false,
            timeout: TIMEOUT,
        }
    }

    /// Connects without TLS.
    pub const fn plain() -> Self {
        Self {
            config: Config::Plain,
            accepts_plain: true,
            timeout: TIMEOUT,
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
        self.connect(host, || open_plain(address, self.timeout)).await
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
            Config::Plain => return Ok(PeerStream(Socket::Plain(connect().await?))),
            Config::Files(certificates) => certificates
                .client()
                .ok_or_else(|| io::Error::other("tls.ca_file is not set, so no replica can be trusted"))?,
            Config::Fixed(config) => Arc::clone(config),
        };
        let name = server_name(host)?;
        let connected = TlsConnector::from(config).connect(name, connect().await?).await;
        match connected {
            Ok(stream) => Ok(PeerStream(Socket::Encrypted(Box::new(stream)))),
            Err(error) if self.accepts_plain && speaks_no_tls(&error) => {
                Ok(PeerStream(Socket::Plain(connect().await?)))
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

async fn open_plain(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let uri: Uri = format!("http://{address}").parse().map_err(io::Error::other)?;
    let host = uri.host().unwrap_or_default();
    let found = dns::resolve(host, timeout).await.map_err(io::Error::other)?;
    let found: Vec<_> = found.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect();
    // It shares the time among the addresses, and tries IPv4 and IPv6 side by side.
    let mut tcp = HttpConnector::new_with_resolver(service_fn(move |_: Name| {
        ready(io::Result::Ok(found.clone().into_iter()))
    }));
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(timeout / 10 * 9));
    let connected = tcp.call(uri.clone()).await;
    connected.map(TokioIo::into_inner).map_err(|error| {
        let cause = error.source().unwrap_or(&error);
        io::Error::other(match dns::last_failure(host) {
            Some(failure) => format!("{cause} at the last known address; {failure}"),
            None => cause.to_string(),
        })
    })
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

/// A connection to a coordinator.
#[derive(Debug)]
pub struct PeerStream(Socket<TlsStream<TcpStream>>);

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }
}
