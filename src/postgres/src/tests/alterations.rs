//! Upgrade of old tables, and the index of copies by node.

use std::time::Duration;

use sqlx::{Connection as _, Executor as _, PgConnection};
use zephyrfs_core::engine::Engine as _;
use zephyrfs_core::upgrade::UpgradeGate;

use super::support::{MAX_WAIT, database, file, options, register_nodes, sql, start, wait_until};
use crate::PostgresEngine;

const NAME: &str = "alterations";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn old_tables_are_altered_at_opening_and_take_writes_only_after_the_upgrade() {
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
    let gate = UpgradeGate::closed();
    let mut options = options(&url, "one");
    options.upgrade_after = Duration::from_hours(1);
    options.upgrade_gate = gate.clone();
    let engine = PostgresEngine::start(options).unwrap();
    wait_until("the instance waits for the table", || {
        engine
            .status()
            .not_ready
            .is_some_and(|reason| reason.contains("conflict"))
    })
    .await;

    backup.close().await.unwrap();
    engine.recovered().await.unwrap();
    let is_valid = "SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('chunk_replicas_by_node')";
    assert_eq!(sql(NAME, is_valid), "t");
    wait_until("the leader asks for its backup", || {
        gate.is_awaited(engine.status().term)
    })
    .await;
    let refused = engine.execute(file("f", 5), MAX_WAIT).await.unwrap_err();
    assert!(refused.to_string().contains("data version 6"), "{refused}");
    assert!(engine.status().not_ready.is_some());

    gate.open();
    wait_until("the instance is ready", || engine.status().not_ready.is_none()).await;
    register_nodes(&engine).await;
    engine.execute(file("f", 5), MAX_WAIT).await.unwrap();
    assert_eq!(listed(&engine, "n1").await.len(), 5);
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
