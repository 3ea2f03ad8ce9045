//! Upgrade of tables that are in use, and the index of copies by node.

use std::time::Duration;

use sqlx::{Connection as _, Executor as _, PgConnection};
use zephyrfs_core::engine::Engine as _;

use super::support::{MAX_WAIT, database, file, options, register_nodes, sql, start, start_with, wait_until};
use crate::PostgresEngine;

const NAME: &str = "alterations";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn upgrade_waits_for_a_backup_and_replaces_an_interrupted_index() {
    let url = database(NAME);
    start(&url, "one").await.stop().await;
    sql(
        NAME,
        "UPDATE schema_version SET version = 6; ALTER TABLE tasks RENAME CONSTRAINT tasks_values_7 TO tasks_kind_check; \
         UPDATE pg_index SET indisvalid = false, indisready = false WHERE indexrelid = 'chunk_replicas_by_node'::regclass",
    );
    let mut backup = PgConnection::connect(&url).await.unwrap();
    backup
        .execute("BEGIN; LOCK tasks IN ACCESS SHARE MODE")
        .await
        .unwrap();
    let mut options = options(&url, "one");
    options.upgrade_after = Duration::ZERO;
    let engine = start_with(options).await;
    register_nodes(&engine).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    engine.execute(file("f", 5), MAX_WAIT).await.unwrap();
    let scanned = listed(&engine, "n1").await;
    assert_eq!(scanned.len(), 5);
    let version = || sql(NAME, "SELECT version FROM schema_version");
    assert_eq!(version(), "6");

    backup.close().await.unwrap();
    wait_until("the data version is upgraded", || version() != "6").await;
    let is_valid = "SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('chunk_replicas_by_node')";
    wait_until("the index is built", || sql(NAME, is_valid) == "t").await;
    assert_eq!(listed(&engine, "n1").await, scanned);
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn ids_with_the_same_hash_are_listed_once() {
    let engine = start(&database("collisions"), "one").await;
    let ids = sql(
        "collisions",
        "SELECT min(n::text) || ' ' || max(n::text) FROM generate_series(1, 400000) AS n \
         GROUP BY hashtext(n::text) HAVING count(*) > 1 LIMIT 1",
    );
    let (a, b) = ids.split_once(' ').unwrap();
    sql(
        "collisions",
        &format!(
            "INSERT INTO chunks SELECT unnest(ARRAY['{a}', '{b}']), '', 0, now(), 'f', 0, 0; INSERT INTO chunk_replicas \
             VALUES ('{a}', '{a}', 0, 'stored'), ('{b}', '{a}', 0, 'stored'), ('{b}', '{b}', 1, 'stored')"
        ),
    );
    assert_eq!(listed(&engine, a).await, [a, b]);
    assert_eq!(listed(&engine, b).await, [b]);
    engine.stop().await;
}

/// Sorted ids of a node's chunks, read in the smallest pages.
async fn listed(engine: &PostgresEngine, node: &str) -> Vec<String> {
    let (mut ids, mut cursor) = (Vec::new(), None);
    loop {
        let page = engine.chunks_on(&node.into(), cursor, 1).await.unwrap();
        ids.extend(page.items.iter().map(|(id, _)| id.to_string()));
        cursor = page.next;
        if cursor.is_none() {
            ids.sort();
            return ids;
        }
    }
}
