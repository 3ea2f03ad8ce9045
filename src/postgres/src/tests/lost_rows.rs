//! Databases whose rows are deleted or replaced while instances are running.

use std::sync::Arc;
use std::time::Duration;

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{Engine as _, EngineError, EventsError, Freshness};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_fixtures::postgres::Server;

use super::proxy::faulty_proxy;
use super::support::{
    CountingObserver, MAX_WAIT, file, has_file, node, options, options_with_counts, register_nodes, start,
    start_with, wait_until,
};
use crate::PostgresEngine;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instance_refuses_rows_of_another_service() {
    let server = Server::start(&["fsync=off"]);
    let url = server.url("restored");
    let (config, counts) = options_with_counts(&url, "one");
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    engine.execute(file("f", 2), MAX_WAIT).await.unwrap();
    let served = engine.status().cluster_id;
    let reports_lost_rows = || {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| reason.contains(&format!("the rows of cluster {served}")))
    };
    // A restore begins like this.
    server
        .sql("postgres", "DROP DATABASE restored WITH (FORCE)")
        .unwrap();
    server.sql("postgres", "CREATE DATABASE restored").unwrap();
    wait_until("the instance reports that the rows are gone", reports_lost_rows).await;
    let made = server.sql("restored", "SELECT to_regclass('nodes') IS NULL");
    assert_eq!(made.unwrap(), "t", "the instance does not create tables");
    let refused = engine.execute(file("g", 2), MAX_WAIT).await.unwrap_err();
    assert!(
        matches!(&refused, EngineError::Unavailable { reason } if reason.contains("stop every instance before restoring")),
        "{refused:?}"
    );
    // The instance does not serve another service in this database either.
    let other = start_with(options(&url, "other")).await;
    assert_ne!(other.status().cluster_id, served);
    let polls = counts.polls();
    wait_until("the instance has polled again", || counts.polls() > polls + 2).await;
    assert!(reports_lost_rows(), "{:?}", engine.status());
    assert!(!engine.status().leads);
    assert_eq!(
        engine.failure(),
        None,
        "after an automatic restart it would serve the new rows"
    );
    other.stop().await;
    engine.stop().await;
}

/// Starts a server and an instance, and registers a file.
async fn served(name: &str) -> (Server, String, Arc<PostgresEngine>, Arc<CountingObserver>) {
    let server = Server::start(&["fsync=off"]);
    let url = server.url(name);
    let (config, counts) = options_with_counts(&url, "one");
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    engine.execute(file("f", 2), MAX_WAIT).await.unwrap();
    (server, url, engine, counts)
}

/// Runs a statement while there are no connections to a database.
fn without_connections(server: &Server, database: &str, statement: &str) {
    let sql = |statement: &str| server.sql("postgres", statement).unwrap();
    sql(&format!("ALTER DATABASE {database} ALLOW_CONNECTIONS false"));
    // The connections take a moment to close.
    sql(&format!(
        "SELECT pg_terminate_backend(pid, {}) FROM pg_stat_activity WHERE datname = '{database}'",
        MAX_WAIT.as_millis()
    ));
    sql(statement);
}

/// Replaces a database by another one, like a failover to a standby.
fn replace(server: &Server, database: &str, by: &str) {
    without_connections(
        server,
        database,
        &format!("ALTER DATABASE {database} RENAME TO {database}_that_was"),
    );
    server
        .sql("postgres", &format!("ALTER DATABASE {by} RENAME TO {database}"))
        .unwrap();
}

fn copy(server: &Server, database: &str, to: &str) {
    without_connections(
        server,
        database,
        &format!("CREATE DATABASE {to} TEMPLATE {database}"),
    );
    server
        .sql(
            "postgres",
            &format!("ALTER DATABASE {database} ALLOW_CONNECTIONS true"),
        )
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instance_without_rows_does_not_serve_unfinished_restore() {
    let (server, _, engine, counts) = served("read_in").await;
    copy(&server, "read_in", "backup");
    // Without the row of `coordinator` the instance stops serving. Then a backup is restored, but is still incomplete.
    server.sql("read_in", "DELETE FROM coordinator").unwrap();
    let reports_lost_rows = || {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| reason.contains("restart this instance"))
    };
    wait_until("the instance reports that the rows are gone", reports_lost_rows).await;
    server.sql("backup", "DELETE FROM files").unwrap();
    replace(&server, "read_in", "backup");
    let polls = counts.polls();
    wait_until("the instance has polled again", || counts.polls() > polls + 2).await;
    assert!(reports_lost_rows(), "{:?}", engine.status().not_ready);
    let read = engine.files("", None, 10, Freshness::default()).await;
    assert!(matches!(read, Err(EngineError::Unavailable { .. })), "{read:?}");
    engine.stop().await;
}

/// Waits until an instance has reconnected to its database.
async fn wait_for_reconnect(
    server: &Server,
    database: &str,
    engine: &PostgresEngine,
    counts: &CountingObserver,
) {
    let connected = format!("SELECT count(*) FROM pg_stat_activity WHERE datname = '{database}'");
    wait_until("the instance has connected", || {
        server.sql("postgres", &connected).unwrap() != "0"
    })
    .await;
    let polls = counts.polls();
    wait_until("the instance is ready", || {
        counts.polls() > polls + 1 && engine.status().not_ready.is_none()
    })
    .await;
}

/// Waits until this number of events have a sequence number, counted from the start of the service.
async fn wait_for_events(engine: &PostgresEngine, changes: u64) -> AppliedIndex {
    let index = AppliedIndex::new(1 + changes);
    wait_until("the events have sequence numbers", || {
        engine.status().applied >= index
    })
    .await;
    assert_eq!(engine.status().applied, index, "no event is numbered twice");
    index
}

/// Number of events that [`served`] writes.
const INITIAL_EVENTS: u64 = 4;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instance_continues_after_failover_with_data_loss_and_watchers_restart() {
    let (server, _, engine, counts) = served("promoted").await;
    wait_for_events(&engine, INITIAL_EVENTS).await;
    copy(&server, "promoted", "standby");
    wait_for_reconnect(&server, "promoted", &engine, &counts).await;
    engine.execute(node("n4"), MAX_WAIT).await.unwrap();
    engine.execute(file("lost", 2), MAX_WAIT).await.unwrap();
    let last = wait_for_events(&engine, INITIAL_EVENTS + 2).await;
    let version_before = engine.registry_version();
    replace(&server, "promoted", "standby");
    let has_continued = |engine: &PostgresEngine| engine.status().applied > last;
    wait_until("the instance continues", || has_continued(&engine)).await;
    assert!(has_file(&engine, "f").await && !has_file(&engine, "lost").await);
    assert!(
        engine.registry_version() > version_before,
        "the nodes are read again"
    );
    // Sequence numbers skip those that were already used, so no watcher mistakes a new event for one that it has seen.
    let watched = engine.events(last, 10, Duration::ZERO).await;
    let Err(EventsError::TooOld { oldest }) = watched else {
        panic!("the watcher does not learn that it missed events: {watched:?}");
    };
    assert!(oldest > last);
    engine.execute(file("g", 2), MAX_WAIT).await.unwrap();
    let events = engine.events(oldest, 10, MAX_WAIT).await.unwrap();
    assert!(!events.groups.is_empty() && events.through > oldest, "{events:?}");
    assert_eq!(engine.totals().value.files, 2);
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn diverged_database_is_detected_despite_higher_sequence_numbers() {
    let (server, url, engine, counts) = served("forked").await;
    wait_for_events(&engine, INITIAL_EVENTS).await;
    copy(&server, "forked", "fork");
    wait_for_reconnect(&server, "forked", &engine, &counts).await;
    engine.execute(file("here", 2), MAX_WAIT).await.unwrap();
    let here = wait_for_events(&engine, INITIAL_EVENTS + 1).await;
    // Another instance writes to the copy, and gets further.
    let other = start(&url.replace("forked", "fork"), "two").await;
    for number in 0..8 {
        let command = file(&format!("there-{number}"), 2);
        other.execute(command, MAX_WAIT).await.unwrap();
    }
    let elsewhere = wait_for_events(&other, INITIAL_EVENTS + 8).await;
    assert!(elsewhere > here);
    other.stop().await;
    replace(&server, "forked", "fork");
    wait_until("the instance sees the other database", || {
        engine.status().applied > elsewhere
    })
    .await;
    assert!(has_file(&engine, "there-7").await && !has_file(&engine, "here").await);
    let watched = engine.events(here, 100, Duration::ZERO).await;
    assert!(matches!(watched, Err(EventsError::TooOld { .. })), "{watched:?}");
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn requests_fail_on_connections_to_another_service() {
    let (server, other) = (Server::start(&["fsync=off"]), Server::start(&["fsync=off"]));
    let elsewhere = start(&other.url("moved"), "elsewhere").await;
    register_nodes(&elsewhere).await;
    let (proxy_url, faults) = faulty_proxy(&server.url("moved")).await;
    let mut config = options(&proxy_url, "one");
    config.max_connections = 2;
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    // Take all connections, so that the next one is new. The poller keeps its own connection to the old server.
    let held = (engine.hold_connection().await, engine.hold_connection().await);
    let address = other
        .url("moved")
        .rsplit_once('@')
        .unwrap()
        .1
        .replace("/moved", "");
    *faults.redirect_to.lock().unwrap() = Some(address);
    drop(held.0);
    let read = engine.files("", None, 10, Freshness::default()).await;
    assert!(
        matches!(&read, Err(EngineError::Unavailable { reason }) if reason.contains("the rows of cluster")),
        "{read:?}"
    );
    let written = engine.execute(file("astray", 2), MAX_WAIT).await;
    assert!(
        matches!(&written, Err(EngineError::Unavailable { reason }) if reason.contains("the rows of cluster")),
        "{written:?}"
    );
    assert!(!has_file(&elsewhere, "astray").await);
    drop(held.1);
    engine.stop().await;
    elsewhere.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn second_failover_with_data_loss_is_detected() {
    let (server, _, engine, counts) = served("twice").await;
    wait_for_events(&engine, INITIAL_EVENTS).await;
    for to in ["first", "second"] {
        copy(&server, "twice", to);
    }
    wait_for_reconnect(&server, "twice", &engine, &counts).await;
    engine.execute(file("lost", 2), MAX_WAIT).await.unwrap();
    let last = wait_for_events(&engine, INITIAL_EVENTS + 1).await;
    replace(&server, "twice", "first");
    wait_until("the instance continues", || engine.status().applied > last).await;
    let once = engine.status().applied;
    assert!(
        once.get() > last.get() + 100_000,
        "the gap is larger than what another instance may have seen"
    );
    server
        .sql("postgres", "ALTER DATABASE twice_that_was RENAME TO twice_before")
        .unwrap();
    replace(&server, "twice", "second");
    wait_until("the instance continues again", || engine.status().applied > once).await;
    let watched = engine.events(once, 100, Duration::ZERO).await;
    assert!(matches!(watched, Err(EventsError::TooOld { .. })), "{watched:?}");
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn responses_never_exceed_the_polled_index() {
    let (_server, url, engine, _) = served("no_more").await;
    let other = start(&url, "two").await;
    let enough = AppliedIndex::new(engine.status().applied.get() + 50);
    let writing = async {
        let mut number = 0;
        while engine.status().applied < enough {
            other
                .execute(file(&format!("f-{number}"), 1), MAX_WAIT)
                .await
                .unwrap();
            number += 1;
        }
    };
    let reading = async {
        let mut watched = AppliedIndex::new(1);
        while engine.status().applied < enough {
            let nodes = engine.nodes(Freshness::default()).await.unwrap().index;
            assert!(nodes <= engine.status().applied);
            let nothing = engine.view(ReadSet::default(), Freshness::default()).await;
            assert!(nothing.unwrap().index <= engine.status().applied);
            watched = engine
                .events(watched, 1_000, Duration::ZERO)
                .await
                .unwrap()
                .through;
            assert!(watched <= engine.status().applied);
        }
    };
    tokio::join!(writing, reading);
    other.stop().await;
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn unfinished_restore_is_not_served() {
    let (server, _, engine, _) = served("half_read").await;
    wait_for_events(&engine, INITIAL_EVENTS).await;
    // Simulates an incomplete restore between two polls: foreign keys come last.
    server
        .sql(
            "half_read",
            "BEGIN; ALTER TABLE heartbeats DROP CONSTRAINT heartbeats_node_id_fkey; DELETE FROM files; \
             UPDATE coordinator SET last_place = last_place - 1; COMMIT",
        )
        .unwrap();
    wait_until("the instance reports that the rows are gone", || {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| reason.contains("restart this instance"))
    })
    .await;
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn hidden_tables_are_reported_and_served_again_once_visible() {
    let (server, _, engine, counts) = served("unseen").await;
    let sql = |statement: &str| server.sql("unseen", statement).unwrap();
    for (hide, show) in [
        (
            "ALTER SCHEMA public RENAME TO elsewhere",
            "ALTER SCHEMA elsewhere RENAME TO public",
        ),
        (
            "ALTER DATABASE unseen SET search_path = nowhere",
            "ALTER DATABASE unseen RESET search_path",
        ),
    ] {
        sql(hide);
        // Existing connections do not see changed settings.
        sql(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'unseen' AND pid <> pg_backend_pid()",
        );
        wait_until("the instance reports hidden tables", || {
            let reason = engine.status().not_ready;
            reason.is_some_and(|reason| reason.contains("not visible"))
        })
        .await;
        let polls = counts.polls();
        wait_until("the instance has polled again", || counts.polls() > polls + 1).await;
        sql(show);
        wait_until("the instance is ready", || engine.status().not_ready.is_none()).await;
        assert!(has_file(&engine, "f").await);
    }
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn migrated_tables_are_reported_with_the_required_version() {
    let (server, _, engine, _) = served("changed").await;
    server
        .sql(
            "changed",
            "BEGIN; ALTER TABLE events RENAME TO changes; UPDATE schema_version SET version = version + 1; COMMIT",
        )
        .unwrap();
    wait_until("the instance names the required version", || {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| reason.contains("run the newer coordinator"))
    })
    .await;
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn incomplete_tables_are_not_served_when_they_become_visible() {
    let (server, _, engine, _) = served("unseen_half").await;
    let sql = |statement: &str| server.sql("unseen_half", statement).unwrap();
    let says = |what: &str| {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| reason.contains(what))
    };
    sql("ALTER SCHEMA public RENAME TO elsewhere");
    wait_until("the instance reports hidden tables", || says("not visible")).await;
    sql(
        "BEGIN; ALTER TABLE elsewhere.heartbeats DROP CONSTRAINT heartbeats_node_id_fkey; \
         ALTER SCHEMA elsewhere RENAME TO public; COMMIT",
    );
    wait_until("the instance reports that the rows are gone", || {
        says("restart this instance")
    })
    .await;
    engine.stop().await;
}
