//! Accepts connections that may be encrypted.

use std::future::Future as _;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, TlsAcceptor};

use crate::certificates::{Accepted, Certificates};
use crate::client_info::ClientInfo;
use crate::failure_log::FailureLog;
use crate::failures::Failures;
use crate::loaded::Port;
use crate::socket::Socket;
use crate::subject::{REPLICA, Subject};

/// First byte of every TLS connection.
const HANDSHAKE: u8 = 0x16;

/// Response to a plain HTTP request on a port that requires TLS. It ends with the connection.
const USE_HTTPS: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\n\r\n\
    This port requires TLS: use https:// instead of http://\n";

/// Part of a plain request that is read before it is refused. A connection that is closed with unread data is reset, and
/// the client might not see the response.
const MAX_REFUSED: usize = 16 << 10;

/// Accepts the connections of a port.
#[derive(Debug, Clone)]
pub struct Acceptor {
    port: Port,
    certificates: Option<Certificates>,
    accepts_plain: bool,
    log: Arc<FailureLog>,
    failures: Option<Arc<Failures>>,
}

impl Acceptor {
    /// Accepts only plain connections.
    pub fn plain(port: Port) -> Self {
        Self {
            port,
            certificates: None,
            accepts_plain: true,
            log: Arc::default(),
            failures: None,
        }
    }

    /// Accepts encrypted connections, and also plain ones if `accepts_plain`.
    pub fn encrypted(port: Port, certificates: Certificates, accepts_plain: bool) -> Self {
        Self {
            port,
            certificates: Some(certificates),
            accepts_plain,
            log: Arc::default(),
            failures: None,
        }
    }

    /// Closes connections from an address with too many failed handshakes, before the next one costs anything.
    #[must_use]
    pub fn limited(self, failures: Arc<Failures>) -> Self {
        Self {
            failures: Some(failures),
            ..self
        }
    }

    /// Returns the port that it is for.
    pub const fn port(&self) -> Port {
        self.port
    }

    /// Accepts a connection. The handshake takes place when it is first used, so a slow client delays no other.
    pub fn accept(&self, stream: TcpStream) -> ServerStream {
        let address = stream.peer_addr().ok();
        self.accept_from(stream, address)
    }

    /// Like [`Self::accept`], with the address of the client. It differs from that of the connection if a relay carries that.
    pub fn accept_from(&self, stream: TcpStream, address: Option<SocketAddr>) -> ServerStream {
        let client = ClientInfo {
            address,
            ..ClientInfo::default()
        };
        let is_excluded = client.address.is_some_and(|address| {
            let failures = self.failures.as_ref();
            failures.is_some_and(|failures| failures.are_too_many(address.ip()))
        });
        let began = self
            .certificates
            .clone()
            .map(|certificates| (certificates.generation(), certificates));
        let config = self
            .certificates
            .as_ref()
            .and_then(|certificates| certificates.server(self.port));
        let state = match config {
            _ if is_excluded => State::Failed,
            Some(config) => State::Unknown(stream, config),
            None if self.accepts_plain => State::Open(Socket::Plain(stream)),
            None => State::Failed,
        };
        ServerStream {
            state,
            began,
            accepted: None,
            port: self.port,
            accepts_plain: self.accepts_plain,
            client,
            log: Arc::clone(&self.log),
            failures: self.failures.clone(),
        }
    }
}

/// A connection of a client.
#[derive(Debug)]
pub struct ServerStream {
    state: State,
    /// The certificates, and their generation at the start of the handshake.
    began: Option<(u64, Certificates)>,
    accepted: Option<Accepted>,
    port: Port,
    accepts_plain: bool,
    client: ClientInfo,
    log: Arc<FailureLog>,
    failures: Option<Arc<Failures>>,
}

enum State {
    /// The first byte will show if the client uses TLS.
    Unknown(TcpStream, Arc<ServerConfig>),
    Handshake(Box<Accept<TcpStream>>),
    Open(Socket<TlsStream<TcpStream>>),
    Failed,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unknown(..) => "Unknown",
            Self::Handshake(_) => "Handshake",
            Self::Open(_) => "Open",
            Self::Failed => "Failed",
        })
    }
}

impl ServerStream {
    /// Returns what the connection tells about the client.
    pub fn client(&self) -> ClientInfo {
        self.client.clone()
    }

    /// Returns the open connection. Detects TLS and completes the handshake first.
    fn poll_open(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut Socket<TlsStream<TcpStream>>>>> {
        while !matches!(self.state, State::Open(_)) {
            if let Err(error) = ready!(self.poll_next_state(context)) {
                self.log.note(self.port, &self.client, &error);
                self.count_failure(&error);
                return Poll::Ready(Err(error));
            }
        }
        // A client that has renewed its certificate shows the new one when it connects again.
        if let Some(Err(error)) = self.accepted.as_mut().map(Accepted::check) {
            let error = io::Error::new(io::ErrorKind::ConnectionAborted, error);
            self.log.note(self.port, &self.client, &error);
            (self.state, self.accepted) = (State::Failed, None);
            return Poll::Ready(Err(error));
        }
        match &mut self.state {
            State::Open(socket) => Poll::Ready(Ok(Pin::new(socket))),
            State::Unknown(..) | State::Handshake(_) | State::Failed => Poll::Ready(Err(closed())),
        }
    }

    /// Counts a failed handshake. Connections that end early cost little, and load balancers cause them.
    fn count_failure(&self, error: &io::Error) {
        let is_handshake = matches!(
            error.kind(),
            io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied
        );
        if let (true, Some(failures), Some(address)) = (is_handshake, &self.failures, self.client.address) {
            failures.note(address.ip());
        }
    }

    fn poll_next_state(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Unknown(stream, _) => {
                let mut first = [0];
                let read = ready!(stream.poll_peek(context, &mut ReadBuf::new(&mut first)))?;
                let State::Unknown(stream, config) = std::mem::replace(&mut self.state, State::Failed) else {
                    return Poll::Ready(Err(closed()));
                };
                if read == 0 {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }
                self.state = if first[0] == HANDSHAKE {
                    State::Handshake(Box::new(TlsAcceptor::from(config).accept(stream)))
                } else if self.accepts_plain {
                    State::Open(Socket::Plain(stream))
                } else {
                    if self.port == Port::Http {
                        // A courtesy: the client may be gone.
                        let _read = stream.try_read(&mut vec![0; MAX_REFUSED]);
                        let _sent = stream.try_write(USE_HTTPS);
                    }
                    return Poll::Ready(Err(io::Error::other("the client does not use TLS")));
                };
            }
            State::Handshake(accept) => {
                let accepted = ready!(Pin::new(&mut **accept).poll(context));
                self.state = State::Failed;
                let stream = accepted?;
                let (_, connection) = stream.get_ref();
                let certificate = connection.peer_certificates().and_then(<[_]>::first);
                let subject = certificate.and_then(|certificate| Subject::of(certificate));
                self.check_peer(subject.as_ref())?;
                if let (Some(chain), Some((generation, certificates))) =
                    (connection.peer_certificates(), self.began.take())
                {
                    self.accepted = Some(Accepted::new(certificates, generation, chain));
                }
                if let Some(subject) = subject {
                    self.client.certificate.get_or_init(|| subject);
                }
                self.state = State::Open(Socket::Encrypted(Box::new(stream)));
            }
            State::Open(_) => {}
            State::Failed => return Poll::Ready(Err(closed())),
        }
        Poll::Ready(Ok(()))
    }

    /// Checks that a client of the port for replicas is one. Storage nodes may have certificates of the same authority.
    fn check_peer(&self, subject: Option<&Subject>) -> io::Result<()> {
        let is_replica = subject.is_some_and(|subject| subject.has_role(REPLICA));
        if self.port != Port::Peers || is_replica {
            return Ok(());
        }
        let name = subject.map_or("?", |subject| &subject.name);
        let message = format!("the certificate of `{name}` was not issued for a replica");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
    }
}

fn closed() -> io::Error {
    io::ErrorKind::NotConnected.into()
}

impl AsyncRead for ServerStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_open(context))?.poll_read(context, buffer)
    }
}

impl AsyncWrite for ServerStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_open(context))?.poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().state {
            State::Open(socket) => Pin::new(socket).poll_flush(context),
            // Nothing was written yet.
            State::Unknown(..) | State::Handshake(_) | State::Failed => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        match &mut stream.state {
            State::Open(socket) => Pin::new(socket).poll_shutdown(context),
            State::Unknown(..) | State::Handshake(_) | State::Failed => {
                stream.state = State::Failed;
                Poll::Ready(Ok(()))
            }
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_open(context))?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }
}
