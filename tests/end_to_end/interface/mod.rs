//! The names that the manual of the current release shows still exist. `released.txt` lists them: its commands,
//! settings, metrics, routes and RPCs, the fields of the node protocol, and the other fields that its pages name.
//!
//! New names need no entry until they are released. Remove an entry only together with an upgrade step in the manual.

mod command_line;
mod metrics;
mod protocol;
mod rest;

use std::collections::BTreeSet;

use serde_json::json;
use zephyrfs_tests::{PostgresServer, TestNode, TestStore};

/// Entries such as `route GET /api/v1/nodes`, one per line and sorted.
type Entries = BTreeSet<String>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn documented_names_still_exist() {
    let node = TestNode::start_with(&[("BACKUP_INTERVAL", "1h")], &[]).await;
    node.register_nodes(3).await;
    let chunk = json!({"chunk_id": "c", "hash": "h", "size": 1_000});
    let file =
        json!({"file_id": "f", "file_name": "f", "file_size": 1_000, "file_hash": "h", "chunks": [chunk]});
    let answer = node.rest().post("/api/v1/files/register", &file).await;
    assert_eq!(answer.status, 201, "{answer:?}");

    let database = PostgresServer::start(&["fsync=off"]);
    let url = database.url("zephyrfs");
    let instance = TestNode::start_with(&[("DATABASE_URL", &url)], &[]).await;
    instance.register_nodes(1).await;

    let mut current = Entries::new();
    current.extend(rest::entries(&node.rest().get("/api/openapi.json").await.body));
    current.extend(protocol::entries());
    current.extend(command_line::entries().await);
    current.extend(metrics::entries(&node.health().text("/metrics").await));
    current.extend(metrics::entries(&instance.health().text("/metrics").await));
    let store = TestStore::start(&[node.grpc_url()], &[]).await;
    let response = node
        .rest()
        .http()
        .get(format!("{}/metrics", store.address()))
        .send()
        .await;
    current.extend(metrics::entries(&response.unwrap().text().await.unwrap()));
    for message in ["Coordinator ready", "Node registered"] {
        current.extend(log_keys(&node, message));
    }

    let released = include_str!("released.txt").lines();
    let missing: Vec<&str> = released.filter(|entry| !current.contains(*entry)).collect();
    assert!(
        missing.is_empty(),
        "the released manual shows these names, so restore them: {missing:#?}"
    );
}

/// Keys of the JSON log lines with a message: `log Node registered: nodeID`.
fn log_keys(node: &TestNode, message: &str) -> Entries {
    let events = node.events(message);
    assert!(!events.is_empty(), "{message:?} was not logged");
    let keys = events
        .iter()
        .filter_map(|event| event.as_object())
        .flat_map(|event| event.keys());
    keys.map(|key| format!("log {message}: {key}")).collect()
}
