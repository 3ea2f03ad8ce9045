//! The figures that show if the data is safe.

use serde_json::{Value, json};
use zephyrfs_tests::until;

use super::StorageNetwork;

async fn summary_with(network: &StorageNetwork, field: &str) -> Value {
    until(&format!("the summary has {field}"), async || {
        let summary = network.rest().get("/api/v1/repair").await.body["summary"].take();
        (!summary[field].is_null()).then_some(summary)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn summary_shows_degraded_files_the_repair_delay_and_the_last_backup() {
    let settings = [
        "--set=coordinator.repair_delay=1h",
        "--set=backup.interval=1d",
        "--set=coordinator.gc_grace=1h",
    ];
    let mut network = StorageNetwork::start_with(3, &settings).await;
    // The replaced versions are kept, but they are not files.
    for size in [1_000, 2_000, 3_000] {
        network.create("file", size);
        network.put("file", &["--durability", "3"]).await;
    }
    let summary = summary_with(&network, "last_backup_at").await;
    assert_eq!(
        (&summary["files"], &summary["backup_interval_seconds"]),
        (&json!(1), &json!(86_400))
    );
    assert!(
        summary["repair_starts_in_seconds"].is_null() && summary["usable_bytes"].as_i64() > Some(0),
        "{summary}"
    );

    network.stores[0].kill().await;
    until("the chunks of all versions are degraded", async || {
        let problems = network.rest().get("/api/v1/repair").await.body["problems"].take();
        let is_counted = |problem: &Value| problem["kind"] == "files_degraded" && problem["count"] == 3;
        problems.as_array()?.iter().any(is_counted).then_some(())
    })
    .await;
    let summary = summary_with(&network, "repair_starts_in_seconds").await;
    assert_eq!(summary["files_by_health"], json!({"degraded": 1}));
    assert!(
        (3_400..=3_600).contains(&summary["repair_starts_in_seconds"].as_u64().unwrap()),
        "{summary}"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_chunks_count_for_the_file_that_remains_after_deletions() {
    let mut network = StorageNetwork::start_with(1, &[]).await;
    let (names, options) = (["a", "b", "c"], ["--durability", "1", "--chunk-size", "1KiB"]);
    let parts = names.map(|name| network.create(name, 1_024));
    std::fs::write(network.path("whole"), parts.concat()).unwrap();
    for name in names.into_iter().chain(["whole"]) {
        network.put(name, &options).await;
    }
    network.stores[0].kill().await;
    let until_unavailable = async |files: u64| {
        until(&format!("{files} files are unavailable"), async || {
            let summary = summary_with(&network, "files").await;
            (summary["files_by_health"] == json!({"unavailable": files})).then_some(())
        })
        .await;
    };
    until_unavailable(3).await;
    for name in names {
        assert_eq!(network.run(&["file", "delete", name]).await.code, Some(0));
    }
    until_unavailable(1).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_or_killed_node_is_reported_before_it_becomes_inactive() {
    let mut network = StorageNetwork::start_with(1, &["--set=coordinator.node_inactive_after=1h"]).await;
    let until_reported = async |network: &StorageNetwork, expected: bool| {
        until(&format!("nodes_in_doubt is {expected}"), async || {
            let problems = network.rest().get("/api/v1/repair").await.body["problems"].to_string();
            (problems.contains("nodes_in_doubt") == expected).then_some(())
        })
        .await;
    };
    until_reported(&network, false).await;
    network.stores[0].stop().await;
    until_reported(&network, true).await;
    network.stores[0].start_again().await;
    until_reported(&network, false).await;
    network.stores[0].kill().await;
    until_reported(&network, true).await;
    network.end().await;
}
