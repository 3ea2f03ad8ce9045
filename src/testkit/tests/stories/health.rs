//! The answers of `status`, witnesses that disagree, and repair under difficult conditions.

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{CHUNK, Kind, World as _};

use crate::scene::{MINUTE, Scene};

impl Scene {
    async fn with_file(nodes: usize, zones: usize, factor: u32) -> Self {
        let mut scene = Self::with(nodes, zones, factor, false).await;
        scene.put("file", 24).await;
        sleep(MINUTE).await;
        scene
    }

    async fn answer(&self, question: &str) -> Value {
        self.get(&["repair"]).await["summary"][question].take()
    }

    /// Returns the kinds of the problems that are more than notices.
    async fn warnings(&self) -> Vec<Value> {
        let status = self.get(&["repair"]).await;
        let problems = status["problems"].as_array().unwrap().iter();
        problems
            .filter(|problem| problem["severity"] != "notice")
            .map(|problem| problem["kind"].clone())
            .collect()
    }

    async fn recover(&mut self, kind: Kind, node: usize, minutes: u32) {
        self.world.end(kind, node).await;
        sleep(MINUTE * minutes).await;
        assert_eq!(self.warnings().await, [""; 0]);
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn pass_during_which_changes_were_missed_does_not_make_the_counts_current() {
    in_virtual_time(async {
        let scene = Scene::start(1, 1).await;
        // Each burst has more changes than the engine keeps. After the first ones, a pass takes several rounds.
        let counted_after = async |bursts: std::ops::Range<u32>| {
            for burst in bursts {
                let register = async |file| {
                    let id = format!("{burst}-{file}");
                    let chunks = json!([{"chunk_id": id, "hash": "h", "size": 1, "index": 0}]);
                    let file = json!({"file_id": id, "file_name": id, "file_size": 1, "file_hash": "h", "chunks": chunks});
                    scene.post(&["files", "register"], file).await
                };
                tokio::join!(join_all((0..110).map(register)), sleep(MINUTE / 130));
            }
            scene.get(&["repair"]).await["report"]["last_pass"]["ended"].take()
        };
        let counted = counted_after(0..11).await;
        assert_eq!(counted_after(11..17).await, counted);
        let exact = scene.next_pass(["ended", "unconfirmed"]).await;
        assert_ne!(exact[0], counted);
        assert_eq!(exact[1], 17 * 110);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn health_is_relative_to_zones_and_copies() {
    for (zones, factor, text) in [
        (1, 3, "any 2 nodes"),
        (2, 3, "any 2 nodes, or any 1 zone"),
        (2, 1, "nothing: some files have only one copy"),
    ] {
        in_virtual_time(async {
            let scene = Scene::with_file(4, zones, factor).await;
            assert_eq!(
                scene.answer("may_fail").await,
                json!({"grade": "good", "text": text})
            );
            assert_eq!(scene.answer("can_store").await["grade"], "good");
            assert_eq!(scene.get(&["repair"]).await["problems"], json!([]));
        });
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn files_that_miss_a_full_zone_are_listed_until_it_has_space() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(5, 2, 3).await;
        scene.suffer(Kind::FullZone, 1, 1).await;
        assert_eq!(scene.warnings().await, ["space_low"]);
        scene.put("later", 3).await;
        sleep(MINUTE).await;
        assert_eq!(scene.warnings().await, ["poorly_spread", "space_low"]);
        assert_eq!(
            scene.answer("tolerated_failures").await,
            json!({"node": 2, "zone": 0})
        );
        let files = &scene.get(&["fsck"]).await["items"];
        assert_eq!(
            [&files[0]["shared_domain"], &files[1]["shared_domain"]],
            ["", "zone"]
        );
        scene.recover(Kind::FullZone, 1, 3).await;
        assert_eq!(scene.answer("tolerated_failures").await["zone"], 1);
    });
}

#[test]
fn one_node_with_space_is_not_enough_for_uploads() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(3, 1, 3).await;
        scene.suffer(Kind::FullNetwork, 0, 1).await;
        assert_eq!(scene.answer("can_store").await["grade"], "bad");
        assert_eq!(scene.warnings().await, ["nodes_full"]);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn full_node_stops_uploads_only_if_their_copies_need_it() {
    for (nodes, is_refused) in [(3, true), (4, false)] {
        in_virtual_time(async {
            let mut scene = Scene::with_file(nodes, 1, 3).await;
            scene.suffer(Kind::FullDisk, 0, 1).await;
            let stored = scene.world.put("new".to_owned(), vec![7; 100].into(), 2).await;
            assert_eq!(stored.is_err(), is_refused, "{stored:?}");
            assert_eq!(scene.answer("can_store").await["grade"] == "bad", is_refused);
        });
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn policy_without_a_star_is_named_while_it_covers_a_neighbour() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(3, 1, 3).await;
        // Only a lifecycle rule still creates a policy as release 0.19 did.
        let rule = json!({"prefix": "ana", "expire_after": "9d", "is_lifecycle_rule": true});
        scene.post(&["policies"], rule).await;
        scene
            .post(&["policies"], json!({"prefix": "ana", "copies": 2}))
            .await;
        for (file, expected) in [("ana/diary", &[][..]), ("anabel/diary", &["wide_prefixes"])] {
            scene.put(file, 1).await;
            sleep(MINUTE * 2).await;
            assert_eq!(scene.warnings().await, expected);
        }
        scene
            .post(&["policies"], json!({"prefix": "ana*", "copies": 2}))
            .await;
        sleep(MINUTE * 2).await;
        assert!(scene.warnings().await.is_empty());
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn wrong_witnesses_are_named_and_condemn_nobody() {
    for (kind, cause) in [
        (Kind::BlindNode, "connection fails"),
        (Kind::BadMemory, "wrong"),
        (Kind::Partition, "connection fails"),
    ] {
        in_virtual_time(async {
            let mut scene = Scene::with_file(4, 2, 3).await;
            scene.suffer(kind, 0, 0).await;
            for _ in 0..120 {
                sleep(MINUTE / 6).await;
                assert_eq!(
                    scene.get(&["fsck"]).await["items"][0]["health"],
                    "healthy",
                    "{kind:?}"
                );
            }
            assert_eq!(
                (scene.warnings().await, scene.copies()),
                (vec![json!("links_broken")], 72)
            );
            let why = scene.get(&["why", "node", "n0"]).await["obstacles"].to_string();
            assert!(
                why.contains("n0 cannot read from n1") && why.contains(cause),
                "{why}"
            );
            scene.recover(kind, 0, 5).await;
        });
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn sole_witness_leaves_the_answer_open() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(2, 1, 1).await;
        scene.suffer(Kind::BlindNode, 0, 10).await;
        assert_eq!(scene.answer("can_read").await["grade"], "unknown");
        assert_eq!(scene.get(&["fsck"]).await["items"][0]["health"], "unconfirmed");
        scene
            .world
            .put("new".to_owned(), vec![1; CHUNK].into(), 2)
            .await
            .unwrap();
    });
}

#[test]
fn node_that_no_upload_reaches_is_found_without_a_copy() {
    in_virtual_time(async {
        let mut scene = Scene::with(3, 1, 3, false).await;
        scene.post(&["repair", "pause"], json!({})).await;
        scene.suffer(Kind::Unreachable, 0, 0).await;
        scene.put("file", 8).await;
        sleep(MINUTE * 3).await;
        assert!(scene.warnings().await.contains(&json!("nodes_unreachable")));
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn chunks_count_again_soon_after_their_disk_recovers() {
    for kind in [Kind::HungDisk, Kind::ReadErrors] {
        in_virtual_time(async {
            let mut scene = Scene::with_file(2, 1, 1).await;
            scene.suffer(kind, 0, 1).await;
            assert_eq!(scene.answer("can_read").await["grade"], "bad", "{kind:?}");
            scene.recover(kind, 0, 2).await;
            assert_eq!(scene.answer("can_read").await["grade"], "good");
        });
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn repaired_outages_do_not_add_up_to_a_mass_failure() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(6, 1, 2).await;
        for node in 0..4 {
            scene.suffer(Kind::DeadNode, node, 4).await;
        }
        assert_eq!(
            (scene.warnings().await, scene.copies()),
            (vec![json!("nodes_dead")], 48)
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn nodes_that_boot_last_after_a_mass_failure_get_the_usual_delay() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(6, 1, 3).await;
        scene.suffer(Kind::Crash, 0, 0).await;
        scene.suffer(Kind::Crash, 1, 6).await;
        assert!(scene.warnings().await.contains(&json!("repair_stopped")));
        scene.world.end(Kind::Crash, 0).await;
        sleep(MINUTE * 2).await;
        assert_eq!(scene.copies(), 72);
        sleep(MINUTE * 2).await;
        assert!(scene.copies() > 72);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn flapping_node_takes_last_copies() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(2, 1, 2).await;
        scene.suffer(Kind::NewNode, 0, 1).await;
        for _ in 0..6 {
            scene.suffer(Kind::Crash, 2, 2).await;
            scene.world.end(Kind::Crash, 2).await;
            sleep(MINUTE / 6).await;
        }
        scene.suffer(Kind::DeadNode, 0, 3).await;
        assert_eq!(scene.copies(), 48);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn added_node_gets_its_share_without_needless_moves() {
    in_virtual_time(async {
        let mut scene = Scene::with(10, 1, 3, false).await;
        for number in 0..6 {
            scene.put(&number.to_string(), 60).await;
        }
        // Repair that is impossible must not hold it up.
        scene
            .post(&["policies"], json!({"prefix": "many*", "copies": 10}))
            .await;
        scene.put("many", 1).await;
        scene.suffer(Kind::DeadNode, 0, 6).await;
        scene.suffer(Kind::DeadNode, 1, 6).await;
        scene.suffer(Kind::NewNode, 0, 0).await;
        let (mut before, mut moves) = (scene.world.truth(), 0);
        for _ in 0..60 {
            sleep(MINUTE / 12).await;
            let now = scene.world.truth();
            moves += now
                .iter()
                .zip(&before)
                .map(|(now, then)| now.chunks.difference(&then.chunks).count())
                .sum::<usize>();
            before = now;
        }
        // Nine nodes have twelve equal disks.
        let (share, got) = (scene.copies() / 12, before[10].chunks.len());
        assert!(
            got * 10 >= share * 7 && moves * 10 <= got * 13 && got <= share,
            "{got} of {share} after {moves} moves"
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn node_that_cannot_read_or_be_read_can_be_drained() {
    for kind in [Kind::Unreachable, Kind::BlindNode] {
        in_virtual_time(async {
            let mut scene = Scene::with_file(4, 1, 3).await;
            scene.suffer(kind, 0, 10).await;
            assert_eq!(scene.drain(0).await, None, "{kind:?}");
        });
    }
}

#[test]
fn why_agrees_with_fsck_after_a_restore() {
    in_virtual_time(async {
        let mut scene = Scene::start(3, 3).await;
        scene.put("file", 1).await;
        sleep(MINUTE).await;
        scene.suffer(Kind::Restore, 0, 0).await;
        scene.world.end(Kind::Restore, 0).await;
        sleep(MINUTE).await;
        assert_eq!(scene.get(&["fsck"]).await["items"][0]["health"], "unconfirmed");
        let file = scene.get(&["files", "file"]).await;
        let chunk = file["file_info"]["chunks"][0]["chunk_id"].as_str().unwrap();
        let why = scene.get(&["why", "chunk", chunk]).await["summary"].to_string();
        assert!(
            why.contains("is unconfirmed") && why.contains("restored"),
            "{why}"
        );
        assert_eq!(scene.answer("can_read").await["grade"], "unknown");
    });
}

#[test]
fn new_network_promises_no_uploads_before_the_first_one() {
    in_virtual_time(async {
        let mut scene = Scene::with(1, 1, 1, false).await;
        assert_eq!(scene.answer("can_store").await["grade"], "unknown");
        scene.put("file", 1).await;
        let answer = scene.answer("can_store").await;
        assert!(
            answer["grade"] == "good" && answer.to_string().contains("--durability 1"),
            "{answer}"
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn replacement_that_cannot_fetch_is_named() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(3, 1, 3).await;
        scene.suffer(Kind::DeadNode, 0, 5).await;
        scene.suffer(Kind::NewNode, 0, 0).await;
        scene.suffer(Kind::BlindNode, 3, 2).await;
        assert!(scene.warnings().await.contains(&json!("links_broken")));
        scene.world.end(Kind::BlindNode, 3).await;
        sleep(MINUTE * 5).await;
        assert_eq!(scene.copies(), 72);
    });
}

#[test]
fn answer_never_improves_while_a_node_becomes_inactive() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(2, 1, 1).await;
        scene.suffer(Kind::Crash, 0, 0).await;
        sleep(MINUTE / 2).await;
        for _ in 0..300 {
            assert_ne!(scene.answer("can_read").await["grade"], "good");
            sleep(MINUTE / 600).await;
        }
        assert_eq!(scene.answer("can_read").await["grade"], "bad");
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn unreachable_node_is_found_during_a_mass_failure() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(5, 1, 3).await;
        scene.suffer(Kind::Crash, 0, 0).await;
        scene.suffer(Kind::Crash, 1, 2).await;
        scene.suffer(Kind::Unreachable, 2, 10).await;
        let warnings = scene.warnings().await;
        assert!(
            warnings.contains(&json!("repair_stopped")) && warnings.contains(&json!("nodes_unreachable"))
        );
    });
}

#[test]
fn answers_name_a_node_that_has_no_witness() {
    in_virtual_time(async {
        let mut scene = Scene::with_file(2, 1, 2).await;
        assert_eq!(scene.answer("can_read").await["text"], "yes");
        scene.suffer(Kind::DeadNode, 0, 2).await;
        assert_eq!(
            scene.answer("can_read").await["text"],
            "yes, if clients can reach n1; no other node can test that"
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn only_node_that_cannot_read_from_itself_makes_the_answers_unknown() {
    // The second fault is a router that does not lead back into its own network.
    for (fault, takes_uploads) in [(Kind::Unreachable, false), (Kind::BlindNode, true)] {
        in_virtual_time(async {
            let mut scene = Scene::with_file(1, 1, 1).await;
            scene.suffer(fault, 0, 6).await;
            for question in ["can_read", "can_store"] {
                let answer = scene.answer(question).await;
                assert_eq!(answer["grade"], "unknown");
                assert!(answer.to_string().contains("n0 cannot read from its own address"));
            }
            let upload = scene.world.put("later".to_owned(), vec![1; CHUNK].into(), 1);
            assert_eq!(upload.await.is_ok(), takes_uploads);
            scene.recover(fault, 0, 2).await;
            assert_eq!(scene.answer("can_read").await["grade"], "good");
        });
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn false_confirmation_of_a_repair_is_found_within_three_heartbeats() {
    in_virtual_time(async {
        let mut scene = Scene::with(2, 1, 3, false).await;
        scene.put("repaired", 1).await;
        scene.post(&["repair", "pause"], json!({})).await;
        scene.suffer(Kind::FalseClaims, 0, 1).await;
        // The node really stores uploads, so samples seldom find the copy that it lacks.
        scene.put("uploaded", 60).await;
        scene.post(&["repair", "resume"], json!({})).await;
        let mut promised = Vec::new();
        for _ in 0..60 {
            sleep(MINUTE / 6).await;
            promised.push(scene.answer("tolerated_failures").await["node"].as_u64());
        }
        assert!(promised.contains(&Some(1)), "{promised:?}");
        assert!(
            !promised.windows(4).any(|beats| beats == [Some(2); 4]),
            "{promised:?}"
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn copies_that_only_neighbours_can_read_are_replaced() {
    in_virtual_time(async {
        let mut scene = Scene::in_homes(6, 3, 2).await;
        scene.put("file", 24).await;
        scene.suffer(Kind::ClosedHome, 0, 15).await;
        assert!(scene.warnings().await.contains(&json!("nodes_local")));
        let outside: usize = scene.world.readable().iter().map(|node| node.chunks.len()).sum();
        assert_eq!(outside, 48);
        assert_eq!(scene.answer("can_read").await["grade"], "good");

        let node = scene.get(&["nodes", "n0"]).await;
        assert_eq!(node["routes"][0]["reached_by"], json!([]));
        assert_eq!(node["routes"][1]["reached_by"], json!(["n3"]));
        assert!(node["advice"].as_str().unwrap().contains("forward its port"));
        scene.recover(Kind::ClosedHome, 0, 10).await;
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn files_in_a_closed_home_are_not_promised_to_a_client_outside() {
    // With one home, no witness is outside.
    for (nodes, homes, grade) in [(4, 2, "bad"), (2, 1, "unknown")] {
        in_virtual_time(async {
            let mut scene = Scene::in_homes(nodes, homes, 1).await;
            scene.put("file", 24).await;
            scene.suffer(Kind::ClosedHome, 0, 10).await;
            scene.world.get("file".to_owned()).await.unwrap_err();
            assert_eq!(scene.answer("can_read").await["grade"], grade);
            scene.recover(Kind::ClosedHome, 0, 10).await;
        });
    }
}
