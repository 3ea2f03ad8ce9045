//! Database metrics of an instance on PostgreSQL.

use std::sync::Arc;
use std::time::Instant;

use serde_json::json;
use zephyrfs_tests::{PostgresServer, Response, Rest, TestNode, until};

const DURATION: &str = "coordinator_database_operation_duration_seconds";

async fn register(rest: &Rest, id: &str) -> Response {
    let chunk = json!({"chunk_id": format!("{id}-0"), "hash": "h", "size": 1_000});
    let body =
        json!({"file_id": id, "file_name": id, "file_size": 1_000, "file_hash": id, "chunks": [chunk]});
    rest.post("/api/v1/files/register", &body).await
}

/// Returns the value of a metric with its labels, or 0 if it is absent.
async fn metric(node: &TestNode, name: &str) -> f64 {
    let text = node.health().text("/metrics").await;
    let mut values = text.lines().filter_map(|line| line.rsplit_once(' '));
    let value = values.find(|(found, _)| *found == name);
    value.map_or(0.0, |(_, value)| value.parse().unwrap())
}

/// Returns the number of successful operations of a kind and their total duration in seconds.
async fn completed(node: &TestNode, operation: &str) -> (f64, f64) {
    let labels = format!("operation=\"{operation}\",outcome=\"ok\"");
    (
        metric(node, &format!("{DURATION}_count{{{labels}}}")).await,
        metric(node, &format!("{DURATION}_sum{{{labels}}}")).await,
    )
}

/// Returns the number of retried file registrations.
async fn retries(node: &TestNode, cause: &str) -> f64 {
    let labels = format!("cause=\"{cause}\",operation=\"register_file\"");
    metric(node, &format!("coordinator_database_retries_total{{{labels}}}")).await
}

async fn instance(server: &PostgresServer) -> TestNode {
    let url = server.url("zephyrfs");
    let environment = [("DATABASE_URL", url.as_str())];
    TestNode::start_with(&environment, &["--set", "limits.request_timeout=30s"]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn database_operations_are_counted_and_timed() {
    let server = PostgresServer::start(&["fsync=off"]);
    let mut node = instance(&server).await;
    node.register_nodes(4).await;
    assert_eq!(completed(&node, "register_node").await.0, 4.0);
    assert_eq!(completed(&node, "register_file").await, (0.0, 0.0));
    let began = Instant::now();
    assert_eq!(register(&node.rest(), "f").await.status, 201);
    let elapsed = began.elapsed().as_secs_f64();
    let (count, seconds) = completed(&node, "register_file").await;
    assert_eq!(count, 1.0);
    assert!(
        seconds > 0.0 && seconds <= elapsed,
        "the request took {elapsed} s, the database operation {seconds} s"
    );
    let all = format!("{DURATION}_bucket{{operation=\"register_file\",outcome=\"ok\",le=\"+Inf\"}}");
    assert_eq!(metric(&node, &all).await, 1.0);
    let views = completed(&node, "view").await.0;
    assert_eq!(node.rest().get("/api/v1/files/f").await.status, 200);
    assert!(completed(&node, "view").await.0 > views);
    assert_eq!(node.rest().get("/api/v1/files/g").await.status, 404);
    until("a connection is idle and none is busy", async || {
        let of = async |state| {
            let name = format!("coordinator_database_connections{{state=\"{state}\"}}");
            metric(&node, &name).await
        };
        (of("idle").await >= 1.0 && of("busy").await == 0.0).then_some(())
    })
    .await;
    server
        .sql("zephyrfs", "ALTER TABLE files RENAME TO away")
        .unwrap();
    assert_eq!(register(&node.rest(), "g").await.status, 500);
    let failed = format!("{DURATION}_count{{operation=\"register_file\",outcome=\"error\"}}");
    assert_eq!(metric(&node, &failed).await, 1.0);
    assert_eq!(completed(&node, "register_file").await.0, 1.0);
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn database_retries_are_counted_by_cause() {
    let server = Arc::new(PostgresServer::start(&["fsync=off"]));
    let mut node = instance(&server).await;
    node.register_nodes(4).await;
    assert_eq!(register(&node.rest(), "f").await.status, 201);
    assert_eq!(retries(&node, "conflict").await, 0.0);
    // Lock a table until a row appears in `release_lock`. A timeout releases it if this test fails.
    server.sql("zephyrfs", "CREATE TABLE release_lock ()").unwrap();
    let holder = tokio::task::spawn_blocking({
        let server = Arc::clone(&server);
        let hold = "SET statement_timeout = '60s'; DO 'BEGIN LOCK TABLE files IN ACCESS EXCLUSIVE MODE; \
            WHILE NOT EXISTS (SELECT FROM release_lock) LOOP PERFORM pg_sleep(0.01); END LOOP; END'";
        move || server.sql("zephyrfs", hold)
    });
    until("the table is locked", async || {
        let locks = "SELECT count(*) FROM pg_locks WHERE relation = 'files'::regclass AND granted \
            AND mode = 'AccessExclusiveLock'";
        (server.sql("zephyrfs", locks).unwrap() == "1").then_some(())
    })
    .await;
    let registering = tokio::spawn({
        let rest = node.rest();
        async move { register(&rest, "g").await }
    });
    until("the registration runs into the lock", async || {
        (retries(&node, "conflict").await > 0.0).then_some(())
    })
    .await;
    assert_eq!(retries(&node, "connection").await, 0.0);
    until("the registration loses its connection", async || {
        let cut = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'zephyrfs' \
            AND wait_event_type = 'Lock'";
        server.sql("zephyrfs", cut).unwrap();
        (retries(&node, "connection").await > 0.0).then_some(())
    })
    .await;
    server
        .sql("zephyrfs", "INSERT INTO release_lock DEFAULT VALUES")
        .unwrap();
    let registered = registering.await.unwrap();
    assert_eq!(registered.status, 201, "{registered:?}");
    holder.await.unwrap().unwrap();
    // An operation waits a quarter of a second for a lock before it is retried.
    let (count, seconds) = completed(&node, "register_file").await;
    assert_eq!(count, 2.0);
    assert!(
        seconds > 0.25,
        "both operations took only {seconds} s, including retries"
    );
    assert_eq!(node.stop().await, Some(0));
}
