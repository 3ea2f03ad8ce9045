//! A cluster of three replicas with storage nodes, from the first look to the loss of the quorum.

use std::time::Duration;

use serde_json::json;
use zephyrfs_tests::{ClusterOptions, Rest, StorageNodes, TestCluster, until};

use super::browser::Browser;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn operator_sees_and_changes_the_cluster() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3).with_long_election_timeout()).await;
    let apis: Vec<Rest> = cluster.replicas().iter().map(|one| one.rest().clone()).collect();
    let nodes = StorageNodes::start(apis.clone(), 3, 3, 3).await;
    nodes.put_file(&apis, "report", 1).await;
    let leader = cluster.replica("a").status().await.unwrap().leader.unwrap();
    // The page of another replica gets from the leader what only that one knows.
    let others: Vec<&str> = ["a", "b", "c"]
        .into_iter()
        .filter(|name| *name != leader)
        .collect();
    let page = Browser::open(&format!("{}/", cluster.replica(others[0]).rest().base())).await;

    let version = env!("CARGO_PKG_VERSION");
    let expected = ["a", "b", "c", "leader", version, "1 more replica can fail"];
    page.until_text("#replicas", &expected).await;
    page.until_text("#repair", &["1 chunk checked"]).await;
    let first_tag = "document.querySelector('#replicas .tag').closest('th').innerText";
    page.until(&format!("{first_tag}.startsWith('{leader}')")).await;
    page.until_text("#nodes", &["z0", "z1", "z2", "s00", "s01", "s02", "active"])
        .await;

    event_appears_live(&page, &apis[1]).await;
    search_explains_a_chunk(&page).await;
    refused_action_shows_the_reason(&page).await;
    drain_shows_its_reasons(&page, &apis[0]).await;
    drop(nodes);
    page_works_without_quorum(&page, &mut cluster, [others[1], &leader]).await;
    drop(page);
    cluster.end().await;
}

async fn event_appears_live(page: &Browser, api: &Rest) {
    page.until_text("#events", &["live"]).await;
    let body =
        json!({"file_id": "live-file", "file_name": "live", "file_size": 0, "file_hash": "h", "chunks": []});
    let registered = api.post("/api/v1/files/register", &body).await;
    assert_eq!(registered.status, 201, "{registered:?}");
    page.until_text("#events", &["File live registered"]).await;
}

async fn search_explains_a_chunk(page: &Browser) {
    page.fill("//input[@id='search']", "report-0\u{e007}").await;
    page.until_text(
        "#details",
        &[
            "Chunk",
            "has enough copies",
            "counted: stored on an available node",
        ],
    )
    .await;
    page.click("//button[@aria-label='Close']").await;
    page.until("!document.querySelector('dialog[open]')").await;
}

async fn refused_action_shows_the_reason(page: &Browser) {
    page.click("//table//a[.='s01']").await;
    page.press("Decommission").await;
    page.fill("//dialog[@open]//input[@name='typed']", "s01").await;
    page.press("Decommission").await;
    page.until_text("#confirmation .error", &["only 2 nodes would be left in service"])
        .await;
    page.press("Cancel").await;
}

async fn drain_shows_its_reasons(page: &Browser, api: &Rest) {
    page.press("Drain").await;
    page.until_text("#confirmation", &["s01", "All chunks are copied to other nodes"])
        .await;
    page.press("Drain").await;
    page.until_text("#confirmation .result", &["Drain started"]).await;
    page.press("Close").await;
    page.until_text("#details", &["Chunk report-0 remains:"]).await;
    until("the node is draining", async || {
        let node = api.get("/api/v1/nodes/s01").await;
        (node.body["status"] == "draining").then_some(())
    })
    .await;
    page.click("//button[@aria-label='Close']").await;
}

async fn page_works_without_quorum(page: &Browser, cluster: &mut TestCluster, stopped: [&str; 2]) {
    for name in stopped {
        cluster.replica_mut(name).kill().await;
    }
    page.until_text(".verdict", &["No leader: changes are impossible", "may be old"])
        .await;
    page.until_text(
        "#summary",
        &["The health of the files is unknown", "There is no leader"],
    )
    .await;
    page.until("[...document.querySelectorAll('#replicas button')].every((button) => button.disabled)")
        .await;
    page.until_text("#nodes", &["s00", "s01", "s02"]).await;
    for name in stopped {
        cluster.replica_mut(name).start();
    }
    page.until("!document.querySelector('.verdict')?.innerText.includes('No leader')")
        .await;
    cluster.until_healthy().await;
    tokio::time::timeout(Duration::from_secs(30), page.until_text("#events", &["live"]))
        .await
        .unwrap();
}
