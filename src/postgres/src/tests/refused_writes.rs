//! A database that reads but accepts no writes for a while.

use std::time::Duration;

use zephyrfs_core::Engine as _;
use zephyrfs_core::engine::EngineError;
use zephyrfs_fixtures::postgres::Server;

use super::support::{FAST_SETTINGS, MAX_WAIT, file, has_file, register_nodes, start, wait_until};

/// A deadline that leaves time to notice that the database accepts no writes.
const SOON: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn writes_resume_when_new_sessions_may_write_again() {
    let server = Server::start(&FAST_SETTINGS);
    let engine = start(&server.url("paused"), "one").await;
    register_nodes(&engine).await;
    server
        .sql(
            "postgres",
            "ALTER DATABASE paused SET default_transaction_read_only = on",
        )
        .unwrap();
    // Only the connection that polls is older than the change.
    engine.close_idle_connections();
    let refused = engine.execute(file("f", 1), MAX_WAIT).await.unwrap_err();
    assert!(
        matches!(&refused, EngineError::Unavailable { reason } if reason.contains("read-only")),
        "{refused:?}"
    );
    assert!(!has_file(&engine, "f").await);
    server
        .sql(
            "postgres",
            "ALTER DATABASE paused SET default_transaction_read_only = off",
        )
        .unwrap();
    engine.execute(file("f", 1), MAX_WAIT).await.unwrap();
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn read_only_database_is_read() {
    let server = Server::start(&FAST_SETTINGS);
    let engine = start(&server.url("frozen"), "one").await;
    register_nodes(&engine).await;
    let freeze = |value| {
        let change = format!("ALTER SYSTEM SET default_transaction_read_only = {value}");
        server.sql("postgres", &change).unwrap();
        server.sql("postgres", "SELECT pg_reload_conf()").unwrap();
    };
    freeze("on");
    wait_until("writes fail", || engine.refuses_writes()).await;
    let began = std::time::Instant::now();
    while began.elapsed() < SOON {
        assert!(!has_file(&engine, "f").await);
        assert_eq!(engine.status().not_ready, None);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    freeze("off");
    wait_until("writes work", || !engine.refuses_writes()).await;
    engine.execute(file("f", 1), MAX_WAIT).await.unwrap();
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn reads_go_on_without_the_synchronous_standby() {
    // Commits wait for a standby only with this setting.
    let server = Server::start(&["fsync=off", "synchronous_commit=on"]);
    let engine = start(&server.url("alone"), "one").await;
    register_nodes(&engine).await;
    engine.execute(file("before", 1), MAX_WAIT).await.unwrap();
    let set_standbys = |names: &str| {
        server
            .sql(
                "postgres",
                &format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'"),
            )
            .unwrap();
        server.sql("postgres", "SELECT pg_reload_conf()").unwrap();
    };
    set_standbys("away");
    let began = std::time::Instant::now();
    let writing = engine.execute(file("f", 1), SOON);
    let reading = async {
        while began.elapsed() < 2 * SOON {
            assert!(has_file(&engine, "before").await);
            assert_eq!(engine.status().not_ready, None);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let (written, ()) = tokio::join!(writing, reading);
    written.unwrap_err();
    let refused = engine.execute(file("g", 1), MAX_WAIT).await.unwrap_err();
    assert!(
        matches!(&refused, EngineError::Unavailable { reason } if reason.contains("synchronous standbys")),
        "{refused:?}"
    );
    set_standbys("");
    wait_until("writes work", || !engine.refuses_writes()).await;
    engine.execute(file("h", 1), MAX_WAIT).await.unwrap();
    assert!(!has_file(&engine, "g").await);
    engine.stop().await;
}
