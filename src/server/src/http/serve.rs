//! Accepts connections until the server shuts down.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use futures::future::BoxFuture;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::util::MapResponseLayer;

use super::ServerOptions;
use super::connection::{self, StopTokens};
use super::slots::Slots;
use super::unread_body::read_rest;
use crate::panics::isolate;
use crate::{Listener, Throttle};

/// Delay before the next attempt after `accept` failed, usually because no file descriptors are left.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Minimum time between two log lines about the same lasting condition.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Serves `app` until `shutdown` is cancelled. Then it accepts no further connections, closes idle ones, waits up to
/// `drain_timeout` for requests to finish, and returns.
pub async fn serve(
    listener: impl Into<Listener>,
    app: Router,
    options: ServerOptions,
    shutdown: CancellationToken,
) {
    let (_, no_relay) = mpsc::channel(1);
    serve_with_relays(listener.into(), no_relay, app, options, shutdown).await;
}

/// Like [`serve`], but also for connections that arrive through relays, each with the address of its client.
#[inline(never)]
pub fn serve_with_relays(
    listener: Listener,
    relayed: mpsc::Receiver<(TcpStream, SocketAddr)>,
    app: Router,
    options: ServerOptions,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(run(listener, relayed, app, options, shutdown))
}

async fn run(
    mut listener: Listener,
    mut relayed: mpsc::Receiver<(TcpStream, SocketAddr)>,
    app: Router,
    options: ServerOptions,
    shutdown: CancellationToken,
) {
    let app = app.layer(from_fn(answer_panic)).layer(from_fn(read_rest));
    let options = Arc::new(options);
    let slots = Arc::new(Slots::new(options.name, options.max_connections));
    let shared = Arc::clone(&slots);
    let app = app.layer(MapResponseLayer::new(move |response| shared.take_turns(response)));
    let connections = TaskTracker::new();
    let log_throttle = Throttle::new(LOG_INTERVAL);
    let stop = StopTokens {
        graceful: shutdown.clone(),
        immediate: CancellationToken::new(),
    };
    loop {
        let accepted = tokio::select! {
            accepted = accept(&mut listener, &mut relayed, &slots) => accepted,
            () = shutdown.cancelled() => break,
        };
        match accepted {
            Ok((stream, client, slot)) => {
                let (app, options, stop) = (app.clone(), Arc::clone(&options), stop.clone());
                let slot_needed = slots.needed();
                // A panic while a body is sent closes the connection.
                connections.spawn(isolate(async move {
                    connection::serve(stream, client, app, &options, slot_needed, &stop).await;
                    drop(slot);
                }));
            }
            Err(error) if is_connection_error(&error) => {
                tracing::debug!(listener = options.name, %error, "Connection closed before it was accepted");
            }
            Err(error) => {
                if log_throttle.allows(Instant::now()) {
                    tracing::warn!(listener = options.name, %error, "Cannot accept connections; retrying");
                }
                tokio::select! {
                    () = tokio::time::sleep(RETRY_DELAY) => {}
                    () = shutdown.cancelled() => break,
                }
            }
        }
    }
    drop((listener, relayed));
    connections.close();
    if tokio::time::timeout(options.drain_timeout, connections.wait())
        .await
        .is_err()
    {
        tracing::warn!(
            listener = options.name,
            connections = connections.len(),
            "Requests did not finish in time; closing their connections"
        );
        stop.immediate.cancel();
        connections.wait().await;
    }
}

/// Responds with status 500 if a handler panics.
async fn answer_panic(request: Request, next: Next) -> Response {
    isolate(next.run(request)).await.unwrap_or_else(|panicked| {
        let body = serde_json::json!({"error": "internal error", "details": panicked.to_string()});
        (StatusCode::INTERNAL_SERVER_ERROR, Json(body)).into_response()
    })
}

/// Accepts the next connection and waits until it has a slot. Further ones wait in the kernel's queue, which is also bounded.
async fn accept(
    listener: &mut Listener,
    relayed: &mut mpsc::Receiver<(TcpStream, SocketAddr)>,
    slots: &Slots,
) -> io::Result<(TcpStream, SocketAddr, OwnedSemaphorePermit)> {
    let (stream, client) = tokio::select! {
        accepted = listener.accept() => accepted?,
        Some(accepted) = relayed.recv() => accepted,
    };
    Ok((stream, client, slots.take().await?))
}

/// Returns true if an error of `accept` concerns only that one connection.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
    )
}
