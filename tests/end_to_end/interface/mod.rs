//! Everything that programs can depend on stays: `released.txt` lists it, and an entry that disappears fails the test.
//!
//! Run the test with `UPDATE_RELEASED=1` after adding to the interface. That only ever adds lines; to remove one, edit the
//! file by hand, which is right only if the entry was never on a released main.

mod command_line;
mod metrics;
mod protocol;
mod rest;

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::json;
use zephyrfs_tests::{PostgresServer, TestNode, TestStore};

/// Entries such as `route GET /api/v1/nodes`, one per line and sorted.
type Entries = BTreeSet<String>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn released_names_still_exist() {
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

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("end_to_end/interface/released.txt");
    let mut released: Entries = std::fs::read_to_string(&path)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect();
    if std::env::var_os("UPDATE_RELEASED").is_some() {
        released.extend(current.iter().cloned());
        let lines: String = released.iter().map(|entry| format!("{entry}\n")).collect();
        std::fs::write(&path, lines).unwrap();
    }
    let missing: Vec<&String> = released.difference(&current).collect();
    assert!(
        missing.is_empty(),
        "programs depend on these, restore them: {missing:#?}"
    );
    let unlisted: Vec<&String> = current.difference(&released).collect();
    assert!(
        unlisted.is_empty(),
        "new in the interface; run this test with UPDATE_RELEASED=1 and commit {}: {unlisted:#?}",
        path.display()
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
