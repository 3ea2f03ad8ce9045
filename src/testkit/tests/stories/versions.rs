//! Listed versions are paged completely, and the leader ends them at their time.

use serde_json::{Value, json};
use tokio::time::sleep;
use zephyrfs_client::Request;
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::World as _;

use crate::scene::{MINUTE, Scene};

async fn delete(scene: &Scene, id: &str) {
    let change = json!({"action": "delete", "file_id": id, "always_mark": true});
    let changed = scene.post(&["file-changes"], json!({"changes": [change]})).await;
    assert_eq!(changed["results"][0]["status"], 200, "{changed}");
}

/// Returns the versions and folders of all pages.
async fn listed(scene: &Scene, prefix: &str, delimiter: &str, limit: usize) -> Vec<Value> {
    let mut all = Vec::new();
    let mut cursor = json!({"file_id": "", "version_id": ""});
    while !cursor.is_null() {
        let request = Request::get(["versions"])
            .query("prefix", prefix)
            .query("delimiter", delimiter)
            .query("after_file", cursor["file_id"].as_str().unwrap())
            .query("after_version", cursor["version_id"].as_str().unwrap())
            .query("limit", limit.to_string());
        let mut page = scene.world.operator().send(&request, MINUTE).await.unwrap().body;
        all.append(page["items"].as_array_mut().unwrap());
        all.append(page["folders"].as_array_mut().unwrap());
        cursor = page["next"].take();
    }
    all
}

fn label(item: &Value) -> String {
    let id = item.as_str().or(item["file"]["file_id"].as_str()).unwrap();
    format!("{id}{}", if item["is_marker"] == true { " marker" } else { "" })
}

async fn labels(scene: &Scene, prefix: &str) -> Vec<String> {
    listed(scene, prefix, "", 100).await.iter().map(label).collect()
}

async fn restorable(scene: &Scene) -> Vec<String> {
    let versions = scene.get(&["deleted-files"]).await;
    versions["items"].as_array().unwrap().iter().map(label).collect()
}

#[test]
fn pages_of_any_size_have_each_version_and_folder_once() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene
            .post(&["policies"], json!({"prefix": "b/", "keep_deleted": "1d"}))
            .await;
        // These leave only unlisted rows.
        for number in 0..20 {
            let id = format!("b/gone/{number}");
            scene.put(&id, 1).await;
            delete(&scene, &id).await;
        }
        scene.put("b/a", 1).await;
        let policy = json!({"prefix": "b/", "versions": {"versioning": "on"}});
        scene.post(&["policies"], policy).await;
        for id in [["b/a"; 19].as_slice(), &["b/d/1", "b/d/2", "b/e/1", "b/z", "c"]].concat() {
            scene.put(id, 1).await;
        }
        delete(&scene, "b/e/1").await;
        delete(&scene, "b/never").await;

        let flat = listed(&scene, "b/", "", 1_000).await;
        let rest = ["b/d/1", "b/d/2", "b/e/1 marker", "b/e/1", "b/never marker", "b/z"];
        assert_eq!(
            Vec::from_iter(flat.iter().map(label)),
            [["b/a"; 20].as_slice(), &rest].concat()
        );
        for limit in [1, 2, 3, 7, 21] {
            assert_eq!(listed(&scene, "b/", "", limit).await, flat, "{limit}");
            let mut grouped = Vec::from_iter(listed(&scene, "b/", "/", limit).await.iter().map(label));
            grouped.sort();
            assert_eq!(
                grouped[20..],
                ["b/d/", "b/e/", "b/never marker", "b/z"],
                "{limit}"
            );
        }
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn versions_expire_around_a_folder_that_keeps_them_and_inside_it_once_withdrawn() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        scene
            .post(&["policies"], json!({"prefix": "/", "keep_deleted": "2m"}))
            .await;
        let policy = json!({"prefix": "m/", "versions": {"versioning": "on"}});
        scene.post(&["policies"], policy).await;
        for id in ["a", "m/kept", "m/withdrawn", "z"] {
            scene.put(id, 1).await;
            scene.put(id, 1).await;
        }
        sleep(MINUTE * 10).await;
        assert_eq!(restorable(&scene).await, ["m/kept", "m/withdrawn"]);

        let older = &listed(&scene, "m/withdrawn", "", 2).await[1];
        let version = json!({"file_id": "m/withdrawn", "version_id": older["version_id"]});
        scene
            .post(&["versions", "withdraw"], json!({"versions": [version]}))
            .await;
        sleep(MINUTE).await;
        assert_eq!(restorable(&scene).await, ["m/kept", "m/withdrawn"]);
        sleep(MINUTE * 3).await;
        assert_eq!(restorable(&scene).await, ["m/kept"]);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn marker_expires_only_after_the_versions_below_it() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        let policy = json!({"prefix": "b/", "versions": {"versioning": "lockable", "keep_versions": "2m"}});
        scene.post(&["policies"], policy).await;
        scene.put("b/free", 1).await;
        scene.put("b/held", 1).await;
        scene
            .post(&["locks"], json!({"file_id": "b/held", "is_held": true}))
            .await;
        delete(&scene, "b/free").await;
        delete(&scene, "b/held").await;
        sleep(MINUTE).await;
        assert_eq!(labels(&scene, "b/").await.len(), 4);
        sleep(MINUTE * 5).await;
        assert_eq!(labels(&scene, "b/").await, ["b/held marker", "b/held"]);

        let held = &listed(&scene, "b/", "", 2).await[1];
        let release = json!({"file_id": "b/held", "version_id": held["version_id"], "is_held": false});
        scene.post(&["locks"], release).await;
        sleep(MINUTE * 20).await;
        assert_eq!(labels(&scene, "b/").await, [""; 0]);
        assert_eq!(scene.copies(), 0);
    });
}
