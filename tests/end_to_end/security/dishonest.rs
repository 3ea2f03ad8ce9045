//! A dishonest node and a dishonest client send random requests that their roles permit. The files of others stay intact and secret.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;

use super::network::{Network, hash};

/// The first half is stored before the requests, and the second half after them.
const CONTENTS: [&str; 4] = ["first secret", "second secret", "third secret", "fourth secret"];
const FILES: [&str; 6] = ["honest/0", "honest/1", "honest", "n1/a", "n1/b", "n1/../honest/0"];
const NODES: [&str; 3] = ["n1", "s0", "s1"];

/// Returns the method, path and body of a request. `uploads` are those that the senders have seen.
fn request(random: &mut SmallRng, uploads: &[Value]) -> (&'static str, String, Value) {
    let (id, node) = (*FILES.choose(random).unwrap(), *NODES.choose(random).unwrap());
    let chunk = hash(CONTENTS.choose(random).unwrap());
    let (size, named) = (
        *[0, 1, 12, 1 << 20].choose(random).unwrap(),
        *[&chunk, &chunk, "0", ""].choose(random).unwrap(),
    );
    let upload = uploads
        .choose(random)
        .cloned()
        .unwrap_or_else(|| json!({"file_id": id, "upload_id": "0"}));
    let (owner, operation) = (
        *["", node].choose(random).unwrap(),
        *["add", "remove"].choose(random).unwrap(),
    );
    let post = |path: &str, body| ("POST", path.to_owned(), body);
    match random.random_range(0..10) {
        0 | 1 => post(
            "/files/register",
            json!({"file_id": id, "file_name": id, "file_size": size, "file_hash": named, "owner_node_id": owner,
            "chunks": [{"chunk_id": chunk, "hash": named, "size": size, "index": 0}]}),
        ),
        2 => post(
            "/uploads",
            json!({"avoid_nodes": [node], "uploads": [{"file_id": id, "file_size": size, "chunks": [{"hash": chunk, "size": size}]}]}),
        ),
        3 => post(
            "/uploads/commit",
            json!({"uploads": [{"file_id": upload["file_id"], "upload_id": upload["upload_id"], "copies": 1}]}),
        ),
        4 => post("/uploads/abort", upload),
        5 => ("DELETE", format!("/files/{}", id.replace('/', "%2F")), json!({})),
        6 => (
            "PUT",
            format!("/chunks/{chunk}/locations"),
            json!({"node_ids": [node], "operation": operation}),
        ),
        7 => post(&format!("/nodes/{node}/unregister"), json!({})),
        8 => post(
            "/nodes/register",
            json!({"node_id": node, "addresses": ["n1.invalid:1"], "storage_capacity": 1_u64 << 50}),
        ),
        _ => post(&format!("/nodes/{node}/heartbeat"), json!({})),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_others_stay_intact_and_secret() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let random = &mut SmallRng::seed_from_u64(seed);
    let network = Network::start(
        2,
        &[
            "auth.legacy_node_access=false",
            "coordinator.gc_grace=0s",
            "coordinator.trim_after=1s",
        ],
    )
    .await;
    let ids = [0, 1, 2, 3].map(|number| format!("honest/{number}"));
    let files: Vec<_> = ids.iter().zip(CONTENTS).collect();
    for (id, content) in &files[..2] {
        network.put("client", id, content).await;
    }
    let senders = ["n1", "limited"].map(|user| network.rest(user));
    let mut grpc = CoordinatorServiceClient::new(
        network
            .authority
            .identity(Some("n1"))
            .grpc(network.coordinator.endpoints().grpc),
    );
    let (mut uploads, mut accepted) = (Vec::new(), 0);
    for step in 0..400 {
        let (method, path, body) = request(random, &uploads);
        let response = senders
            .choose(random)
            .unwrap()
            .request(method, &format!("/api/v1{path}"), Some(&body))
            .await;
        assert_ne!(response.status, 500, "{path} {body}");
        accepted += u32::from(response.status < 300);
        if let Some(id) = response.body["results"][0]["upload_id"]
            .as_str()
            .filter(|id| !id.is_empty())
        {
            uploads.push(json!({"file_id": body["uploads"][0]["file_id"], "upload_id": id}));
        }
        if step % 20 == 0 {
            let chunks = vec![wire::HeldChunk {
                chunk_id: hash(CONTENTS.choose(random).unwrap()),
                hash: "0".to_owned(),
                size: 1,
            }];
            grpc.report_chunks(wire::ReportChunksRequest {
                node_id: "n1".to_owned(),
                chunks,
                ..Default::default()
            })
            .await
            .unwrap();
        }
    }
    assert!(accepted > 50, "{accepted}");
    for (id, content) in &files[2..] {
        network.put("client", id, content).await;
    }
    for (id, content) in files {
        assert_eq!(network.read("client", id).await.unwrap(), content);
        for own in FILES {
            assert_eq!(
                network
                    .ticket("limited", "read", own, (&hash(content), "s0"))
                    .await,
                Err(403),
                "{own}"
            );
        }
    }
    network.end().await;
}
