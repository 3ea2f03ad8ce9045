//! Uploads must not read all nodes for each file: reports and other uploads would wait behind them.

use std::ops::Range;

use serde_json::{Value, json};

use crate::harness::Replica;
use crate::harness::rest::items;

const FILES: usize = 100;

async fn replica_with(nodes: &[&str]) -> Replica {
    let replica = Replica::scripted().await;
    for id in nodes {
        let node = json!({
            "node_id": id,
            "addresses": [format!("{id}.example:9000")],
            "storage_capacity": 1_u64 << 40,
            "capabilities": {"chunks-http": "1"},
        });
        assert_eq!(replica.post("/api/v1/nodes/register", node).await.status, 200);
    }
    replica.configure(|script| script.registry_version = Some(u64::MAX));
    replica
}

/// Begins uploads that avoid the node `a`.
async fn begin(replica: &Replica, files: Range<usize>) -> Value {
    let upload = |number: usize| {
        let chunks = [json!({"hash": format!("{number:064x}"), "size": 1})];
        json!({"file_id": number.to_string(), "file_size": 1, "copies": 2, "chunks": chunks})
    };
    let uploads: Vec<_> = files.map(upload).collect();
    let response = replica
        .post(
            "/api/v1/uploads",
            json!({"avoid_nodes": ["a"], "uploads": uploads}),
        )
        .await;
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

#[tokio::test]
async fn uploads_that_avoid_a_node_use_the_cached_map() {
    let replica = replica_with(&["a", "b", "c", "d"]).await;
    for number in 0..FILES {
        let plan = begin(&replica, number..number + 1).await.to_string();
        assert!(
            plan.contains("b.example:9000") && !plan.contains("a.example"),
            "{plan}"
        );
    }
    let scans = replica.scripted_engine().node_scans();
    assert!(scans < FILES / 2, "{scans} scans");
}

#[tokio::test]
async fn uploads_that_lack_nodes_share_a_new_map() {
    let replica = replica_with(&["a", "b"]).await;
    assert_eq!(items(&begin(&replica, 0..FILES).await["results"]).len(), FILES);
    let scans = replica.scripted_engine().node_scans();
    assert!(scans < FILES / 2, "{scans} scans");
}
