//! Serves one connection.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio_io_timeout::TimeoutStream;
use tokio_util::sync::CancellationToken;
use tower::util::MapRequest;

use super::ServerOptions;
use super::client_stream::ClientStream;
use super::header_timer::{DataReceived, HeaderTimer};

/// Tokens that end the connections of a server.
#[derive(Debug, Clone)]
pub(super) struct StopTokens {
    /// Finish the current request, then close.
    pub(super) graceful: CancellationToken,
    /// Close immediately.
    pub(super) immediate: CancellationToken,
}

/// Extension of a request whose connection has not come through a relay.
#[derive(Debug, Clone, Copy)]
pub struct Direct;

/// Serves one connection until the client closes it or `stop` ends it.
/// `slot_needed` wakes it after it has been idle for a while if another client waits.
pub(super) async fn serve(
    stream: TcpStream,
    client: SocketAddr,
    app: Router,
    options: &ServerOptions,
    slot_needed: Arc<Notify>,
    stop: &StopTokens,
) {
    // Responses are small and clients wait for them, so they must not be delayed to fill a packet.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(listener = options.name, %error, "Connection closed before it was served");
        return;
    }
    let is_direct = stream.peer_addr().is_ok_and(|peer| peer == client);
    let stream = options.tls.accept_from(stream, Some(client));
    let client = stream.client();
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(options.write_timeout));
    let received = Arc::new(DataReceived::default());
    let timer = HeaderTimer::new(
        Arc::clone(&received),
        options.header_timeout,
        options.idle_timeout,
        slot_needed,
    );
    let stream = ClientStream::new(Box::pin(stream), received);
    let requests = Arc::new(Notify::new());
    let first_request = Arc::clone(&requests).notified_owned();
    // Requests carry what is known about their client.
    let app = MapRequest::new(app, move |mut request: Request<Incoming>| {
        requests.notify_one();
        request.extensions_mut().insert(client.clone());
        if is_direct {
            request.extensions_mut().insert(Direct);
        }
        request
    });
    let is_kept = options.keep_alive.as_ref().is_none_or(|kept| *kept.borrow());
    let connection = http1::Builder::new()
        .keep_alive(is_kept)
        .timer(timer)
        .header_read_timeout(options.header_timeout)
        .max_buf_size(options.buffer_size)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(app));
    let mut connection = pin!(connection);
    // The end of keep-alive waits for the first request, because clients do not repeat that one.
    let no_longer_kept = async {
        first_request.await;
        end_of_keep_alive(options.keep_alive.clone()).await;
    };
    let closing = async {
        tokio::select! {
            () = stop.graceful.cancelled() => {}
            () = no_longer_kept => {}
        }
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = closing => {
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                ended = connection.as_mut() => ended,
                () = stop.immediate.cancelled() => return,
            }
        }
    };
    // Debug level: a client that breaks its own connection is no concern of the operator.
    if let Err(error) = ended {
        tracing::debug!(listener = options.name, %error, "Connection failed");
    }
}

/// Waits until [`ServerOptions::keep_alive`] is false.
async fn end_of_keep_alive(keep_alive: Option<watch::Receiver<bool>>) {
    if let Some(mut keep_alive) = keep_alive
        && keep_alive.wait_for(|is_kept| !is_kept).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn first_request_is_answered_if_keep_alive_ends_before_it_arrives() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, address) = listener.accept().await.unwrap();
        let (is_kept, keep_alive) = watch::channel(true);
        let options = ServerOptions {
            keep_alive: Some(keep_alive),
            ..ServerOptions::named("test")
        };
        let stop = StopTokens {
            graceful: CancellationToken::new(),
            immediate: CancellationToken::new(),
        };
        let app = Router::new().route("/", get(async || "answer"));
        let mut serving = Box::pin(serve(stream, address, app, &options, Arc::default(), &stop));
        assert!(futures::poll!(&mut serving).is_pending());
        is_kept.send_replace(false);
        assert!(futures::poll!(&mut serving).is_pending());

        client
            .write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n")
            .await
            .unwrap();
        serving.await;
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with("answer"), "{response}");
    }
}
