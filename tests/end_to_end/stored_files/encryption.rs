//! Files that only their owner can read.

use std::fs;

use serde_json::json;

use super::StorageNetwork;

impl StorageNetwork {
    async fn assert_refused(&self, command: &str, reason: &str) {
        let ended = self.try_command(command).await;
        assert!(
            ended.code != Some(0) && ended.stderr.contains(reason) && !self.path("never").exists(),
            "{command}: {ended:?}"
        );
    }

    pub(super) async fn create_key(&self, name: &str) {
        assert_eq!(
            self.try_command(&format!("key create @{name}")).await.code,
            Some(0)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn encrypted_folder_is_mirrored_moved_and_given_a_new_key() {
    let network = StorageNetwork::start(2).await;
    for key in ["old", "new"] {
        network.create_key(key).await;
    }
    network.ask("policy set d/ --encryption required").await;
    fs::create_dir(network.path("d")).unwrap();
    for (name, size) in [
        ("d/empty", 0),
        ("d/frame", 1 << 20),
        ("d/long", (5 << 20) + 1),
        ("plain", 9),
    ] {
        network.create(name, size);
    }
    for outcome in ["new", "unchanged"] {
        assert_eq!(network.ask("file put @d --encryption-key @old").await[outcome], 3);
    }
    assert_eq!(
        network
            .ask("file put @d/long --id twin --encryption-key @old")
            .await["sent"],
        0
    );
    network.ask("file put @plain --id plain").await;
    for (command, reason) in [
        ("key create @old", "exists"),
        ("file put @d", "--allow-unencrypted"),
        ("file put @plain --id twin", "--allow-unencrypted"),
        ("file put - --id twin", "--allow-unencrypted"),
        (
            "file put @plain --to d/ --allow-unencrypted",
            "requires encryption",
        ),
        ("file copy plain d/", "requires encryption"),
        ("file get d/long --to @never", "is encrypted"),
        (
            "file get d/long --to @old --encryption-key @old",
            "is the encryption key",
        ),
        (
            "file get d/long --to @never --encryption-key @new",
            "is encrypted",
        ),
        (
            "file get d/long --to @never --encryption-key @plain",
            "no complete encryption key",
        ),
        (
            "file get plain --to @never --encryption-key @old",
            "not encrypted",
        ),
    ] {
        network.assert_refused(command, reason).await;
    }

    assert_eq!(
        network
            .ask("file put @d/frame --to d/ --encryption-key @new --encryption-key @old")
            .await["replaced"],
        1
    );
    network.ask("file put @plain --id twin --allow-unencrypted").await;
    network.ask("file move -r d e --allow-weaker-policy").await;
    // The second time, it must recognize the local files.
    for _ in 0..2 {
        network
            .ask("file get e --to @e --encryption-key @new --encryption-key @old")
            .await;
    }
    for name in ["empty", "frame", "long"] {
        assert!(network.read(&format!("d/{name}")) == network.read(&format!("e/{name}")));
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reordered_or_cut_chunks_yield_no_byte() {
    let network = StorageNetwork::start(2).await;
    network.create_key("key").await;
    network.create("f", 2_048);
    network
        .ask("file put @f --id f --chunk-size 1KiB --encryption-key @key")
        .await;
    let file = network.ask("file show f").await["file_info"].take();
    for (id, order) in [("reordered", &[1, 0][..]), ("cut", &[0]), ("intact", &[0, 1])] {
        let chunk = |(index, at): (usize, &usize)| {
            let chunk = &file["chunks"][*at];
            json!({"chunk_id": chunk["chunk_id"], "hash": chunk["hash"], "size": chunk["size"], "index": index})
        };
        let body = json!({"file_id": id, "file_name": id, "file_hash": file["file_hash"], "file_size": 1_024 * order.len(), "owner_node_id": "forger", "chunks": Vec::from_iter(order.iter().enumerate().map(chunk))});
        assert_eq!(
            network.rest().post("/api/v1/files/register", &body).await.status,
            201
        );
        let ended = network
            .try_command(&format!("file get {id} --to - --encryption-key @key"))
            .await;
        assert_eq!(
            (ended.code == Some(0), ended.stdout.is_empty()),
            (id == "intact", id != "intact"),
            "{id}: {}",
            ended.stderr
        );
    }
    network.end().await;
}
