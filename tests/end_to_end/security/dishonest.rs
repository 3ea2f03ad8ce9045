//! A dishonest node and a dishonest client send random requests that their roles permit. The files of others stay intact and secret.

use rand::SeedableRng as _;
use rand::seq::IndexedRandom as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_testkit::dishonest::{Dishonest, FILES};
use zephyrfs_testkit::story::Dice;

use super::network::{Network, hash};

/// The first half is stored before the requests, and the second half after them.
const CONTENTS: [&str; 4] = ["first secret", "second secret", "third secret", "fourth secret"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn files_of_others_stay_intact_and_secret() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let random = &mut Dice::seed_from_u64(seed);
    let network = Network::start(2, &["coordinator.gc_grace=0s", "coordinator.trim_after=1s"]).await;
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
    let chunks = CONTENTS.map(|content| (hash(content), content.len()));
    let mut dishonest = Dishonest::new(chunks.into(), ["n1", "s0", "s1"].map(str::to_owned).into());
    let mut accepted = 0;
    for step in 0..400 {
        let (method, path, body) = dishonest.request(random);
        let response = senders
            .choose(random)
            .unwrap()
            .request(method, &format!("/api/v1{path}"), Some(&body))
            .await;
        assert_ne!(response.status, 500, "{path} {body}");
        accepted += u32::from(response.status < 300);
        dishonest.learn(&body, &response.body);
        if step % 20 == 0 {
            let chunks = vec![wire::HeldChunk {
                chunk_id: hash(CONTENTS.choose(random).unwrap()),
                hash: "0".to_owned(),
                size: 1,
                is_new_shard: false,
                further_shards: Vec::new(),
                shard_bytes: None,
                shard: String::new(),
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
