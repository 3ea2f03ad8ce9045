//! A database that reads but accepts no writes for a while.

use std::time::Duration;

use zephyrfs_core::Engine as _;
use zephyrfs_core::engine::EngineError;
use zephyrfs_fixtures::postgres::Server;

use super::support::{
    FAST_SETTINGS, MAX_WAIT, file, has_file, options, register_nodes, start, start_with, wait_until,
};
use crate::Options;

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
    let url = server.url("frozen");
    let engine = start(&url, "one").await;
    let two_hosts = start(
        &url.replace("/frozen", &format!(",localhost:{}/frozen", server.port())),
        "two",
    )
    .await;
    register_nodes(&engine).await;
    let freeze = |value| set(&server, "default_transaction_read_only", value);
    freeze("on");
    wait_until("writes fail", || engine.refuses_writes()).await;
    assert!(engine.status().database_problem.unwrap().contains("read-only"));
    two_hosts.close_idle_connections();
    assert!(!has_file(&two_hosts, "f").await);
    two_hosts.stop().await;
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
    require_missing_standby(&server).await;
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
    set(&server, "synchronous_standby_names", "");
    wait_until("writes work", || !engine.refuses_writes()).await;
    engine.execute(file("h", 1), MAX_WAIT).await.unwrap();
    assert!(!has_file(&engine, "g").await);
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn write_that_is_visible_without_the_standby_is_not_acknowledged() {
    let server = Server::start(&["fsync=off", "synchronous_commit=on"]);
    let url = server.url("interrupted");
    // With a short lease, the instance would notice the missing standby before the write.
    let engine = start_with(Options {
        lease: MAX_WAIT,
        ..options(&url, "one")
    })
    .await;
    register_nodes(&engine).await;
    require_missing_standby(&server).await;
    // Like a restart, this ends the wait and leaves the commit.
    let interrupt = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let interrupting = wait_until("the file is visible", || {
        server.sql("postgres", interrupt).unwrap();
        server.sql("interrupted", "SELECT count(*) FROM files").unwrap() == "1"
    });
    let (written, ()) = tokio::join!(engine.execute(file("f", 1), 2 * SOON), interrupting);
    written.unwrap_err();
    engine.execute(file("f", 1), SOON).await.unwrap_err();
    set(&server, "synchronous_standby_names", "");
    wait_until("writes work", || !engine.refuses_writes()).await;
    engine.execute(file("f", 1), MAX_WAIT).await.unwrap();
    engine.stop().await;
}

fn set(server: &Server, name: &str, value: &str) {
    server
        .sql("postgres", &format!("ALTER SYSTEM SET {name} = '{value}'"))
        .unwrap();
    server.sql("postgres", "SELECT pg_reload_conf()").unwrap();
}

async fn require_missing_standby(server: &Server) {
    set(server, "synchronous_standby_names", "away");
    wait_until("the setting is loaded", || {
        server.sql("postgres", "SHOW synchronous_standby_names").unwrap() == "away"
    })
    .await;
    // Commits wait only once the checkpointer has loaded it too.
    server.sql("postgres", "CHECKPOINT").unwrap();
}
