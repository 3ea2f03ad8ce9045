//! The summary of the files' health, their list, and their events.

use serde_json::{Value, json};
use zephyrfs_tests::{StorageNodes, TestNode, until_ok};

use super::browser::Browser;

/// Waits for texts in the summary. Reads it at once instead of waiting for the page's interval.
async fn until_summary(page: &Browser, expected: &[&str]) {
    let refresh =
        "import(new URL('page/polling.js', location)).then((polling) => polling.refresh('repair', 0))";
    until_ok(&format!("the summary contains {expected:?}"), async || {
        page.evaluate(refresh).await?;
        let text = page.text("#summary").await?;
        if expected.iter().all(|part| text.contains(part)) {
            Ok(())
        } else {
            Err(text)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn summary_follows_files_from_healthy_to_lost() {
    let settings = [
        "--set=coordinator.heartbeat_interval=500ms",
        "--set=coordinator.heartbeat_flush=100ms",
        "--set=coordinator.node_inactive_after=5s",
    ];
    let mut node = TestNode::start_with(&[], &settings).await;
    let apis = [node.rest()];
    let nodes = StorageNodes::start(apis.to_vec(), 4, 4, 3).await;
    let page = Browser::open(&format!("{}/", apis[0].base())).await;
    let chunk = json!({"chunk_id": "report-0", "hash": "report-0", "size": 1_000, "index": 0});
    let body = json!({"file_id": "report", "file_name": "report", "file_size": 1_000, "file_hash": "report", "chunks": [chunk]});
    assert_eq!(apis[0].post("/api/v1/files/register", &body).await.status, 201);
    until_summary(&page, &["Some chunks are unconfirmed"]).await;

    nodes.put_file(&apis, "report", 1).await;
    let healthy = [
        "All files are healthy",
        "not needed",
        "none reported",
        "not scheduled",
    ];
    until_summary(&page, &healthy).await;

    let mut holders = nodes.alive();
    holders.retain(|id| nodes.chunk_count(id) > 0);
    nodes.set_alive(&holders[..1], false);
    until_summary(&page, &["At least 1 file is degraded", "starts in"]).await;

    let chunk = json!({"chunk_id": "draft-0", "hash": "draft-0", "size": 1_000, "index": 0});
    let body = json!({"file_id": "draft", "file_name": "draft", "file_size": 1_000, "file_hash": "draft", "chunks": [chunk]});
    assert_eq!(apis[0].post("/api/v1/files/register", &body).await.status, 201);
    until_summary(&page, &["At least 1 file is degraded", "some"]).await;

    let body = json!({"node_ids": holders, "operation": "remove"});
    let path = "/api/v1/chunks/report-0/locations";
    assert_eq!(apis[0].request("PUT", path, Some(&body)).await.status, 200);
    until_summary(&page, &["At least 1 file is lost"]).await;
    page.click("//section[@id='summary']//a[@href='#/files/lost']")
        .await;
    page.until_text("#details .files", &["report", "lost", "1 of 1"])
        .await;
    drop((page, nodes));
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn many_files_are_listed_in_steps_and_do_not_displace_other_events() {
    let mut node = TestNode::start().await;
    let api = node.rest();
    let body = json!({"node_id": "n1", "addresses": ["n1:7000"], "storage_capacity": 1_000_000});
    assert_eq!(api.post("/api/v1/nodes/register", &body).await.status, 200);
    let file =
        |id: &str| json!({"file_id": id, "file_name": id, "file_size": 0, "file_hash": "h", "chunks": []});
    let files: Vec<Value> = (0..249).map(|number| file(&format!("f{number}"))).collect();
    assert_eq!(
        api.post("/api/v1/files", &json!({"files": files})).await.status,
        200
    );
    assert_eq!(
        api.post("/api/v1/files/register", &file("last")).await.status,
        201
    );

    let page = Browser::open(&format!("{}/", api.base())).await;
    page.until_text("#events", &["File last registered", "Node n1 registered"])
        .await;
    page.click("//a[.='List the files']").await;
    for checked in ["in 100 files so far", "in 200 files so far"] {
        page.until_text("#details", &[checked]).await;
        page.press("Check more files").await;
    }
    page.until_text("#details", &["Found 250 in 250 files."]).await;

    // The last counts do not stay good news.
    until_summary(&page, &["All files are healthy"]).await;
    assert_eq!(node.stop().await, Some(0));
    until_summary(&page, &["The health of the files is unknown"]).await;
}
