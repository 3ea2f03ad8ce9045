//! Nodes that sleep, pause, leave, or run out of traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{Kind, World as _};

use crate::scene::{MINUTE, Scene};

const CHUNKS: usize = 24;

/// Minutes of sleep: longer than the delays of repair and trimming, but within what the nodes declare.
const NIGHT: u32 = 7;

impl Scene {
    /// Stores a file on nodes of which the first ones may sleep.
    async fn with_laptops(laptops: usize, nodes: usize, factor: u32) -> Self {
        let mut scene = Self::of(nodes, factor, false).await;
        for node in 0..laptops {
            // The node keeps its declaration when it starts during this event.
            scene.suffer(Kind::Sleep, node, 0).await;
            scene.suffer(Kind::Restart, node, 0).await;
        }
        sleep(MINUTE).await;
        scene.put("file", CHUNKS).await;
        sleep(MINUTE * 2).await;
        scene
    }

    fn holdings(&self) -> Vec<BTreeSet<String>> {
        self.world.truth().into_iter().map(|node| node.chunks).collect()
    }

    /// Returns the severity and the kind of each problem.
    async fn problem_kinds(&self) -> BTreeSet<String> {
        let status = self.get(&["repair"]).await;
        let problems = status["problems"].as_array().unwrap().iter();
        problems
            .map(|problem| format!("{} {}", problem["severity"], problem["kind"]).replace('"', ""))
            .collect()
    }

    async fn assert_no_alert(&self) {
        let kinds = self.problem_kinds().await;
        assert!(kinds.iter().all(|kind| kind.starts_with("notice")), "{kinds:?}");
    }

    async fn why(&self, node: &str) -> String {
        self.get(&["why", "node", node]).await.to_string()
    }

    /// Lets the first nodes sleep together, and wake up. No chunk is copied or deleted.
    async fn night_and_day(&mut self, laptops: usize) {
        let before = self.holdings();
        for node in 0..laptops {
            self.suffer(Kind::Pause, node, 0).await;
        }
        sleep(MINUTE * NIGHT).await;
        assert_eq!(self.holdings(), before);
        self.assert_no_alert().await;
        assert!(self.problem_kinds().await.contains("notice nodes_asleep"));
        assert!(self.why("n0").await.contains("it is asleep"));
        let summary = self.get(&["repair"]).await["summary"].take();
        assert_eq!(summary["may_fail"]["text"], "any 1 node", "{summary}");
        self.world.get("file".to_owned()).await.unwrap();
        for node in 0..laptops {
            self.world.end(Kind::Pause, node).await;
        }
        sleep(MINUTE * 3).await;
        assert_eq!(self.holdings(), before);
        self.assert_no_alert().await;
    }

    async fn as_node(&self, node: &str, action: &str, body: Value) -> u16 {
        self.world
            .send("n0", "POST", &format!("/nodes/{node}/{action}"), &body)
            .await
            .0
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn laptops_that_sleep_together_cause_no_copies_until_they_are_overdue() {
    in_virtual_time(async {
        let mut scene = Scene::with_laptops(2, 5, 3).await;
        assert_eq!(scene.copies(), 3 * CHUNKS);
        scene.night_and_day(2).await;
        let held = scene.holdings()[0].len();
        assert!(held > 0);
        scene.suffer(Kind::Pause, 0, 2 * NIGHT).await;
        assert_eq!(scene.copies(), 3 * CHUNKS + held);
        assert!(scene.problem_kinds().await.contains("warning nodes_dead"));
        assert!(scene.why("n0").await.contains("counts as failed"));
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn chunk_that_would_be_left_with_one_copy_keeps_an_extra_one() {
    in_virtual_time(async {
        let mut scene = Scene::with_laptops(1, 4, 2).await;
        let held = scene.holdings()[0].len();
        assert!(held > 0);
        assert_eq!(scene.copies(), 2 * CHUNKS + held);
        scene.suffer(Kind::LeaderChange, 0, 1).await;
        scene.night_and_day(1).await;

        // Without the declaration, the extra copies are surplus.
        scene.suffer(Kind::Restart, 0, 4).await;
        assert_eq!(scene.copies(), 2 * CHUNKS);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn failure_during_the_night_is_repaired_at_once() {
    in_virtual_time(async {
        let mut scene = Scene::with_laptops(1, 5, 3).await;
        scene.suffer(Kind::Pause, 0, 3).await;
        scene.suffer(Kind::DeadNode, 1, 3).await;
        let holdings = scene.holdings();
        for chunk in &holdings[0] {
            assert!(holdings[1..].iter().filter(|held| held.contains(chunk)).count() >= 2);
        }
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn status_suggests_the_setting_for_a_node_that_keeps_returning() {
    in_virtual_time(async {
        let mut scene = Scene::of(1, 1, false).await;
        for _ in 0..3 {
            assert!(
                !scene
                    .problem_kinds()
                    .await
                    .contains("notice nodes_keep_returning")
            );
            scene.suffer(Kind::Crash, 0, 12).await;
            scene.world.end(Kind::Crash, 0).await;
            sleep(MINUTE * 2).await;
        }
        assert!(
            scene
                .problem_kinds()
                .await
                .contains("notice nodes_keep_returning")
        );
        assert!(scene.why("n0").await.contains("--away-for"));
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn node_without_traffic_is_absent_but_not_condemned() {
    in_virtual_time(async {
        let mut scene = Scene::with_laptops(0, 4, 3).await;
        let before = scene.holdings();
        scene.suffer(Kind::NoTraffic, 0, 0).await;
        sleep(MINUTE * NIGHT).await;
        assert_eq!(scene.holdings(), before);
        scene.assert_no_alert().await;
        assert!(
            scene
                .problem_kinds()
                .await
                .contains("notice nodes_out_of_traffic")
        );
        assert_eq!(
            scene.get(&["repair"]).await["summary"]["may_fail"]["text"],
            "any 1 node"
        );
        let chunk = before[0].first().unwrap();
        let locations = scene.get(&["chunks", chunk, "locations"]).await.to_string();
        assert!(!locations.contains("n0"), "{locations}");
        scene.put("more", CHUNKS).await;
        assert_eq!(scene.holdings()[0], before[0]);

        scene.world.end(Kind::NoTraffic, 0).await;
        sleep(MINUTE * 2).await;
        assert_eq!(
            scene.get(&["repair"]).await["summary"]["may_fail"]["text"],
            "any 2 nodes"
        );
    });
}

#[test]
fn throttled_node_hands_over_its_only_copies() {
    in_virtual_time(async {
        let mut scene = Scene::with_laptops(0, 3, 1).await;
        scene.suffer(Kind::RateLimits, 0, 1).await;
        assert_eq!(scene.drain(0).await, None);
        scene.assert_no_alert().await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn node_pauses_and_leaves_but_changes_nothing_else() {
    in_virtual_time(async {
        let mut scene = Scene::with_laptops(0, 4, 2).await;
        scene.world.protect("limited", "limited/").await;
        sleep(MINUTE).await;
        let hour = || json!({"for": "1h"});
        for action in ["maintenance", "activate", "decommission", "cancel-drain", "drain"] {
            let body = if action == "maintenance" {
                hour()
            } else {
                json!({})
            };
            assert_eq!(scene.as_node("n1", action, body).await, 403, "{action}");
        }
        assert_eq!(scene.as_node("n0", "drain", json!({})).await, 403);
        assert_eq!(
            scene.as_node("n0", "decommission", json!({"force": true})).await,
            403
        );
        let too_long = scene.world.policy().max_away + Duration::from_secs(1);
        let too_long = json!({"for": format!("{}s", too_long.as_secs())});
        assert_eq!(scene.as_node("n0", "maintenance", too_long).await, 400);

        scene.post(&["nodes", "n0", "maintenance"], hour()).await;
        assert_eq!(scene.as_node("n0", "activate", json!({})).await, 403);
        scene.post(&["nodes", "n0", "activate"], json!({})).await;

        // Unlike maintenance, a pause does not leave chunks with one copy.
        let held = scene.holdings()[0].len();
        assert_eq!(scene.as_node("n0", "maintenance", hour()).await, 200);
        scene.suffer(Kind::Pause, 0, 4).await;
        assert_eq!(scene.copies(), 2 * CHUNKS + held);
        scene.world.end(Kind::Pause, 0).await;
        assert_eq!(scene.as_node("n0", "activate", json!({})).await, 200);

        assert_eq!(scene.as_node("n0", "decommission", json!({})).await, 200);
        sleep(MINUTE * 4).await;
        assert_eq!(scene.get(&["nodes", "n0", "drain"]).await["drained"], true);
        assert_eq!(
            scene.holdings()[1..].iter().map(BTreeSet::len).sum::<usize>(),
            2 * CHUNKS
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn decommission_waits_for_a_laptop_that_it_needs() {
    in_virtual_time(async {
        let mut scene = Scene::with_laptops(1, 4, 3).await;
        scene.suffer(Kind::Pause, 0, 2).await;
        let path = ["nodes", "n1", "drain"];
        scene.post(&["nodes", "n1", "decommission"], json!({})).await;
        sleep(MINUTE * 2).await;
        assert_eq!(scene.get(&path).await["drained"], false);
        scene.world.end(Kind::Pause, 0).await;
        sleep(MINUTE * 6).await;
        assert_eq!(scene.get(&path).await["drained"], true);
    });
}
