//! The figures that show if the data is safe.

use serde_json::{Value, json};
use zephyrfs_tests::until;

use super::{LONG_DELAYS, SOON_INACTIVE, StorageNetwork};

async fn summary_with(network: &StorageNetwork, field: &str) -> Value {
    until(&format!("the summary has {field}"), async || {
        let summary = network.rest().get("/api/v1/repair").await.body["summary"].take();
        (!summary[field].is_null()).then_some(summary)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn summary_shows_degraded_files_the_repair_delay_and_the_last_backup() {
    let settings = [
        "--set=coordinator.repair_delay=1h",
        "--set=backup.interval=1d",
        "--set=coordinator.gc_grace=1h",
        SOON_INACTIVE,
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

    until("status answers its three questions", async || {
        let shown = network.run(&["status", "-o", "table"]).await.stdout;
        let lines = ["Can read   yes\n", "iB with 3 copies\n", "May fail   any 2 nodes"];
        let is_first = shown.starts_with(" Can read");
        (is_first && lines.iter().all(|line| shown.contains(line))).then_some(())
    })
    .await;

    network.stores[0].kill().await;
    network.until_problem("files_degraded", 3).await;
    let summary = summary_with(&network, "repair_starts_in_seconds").await;
    assert_eq!(summary["files_by_health"], json!({"degraded": 1}));
    assert_eq!(summary["versions_by_health"], json!({"degraded": 2}));
    assert!(
        (3_400..=3_600).contains(&summary["repair_starts_in_seconds"].as_u64().unwrap()),
        "{summary}"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn no_repair_is_announced_for_chunks_without_a_source() {
    let settings = [&LONG_DELAYS[..], &[SOON_INACTIVE]].concat();
    let mut network = StorageNetwork::start_with(1, &settings).await;
    network.create("file", 1_000);
    network.put("file", &["--durability", "1"]).await;
    network.stores[0].kill().await;
    let summary = until("the file is unavailable", async || {
        let summary = summary_with(&network, "files").await;
        (summary["files_by_health"] == json!({"unavailable": 1})).then_some(summary)
    })
    .await;
    assert!(summary["repair_starts_in_seconds"].is_null(), "{summary}");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn shared_chunks_count_for_the_file_that_remains_after_deletions() {
    let mut network = StorageNetwork::start_with(1, &[SOON_INACTIVE]).await;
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
async fn killed_node_is_reported_before_it_becomes_inactive() {
    let mut network = StorageNetwork::start_with(1, &["--set=coordinator.node_inactive_after=1h"]).await;
    network.until_problem("nodes_in_doubt", 0).await;
    network.stores[0].kill().await;
    network.until_problem("nodes_in_doubt", 1).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_node_is_reported_before_it_misses_a_heartbeat() {
    let settings = [
        "--set=coordinator.heartbeat_interval=5m",
        "--set=coordinator.node_timeout=30m",
        "--set=coordinator.node_inactive_after=1h",
    ];
    let mut network = StorageNetwork::start_with(1, &settings).await;
    network.until_problem("nodes_in_doubt", 0).await;
    network.stores[0].stop().await;
    network.until_problem("nodes_in_doubt", 1).await;
    network.stores[0].start_again().await;
    network.until_problem("nodes_in_doubt", 0).await;
    network.end().await;
}
