//! Scripted stories, for states that the checker does not look at.

use std::time::Duration;

use futures::TryStreamExt as _;
use rustix::io::Errno;
use serde_json::json;
use tokio::time::sleep;
use zephyrfs_client::{Api, Request, rest};
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{CHUNK, Kind, World as _};

use crate::scene::{MINUTE, Scene};

#[test]
fn chunk_with_its_only_copy_on_a_silent_node_counts_as_without_source() {
    in_virtual_time(async {
        let mut scene = Scene::start(4, 1).await;
        scene.put("stored", 1).await;
        scene.suffer(Kind::Crash, scene.holder(), 6).await;
        assert_eq!(
            scene.next_pass(["without_source", "unconfirmed"]).await,
            json!([1, 0])
        );
        scene.register_without_upload("announced", "hash").await;
        assert_eq!(
            scene.next_pass(["without_source", "unconfirmed"]).await,
            json!([1, 1])
        );
    });
}

#[test]
fn chunk_with_a_copy_in_maintenance_counts_as_awaiting_a_node() {
    in_virtual_time(async {
        let mut scene = Scene::start(4, 3).await;
        scene.put("f", 1).await;
        scene
            .post(
                &["nodes", &format!("n{}", scene.holder()), "maintenance"],
                json!({"for": "1h"}),
            )
            .await;
        scene.suffer(Kind::Crash, scene.holder(), 6).await;
        assert_eq!(
            scene.next_pass(["by_copies", "awaiting_nodes"]).await,
            json!([{"2": 1}, 1])
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn disks_replaced_one_after_another_lose_no_chunk() {
    in_virtual_time(async {
        let mut scene = Scene::start(6, 3).await;
        scene.put("f", 20).await;
        for node in 0..6 {
            scene.suffer(Kind::Crash, node, 5).await;
            scene.suffer(Kind::ReplacedDisk, node, 8).await;
            assert_eq!(scene.copies(), 60, "after n{node}");
        }
        assert_eq!(
            scene.next_pass(["by_copies", "waiting"]).await,
            json!([{"3": 20}, {}])
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn new_chunks_and_a_restart_do_not_hide_a_lost_disk() {
    in_virtual_time(async {
        let mut scene = Scene::start(3, 3).await;
        scene.put("kept", 1).await;
        scene.put("replaced", 1).await;
        sleep(MINUTE).await;
        scene.suffer(Kind::ReplacedDisk, 0, 0).await;
        sleep(MINUTE / 2).await;
        scene.put("replaced", 6).await;
        scene.suffer(Kind::Restart, 0, 10).await;
        let chunks = &scene.world.truth()[0].chunks;
        assert_eq!(chunks.len(), 7, "{chunks:?}");
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn surplus_copy_of_a_silent_node_is_kept_if_another_node_loses_its_copy() {
    in_virtual_time(async {
        let mut scene = Scene::start(2, 2).await;
        scene.put("f", 1).await;
        scene.world.set_factor(1).await;
        let planned = tokio::time::timeout(MINUTE * 10, async {
            loop {
                let tasks = scene
                    .world
                    .operator()
                    .send(&Request::get(["tasks"]), MINUTE)
                    .await
                    .unwrap();
                match tasks.body["items"][0]["node_id"].as_str() {
                    Some(id) => break id[1..].parse().unwrap(),
                    None => sleep(MINUTE / 120).await,
                }
            }
        });
        let silent = planned.await.unwrap();
        scene.suffer(Kind::Crash, silent, 0).await;
        assert_eq!(scene.copies(), 2);
        scene.suffer(Kind::ReplacedDisk, 1 - silent, 3).await;
        scene.world.end(Kind::Crash, silent).await;
        sleep(MINUTE * 10).await;
        assert_eq!(
            (scene.copies(), scene.next_pass(["by_copies", "waiting"]).await),
            (1, json!([{"1": 1}, {}]))
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn overwritten_file_that_a_restored_state_lacks_keeps_its_content() {
    in_virtual_time(async {
        let mut scene = Scene::start(4, 1).await;
        scene.suffer(Kind::Restore, 0, 1).await;
        for file in 0..30 {
            scene.put(&format!("f{file}"), 1).await;
        }
        scene.world.end(Kind::Restore, 0).await;
        sleep(MINUTE).await;
        // The client uploads neither version, so the nodes have to delete copies that never existed.
        for (file, hash) in (0..30).flat_map(|file| [(file, "second"), (file, "third")]) {
            scene.register_without_upload(&format!("f{file}"), hash).await;
        }
        sleep(MINUTE * 30).await;
        assert_eq!(scene.copies(), 30);
    });
}

#[test]
fn typed_calls_match_the_api() {
    in_virtual_time(async {
        let mut scene = Scene::start(4, 3).await;
        scene.put("f", 1).await;
        let client = Api::new(scene.world.operator().clone().into(), MINUTE);
        let empty = rest::RegisterFileRequest {
            file_id: "empty".to_owned(),
            file_name: "empty".to_owned(),
            ..Default::default()
        };
        assert!(client.register_file(&empty).await.unwrap().success);
        let files: Vec<_> = client.files("f").items().try_collect().await.unwrap();
        assert_eq!(files.len(), 1);
        assert_eq!(client.file("f").await.unwrap().unwrap().chunks[0].chunk_id, "f-0");
        assert_eq!(client.chunk("f-0").await.unwrap().stored_at_nodes.len(), 3);
        let nodes: Vec<_> = client.nodes().items().try_collect().await.unwrap();
        assert_eq!(nodes.len(), 4);
        client.drain("n0", false).await.unwrap();
        assert_eq!(client.drain_status("n0", None).await.unwrap().status, "draining");
        assert!(
            client
                .file("..")
                .await
                .unwrap_err()
                .to_string()
                .contains("cannot be used")
        );
        client.activate("n0").await.unwrap();
        assert_eq!(client.node("n0").await.unwrap().status, "active");
        assert!(client.repair_status().await.unwrap().report.is_some());
        assert_eq!(client.deletion_status().await.unwrap().waiting.chunks, 0);
        assert_eq!(client.cluster_status().await.unwrap().members.len(), 2);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn drain_waits_for_the_disk_with_the_only_copy() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene.put("f", 1).await;
        let node = scene.holder();
        scene.suffer(Kind::UnmountedDisk, node, 1).await;
        assert!(scene.drain(node).await.unwrap().contains("missing or read-only"));
        scene.world.end(Kind::UnmountedDisk, node).await;
        assert_eq!(
            (scene.drain(node).await, scene.holder(), scene.copies()),
            (None, 1 - node, 1)
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn rollback_makes_running_nodes_report_chunks_that_hold_up_a_drain() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene.suffer(Kind::Rollback, 0, 1).await;
        scene.put("f", 1).await;
        scene.world.end(Kind::Rollback, 0).await;
        sleep(MINUTE / 2).await;
        assert_eq!(scene.get(&["deletions"]).await["waiting"]["chunks"], 1);
        let node = scene.holder();
        assert!(scene.drain(node).await.unwrap().contains("unknown chunks"));
        scene.post(&["deletions", "approve"], json!({})).await;
        assert_eq!(scene.drain(node).await, None);
    });
}

#[test]
fn node_that_reports_more_chunks_than_are_known_is_not_drained() {
    in_virtual_time(async {
        let mut scene = Scene::start(2, 1).await;
        scene.put("f", 1).await;
        scene.suffer(Kind::EmptyState, 0, 1).await;
        assert!(
            scene
                .drain(scene.holder())
                .await
                .unwrap()
                .contains("only 0 are known")
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn audits_replace_the_copies_of_an_unreachable_node_until_it_answers() {
    in_virtual_time(async {
        let mut scene = Scene::of(3, 2, false).await;
        scene.put("f", 1).await;
        let node = scene.holder();
        scene.suffer(Kind::Unreachable, node, 10).await;
        assert_eq!(
            (scene.copies(), scene.next_pass(["by_copies", "waiting"]).await),
            (3, json!([{"2": 1}, {}]))
        );
        scene.world.end(Kind::Unreachable, node).await;
        sleep(MINUTE * 4).await;
        assert_eq!(scene.copies(), 2);
    });
}

#[test]
fn nodes_that_fail_before_reporting_their_first_chunks_stop_repair() {
    in_virtual_time(async {
        let mut scene = Scene::of(3, 3, false).await;
        sleep(Duration::from_secs(3)).await;
        scene.put("f", 1).await;
        scene.suffer(Kind::Crash, 0, 0).await;
        scene.suffer(Kind::Crash, 1, 2).await;
        assert!(!scene.get(&["repair"]).await["brake"].is_null());
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn read_only_node_is_draining_again_when_its_successor_dies() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene.put("f", 1).await;
        let node = scene.holder();
        scene.suffer(Kind::ReadOnlyDisk, node, 1).await;
        assert_eq!(scene.drain(node).await, None);
        scene.suffer(Kind::DeadNode, 1 - node, 2).await;
        assert!(scene.drain(node).await.unwrap().contains("faulty disk"));
    });
}

#[test]
fn drain_to_the_only_other_node_shows_that_it_is_unreachable() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene.put("f", 1).await;
        let node = scene.holder();
        scene.suffer(Kind::Unreachable, 1 - node, 0).await;
        assert!(scene.drain(node).await.is_some());
        assert!(
            scene.get(&["repair"]).await["problems"]
                .to_string()
                .contains("nodes_unreachable")
        );
    });
}

#[test]
fn full_nodes_and_blocked_drains_are_problems() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 2, false).await;
        scene.put("f", 1).await;
        assert!(scene.drain(0).await.is_some());
        scene.suffer(Kind::FullDisk, 1, 1).await;
        let problems = scene.get(&["repair"]).await["problems"].to_string();
        assert!(
            problems.contains("nodes_full") && problems.contains("drains_blocked"),
            "{problems}"
        );
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn last_copy_on_a_read_only_disk_returns_to_the_node_that_lost_its_own() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 2, false).await;
        scene.put("f", 1).await;
        sleep(MINUTE).await;
        scene.post(&["repair", "pause"], json!({})).await;
        scene.suffer(Kind::ReadOnlyDisk, 0, 1).await;
        scene.suffer(Kind::ReplacedDisk, 1, 3).await;
        assert_eq!(scene.copies(), 1);
        scene.post(&["repair", "resume"], json!({})).await;
        sleep(MINUTE * 3).await;
        assert_eq!(scene.copies(), 2);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn node_that_was_inactive_during_its_drain_is_needed_when_the_other_copies_are_lost() {
    for command in ["drain", "decommission"] {
        in_virtual_time(async {
            let mut scene = Scene::of(4, 2, false).await;
            // It has two disks, and only one would be replaced.
            assert_eq!(scene.drain(2).await, None);
            // Between two heartbeats, so that the last one reports no chunks.
            sleep(Duration::from_secs(3)).await;
            scene.put("f", 1).await;
            let node = scene.holder();
            let id = format!("n{node}");
            scene.suffer(Kind::Crash, node, 2).await;
            scene.post(&["nodes", &id, command], json!({})).await;
            sleep(MINUTE * 4).await;
            assert_eq!(scene.get(&["nodes", &id, "drain"]).await["drained"], true);
            for other in [0, 1, 3].into_iter().filter(|other| *other != node) {
                scene.suffer(Kind::ReplacedDisk, other, 0).await;
            }
            sleep(MINUTE).await;
            let status = scene.get(&["nodes", &id, "drain"]).await;
            assert_eq!(
                (&status["drained"], scene.copies()),
                (&json!(false), 1),
                "{status}"
            );
            let why = scene.get(&["why", "file", "f"]).await["summary"].to_string();
            assert!(why.contains(&format!("may have others: {id}")), "{why}");
        });
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn node_that_a_restored_state_calls_drained_has_to_list_its_chunks() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        assert_eq!(scene.drain(0).await, None);
        scene.suffer(Kind::Restore, 0, 1).await;
        scene.post(&["nodes", "n0", "activate"], json!({})).await;
        sleep(MINUTE).await;
        scene.put("f", 20).await;
        scene.suffer(Kind::Crash, 0, 0).await;
        scene.world.end(Kind::Restore, 0).await;
        sleep(MINUTE).await;
        assert!(scene.drain(0).await.unwrap().contains("restored"));
    });
}

#[test]
fn maintenance_says_that_it_ends_a_drain() {
    in_virtual_time(async {
        let scene = Scene::of(2, 1, false).await;
        assert_eq!(scene.drain(0).await, None);
        for (node, ends_drain) in [("n0", true), ("n1", false)] {
            let response = scene
                .post(&["nodes", node, "maintenance"], json!({"for": "1h"}))
                .await;
            assert_eq!(
                response.to_string().contains("ended the node's drain"),
                ends_drain,
                "{response}"
            );
        }
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn slow_replacement_sends_its_chunks_again_if_they_were_collected_in_the_meantime() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene.put("f", 1).await;
        let mut slow = scene.world.put("f".to_owned(), vec![1; CHUNK].into(), 1);
        while scene.copies() < 2 {
            tokio::time::timeout(Duration::from_millis(1), &mut slow)
                .await
                .unwrap_err();
        }
        // The client is suspended until its upload has expired.
        sleep(MINUTE * 10).await;
        assert_eq!(scene.copies(), 1);
        assert_ne!(scene.world.get("f".to_owned()).await.unwrap(), [1; CHUNK]);
        slow.await.unwrap();
        assert_eq!(scene.world.get("f".to_owned()).await.unwrap(), [1; CHUNK]);
    });
}

#[test]
fn replacement_is_not_committed_with_chunks_that_were_lost_during_the_upload() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene.put("f", 1).await;
        let node = scene.holder();
        // The new chunk goes to the other node, and the old one is not moved there.
        scene.post(&["repair", "pause"], json!({})).await;
        scene.suffer(Kind::FullDisk, node, 1).await;
        let mut slow = scene.world.put("f".to_owned(), vec![1; CHUNK].into(), 1);
        while scene.copies() < 2 {
            tokio::time::timeout(Duration::from_millis(1), &mut slow)
                .await
                .unwrap_err();
        }
        sleep(Duration::from_secs(1)).await;
        scene.suffer(Kind::ReplacedDisk, 1 - node, 1).await;
        let files = scene.get(&["fsck"]).await;
        assert_eq!(files["items"][0]["health"], "healthy", "{files}");
        let is_replaced = slow.await.is_ok();
        assert_eq!(
            scene.world.get("f".to_owned()).await.unwrap() == [1; CHUNK],
            is_replaced
        );
    });
}

#[test]
fn node_with_a_faulty_disk_cannot_be_stopped_while_files_are_unreadable() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene.put("f", 1).await;
        let (holder, other) = (scene.holder(), 1 - scene.holder());
        scene.suffer(Kind::ReadOnlyDisk, other, 1).await;
        assert!(scene.can_stop(other).await);
        scene.suffer(Kind::ReplacedDisk, holder, 1).await;
        assert!(!scene.can_stop(other).await);
    });
}

#[test]
fn files_of_a_restored_state_are_unconfirmed_until_their_nodes_list_them() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 2, false).await;
        scene.put("f", 1).await;
        scene.suffer(Kind::Restore, 0, 1).await;
        let health = async |scene: &Scene| scene.get(&["fsck"]).await["items"][0]["health"].clone();
        assert_eq!(health(&scene).await, "healthy");
        for node in 0..2 {
            scene.suffer(Kind::Pause, node, 0).await;
        }
        scene.world.end(Kind::Restore, 0).await;
        assert_eq!(health(&scene).await, "unconfirmed");
        sleep(MINUTE / 12).await;
        assert_eq!(health(&scene).await, "unconfirmed");
        for node in 0..2 {
            scene.world.end(Kind::Pause, node).await;
        }
        sleep(MINUTE).await;
        assert_eq!(health(&scene).await, "healthy");
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn files_behind_missing_permissions_are_unavailable_and_their_node_is_needed() {
    in_virtual_time(async {
        for can_be_listed in [false, true] {
            let mut scene = Scene::of(2, 1, false).await;
            scene.put("f", 1).await;
            let holder = scene.holder();
            let mut disks = scene.world.disks(holder).into_iter();
            let disk = disks.find(|disk| !disk.chunks().is_empty()).unwrap();
            disk.state().read_error = Some(Errno::ACCESS);
            disk.state().list_error = (!can_be_listed).then_some(Errno::ACCESS);
            assert!(scene.world.get("f".to_owned()).await.is_err());
            for _ in 0..60 {
                sleep(MINUTE / 60).await;
                assert!(!scene.can_stop(holder).await);
            }
            assert_eq!(scene.get(&["fsck"]).await["items"][0]["health"], "unavailable");
            (disk.state().read_error, disk.state().list_error) = (None, None);
            sleep(MINUTE).await;
            assert_eq!(scene.get(&["fsck"]).await["items"][0]["health"], "healthy");
        }
    });
}

#[test]
fn restarted_node_replaces_another_only_once_it_was_read_at_its_address() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 2, false).await;
        scene.put("f", 3).await;
        assert!(scene.can_stop(1).await);
        scene.suffer(Kind::Unreachable, 0, 0).await;
        scene.suffer(Kind::Restart, 0, 0).await;
        for _ in 0..60 {
            sleep(MINUTE / 60).await;
            assert!(!scene.can_stop(1).await);
        }
        scene.world.end(Kind::Unreachable, 0).await;
        sleep(MINUTE * 3).await;
        assert!(scene.can_stop(1).await);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn node_that_only_fetched_its_copies_at_a_wrong_address_replaces_no_other() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 2, false).await;
        scene.put("f", 1).await;
        scene
            .post(&["nodes", "n1", "drain"], json!({"force": true}))
            .await;
        scene.suffer(Kind::WrongAddress, 0, 0).await;
        let mut had_copies = false;
        for _ in 0..240 {
            sleep(MINUTE / 60).await;
            had_copies |= !scene.world.disks(2).iter().all(|disk| disk.chunks().is_empty());
            assert!(!scene.can_stop(0).await);
        }
        assert!(had_copies);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn rolling_restart_is_possible_while_repair_is_paused_and_nothing_is_copied() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 2, false).await;
        scene.put("f", 3).await;
        scene.post(&["repair", "pause"], json!({})).await;
        for node in 0..2 {
            assert!(scene.can_stop(node).await);
            scene.suffer(Kind::Restart, node, 1).await;
        }
        assert!(scene.can_stop(0).await);
        scene.suffer(Kind::ReplacedDisk, 0, 0).await;
        let copies = scene.copies();
        sleep(MINUTE * 10).await;
        assert!(copies < 6 && scene.copies() == copies);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn nothing_is_deleted_while_the_replicas_disagree() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 2, false).await;
        scene.put("f", 3).await;
        scene.world.set_disputed(true);
        let delete = Request::delete(["files", "f"], zephyrfs_client::RetrySafety::Idempotent);
        scene.world.operator().send(&delete, MINUTE).await.unwrap();
        sleep(MINUTE * 20).await;
        assert_eq!(
            scene.get(&["repair"]).await["problems"][0]["kind"],
            "replicas_differ"
        );
        assert_eq!(scene.copies(), 6);
        scene.world.set_disputed(false);
        sleep(MINUTE * 10).await;
        assert_eq!(scene.copies(), 0);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn warnings_about_a_drain_follow_policies() {
    for (factor, copies, is_blocked) in [(3, 1, false), (2, 3, true)] {
        in_virtual_time(async move {
            let mut scene = Scene::of(3, factor, false).await;
            scene
                .post(&["policies"], json!({"prefix": "f*", "copies": copies}))
                .await;
            scene.put("f", 1).await;
            let path = ["nodes", &format!("n{}", scene.holder()), "drain"];
            let started = scene.post(&path, json!({})).await.to_string();
            assert_eq!(started.contains("finish until"), is_blocked, "{started}");
            let mut was_reported = false;
            for _ in 0..240 {
                was_reported |= scene.get(&["repair"]).await["problems"]
                    .to_string()
                    .contains("drains_blocked");
                sleep(MINUTE / 60).await;
            }
            assert_eq!(was_reported, is_blocked);
            assert_eq!(scene.get(&path).await["drained"], !is_blocked);
            let repeated = scene.post(&path, json!({})).await.to_string();
            assert_eq!(repeated.contains("finish until"), is_blocked, "{repeated}");
        });
    }
}

#[test]
#[ignore = "scripts/test slow"]
fn node_that_outlives_its_decommission_is_unregistered_once_it_stops() {
    in_virtual_time(async {
        for is_activated in [false, true] {
            let mut scene = Scene::of(4, 2, false).await;
            scene.put("f", 8).await;
            scene.post(&["nodes", "n0", "decommission"], json!({})).await;
            sleep(MINUTE * 4).await;
            assert_eq!(scene.get(&["network", "stats"]).await["removed_nodes"], 0);
            if is_activated {
                scene.post(&["nodes", "n0", "activate"], json!({})).await;
                assert_eq!(scene.drain(0).await, None);
            }
            scene.suffer(Kind::DeadNode, 0, 2).await;
            assert_eq!(
                scene.get(&["network", "stats"]).await["removed_nodes"],
                u64::from(!is_activated)
            );
        }
    });
}
