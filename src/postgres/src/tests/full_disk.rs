//! A database on a full disk.

use std::time::{Duration, Instant};

use sqlx::Connection as _;
use sqlx::postgres::PgConnection;
use zephyrfs_core::Engine as _;
use zephyrfs_core::engine::EngineError;
use zephyrfs_fixtures::postgres::{Server, SmallDisk};

use super::support::{
    CountingObserver, MAX_WAIT, database, file, has_file, leader, options_with_counts, register_nodes, sql,
    start, start_with, wait_until,
};
use crate::PostgresEngine;
use crate::error::StoreError;

/// Size of the disk in megabytes: a little more than the tables or the log of an empty server.
const SIZE: u32 = 64;

/// Registers files until one fails. Returns the acknowledged files, the failed one, and the error.
async fn register_until_failure(
    engine: &PostgresEngine,
    within: Duration,
) -> (Vec<String>, String, EngineError) {
    let mut acknowledged = Vec::new();
    loop {
        let id = format!("f-{}", acknowledged.len());
        match engine.execute(file(&id, 50), within).await {
            Ok(_) => acknowledged.push(id),
            Err(error) => return (acknowledged, id, error),
        }
        // The existing pages have a little free space.
        assert!(acknowledged.len() < 10_000, "the disk does not fill up");
    }
}

/// Registers a file as soon as writes work again.
async fn register_when_possible(engine: &PostgresEngine, id: &str) {
    let began = Instant::now();
    while let Err(error) = engine.execute(file(id, 50), MAX_WAIT).await {
        assert!(began.elapsed() < MAX_WAIT, "writes still fail: {error}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Reads a file continuously during several polls.
async fn read_during_polls(engine: &PostgresEngine, counts: &CountingObserver, id: &str) {
    let polls = counts.polls();
    while counts.polls() < polls + 20 {
        assert!(has_file(engine, id).await);
        assert_eq!(engine.status().not_ready, None);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres-disk"]
async fn full_disk_for_tables_fails_writes_but_not_reads() {
    let disk = SmallDisk::mount(SIZE);
    let server = Server::start(&["fsync=off"]);
    let (config, counts) = options_with_counts(&server.url_at("small", &disk.path()), "one");
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    engine.execute(file("before", 50), MAX_WAIT).await.unwrap();
    disk.fill();
    let (mut acknowledged, refused, error) = register_until_failure(&engine, MAX_WAIT).await;
    assert!(
        matches!(&error, EngineError::Unavailable { reason } if reason.contains("out of disk space")),
        "{error:?}"
    );
    // Reads continue to work after the instance's own writes have failed.
    read_during_polls(&engine, &counts, "before").await;
    let error = engine.execute(file("again", 50), MAX_WAIT).await.unwrap_err();
    assert!(error.to_string().contains("free space on its disk"), "{error:?}");
    disk.free();
    register_when_possible(&engine, "after").await;
    wait_until("the instance leads", || engine.status().leads).await;
    acknowledged.push("after".to_owned());
    for id in acknowledged {
        assert!(has_file(&engine, &id).await, "{id} was acknowledged and is lost");
    }
    for id in [refused.as_str(), "again"] {
        assert!(!has_file(&engine, id).await, "{id} was rejected and exists");
    }
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres-disk"]
async fn full_disk_for_the_log_loses_no_acknowledged_write() {
    let disk = SmallDisk::mount(SIZE);
    let mut server = Server::start_with_log_at(&disk.path(), &["fsync=off"]);
    let engine = start(&server.url("small"), "one").await;
    register_nodes(&engine).await;
    engine.execute(file("before", 50), MAX_WAIT).await.unwrap();
    disk.fill();
    // With an unknown outcome the instance retries until the deadline. The server does not come back by then, so the
    // deadline is short.
    let within = Duration::from_secs(10);
    let (mut acknowledged, refused, error) = register_until_failure(&engine, within).await;
    let was_not_applied = match error {
        EngineError::Unavailable { .. } => true,
        EngineError::UnknownOutcome { .. } => false,
        error => panic!("{error:?}"),
    };
    assert!(server.log().contains("PANIC"), "{}", server.log());
    wait_until("the instance is not ready", || {
        engine.status().not_ready.is_some()
    })
    .await;
    assert_eq!(engine.failure(), None, "a restart of the instance would not help");
    disk.free();
    // The server may have exited. Start it again, as an operator would after freeing space.
    server.kill();
    server.run();
    register_when_possible(&engine, "after").await;
    acknowledged.extend(["before".to_owned(), "after".to_owned()]);
    for id in acknowledged {
        assert!(has_file(&engine, &id).await, "{id} was acknowledged and is lost");
    }
    assert!(
        !(was_not_applied && has_file(&engine, &refused).await),
        "the file was rejected and exists"
    );
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres-disk"]
async fn server_panic_counts_as_lost_connection() {
    let disk = SmallDisk::mount(SIZE);
    let server = Server::start_with_log_at(&disk.path(), &["fsync=off"]);
    let mut connection = PgConnection::connect(&server.url("small")).await.unwrap();
    disk.fill();
    let error = loop {
        // The server starts a new segment of the log only if the last one is not empty.
        let switched = sqlx::query("SELECT pg_switch_wal() FROM pg_logical_emit_message(false, '', '')");
        if let Err(error) = switched.execute(&mut connection).await {
            break error;
        }
    };
    // The error code is that of a full disk, which usually means that nothing was applied.
    let error = StoreError::from(error);
    assert!(error.is_connection_lost(), "{error}");
}

/// Uses triggers instead of a full disk, because free space in the pages of a table would hide the error.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres-disk"]
async fn instance_with_failing_own_writes_serves_reads_and_recovers() {
    const OWN: [&str; 3] = ["coordinator", "instances", "events"];
    let (config, counts) = options_with_counts(&database("no_room"), "one");
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    leader(&[&engine]).await;
    sql(
        "no_room",
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS \
         'BEGIN RAISE EXCEPTION ''no room'' USING ERRCODE = ''disk_full''; END'",
    );
    for table in OWN {
        let refuse = "FOR EACH ROW EXECUTE FUNCTION refuse()";
        sql(
            "no_room",
            &format!("CREATE TRIGGER refuse BEFORE UPDATE ON {table} {refuse}"),
        );
    }
    engine.execute(file("f", 2), MAX_WAIT).await.unwrap();
    read_during_polls(&engine, &counts, "f").await;
    wait_until("the instance does not lead", || !engine.status().leads).await;
    read_during_polls(&engine, &counts, "f").await;
    let index = engine.status().applied;
    for table in OWN {
        sql("no_room", &format!("DROP TRIGGER refuse ON {table}"));
    }
    wait_until("the instance leads and watchers get the event", || {
        engine.status().leads && engine.status().applied > index
    })
    .await;
    engine.stop().await;
}
