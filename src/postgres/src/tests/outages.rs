//! Databases that are unavailable, read-only, slow or overloaded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use sqlx::Connection as _;
use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{Engine as _, EngineError, Freshness};
use zephyrfs_fixtures::postgres::Server;

use super::support::{
    MAX_WAIT, database, file, has_file, log_of, options, options_with_counts, register_nodes, sql, start,
    start_with, until_connected, wait_until,
};
use crate::{PostgresEngine, StartError};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn requests_fail_fast_during_an_outage_and_work_after_it() {
    let mut server = Server::start(&[]);
    let engine = start(&server.url("gone"), "one").await;
    register_nodes(&engine).await;
    engine.execute(file("before", 8), MAX_WAIT).await.unwrap();
    server.kill();
    let began = Instant::now();
    let refused = engine
        .execute(file("meanwhile", 8), Duration::from_secs(10))
        .await
        .unwrap_err();
    assert!(
        matches!(
            refused,
            EngineError::Unavailable { .. } | EngineError::UnknownOutcome { .. }
        ),
        "{refused:?}"
    );
    assert!(began.elapsed() < Duration::from_secs(11));
    wait_until("the instance is not ready", || {
        engine.status().not_ready.is_some()
    })
    .await;
    let read = engine
        .view(ReadSet::default(), Freshness::default())
        .now_or_never();
    assert!(
        matches!(read, Some(Err(EngineError::Unavailable { .. }))),
        "requests wait for nothing during a known outage: {read:?}"
    );
    assert_eq!(engine.failure(), None, "a restart would not help");
    server.run();
    wait_until("the instance is ready again", || {
        engine.status().not_ready.is_none()
    })
    .await;
    assert!(has_file(&engine, "before").await);
    engine.execute(file("after", 8), MAX_WAIT).await.unwrap();
    assert!(has_file(&engine, "after").await);
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instance_waits_for_the_database_at_the_start() {
    let mut server = Server::start(&["fsync=off"]);
    let url = server.url("later");
    server.kill();
    let engine = PostgresEngine::start(options(&url, "one")).unwrap();
    wait_until("the instance reports the outage", || {
        engine
            .status()
            .not_ready
            .is_some_and(|reason| reason.contains("does not respond"))
    })
    .await;
    server.run();
    tokio::time::timeout(MAX_WAIT, engine.recovered())
        .await
        .unwrap()
        .unwrap();
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn tables_of_a_newer_version_are_rejected() {
    let url = database("newer");
    start(&url, "one").await.stop().await;
    sql("newer", "UPDATE schema_version SET version = 1000");
    let engine = PostgresEngine::start(options(&url, "one")).unwrap();
    let error = tokio::time::timeout(MAX_WAIT, engine.recovered())
        .await
        .unwrap()
        .unwrap_err();
    let StartError::Unusable(reason) = error else {
        panic!("{error}");
    };
    assert!(reason.contains("version 1000"), "{reason}");
    assert!(reason.contains("run the newer coordinator"), "{reason}");
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn concurrent_instances_create_the_tables_once() {
    let url = database("together");
    let starts =
        (0..8).map(|number| start_with(options(&url, ["a", "b", "c", "d", "e", "f", "g", "h"][number])));
    let engines = futures::future::join_all(starts).await;
    assert_eq!(sql("together", "SELECT count(*) FROM coordinator"), "1");
    for engine in engines {
        engine.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn read_only_database_refuses_writes_with_the_reason() {
    let url = database("standby");
    let engine = start(&url, "one").await;
    register_nodes(&engine).await;
    sql(
        "postgres",
        "ALTER DATABASE standby SET default_transaction_read_only = on",
    );
    sql(
        "postgres",
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'standby'",
    );
    wait_until("the instance notices the read-only database", || {
        engine.refuses_writes()
    })
    .await;
    let refused = engine.execute(file("f", 1), MAX_WAIT).await.unwrap_err();
    assert!(
        matches!(&refused, EngineError::Unavailable { reason } if reason.contains("is read-only") && reason.contains("primary")),
        "{refused:?}"
    );
    sql(
        "postgres",
        "ALTER DATABASE standby RESET default_transaction_read_only",
    );
    wait_until("the database accepts writes again", || !engine.refuses_writes()).await;
    engine.execute(file("f", 1), MAX_WAIT).await.unwrap();
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn requests_fail_as_overloaded_when_all_connections_are_in_use() {
    let url = database("busy");
    let mut config = options(&url, "one");
    config.max_connections = 1;
    config.acquire_timeout = Duration::from_millis(200);
    let engine = start_with(config).await;
    until_connected(&engine).await;
    register_nodes(&engine).await;
    let held = engine.hold_connection().await;
    let refused = engine.execute(file("f", 1), MAX_WAIT).await.unwrap_err();
    assert!(
        matches!(&refused, EngineError::Overloaded { reason } if reason.contains("max_connections")),
        "{refused:?}"
    );
    assert_eq!(
        engine.status().not_ready,
        None,
        "the instance is ready, because another one would not be faster"
    );
    drop(held);
    until_connected(&engine).await;
    engine.execute(file("f", 1), MAX_WAIT).await.unwrap();
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn slow_statement_times_out_and_the_connection_is_reused() {
    let url = database("slow");
    // A stall can make any statement exceed a short timeout, so this instance runs those that must succeed.
    let mut config = options(&url, "patient");
    config.max_connections = 1;
    let patient = start_with(config).await;
    register_nodes(&patient).await;
    let mut config = options(&url, "one");
    config.max_connections = 1;
    config.statement_timeout = Duration::from_millis(500);
    let engine = start_with(config).await;
    sql(
        "slow",
        "CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NEW; END'",
    );
    sql(
        "slow",
        "CREATE TRIGGER delay BEFORE INSERT ON files FOR EACH ROW EXECUTE FUNCTION delay()",
    );
    let began = Instant::now();
    let refused = engine.execute(file("f", 2), MAX_WAIT * 2).await.unwrap_err();
    assert!(
        matches!(&refused, EngineError::Unavailable { reason } if reason.contains("database.statement_timeout")),
        "{refused:?}"
    );
    assert!(
        began.elapsed() < MAX_WAIT,
        "the statement ends long before the deadline of the request"
    );
    let busy = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'slow' AND wait_event = 'PgSleep'";
    assert_eq!(sql("slow", busy), "0", "the server has cancelled the statement");
    assert_eq!(engine.status().not_ready, None, "other statements may be fast");
    // The server now reports the error of a timeout without waiting.
    sql(
        "slow",
        "CREATE OR REPLACE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE query_canceled; END'",
    );
    let cancelled = patient.execute(file("f", 2), MAX_WAIT).await.unwrap_err();
    assert_eq!(cancelled.to_string(), refused.to_string());
    assert!(!has_file(&patient, "f").await);
    // This would fail if a transaction were still open that locks the table.
    sql("slow", "SET lock_timeout = '30s'; DROP TRIGGER delay ON files");
    patient.execute(file("f", 2), MAX_WAIT).await.unwrap();
    assert!(has_file(&patient, "f").await);
    engine.stop().await;
    patient.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn every_conflict_is_counted_as_a_retry() {
    let url = database("in_the_way");
    let (config, counts) = options_with_counts(&url, "one");
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    let mut holder = sqlx::PgConnection::connect(&url).await.unwrap();
    let mut held = holder.begin().await.unwrap();
    sqlx::raw_sql("LOCK TABLE files IN ACCESS EXCLUSIVE MODE")
        .execute(&mut *held)
        .await
        .unwrap();
    let waiting = tokio::spawn({
        let engine = Arc::clone(&engine);
        async move { engine.execute(file("f", 2), MAX_WAIT * 2).await }
    });
    wait_until("the command is retried", || counts.conflicts() > 1).await;
    held.rollback().await.unwrap();
    waiting.await.unwrap().unwrap();
    let log = log_of("in_the_way");
    let given_up = log.iter().filter(|line| line.contains("due to lock timeout"));
    assert_eq!(counts.conflicts(), given_up.count() as u64, "{log:?}");
    assert_eq!(counts.lost_connections(), 0);
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn wrong_password_fails_the_start_and_is_not_shown() {
    let server = Server::start(&["fsync=off"]);
    let url = server.url("locked");
    server
        .sql("locked", "CREATE ROLE guest LOGIN PASSWORD 'right'")
        .unwrap();
    server.ask_for_passwords();
    let url = url.replace("coordinator@", "guest:hunter2@");
    let engine = PostgresEngine::start(options(&url, "one")).unwrap();
    let error = tokio::time::timeout(MAX_WAIT, engine.recovered())
        .await
        .unwrap()
        .unwrap_err()
        .to_string();
    assert!(error.contains("password"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
    engine.stop().await;
    let mut config = options(&url.replace(":hunter2", ""), "one");
    config.password = Some("outdated".to_owned());
    config.password_file = Some(crate::PasswordFile(std::sync::Arc::new(|| {
        Some("right".to_owned())
    })));
    let engine = PostgresEngine::start(config).unwrap();
    let refused = tokio::time::timeout(MAX_WAIT, engine.recovered())
        .await
        .unwrap()
        .unwrap_err()
        .to_string();
    assert!(
        refused.contains("permission denied") && refused.contains("make it the owner of the database"),
        "the user can log in but cannot create tables: {refused}"
    );
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn secrets_are_never_shown() {
    let url = "postgres://coordinator:hunter2@127.0.0.1:1/nowhere";
    let config = options(url, "one");
    assert!(!format!("{config:?}").contains("hunter2"));
    let engine = PostgresEngine::start(config).unwrap();
    wait_until("the instance reports the outage", || {
        engine
            .status()
            .not_ready
            .is_some_and(|reason| reason.contains("does not respond"))
    })
    .await;
    assert!(!format!("{:?}", engine.status()).contains("hunter2"));
    engine.stop().await;
    for broken in [
        "postgres://coordinator:hunter2@:x/db",
        "postgres://coordinator:hunter2@h:99999/db",
        "postgres://u:p@h/db?sslmode=hunter2",
        "postgres://u:p@h/db?sslpassword=hunter2",
        "hunter2",
    ] {
        let Err(error) = PostgresEngine::start(options(broken, "one")) else {
            continue;
        };
        assert!(!error.to_string().contains("hunter2"), "{error}");
        assert!(error.to_string().contains("database.url"), "{error}");
    }
}
