//! Acknowledged writes survive every kind of process exit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use zephyrfs_tests::{Rest, TestNode, until};

/// Returns a registration of a file with three chunks.
fn file(id: &str) -> Value {
    let chunk = |index: usize| json!({"chunk_id": format!("{id}-{index}"), "hash": format!("hash-{id}-{index}"), "size": 1_000, "index": index});
    json!({"file_id": id, "file_name": format!("{id}.bin"), "file_size": 3_000, "file_hash": format!("hash-{id}"),
           "chunks": [chunk(0), chunk(1), chunk(2)]})
}

/// Registers files until the coordinator is unreachable, and returns the acknowledged ones.
async fn write_until_unreachable(
    rest: Rest,
    round: usize,
    writer: usize,
    acknowledged: Arc<AtomicU64>,
) -> Vec<String> {
    let mut done = Vec::new();
    for number in 0.. {
        let id = format!("f-{round}-{writer}-{number}");
        match rest
            .send("POST", "/api/v1/files/register", Some(&file(&id)))
            .await
        {
            Ok(response) if response.status == 201 => {
                acknowledged.fetch_add(1, Ordering::Relaxed);
                done.push(id);
            }
            Ok(response) => assert_eq!(
                response.status, 503,
                "only a stopping replica may refuse requests: {response:?}"
            ),
            Err(_) => break,
        }
    }
    done
}

async fn assert_all_present(node: &TestNode, files: &[String]) {
    let rest = node.rest();
    for id in files {
        let response = rest.get(&format!("/api/v1/files/{id}")).await;
        assert_eq!(
            response.status, 200,
            "{id} was acknowledged and is lost: {response:?}"
        );
        let chunks = response.body["file_info"]["chunks"]
            .as_array()
            .map_or(0, Vec::len);
        assert_eq!(chunks, 3, "{id} has lost chunks: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn sigkill_loses_no_acknowledged_write() {
    let mut node = TestNode::start().await;
    node.register_nodes(4).await;
    let mut files = Vec::new();
    // The first kill happens early in the log, the others after more and more writes, so that some rounds kill the
    // process before the state is flushed and some after.
    for (round, min_writes) in [5, 40, 200, 600].into_iter().enumerate() {
        let acknowledged = Arc::new(AtomicU64::new(0));
        let writers: Vec<_> = (0..8)
            .map(|writer| {
                tokio::spawn(write_until_unreachable(
                    node.rest(),
                    round,
                    writer,
                    Arc::clone(&acknowledged),
                ))
            })
            .collect();
        until("enough writes are acknowledged", async || {
            (acknowledged.load(Ordering::Relaxed) >= min_writes).then_some(())
        })
        .await;
        node.kill().await;
        for writer in writers {
            files.extend(writer.await.unwrap());
        }
        node.start_again().await;
        assert_all_present(&node, &files).await;
    }
    let totals = node.rest().get("/api/v1/network/stats").await.body;
    let listed = totals["total_files"].as_u64().unwrap();
    assert!(
        listed >= files.len() as u64,
        "{listed} files of {} acknowledged",
        files.len()
    );
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_finishes_requests_and_exits_with_zero() {
    let mut node = TestNode::start().await;
    node.register_nodes(4).await;
    let acknowledged = Arc::new(AtomicU64::new(0));
    let writers: Vec<_> = (0..4)
        .map(|writer| {
            tokio::spawn(write_until_unreachable(
                node.rest(),
                0,
                writer,
                Arc::clone(&acknowledged),
            ))
        })
        .collect();
    until("some writes are acknowledged", async || {
        (acknowledged.load(Ordering::Relaxed) >= 20).then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0), "{:?}", node.log());
    let mut files = Vec::new();
    for writer in writers {
        files.extend(writer.await.unwrap());
    }
    node.start_again().await;
    assert_all_present(&node, &files).await;
    let checks = node.events("Checking the database after an unclean stop");
    assert_eq!(
        checks,
        [] as [Value; 0],
        "a clean shutdown did not close the databases"
    );
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_returns_first_response_after_crash() {
    let mut node = TestNode::start().await;
    let client = node.rest().http().clone();
    let register = async |base: String, capacity: u64| {
        let body = json!({"addresses": ["10.0.0.1:7000"], "storage_capacity": capacity});
        let request = client
            .post(format!("{base}/api/v1/nodes/register"))
            .header("Idempotency-Key", "once");
        let response = request.json(&body).send().await.unwrap();
        (
            response.status().as_u16(),
            response.json::<Value>().await.unwrap(),
        )
    };
    let (status, first) = register(node.rest().base().to_owned(), 1_000).await;
    assert_eq!(status, 200);
    node.kill().await;
    node.start_again().await;
    let (status, again) = register(node.rest().base().to_owned(), 1_000).await;
    assert_eq!((status, &again), (200, &first), "the retry generated another id");
    let (status, other) = register(node.rest().base().to_owned(), 2_000).await;
    assert!(
        (400..500).contains(&status),
        "another body with the same key was accepted: {status} {other}"
    );
    let nodes = node.rest().get("/api/v1/nodes").await.body;
    assert_eq!(nodes["items"].as_array().map(Vec::len), Some(1));
    assert_eq!(node.stop().await, Some(0));
}
