//! Outages and drains in a coded network that is too full for whole copies.

use serde_json::json;
use tokio::time::sleep;
use zephyrfs_client::{Request, RetrySafety};
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{CHUNK, Fill, Kind, Owner, Plan, World as _};

use crate::scene::{MINUTE, Scene};

const NODES: usize = 6;
const FILES: usize = 8;

/// Length of a file in units of [`CHUNK`]. A file of this length gets six chunks, large enough for their shards to save space.
const FILE_LENGTH: usize = 6 * 12_288 / CHUNK;

/// Six nodes with 4+2, each filled to the same level.
struct FullNetwork {
    scene: Scene,
    capacity: u64,
}

impl FullNetwork {
    async fn at(percent: u64) -> Self {
        let fill = Fill {
            percent,
            data_shards: 4,
            owners: vec![Owner::default(); NODES],
        };
        let plan = Plan {
            fill: Some(fill),
            ..Scene::plan(NODES, 1, 3)
        };
        let mut scene = Scene::from_plan(&plan).await;
        for file in 0..FILES {
            scene.put(&format!("videos/{file}"), FILE_LENGTH).await;
        }
        let policy = json!({"prefix": "videos/", "copies": 3, "data_shards": 4});
        scene.post(&["policies"], policy).await;
        sleep(MINUTE * 15).await;
        assert_eq!(scene.copies(), 0);

        let capacity = scene.world.used_bytes()[0] * 100 / percent;
        let owner = Owner {
            max_size: Some(capacity),
            ..Owner::default()
        };
        scene.world.set_owners(&[owner]).await;
        sleep(MINUTE * 2).await;
        Self { scene, capacity }
    }

    async fn problems(&self) -> String {
        self.scene.get(&["repair"]).await["problems"].to_string()
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn outage_leaves_room_for_uploads_and_the_space_returns_with_the_node() {
    in_virtual_time(async {
        let mut network = FullNetwork::at(60).await;
        let before = network.scene.world.used_bytes();
        network.scene.suffer(Kind::Crash, 0, 10).await;
        // The crash may bring back whole copies whose deletion was not synced, so only the other nodes count.
        let during = network.scene.world.used_bytes().split_off(1);
        let limit = network.capacity * 81 / 100;
        assert!(during.iter().all(|used| *used <= limit), "{during:?}");
        // Fewer than three whole copies would add nothing to five shards.
        let nodes = network.scene.world.truth();
        let whole_copies: usize = nodes[1..].iter().map(|node| node.chunks.len()).sum();
        assert!(
            whole_copies > 0 && whole_copies.is_multiple_of(3),
            "{whole_copies}"
        );

        network.scene.world.end(Kind::Crash, 0).await;
        sleep(MINUTE * 10).await;
        assert_eq!(network.scene.world.used_bytes(), before);
        network.scene.put("letter", 1).await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn repair_without_room_waits_and_says_so_until_a_node_is_added() {
    in_virtual_time(async {
        let mut network = FullNetwork::at(85).await;
        let before = network.scene.world.used_bytes();
        network.scene.suffer(Kind::DeadNode, 0, 10).await;
        assert_eq!(network.scene.world.used_bytes()[1..], before[1..]);
        let problems = network.problems().await;
        assert!(problems.contains("repair_lacks_room"), "{problems}");
        let why = network.scene.get(&["why", "file", "videos/0"]).await.to_string();
        assert!(why.contains("repair waits for room"), "{why}");

        network.scene.suffer(Kind::NewNode, 0, 10).await;
        assert_eq!(network.scene.world.used_bytes()[1..], before);
        let problems = network.problems().await;
        assert!(!problems.contains("repair_lacks_room"), "{problems}");
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn drain_is_refused_until_the_shards_have_another_node() {
    in_virtual_time(async {
        // The other nodes have room for the size of the shards, but each of them has a shard of every chunk.
        let mut network = FullNetwork::at(65).await;
        let drain = Request::post(["nodes", "n0", "drain"], &json!({}), RetrySafety::Idempotent).unwrap();
        let answer = network.scene.world.operator().send(&drain, MINUTE).await;
        let refusal = answer.err().unwrap().to_string();
        assert!(refusal.contains("4+2 needs 6 other nodes"), "{refusal}");

        network.scene.suffer(Kind::NewNode, 0, 1).await;
        assert_eq!(network.scene.drain(0).await, None);
        assert_eq!(network.scene.copies(), 0);
    });
}
