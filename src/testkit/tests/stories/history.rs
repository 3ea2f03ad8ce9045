//! Versions and backups keep their chunks, and the checker notices if they do not.

use serde_json::json;
use tokio::time::sleep;
use zephyrfs_testkit::simulation::{Bug, EVENTS, in_virtual_time};
use zephyrfs_testkit::story::{Kind, Plan, Property, World as _};

use crate::scene::{MINUTE, Scene, plan_of, play};

#[test]
fn planted_bugs_are_detected() {
    use Kind::{Delete, FailingBackups, Lock, Put, ReadHistory, Tamper};
    let tampering = [[Put; 9], [Tamper; 9]].concat();
    for (bug, kinds, property) in [
        (Bug::RegistersWithoutGate, &tampering[..], Property::Kept),
        (Bug::LosesLocks, &[Put, Put, Lock], Property::Kept),
        (
            Bug::ExpiresAtOnce,
            &[Put, Put, Delete, ReadHistory],
            Property::Kept,
        ),
        (
            Bug::IgnoresBackups,
            &[Put, Put, FailingBackups, Delete],
            Property::Recoverable,
        ),
    ] {
        let plan = plan_of(kinds);
        assert_eq!(play(&plan, None).finding, None, "{kinds:?}");
        let report = play(&plan, Some(bug));
        let found = report.finding.map(|finding| finding.property);
        assert_eq!(found, Some(property), "{bug:?}: {:#?}", report.log);
    }
}

#[test]
fn random_stories_about_history_keep_all_properties() {
    let kinds = [
        Kind::ChangePolicy,
        Kind::Copy,
        Kind::Move,
        Kind::SharedChunks,
        Kind::Undelete,
    ];
    for seed in 0..3 {
        let plan = Plan {
            is_foreign: false,
            ..Plan::random(seed, &kinds, EVENTS)
        };
        let report = play(&plan.with_history(&Kind::ABOUT_HISTORY), None);
        assert_eq!(report.finding, None, "seed {seed}: {:#?}", report.log);
        assert!(report.happened.contains(&Kind::FailingBackups), "seed {seed}");
    }
}

async fn is_space_held(scene: &Scene) -> bool {
    let status = scene.get(&["repair"]).await;
    let mut problems = status["problems"].as_array().unwrap().iter();
    problems.any(|problem| problem["kind"] == "space_held_for_backup")
}

#[test]
#[ignore = "scripts/test slow"]
fn garbage_waits_while_backups_fail_and_status_says_so() {
    in_virtual_time(async {
        let mut scene = Scene::from_plan(&plan_of(&[Kind::FailingBackups])).await;
        scene.put("f", 1).await;
        sleep(MINUTE).await;
        scene.suffer(Kind::FailingBackups, 0, 0).await;
        scene.put("f", 1).await;
        sleep(MINUTE * 10).await;
        assert_eq!(scene.copies(), 4);
        assert!(is_space_held(&scene).await);

        scene.world.end(Kind::FailingBackups, 0).await;
        sleep(MINUTE * 2).await;
        assert_eq!(scene.copies(), 2);
        assert!(!is_space_held(&scene).await);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn state_from_before_failed_backups_reads_a_replaced_file() {
    in_virtual_time(async {
        let mut scene = Scene::from_plan(&plan_of(&[Kind::FailingBackups])).await;
        scene.put("f", 2).await;
        let content = scene.world.get("f".to_owned()).await.unwrap();
        sleep(MINUTE).await;
        scene.suffer(Kind::FailingBackups, 0, 0).await;
        scene.suffer(Kind::Restore, 0, 0).await;
        scene.put("f", 2).await;
        sleep(MINUTE * 10).await;
        scene.world.end(Kind::Restore, 0).await;
        sleep(MINUTE).await;
        assert_eq!(scene.world.get("f".to_owned()).await.unwrap(), content);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn approval_spares_kept_chunks_unless_it_includes_them() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        for id in ["kept", "waiting"] {
            scene.suffer(Kind::Restore, 0, 0).await;
            scene.put(id, 1).await;
            scene.world.end(Kind::Restore, 0).await;
            sleep(MINUTE).await;
            if id == "kept" {
                scene.post(&["deletions", "keep"], json!({})).await;
            }
        }
        for (path, copies) in [
            ("/deletions/approve", 1),
            ("/deletions/approve?include_kept=true", 0),
        ] {
            assert_eq!(
                scene.world.send("operator", "POST", path, &json!({})).await.0,
                200
            );
            sleep(MINUTE * 10).await;
            assert_eq!(scene.copies(), copies, "{path}");
        }
    });
}

#[test]
fn chunk_id_of_a_version_is_reused_only_by_its_file_where_a_policy_keeps_it() {
    in_virtual_time(async {
        let mut scene = Scene::start(3, 2).await;
        scene
            .post(&["policies"], json!({"prefix": "", "keep_deleted": "30d"}))
            .await;
        scene.put("f", 1).await;
        assert_eq!(
            scene
                .world
                .send("client", "DELETE", "/files/f", &json!({}))
                .await
                .0,
            200
        );
        for (id, is_accepted) in [("g", false), ("f", true)] {
            let chunk = json!({"chunk_id": "f-0", "hash": "other", "size": 1, "index": 0});
            let file = json!({"file_id": id, "file_name": id, "file_size": 1, "file_hash": "other", "chunks": [chunk]});
            let (status, body) = scene.world.send("client", "POST", "/files/register", &file).await;
            assert_eq!(status < 300, is_accepted, "{id}: {body}");
            let versions = scene.get(&["deleted-files"]).await;
            assert_eq!(
                versions["items"].as_array().unwrap().is_empty(),
                is_accepted,
                "{id}"
            );
        }
    });
}
