//! Clients that declare wrong sizes and hashes.

use serde_json::json;
use zephyrfs_tests::until;

use super::StorageNetwork;
use crate::uploads::{begin, commit};

const CONTENT: &str = "twenty bytes of text";

impl StorageNetwork {
    /// Sends [`CONTENT`] to all nodes, and returns its hash.
    async fn deliver(&self) -> String {
        let id = blake3::hash(CONTENT.as_bytes()).to_string();
        for store in &self.stores {
            let sent = self
                .http()
                .put(format!("{}/chunks/{id}", store.address()))
                .body(CONTENT)
                .send()
                .await;
            sent.unwrap().error_for_status().unwrap();
        }
        id
    }

    /// Registers a file whose only chunk is [`CONTENT`].
    async fn register(&self, id: &str, hash: &str, size: usize) {
        let chunk = blake3::hash(CONTENT.as_bytes()).to_string();
        let chunks = [json!({"chunk_id": chunk, "hash": chunk, "size": size})];
        let file =
            json!({"file_id": id, "file_name": id, "file_size": size, "file_hash": hash, "chunks": chunks});
        let registered = self.rest().post("/api/v1/files/register", &file).await;
        assert_eq!(registered.status, 201, "{registered:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn commit_with_a_wrong_size_is_refused_and_spoils_nothing() {
    let network = StorageNetwork::start_with(3, &["--set=coordinator.gc_grace=1h"]).await;
    let rest = &network.rest();
    std::fs::write(network.path("right"), CONTENT).unwrap();
    // The second time, the chunk belongs to another file.
    for size in [1, 1_000] {
        let begun = begin(rest, "wrong", &[CONTENT.to_owned()], size).await;
        network.deliver().await;
        let refused = commit(rest, "wrong", &begun).await;
        assert_eq!(refused["refusal"]["error"], "wrong size", "{begun} {refused}");
        assert_eq!(rest.get("/api/v1/uploads").await.body["items"], json!([]));
        network.put("right", &[]).await;
        assert_eq!(network.get("right").await, CONTENT.as_bytes());
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_correct_the_size_of_a_registered_chunk() {
    let network = StorageNetwork::start(3).await;
    network.register("f", "h", 5_000).await;
    let path = format!("/api/v1/chunks/{}", network.deliver().await);
    until("the chunk has its real size", async || {
        (network.rest().get(&path).await.body["size"] == CONTENT.len()).then_some(())
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn hash_of_another_file_does_not_select_its_bytes() {
    let network = StorageNetwork::start(3).await;
    let other = network.create("other", CONTENT.len());
    network.put("other", &[]).await;
    network
        .register("d/f", &blake3::hash(&other).to_string(), CONTENT.len())
        .await;
    network.deliver().await;
    network.get_to("d", "copy", &[], 0).await;
    assert_eq!(network.read("copy/f"), CONTENT.as_bytes());
    network.end().await;
}
