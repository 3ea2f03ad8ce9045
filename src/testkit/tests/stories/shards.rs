//! Chunks that are kept as shards.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use zephyrfs_core::row;
use zephyrfs_core::units::ByteSize;
use zephyrfs_testkit::simulation::{EVENTS, in_virtual_time, simulate};
use zephyrfs_testkit::story::{CHUNK, Kind, NodeTruth, Plan, World as _, strength};

use crate::scene::{MINUTE, Scene};

const CHUNKS: usize = 8;

/// The numbers of whole copies and of shards of all chunks.
type Files = (usize, usize);

const WHOLE: Files = (3 * CHUNKS, 0);
const CODED: Files = (0, 6 * CHUNKS);

impl Scene {
    async fn with_whole_file(nodes: usize, zones: usize) -> Self {
        let mut scene = Self::with(nodes, zones, 3, false).await;
        scene.put("file", CHUNKS).await;
        scene.until_files(WHOLE, 0).await;
        scene
    }

    async fn with_coded_file(nodes: usize, zones: usize) -> Self {
        let scene = Self::with_whole_file(nodes, zones).await;
        scene.set_data_shards(4).await;
        scene.until_files(CODED, 3).await;
        sleep(MINUTE).await;
        scene
    }

    async fn set_data_shards(&self, data_shards: u8) -> Value {
        let change = json!({"prefix": "", "copies": 3, "data_shards": data_shards});
        self.post(&["policies"], change).await["message"].take()
    }

    fn serving(&self) -> Vec<NodeTruth> {
        let mut nodes = self.world.truth();
        nodes.retain(|node| node.is_serving);
        nodes
    }

    fn files(&self) -> Files {
        let nodes = self.serving();
        let shards = nodes.iter().flat_map(|node| node.shards.values());
        (
            nodes.iter().map(|node| node.chunks.len()).sum(),
            shards.map(BTreeSet::len).sum(),
        )
    }

    fn lowest_strength(&self) -> usize {
        let nodes = self.serving();
        let chunks: BTreeSet<_> = nodes.iter().flat_map(NodeTruth::held).collect();
        assert_eq!(chunks.len(), CHUNKS);
        let strengths = chunks.into_iter().map(|chunk| strength(&nodes, chunk));
        strengths.min().unwrap()
    }

    /// Waits for these good files on running nodes. Meanwhile, no chunk may be weaker than `floor`.
    async fn until_files(&self, expected: Files, floor: usize) {
        let began = Instant::now();
        while self.files() != expected {
            assert!(self.lowest_strength() >= floor, "{:?}", self.serving());
            assert!(
                began.elapsed() < MINUTE * 30,
                "{:?}: {}",
                self.files(),
                self.why_file().await
            );
            sleep(Duration::from_millis(250)).await;
        }
    }

    async fn why_file(&self) -> String {
        self.get(&["why", "file", "file"]).await["summary"].to_string()
    }

    async fn may_fail(&self) -> Value {
        self.get(&["repair"]).await["summary"]["may_fail"]["text"].take()
    }

    fn shard_holders(&self) -> Vec<usize> {
        let nodes = self.world.truth().into_iter().enumerate();
        let holders = nodes.filter(|(_, node)| node.is_serving && !node.shards.is_empty());
        holders.map(|(number, _)| number).collect()
    }

    async fn assert_all_clients_read(&self, content: &[u8]) {
        assert_eq!(self.world.get("file".to_owned()).await.unwrap(), content);
        let old = self.world.get_without_shards("file".to_owned()).unwrap();
        assert_eq!(old.await.unwrap(), content);
    }
}

#[test]
fn rules_and_format_agree_about_shards() {
    assert_eq!(row::MAX_CODED_CHUNK.get(), zephyrfs_coding::MAX_CHUNK);
    for name in (0..9).flat_map(|data| (0..18).map(move |index| format!("{data}-{index}"))) {
        let rule = row::Shard::named(&name);
        let format = name.parse::<zephyrfs_coding::Shard>();
        assert_eq!(rule.is_some(), format.is_ok(), "{name}");
        let Some((rule, format)) = rule.zip(format.ok()) else {
            continue;
        };
        for size in [0, 1, 255, 256, 257, 1_000_003, zephyrfs_coding::MAX_CHUNK] {
            let expected = row::Shard::size(rule.data, ByteSize::new(size));
            assert_eq!(format.length(size), expected.get());
            let file_size = row::Shard::file_size(rule.data, ByteSize::new(size));
            assert_eq!(
                file_size.minus(expected).get(),
                zephyrfs_coding::Trailer::LENGTH as u64
            );
        }
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn strength_holds_through_every_change_of_layout() {
    in_virtual_time(async {
        let scene = Scene::with_whole_file(7, 1).await;
        let content = scene.world.get("file".to_owned()).await.unwrap();
        for (data_shards, files) in [(4, CODED), (2, (0, 4 * CHUNKS)), (0, WHOLE)] {
            scene.set_data_shards(data_shards).await;
            scene.until_files(files, 3).await;
            sleep(MINUTE).await;
            assert_eq!((scene.files(), scene.lowest_strength()), (files, 3));
            assert_eq!(scene.may_fail().await, "any 2 nodes");
            scene.assert_all_clients_read(&content).await;
        }
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn dry_run_foresees_the_space_and_the_traffic() {
    in_virtual_time(async {
        let scene = Scene::with_whole_file(7, 1).await;
        let change = json!({"prefix": "", "data_shards": 4, "dry_run": true});
        let answer = scene.post(&["policies"], change).await;
        let effect = &answer["effect"];
        let size = CHUNKS * CHUNK;
        assert_eq!(effect["bytes_saved"], size * 3 / 2, "{answer}");
        assert_eq!(effect["conversion_traffic"], size * 9 / 2, "{answer}");
        assert_eq!(effect["nodes_needed"], 6);
        assert!(answer["notes"].to_string().contains("always on"), "{answer}");
        sleep(MINUTE * 10).await;
        assert_eq!(scene.files(), WHOLE);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn conversion_waits_for_enough_nodes_and_zones_and_says_so() {
    in_virtual_time(async {
        let mut scene = Scene::with_whole_file(5, 1).await;
        let message = scene.set_data_shards(4).await.to_string();
        assert!(message.contains("no chunk can be converted yet"), "{message}");
        sleep(MINUTE * 10).await;
        let why = scene.why_file().await;
        assert!(
            why.contains("4+2 needs 6 nodes") && why.contains("there are 5"),
            "{why}"
        );
        assert_eq!(scene.files(), WHOLE);
        scene.suffer(Kind::NewNode, 0, 0).await;
        scene.until_files(CODED, 3).await;

        // One of two zones would have three shards.
        let scene = Scene::with_whole_file(8, 2).await;
        scene.set_data_shards(4).await;
        sleep(MINUTE * 10).await;
        let why = scene.why_file().await;
        assert!(why.contains("survive the loss of a zone"), "{why}");
        assert_eq!(scene.files(), WHOLE);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn shards_survive_the_loss_of_any_zone() {
    in_virtual_time(async {
        let scene = Scene::with_coded_file(8, 3).await;
        let nodes = scene.world.truth();
        let chunks: BTreeSet<_> = nodes.iter().flat_map(NodeTruth::held).collect();
        assert_eq!(chunks.len(), CHUNKS);
        for (zone, chunk) in (0..3).flat_map(|zone| chunks.iter().map(move |chunk| (zone, chunk))) {
            let others = nodes.iter().enumerate().filter(|(node, _)| node % 3 != zone);
            assert_eq!(strength(others.map(|(_, node)| node), chunk), 1);
        }
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn drain_that_would_crowd_a_zone_brings_whole_copies_back() {
    in_virtual_time(async {
        // The zones have three, two and two nodes.
        let mut scene = Scene::with_coded_file(7, 3).await;
        assert_eq!(scene.drain(1).await, None);
        scene.suffer(Kind::DeadNode, 1, 0).await;
        scene.until_files(WHOLE, 3).await;
        sleep(MINUTE).await;
        assert_eq!(scene.may_fail().await, "any 2 nodes, or any 2 zones");
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn whole_copy_that_returns_after_a_conversion_is_explained_as_surplus() {
    in_virtual_time(async {
        // Node 0 is in the zone with three nodes, so the others suffice for the shards.
        let mut scene = Scene::with_whole_file(7, 3).await;
        let returning_copies = scene.world.truth()[0].chunks.len();
        assert!(returning_copies > 0);
        scene.suffer(Kind::Crash, 0, 0).await;
        scene.set_data_shards(4).await;
        scene.until_files(CODED, 2).await;

        // The pause keeps the surplus copies.
        scene.post(&["repair", "pause"], json!({})).await;
        scene.world.end(Kind::Crash, 0).await;
        sleep(MINUTE * 3).await;
        let why = scene.why_file().await;
        assert!(why.contains("surplus copies are deleted first"), "{why}");
        assert!(!why.contains("zone"), "{why}");
        assert_eq!(scene.files(), (returning_copies, 6 * CHUNKS));

        scene.post(&["repair", "resume"], json!({})).await;
        scene.until_files(CODED, 3).await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn conversion_back_without_space_says_so() {
    in_virtual_time(async {
        let mut scene = Scene::with_coded_file(7, 1).await;
        scene.suffer(Kind::FullNetwork, 0, 2).await;
        scene.set_data_shards(1).await;
        sleep(MINUTE * 3).await;
        let why = scene.why_file().await;
        assert!(
            why.contains("3 nodes need space for a whole copy, but only 1 have it"),
            "{why}"
        );
        scene.world.end(Kind::FullNetwork, 0).await;
        scene.until_files(WHOLE, 3).await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn two_nodes_may_stop_but_no_third() {
    in_virtual_time(async {
        let mut scene = Scene::with_coded_file(6, 1).await;
        let content = scene.world.get("file".to_owned()).await.unwrap();
        assert!(scene.can_stop(0).await);
        scene.post(&["repair", "pause"], json!({})).await;
        scene.suffer(Kind::Crash, 0, 0).await;
        scene.suffer(Kind::Crash, 1, 3).await;
        assert!(!scene.can_stop(2).await);
        scene.assert_all_clients_read(&content).await;
        let health = async |scene: &Scene| scene.get(&["fsck"]).await["items"][0]["health"].take();
        assert_eq!(health(&scene).await, "degraded");

        scene.suffer(Kind::Crash, 2, 3).await;
        assert_ne!(health(&scene).await, "degraded");
        assert_ne!(health(&scene).await, "healthy");
        let error = scene.world.get("file".to_owned()).await.unwrap_err();
        assert!(
            error.contains("fewer than 4 of its shards") && !error.contains("damaged"),
            "{error}"
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn lost_and_drained_shards_are_made_again() {
    in_virtual_time(async {
        let mut scene = Scene::with_coded_file(8, 1).await;
        scene.suffer(Kind::DeadNode, scene.shard_holders()[0], 0).await;
        scene.until_files(CODED, 2).await;
        let drained = scene.shard_holders()[0];
        assert_eq!(scene.drain(drained).await, None);
        scene.suffer(Kind::DeadNode, drained, 0).await;
        assert_eq!((scene.files(), scene.lowest_strength()), (CODED, 3));
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn without_a_spare_node_a_loss_brings_whole_copies_back() {
    in_virtual_time(async {
        let mut scene = Scene::with_coded_file(6, 1).await;
        scene.suffer(Kind::DeadNode, 0, 0).await;
        scene.until_files(WHOLE, 2).await;
        scene.suffer(Kind::NewNode, 0, 0).await;
        scene.until_files(CODED, 3).await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn shard_of_an_earlier_layout_is_only_surplus() {
    in_virtual_time(async {
        let mut scene = Scene::with_coded_file(8, 1).await;
        let away = scene.shard_holders()[0];
        scene.suffer(Kind::Crash, away, 0).await;
        scene.set_data_shards(2).await;
        scene.until_files((0, 4 * CHUNKS), 2).await;
        sleep(MINUTE).await;
        let before = scene.world.truth();
        scene.world.end(Kind::Crash, away).await;
        sleep(MINUTE * 10).await;
        for (node, (before, after)) in before.iter().zip(scene.world.truth()).enumerate() {
            assert!(if node == away {
                after.shards.is_empty()
            } else {
                after.shards == before.shards
            });
        }
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn shard_on_two_nodes_counts_once() {
    in_virtual_time(async {
        // The state forgets the node that has replaced a lost shard, and has the same shard made again.
        let mut scene = Scene::with_coded_file(6, 1).await;
        scene.suffer(Kind::NewNode, 0, 0).await;
        scene.suffer(Kind::DeadNode, 0, 0).await;
        scene.suffer(Kind::Restore, 0, 0).await;
        scene.until_files(CODED, 2).await;
        scene.suffer(Kind::Crash, 6, 0).await;
        scene.suffer(Kind::NewNode, 0, 0).await;
        scene.world.end(Kind::Restore, 0).await;
        scene.until_files(CODED, 2).await;

        scene.post(&["repair", "pause"], json!({})).await;
        scene.world.end(Kind::Crash, 6).await;
        scene.suffer(Kind::DeadNode, 1, 3).await;
        assert_eq!((scene.files(), scene.lowest_strength()), (CODED, 2));
        assert_eq!(scene.may_fail().await, "any 1 node");
        assert_eq!(scene.get(&["fsck"]).await["items"][0]["health"], "degraded");
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn audits_find_false_shards_with_valid_checksums() {
    in_virtual_time(async {
        let mut scene = Scene::with_coded_file(7, 1).await;
        let content = scene.world.get("file".to_owned()).await.unwrap();
        scene.suffer(Kind::FalseShards, scene.shard_holders()[0], 0).await;
        assert_eq!(scene.lowest_strength(), 2);
        scene.assert_all_clients_read(&content).await;
        // The fault never ends, so the node cannot tell.
        scene.until_files(CODED, 2).await;
        assert_eq!(scene.lowest_strength(), 3);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn backup_from_before_or_after_a_conversion_finds_the_files() {
    in_virtual_time(async {
        let mut scene = Scene::with_whole_file(7, 1).await;
        let content = scene.world.get("file".to_owned()).await.unwrap();
        scene.suffer(Kind::Restore, 0, 0).await;
        scene.set_data_shards(4).await;
        scene.until_files(CODED, 3).await;
        scene.world.end(Kind::Restore, 0).await;
        sleep(MINUTE).await;
        scene.assert_all_clients_read(&content).await;
        // The policy was not in the backup.
        scene.until_files(WHOLE, 3).await;

        scene.set_data_shards(4).await;
        scene.until_files(CODED, 3).await;
        scene.suffer(Kind::Restore, 0, 1).await;
        scene.set_data_shards(1).await;
        scene.until_files(WHOLE, 3).await;
        scene.world.end(Kind::Restore, 0).await;
        sleep(MINUTE).await;
        scene.assert_all_clients_read(&content).await;
        scene.until_files(CODED, 3).await;
    });
}

#[test]
fn random_stories_of_networks_with_coding_that_once_failed_keep_all_properties() {
    // Further events would give these seeds other stories.
    let mut kinds = Kind::all();
    kinds.retain(|kind| !Kind::ABOUT_HISTORY.contains(kind));
    for seed in [469, 907, 1632, 1740, 2337, 2630] {
        let plan = Plan::random(seed, &kinds, EVENTS);
        assert_eq!(simulate(&plan).0.finding, None, "seed {seed}");
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn lost_file_can_be_stored_again_on_the_nodes_with_its_last_shards() {
    in_virtual_time(async {
        let mut scene = Scene::with_coded_file(6, 1).await;
        let content = scene.world.get("file".to_owned()).await.unwrap();
        for node in 0..3 {
            scene.suffer(Kind::DeadNode, node, 0).await;
        }
        sleep(MINUTE * 3).await;
        let stored = scene.world.put("file".to_owned(), content.clone().into(), 2);
        stored.await.unwrap();
        assert!(scene.lowest_strength() >= 2);
        scene.assert_all_clients_read(&content).await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn dry_run_foresees_whole_copies_if_a_wider_layout_lacks_nodes() {
    in_virtual_time(async {
        let scene = Scene::with_coded_file(6, 1).await;
        let mut change = json!({"prefix": "", "copies": 4, "dry_run": true});
        let answer = scene.post(&["policies"], change.clone()).await;
        let growth = i64::try_from(CHUNKS * CHUNK * 5 / 2).unwrap();
        assert_eq!(answer["effect"]["bytes_saved"], -growth, "{answer}");
        assert!(
            answer["notes"].to_string().contains("go back to whole copies"),
            "{answer}"
        );

        change["dry_run"] = false.into();
        scene.post(&["policies"], change).await;
        scene.until_files((4 * CHUNKS, 0), 3).await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn shards_outlast_an_outdated_policy_and_a_drain_until_the_hold_ends() {
    in_virtual_time(async {
        let scene = Scene::with_coded_file(6, 1).await;
        scene.world.hold_deletions();
        let outdated = json!({"prefix": "", "copies": 1, "data_shards": 1});
        scene.post(&["policies"], outdated).await;
        assert!(scene.drain(0).await.unwrap().contains("end the hold"));
        assert_eq!((scene.files(), scene.lowest_strength()), (CODED, 3));

        scene.post(&["deletions", "keep"], json!({})).await;
        scene.until_files((CHUNKS, 0), 1).await;
    });
}
