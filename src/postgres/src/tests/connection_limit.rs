//! A server that accepts no more connections.

use std::time::{Duration, Instant};

use sqlx::Connection as _;
use zephyrfs_core::engine::{Engine as _, EngineError, Freshness};
use zephyrfs_fixtures::postgres::Server;

use super::support::{
    MAX_WAIT, file, options, options_with_counts, register_nodes, start_with, until_connected, wait_until,
};
use crate::PostgresEngine;

/// Starts a server that accepts five connections of ordinary users. Returns the URL of a database for such a user.
fn limited_server() -> (Server, String) {
    let server = Server::start(&[
        "fsync=off",
        "max_connections=8",
        "superuser_reserved_connections=3",
    ]);
    let url = server.url("crowded");
    // An ordinary user cannot use the connections that are reserved for the superuser.
    server.sql("crowded", "CREATE ROLE tenant LOGIN").unwrap();
    server
        .sql("crowded", "GRANT CREATE ON SCHEMA public TO tenant")
        .unwrap();
    (server, url.replace("coordinator@", "tenant@"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instance_waits_for_a_free_connection_and_reports_the_limit() {
    let (_server, url) = limited_server();
    let mut taken = Vec::new();
    while let Ok(connection) = sqlx::PgConnection::connect(&url).await {
        taken.push(connection);
    }
    let engine = PostgresEngine::start(options(&url, "one")).unwrap();
    wait_until("the instance reports the connection limit", || {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| reason.contains("raise max_connections"))
    })
    .await;
    assert_eq!(engine.failure(), None, "waiting may help");
    drop(taken);
    tokio::time::timeout(MAX_WAIT, engine.recovered())
        .await
        .unwrap()
        .unwrap();
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn requests_share_the_available_connections() {
    let (_server, url) = limited_server();
    let (mut config, counts) = options_with_counts(&url, "one");
    config.max_connections = 16;
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    for round in 0..3 {
        let ids: Vec<String> = (0..40).map(|number| format!("f{round}-{number}")).collect();
        let writes = ids.iter().map(|id| engine.execute(file(id, 2), MAX_WAIT));
        let reads = ids
            .iter()
            .map(|_| engine.files("", None, 10, Freshness::default()));
        let (written, read) = tokio::join!(
            futures::future::join_all(writes),
            futures::future::join_all(reads)
        );
        for outcome in written {
            outcome.unwrap();
        }
        for outcome in read {
            outcome.unwrap();
        }
    }
    // The instance itself uses one more.
    let polls = counts.polls();
    wait_until("the instance has polled again", || counts.polls() > polls + 1).await;
    let open = counts.open();
    assert!(
        (1..=4).contains(&open),
        "the instance reports {open} open connections"
    );
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn request_without_a_connection_reports_the_limit() {
    let (_server, url) = limited_server();
    let mut config = options(&url, "one");
    config.acquire_timeout = Duration::from_millis(500);
    let engine = start_with(config).await;
    let mut taken = Vec::new();
    while let Ok(connection) = sqlx::PgConnection::connect(&url).await {
        taken.push(connection);
    }
    // The limit is known once the server has refused a connection, which may take longer than `acquire_timeout`.
    let began = Instant::now();
    let refused = loop {
        let error = engine
            .files("", None, 10, Freshness::default())
            .await
            .unwrap_err();
        if !format!("{error:?}").contains("no response within") || began.elapsed() > MAX_WAIT {
            break error;
        }
    };
    assert!(
        matches!(&refused, EngineError::Overloaded { reason } if reason.contains("raise max_connections of the server")),
        "{refused:?}"
    );
    drop(taken);
    until_connected(&engine).await;
    engine.stop().await;
}
