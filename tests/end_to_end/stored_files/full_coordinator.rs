//! Another program fills the coordinator's disk.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use tempfile::TempDir;
use zephyrfs_tests::{SmallDisk, TestNode, TestStore, until};

use super::StorageNetwork;

/// The reserve of this disk is 40 MiB, and a quarter of that ends all writes.
const DISK_MEGABYTES: u32 = 160;

/// Starts a network that has stored the file `before`, and returns that file's content.
async fn network_on(disk: &SmallDisk) -> (StorageNetwork, Vec<u8>) {
    let mut network = StorageNetwork {
        coordinator: TestNode::start_at(disk.path()).await,
        stores: Vec::new(),
        local: TempDir::new().unwrap(),
        settings: TempDir::new().unwrap(),
    };
    for _ in 0..3 {
        network.stores.push(TestStore::start(&network.urls(), &[]).await);
    }
    let content = network.create("before", 1_000);
    network.put("before", &[]).await;
    let ballast = disk.path().join("coordinator.ballast");
    until("the ballast exists", async || ballast.exists().then_some(())).await;
    (network, content)
}

/// Appends to a file until not even a byte fits.
fn take_all_space(path: &Path) {
    let mut file = File::options().append(true).create(true).open(path).unwrap();
    while file.write_all(&[1; 4_096]).is_ok() {}
}

async fn assert_status_names_the_disk(network: &StorageNetwork) {
    network.until_problem("replica_disk_full", 1).await;
    let status = network.run(&["status", "-o", "table"]).await;
    assert!(
        status
            .stdout
            .contains("no: the coordinator's disk is nearly full"),
        "{status:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn reserve_of_the_coordinator_is_left_for_deletions() {
    let directory = TempDir::new().unwrap();
    let disk = SmallDisk::mount(directory.path(), DISK_MEGABYTES);
    let (network, content) = network_on(&disk).await;
    let other = disk.fill(30);
    assert_status_names_the_disk(&network).await;

    network.create("later", 1_000);
    let path = network.path("later").display().to_string();
    for command in [
        ["put", &path, "--id=later"],
        ["copy", "before", "later"],
        ["move", "before", "later"],
    ] {
        let refused = network
            .run(&[&["file"], &command[..], &["--timeout=3s"]].concat())
            .await;
        assert_ne!(refused.code, Some(0), "{refused:?}");
    }
    assert_eq!(network.rest().get("/api/v1/files/later").await.status, 404);
    assert_eq!(network.get("before").await, content);
    let deleted = network
        .rest()
        .request("DELETE", "/api/v1/files/before", None)
        .await;
    assert_eq!(deleted.status, 200, "{deleted:?}");

    fs::remove_file(other).unwrap();
    network.until_problem("replica_disk_full", 0).await;
    network.put("later", &[]).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn coordinator_starts_and_serves_reads_on_a_disk_without_a_free_byte() {
    let directory = TempDir::new().unwrap();
    let disk = SmallDisk::mount(directory.path(), DISK_MEGABYTES);
    let (mut network, content) = network_on(&disk).await;
    // The rows of this file are only in the log, and need new pages in the state.
    let chunks: Vec<_> = (0..5_000)
        .map(|index| serde_json::json!({"chunk_id": format!("c{index}"), "hash": "h", "size": 1, "index": index}))
        .collect();
    let file = serde_json::json!({
        "file_id": "last", "file_name": "last", "file_size": 5_000, "file_hash": "h", "chunks": chunks,
    });
    let registered = network.rest().post("/api/v1/files/register", &file).await;
    assert_eq!(registered.status, 201, "{registered:?}");

    let other = disk.path().join("other");
    for _restart in 0..2 {
        network.coordinator.kill().await;
        take_all_space(&other);
        network.coordinator.start_again().await;
        assert_status_names_the_disk(&network).await;
        assert_eq!(network.rest().get("/api/v1/files/last").await.status, 200);
    }
    assert_eq!(network.get("before").await, content);
    take_all_space(&other);
    network.end().await;
}
