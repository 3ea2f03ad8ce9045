//! A server that accepts fewer connections than the pool may open.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{FutureExt as _, poll};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};
use zephyrfs_fixtures::postgres::Server;

use super::{ConnectionPool, PooledConnection, RETRY_AFTER_CLOSE};
use crate::connect::Connector;
use crate::error::StoreError;
use crate::options::{NoopObserver, Options};
use crate::url::from_url;

const MAX_WAIT: Duration = Duration::from_secs(60);

fn pool_for(url: &str, max_connections: u32, acquire_timeout: Duration) -> Arc<ConnectionPool> {
    let options = Options {
        url: url.to_owned(),
        password: None,
        password_file: None,
        name: "test".to_owned(),
        client_address: String::new(),
        max_connections,
        acquire_timeout,
        statement_timeout: MAX_WAIT,
        lease: MAX_WAIT,
        keep_events: MAX_WAIT,
        upgrade_after: Duration::ZERO,
        upgrade_gate: Default::default(),
        settings: String::new(),
        observer: Arc::new(NoopObserver),
    };
    let connect = Connector::new(from_url(url, None, "test").unwrap());
    Arc::new(ConnectionPool::new(connect, &options))
}

/// Starts a server that accepts one connection.
fn server() -> (Server, String) {
    server_with(1)
}

/// Starts a server that accepts this number of connections.
fn server_with(max_connections: u32) -> (Server, String) {
    let max_connections = format!("max_connections={}", max_connections + 1);
    let server = Server::start(&["fsync=off", &max_connections, "superuser_reserved_connections=1"]);
    server.sql("postgres", "CREATE ROLE tenant LOGIN").unwrap();
    let url = server.url("postgres").replace("coordinator@", "tenant@");
    (server, url)
}

/// Takes the only connection. The one that prepared the server may not be closed yet.
async fn only_connection(pool: &Arc<ConnectionPool>) -> PooledConnection<'_> {
    let began = Instant::now();
    loop {
        match pool.acquire().await {
            Ok(held) => return held,
            Err(error) => assert!(began.elapsed() < MAX_WAIT, "{error}"),
        }
    }
}

type Acquired<'c> = Result<PooledConnection<'c>, StoreError>;

/// Polls an `acquire` call until it has reached the limit of the server and waits in the queue, and no attempt to open
/// another connection is running.
async fn wait_in_queue<'c>(
    pool: &ConnectionPool,
    mut acquiring: Pin<&mut impl Future<Output = Acquired<'c>>>,
) {
    while pool.server_limit().is_none() {
        assert!(poll!(acquiring.as_mut()).is_pending());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!(poll!(acquiring.as_mut()).is_pending());
    while pool.is_connecting.load(Ordering::Acquire) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn first_waiting_caller_is_served_first() {
    let (_server, url) = server();
    let pool = pool_for(&url, 8, MAX_WAIT);
    let held = only_connection(&pool).await;
    let mut first = pin!(pool.acquire());
    wait_in_queue(&pool, first.as_mut()).await;
    // A caller that gives up does not delay the others.
    assert!(pool.acquire().now_or_never().is_none());
    held.keep();
    let mut second = pin!(pool.acquire());
    assert!(
        poll!(second.as_mut()).is_pending(),
        "a connection is idle, but another caller is first"
    );
    timeout(MAX_WAIT, first).await.unwrap().unwrap().keep();
    timeout(MAX_WAIT, second).await.unwrap().unwrap().keep();
    assert_eq!(pool.counts(), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn every_caller_gets_the_connection_limit_as_the_reason() {
    let (_server, url) = server();
    let pool = pool_for(&url, 2, Duration::from_millis(500));
    let held = only_connection(&pool).await;
    // The refusal of the server may take longer than the timeout of the pool.
    let refusal = pool.connect().await.err().unwrap();
    pool.record_server_limit(refusal);
    // There are two permits, so one call waits for a permit and the other for a connection.
    let (first, second) = tokio::join!(pool.acquire(), pool.acquire());
    for error in [first.err(), second.err()] {
        assert!(
            matches!(error, Some(StoreError::TooManyConnections(_))),
            "{error:?}"
        );
    }
    held.keep();
    pool.acquire().await.unwrap().keep();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn closed_connection_allows_an_early_attempt() {
    let (_server, url) = server();
    let pool = pool_for(&url, 8, MAX_WAIT);
    let held = only_connection(&pool).await;
    let mut next = pin!(pool.acquire());
    wait_in_queue(&pool, next.as_mut()).await;
    // This happens when a request is cancelled.
    drop(held);
    let retry_at = pool.server_limit().as_ref().unwrap().retry_at;
    assert!(
        retry_at <= Instant::now() + RETRY_AFTER_CLOSE,
        "the next attempt follows soon"
    );
    timeout(MAX_WAIT, next).await.unwrap().unwrap().keep();
    assert_eq!(pool.counts(), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn returned_connection_is_used_during_an_attempt_to_open_another() {
    let (_server, url) = server();
    let pool = pool_for(&url, 8, MAX_WAIT);
    let held = only_connection(&pool).await;
    let mut next = pin!(pool.acquire());
    wait_in_queue(&pool, next.as_mut()).await;
    // Simulates an attempt to open a connection that gets no response.
    pool.is_connecting.store(true, Ordering::Release);
    held.keep();
    timeout(MAX_WAIT, next).await.unwrap().unwrap().keep();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn unresponsive_server_fails_after_the_acquire_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("postgres://someone@{}/nowhere", listener.local_addr().unwrap());
    let pool = pool_for(&url, 8, Duration::from_millis(500));
    let error = pool.acquire().await.err().unwrap();
    assert!(
        matches!(&error, StoreError::ConnectionLost(reason) if reason == "no response within 0.5 s"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn connection_above_the_maximum_is_not_kept() {
    let (_server, url) = server_with(4);
    let pool = pool_for(&url, 1, MAX_WAIT);
    let held = only_connection(&pool).await;
    let (another, opened_at) = pool.connect().await.unwrap();
    pool.add_idle(another, opened_at);
    assert_eq!(pool.counts(), (1, 0));
    held.keep();
    assert_eq!(pool.counts(), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn closed_pool_provides_and_keeps_no_connections() {
    let (_server, url) = server();
    let pool = pool_for(&url, 8, MAX_WAIT);
    let held = only_connection(&pool).await;
    let mut waiting = pin!(pool.acquire());
    wait_in_queue(&pool, waiting.as_mut()).await;
    pool.close();
    held.keep();
    assert_eq!(pool.counts(), (0, 0));
    for outcome in [waiting.await, pool.acquire().await] {
        assert!(matches!(outcome.err(), Some(StoreError::Unavailable(_))));
    }
}
