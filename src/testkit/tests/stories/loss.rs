//! The loss of the only replica, and what its nodes receive for that case.

use std::collections::BTreeSet;

use rand::SeedableRng as _;
use serde_json::json;
use tokio::time::sleep;
use zephyrfs_testkit::disks::Disk;
use zephyrfs_testkit::simulation::loss::{Conduct, play};
use zephyrfs_testkit::simulation::{Bug, Simulation, in_virtual_time};
use zephyrfs_testkit::story::{Dice, Kind, World as _};

use crate::scene::{MINUTE, Scene};

async fn alone() -> Scene {
    let world = Simulation::start_alone(&Scene::plan(3, 3, 3));
    sleep(MINUTE).await;
    let dice = Dice::seed_from_u64(1);
    Scene { world, dice }
}

fn backup_bytes(scene: &Scene, node: usize) -> usize {
    let disks = scene.world.disks(node);
    disks
        .iter()
        .flat_map(Disk::synced_backups)
        .map(|file| file.len())
        .sum()
}

#[test]
#[ignore = "scripts/test slow"]
fn every_acknowledged_change_survives_the_only_replica() {
    let mut seen = BTreeSet::new();
    let mut acknowledged = 0;
    for seed in 0..40 {
        let outcome = play(seed, None)
            .unwrap_or_else(|finding| panic!("scripts/simulate --loss --seed {seed}: {finding}"));
        seen.insert((outcome.conduct, outcome.was_complete));
        acknowledged += outcome.acknowledged;
    }
    assert!(acknowledged > 500, "{acknowledged}");
    for case in [
        (Conduct::Honest, true),
        (Conduct::Slow, true),
        (Conduct::Away, false),
        (Conduct::SendsOtherBytes, true),
        (Conduct::HidesChanges, true),
    ] {
        assert!(seen.contains(&case), "{case:?} is not among {seen:?}");
    }
}

#[test]
fn checker_finds_early_acknowledgements_and_forgotten_deletions() {
    let symptoms = |bug| (0..40).filter_map(move |seed| Some(play(seed, Some(bug)).err()?.symptom));
    assert!(symptoms(Bug::AcknowledgesAtOnce).any(|symptom| symptom == "an acknowledged change is lost"));
    assert!(symptoms(Bug::ForgetsDeletions).any(|symptom| symptom.starts_with("the backup")));
}

#[test]
fn small_change_costs_a_node_little_and_an_idle_network_nothing() {
    in_virtual_time(async {
        let mut scene = alone().await;
        for number in 0..20 {
            scene.put(&format!("file{number}"), 3).await;
        }
        sleep(MINUTE * 10).await;
        let idle = backup_bytes(&scene, 0);
        sleep(MINUTE * 60).await;
        assert_eq!(backup_bytes(&scene, 0), idle);

        scene
            .post(&["tokens"], json!({"name": "new", "role": "viewer"}))
            .await;
        sleep(MINUTE).await;
        let added = backup_bytes(&scene, 0) - idle;
        assert!((1..1_000).contains(&added), "{added}");
    });
}

#[test]
fn without_nodes_a_revocation_works_and_status_says_that_it_is_only_here() {
    in_virtual_time(async {
        let mut scene = alone().await;
        let token = scene
            .post(&["tokens"], json!({"name": "stolen", "role": "viewer"}))
            .await;
        scene.put("file", 1).await;
        for node in 0..3 {
            scene.suffer(Kind::Crash, node, 0).await;
        }
        let path = format!("/tokens/{}", token["id"].as_str().unwrap());
        assert_eq!(
            scene.world.send("operator", "DELETE", &path, &json!({})).await.0,
            200
        );
        let empty =
            json!({"file_id": "empty", "file_name": "empty", "file_size": 0, "file_hash": "0", "chunks": []});
        assert_eq!(
            scene
                .world
                .send("operator", "POST", "/files/register", &empty)
                .await
                .0,
            503
        );
        sleep(MINUTE).await;
        let status = scene.get(&["repair"]).await.to_string();
        assert!(
            status.contains("changes_only_here") && status.contains("1 revocation"),
            "{status}"
        );

        scene.world.end(Kind::Crash, 0).await;
        sleep(MINUTE).await;
        assert!(
            !scene
                .get(&["repair"])
                .await
                .to_string()
                .contains("changes_only_here")
        );
    });
}
