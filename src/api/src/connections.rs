//! Incoming connections with a limit and a timeout for the first bytes. Connections above the limit wait in the queue
//! of the operating system until others close, or a stranger gives way.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::Stream;
use futures::stream::unfold;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep};
use tonic::transport::server::Connected;
use tracing::warn;
use zephyrfs_runtime::Throttle;
use zephyrfs_runtime::clock;
use zephyrfs_server::Listener;
use zephyrfs_tls::{Acceptor as TlsAcceptor, ClientInfo, Port, ServerStream};

use crate::batched_writes::BatchedWrites;
use crate::strangers::{Eviction, Strangers};

/// Length of the HTTP/2 connection preface, in bytes.
const PREFACE_LENGTH: usize = 24;

/// Delay after an error of `accept`, which is usually a lack of file descriptors.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Minimum interval between log messages about the same condition.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Accepts connections while it is polled, with at most `max` open at the same time. A client has `preface_timeout` to
/// send the HTTP/2 preface, including the handshake of TLS. `server` identifies the server in the log.
pub fn incoming(
    server: &'static str,
    listener: Listener,
    tls: TlsAcceptor,
    max: usize,
    preface_timeout: Duration,
) -> impl Stream<Item = io::Result<Connection>> + Send {
    let acceptor = Acceptor {
        server,
        listener,
        tls,
        permits: Arc::new(Semaphore::new(max)),
        max,
        preface_timeout,
        strangers: Strangers::default(),
        at_limit: Throttle::new(LOG_INTERVAL),
        accept_errors: Throttle::new(LOG_INTERVAL),
    };
    unfold(acceptor, |mut acceptor| async move {
        let connection = acceptor.next().await;
        Some((Ok(connection), acceptor))
    })
}

struct Acceptor {
    server: &'static str,
    listener: Listener,
    tls: TlsAcceptor,
    permits: Arc<Semaphore>,
    max: usize,
    preface_timeout: Duration,
    strangers: Strangers,
    at_limit: Throttle,
    accept_errors: Throttle,
}

impl Acceptor {
    async fn next(&mut self) -> Connection {
        loop {
            match self
                .listener
                .accept()
                .await
                .and_then(|(stream, _)| without_delay(stream))
            {
                Ok(stream) => {
                    let permit = self.acquire_permit().await;
                    let stream = self.tls.accept(stream);
                    let eviction = self.strangers.add(stream.client());
                    return Connection::new(stream, permit, eviction, self.preface_timeout);
                }
                Err(error) => {
                    if self.accept_errors.allows(clock::now()) {
                        warn!(%error, server = self.server, "Cannot accept connections");
                    }
                    sleep(ERROR_DELAY).await;
                }
            }
        }
    }

    async fn acquire_permit(&mut self) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            return Some(permit);
        }
        if self.at_limit.allows(clock::now()) {
            warn!(
                limit = self.max,
                server = self.server,
                "Connection limit reached; new connections are queued"
            );
        }
        let mut permit = pin!(Arc::clone(&self.permits).acquire_owned());
        // The semaphore is never closed, so this always returns a permit.
        tokio::select! {
            permit = &mut permit => return permit.ok(),
            // Without TLS, replicas have no credentials to show.
            () = self.strangers.evict_one(), if self.tls.port() != Port::Peers => {}
        }
        permit.await.ok()
    }
}

fn without_delay(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Open connection that counts towards the limit.
pub struct Connection {
    stream: BatchedWrites<ServerStream>,
    /// Number of missing bytes of the preface and its timeout; `None` once it is complete.
    preface: Option<(usize, Pin<Box<Sleep>>)>,
    eviction: Arc<Eviction>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Connection {
    fn new(
        stream: ServerStream,
        permit: Option<OwnedSemaphorePermit>,
        eviction: Arc<Eviction>,
        preface_timeout: Duration,
    ) -> Self {
        Self {
            stream: BatchedWrites::new(stream),
            preface: Some((PREFACE_LENGTH, Box::pin(sleep(preface_timeout)))),
            eviction,
            _permit: permit,
        }
    }

    fn count_preface_bytes(&mut self, bytes: usize) {
        self.preface = self
            .preface
            .take()
            .map(|(missing, timeout)| (missing.saturating_sub(bytes), timeout))
            .filter(|(missing, _)| *missing > 0);
    }
}

impl Connected for Connection {
    type ConnectInfo = ClientInfo;

    fn connect_info(&self) -> ClientInfo {
        self.stream.get_ref().client()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.eviction.check(context)?;
        let before = buffer.filled().len();
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Ready(result) => {
                self.count_preface_bytes(buffer.filled().len().saturating_sub(before));
                Poll::Ready(result)
            }
            Poll::Pending => {
                let Some((_, timeout)) = &mut self.preface else {
                    return Poll::Pending;
                };
                ready!(timeout.as_mut().poll(context));
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.eviction.check(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.eviction.check(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.eviction.check(context)?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures::{FutureExt as _, StreamExt as _};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use zephyrfs_tls::{Acceptor, Port};

    use super::{PREFACE_LENGTH, incoming};

    fn plain() -> Acceptor {
        Acceptor::plain(Port::Grpc)
    }

    #[tokio::test]
    async fn connection_above_limit_waits_until_another_closes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut accepted = pin!(incoming(
            "grpc",
            listener.into(),
            plain(),
            1,
            Duration::from_secs(60)
        ));
        let _one = TcpStream::connect(address).await.unwrap();
        let _two = TcpStream::connect(address).await.unwrap();
        let first = accepted.next().await.unwrap().unwrap();
        assert!(accepted.next().now_or_never().is_none());
        drop(first);
        assert!(accepted.next().await.unwrap().is_ok());
    }

    #[tokio::test]
    async fn preface_timeout_ends_with_complete_preface() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut accepted = pin!(incoming(
            "grpc",
            listener.into(),
            plain(),
            1,
            Duration::from_secs(60)
        ));
        let mut client = TcpStream::connect(address).await.unwrap();
        let mut server = accepted.next().await.unwrap().unwrap();
        client.write_all(&[0; PREFACE_LENGTH - 1]).await.unwrap();
        server.read_exact(&mut [0; PREFACE_LENGTH - 1]).await.unwrap();
        assert!(server.preface.is_some());
        client.write_all(&[0]).await.unwrap();
        server.read_exact(&mut [0]).await.unwrap();
        assert!(server.preface.is_none());
    }

    #[tokio::test]
    async fn oldest_stranger_gives_way_at_the_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut accepted = pin!(incoming(
            "grpc",
            listener.into(),
            plain(),
            3,
            Duration::from_secs(60)
        ));
        let mut open = async || {
            (
                TcpStream::connect(address).await.unwrap(),
                accepted.next().await.unwrap().unwrap(),
            )
        };
        let [mut known, mut oldest, mut younger] = [open().await, open().await, open().await];
        known.1.stream.get_ref().client().note_admission();
        let serving = async move {
            let error = oldest.1.read_u8().await.unwrap_err();
            drop(oldest);
            error
        };
        let (_, error) = tokio::join!(open(), serving);
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionAborted);
        for (client, server) in [&mut known, &mut younger] {
            client.write_u8(7).await.unwrap();
            assert_eq!(server.read_u8().await.unwrap(), 7);
        }
    }
}
