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
    let settings = ["--set=coordinator.repair_delay=1h", "--set=backup.interval=1d"];
    let mut network = StorageNetwork::start_with(3, &settings).await;
    network.create("file", 1_000);
    network.put("file", &["--durability", "3"]).await;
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
    let summary = summary_with(&network, "repair_starts_in_seconds").await;
    assert_eq!(summary["files_by_health"], json!({"degraded": 1}));
    assert!(
        (3_400..=3_600).contains(&summary["repair_starts_in_seconds"].as_u64().unwrap()),
        "{summary}"
    );
    network.end().await;
}
