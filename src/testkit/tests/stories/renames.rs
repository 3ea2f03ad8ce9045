//! The history of renamed files and folders, and the restore of deleted folders.

use serde_json::{Value, json};
use tokio::time::sleep;
use zephyrfs_client::{CopyOptions, Files, ListOptions, Moment, Report, Request, RestoreOptions};
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::World as _;

use crate::files::{ago, mark, put};
use crate::scene::{MINUTE, Scene};

/// Starts a network that keeps all versions.
pub(crate) async fn with_history() -> (Scene, Files) {
    let scene = Scene::of(3, 3, false).await;
    scene
        .post(&["policies"], json!({"prefix": "", "keep_deleted": "30d"}))
        .await;
    let files = scene.world.files();
    (scene, files)
}

pub(crate) async fn rename(files: &Files, source: &str, target: &str) {
    let mut options = CopyOptions::default();
    options.recursive = true;
    let report = files.rename(source, target, &options).await.unwrap();
    assert!(report.failures.is_empty(), "{report:?}");
}

async fn restore(files: &Files, id: &str, options: &RestoreOptions) -> Report {
    let report = files.restore(id, options).await.unwrap();
    assert!(report.failures.is_empty(), "{report:?}");
    report
}

/// Returns the ids and sizes below a prefix, as one text.
async fn content(files: &Files, prefix: &str, at: Option<Moment>) -> String {
    let mut options = ListOptions::default();
    options.recursive = true;
    options.at = at;
    let listing = files.list_with(prefix, 100, &options).await.unwrap();
    let all = listing.files.iter();
    Vec::from_iter(all.map(|file| format!("{}={}", file.file_id, file.file_size))).join(" ")
}

/// Returns the size and the earlier id of each version below a prefix.
async fn versions(scene: &Scene, prefix: &str) -> Vec<(i64, String)> {
    let request = Request::get(["deleted-files"]).query("prefix", prefix);
    let page = scene.world.operator().send(&request, MINUTE).await.unwrap().body;
    let mut versions = Vec::new();
    for version in page["items"].as_array().unwrap() {
        let size = version["file"]["file_size"].as_i64().unwrap();
        versions.push((size, version["earlier_id"].as_str().unwrap().to_owned()));
    }
    versions
}

#[test]
fn versions_follow_a_file_through_several_renames() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        // Another file had this name before.
        put(&files, "d/scan", 9).await;
        files.delete("d/scan").await.unwrap();
        mark().await;
        put(&files, "d/scan", 1).await;
        let moment = mark().await;
        put(&files, "d/scan", 2).await;
        rename(&files, "d/scan", "d/draft").await;
        put(&files, "d/draft", 3).await;
        rename(&files, "d/draft", "e/letter").await;
        put(&files, "d/scan", 8).await;
        put(&files, "d/scan", 7).await;

        let expected = [(1, "d/scan".to_owned()), (2, "d/draft".to_owned())];
        assert_eq!(versions(&scene, "e/letter").await, expected);
        let file = files.open("e/letter", ago(moment)).await.unwrap();
        assert_eq!(file.read(.., &mut Vec::new()).await.unwrap(), 1);

        let mut options = RestoreOptions::default();
        restore(&files, "e/letter", &options).await;
        assert_eq!(content(&files, "", None).await, "d/scan=7 e/letter=2");
        options.within = Some(moment.elapsed());
        restore(&files, "e/letter", &options).await;
        assert_eq!(content(&files, "", None).await, "d/scan=7 e/letter=1");
    });
}

#[test]
fn renamed_folder_keeps_its_deleted_files_and_its_moments() {
    in_virtual_time(async {
        let (_scene, files) = with_history().await;
        for id in ["old/a", "old/gone/b", "old/left"] {
            put(&files, id, 1).await;
        }
        let moment = mark().await;
        put(&files, "old/a", 2).await;
        put(&files, "old/left", 2).await;
        files.delete("old/gone/b").await.unwrap();
        rename(&files, "old/left", "elsewhere").await;
        for (source, target) in [("old", "middle"), ("middle", "new")] {
            mark().await;
            rename(&files, source, target).await;
        }

        let then = "new/a=1 new/gone/b=1 new/left=1";
        assert_eq!(content(&files, "new/", ago(moment)).await, then);
        assert_eq!(content(&files, "new/gone/", ago(moment)).await, "new/gone/b=1");
        let mut options = RestoreOptions::default();
        restore(&files, "new", &options).await;
        assert_eq!(
            content(&files, "", None).await,
            "elsewhere=2 new/a=2 new/gone/b=1"
        );
        options.at = ago(moment);
        options.delete = true;
        restore(&files, "new", &options).await;
        assert_eq!(content(&files, "", None).await, format!("elsewhere=2 {then}"));
    });
}

#[test]
fn moving_one_file_is_no_rename_of_its_folder() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        for id in ["inbox/a", "inbox/b", "inbox/spam"] {
            put(&files, id, 1).await;
        }
        files.delete("inbox/spam").await.unwrap();
        mark().await;
        rename(&files, "inbox/a", "done/a").await;
        files.delete("inbox/b").await.unwrap();
        assert!(versions(&scene, "done/").await.is_empty());
    });
}

#[test]
fn deleted_folder_returns_with_what_it_held() {
    // Some clients delete a folder file by file, without saying so.
    for is_announced in [true, false] {
        in_virtual_time(async {
            let (_scene, files) = with_history().await;
            put(&files, "d/of-an-earlier-folder", 1).await;
            files.delete_folder("d", false).await.unwrap();
            mark().await;
            for id in ["d/a", "d/b", "d/s/c", "d/s/d"] {
                put(&files, id, 1).await;
            }
            for id in ["d/a", "d/s/c"] {
                files.delete(id).await.unwrap();
            }
            if is_announced {
                files.delete_folder("d", false).await.unwrap();
            } else {
                sleep(MINUTE).await;
                for id in ["d/b", "d/s/d"] {
                    files.delete(id).await.unwrap();
                }
            }
            let report = restore(&files, "d", &RestoreOptions::default()).await;
            assert_eq!(content(&files, "", None).await, "d/b=1 d/s/d=1");
            assert!(report.notices[0].contains("stay deleted: 3"), "{report:?}");
        });
    }
}

#[test]
fn deleted_file_is_not_hidden_by_one_that_passed_through_its_name() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        put(&files, "d/report", 1).await;
        put(&files, "d/draft", 2).await;
        files.delete("d/report").await.unwrap();
        mark().await;
        rename(&files, "d/draft", "d/report").await;
        rename(&files, "d/report", "d/draft").await;
        assert!(
            versions(&scene, "d/draft")
                .await
                .iter()
                .all(|(size, _)| *size == 2)
        );
        restore(&files, "d", &RestoreOptions::default()).await;
        assert_eq!(content(&files, "", None).await, "d/draft=2 d/report=1");
    });
}

#[test]
fn purge_reaches_the_versions_under_earlier_names_and_spares_other_files() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        put(&files, "d/scan", 9).await;
        files.delete("d/scan").await.unwrap();
        mark().await;
        put(&files, "d/scan", 1).await;
        put(&files, "d/scan", 2).await;
        rename(&files, "d/scan", "d/secret").await;
        mark().await;
        put(&files, "d/scan", 8).await;
        put(&files, "d/scan", 7).await;
        files.delete("d/secret").await.unwrap();

        let request = json!({"file_id": "d/secret"});
        let purged = scene.post(&["deleted-files", "purge"], request).await;
        assert_eq!(purged["versions"], 3);
        assert!(versions(&scene, "d/secret").await.is_empty());
        let left = versions(&scene, "d/scan").await;
        assert_eq!(Vec::from_iter(left.into_iter().map(|(size, _)| size)), [9, 8]);
    });
}

#[test]
fn renamed_folder_keeps_its_history_when_it_grows() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        put(&files, "inbox/tax", 1).await;
        let moment = mark().await;
        put(&files, "inbox/tax", 2).await;
        rename(&files, "inbox", "papers").await;
        for number in 0..130 {
            put(&files, &format!("papers/scans/{number}"), 0).await;
        }
        assert_eq!(content(&files, "papers/", ago(moment)).await, "papers/tax=1");

        let request = Request::get(["fsck"])
            .query("prefix", "papers/")
            .query("versions", "true");
        let checked = scene.world.operator().send(&request, MINUTE).await.unwrap().body;
        assert_eq!(checked["items"][0]["file_id"], "papers/tax", "{checked}");
    });
}

#[test]
fn restore_to_a_moment_without_a_known_folder_deletes_nothing() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        let policy = json!({"prefix": "tmp/", "keep_deleted": "0s"});
        scene.post(&["policies"], policy).await;
        put(&files, "tmp/d/a", 1).await;
        let moment = mark().await;
        rename(&files, "tmp/d", "kept").await;
        put(&files, "new/a", 1).await;
        let mut options = RestoreOptions::default();
        options.at = ago(moment);
        options.delete = true;
        let error = files.restore("new", &options).await.unwrap_err();
        assert!(error.to_string().contains("no file or folder"), "{error}");
        let gap = files.restore("kept", &options).await.unwrap_err();
        assert_eq!(gap.status().map(u16::from), Some(410), "{gap}");
        assert_eq!(content(&files, "", None).await, "kept/a=1 new/a=1");
    });
}

#[test]
fn purge_of_a_folder_follows_its_renames_and_names_them() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        for (size, target) in [(1, "ann-1"), (3, "ann-2")] {
            put(&files, "ann/f", size).await;
            put(&files, "ann/f", size + 1).await;
            mark().await;
            rename(&files, "ann", target).await;
            mark().await;
        }
        let request = json!({"file_id": "ann/", "recursive": true, "dry_run": true});
        let planned = scene.post(&["deleted-files", "purge"], request).await;
        assert_eq!(planned["other_names"], json!(["ann-1/", "ann-2/"]));

        let request = json!({"file_id": "ann-2/", "recursive": true});
        let purged = scene.post(&["deleted-files", "purge"], request).await;
        assert_eq!(purged["versions"], 2);
        assert!(versions(&scene, "ann-2/").await.is_empty());
        assert_eq!(versions(&scene, "ann-1/").await, [(1, "ann/f".to_owned())]);
    });
}

#[test]
fn entry_that_is_removed_later_does_not_decide_what_its_folder_held() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        put(&files, "late/a", 1).await;
        let entry = json!({"file_id": "late/", "sources": [{"file_id": "late/a"}]});
        scene.post(&["compositions"], entry).await;
        files.delete("late/a").await.unwrap();
        sleep(MINUTE).await;
        files.delete_folder("late", false).await.unwrap();
        restore(&files, "late", &RestoreOptions::default()).await;
        assert!(content(&files, "", None).await.contains("late/a=1"));
    });
}

/// Stores two versions of a file, with the sizes 1 and 2.
async fn put_twice(files: &Files, id: &str) {
    put(files, id, 1).await;
    mark().await;
    put(files, id, 2).await;
    mark().await;
}

/// Purges a file or a folder after a dry run that must agree with it. Returns the number of versions, and the other names.
async fn purge(scene: &Scene, id: &str) -> Value {
    let mut results = Vec::new();
    for dry_run in [true, false] {
        let request = json!({"file_id": id, "recursive": id.ends_with('/'), "dry_run": dry_run});
        let purged = scene.post(&["deleted-files", "purge"], request).await;
        results.push(json!([purged["versions"], purged["other_names"]]));
    }
    assert_eq!(results[0], results[1]);
    results.remove(0)
}

#[test]
fn purge_names_what_was_moved_out() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        for id in ["ex/project/f", "ex/thesis", "report"] {
            put_twice(&files, id).await;
        }
        for (source, target) in [
            ("ex/project", "team/project"),
            ("ex/thesis", "work/draft"),
            ("work/draft", "work/thesis"),
            ("report", "january"),
        ] {
            rename(&files, source, target).await;
            mark().await;
        }
        let names = ["team/project/", "work/draft", "work/thesis"];
        assert_eq!(purge(&scene, "ex/").await, json!([4, names]));
        assert_eq!(purge(&scene, "report").await, json!([2, ["january"]]));
        put_twice(&files, "report").await;
        assert_eq!(purge(&scene, "report").await, json!([1, []]));
    });
}

#[test]
fn purge_of_a_folder_reaches_what_was_moved_in() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        for id in ["inbox/d/gone", "inbox/other", "inbox/single", "mail/e/f", "scan"] {
            put_twice(&files, id).await;
        }
        files.delete("inbox/d/gone").await.unwrap();
        for (source, target) in [
            ("scan", "inbox/d/scan"),
            ("mail/e", "inbox/d/e"),
            ("inbox/d", "ana/d"),
            ("inbox/single", "ana/single"),
        ] {
            mark().await;
            rename(&files, source, target).await;
        }
        let names = ["inbox/d/", "inbox/single", "mail/e/", "scan"];
        assert_eq!(purge(&scene, "ana/").await, json!([10, names]));
        assert_eq!(versions(&scene, "").await, [(1, String::new())]);
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn purge_goes_on_inside_a_folder_that_was_moved_in() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        // A page ends after 1,000 other names.
        for number in 0..1_250 {
            let id = format!("inbox/d/{number}");
            put(&files, &id, 0).await;
            rename(&files, &id, &format!("out/{number}")).await;
        }
        put_twice(&files, "inbox/d/last").await;
        rename(&files, "inbox/d", "ana/d").await;
        put_twice(&files, "ana/own").await;
        for dry_run in [true, false] {
            let mut request = json!({"file_id": "ana/", "recursive": true, "dry_run": dry_run});
            let mut counts = Vec::new();
            loop {
                let page = scene.post(&["deleted-files", "purge"], request.clone()).await;
                counts.push(page["versions"].as_i64().unwrap());
                if page["next_page_token"].is_null() {
                    break;
                }
                request["page_token"] = page["next_page_token"].clone();
            }
            assert!(counts.len() > 1);
            assert_eq!(counts.iter().sum::<i64>(), 1_253);
        }
        assert!(versions(&scene, "").await.is_empty());
    });
}

#[test]
fn undoing_a_period_gives_the_same_result_after_a_rename() {
    for folder in ["old", "new"] {
        in_virtual_time(async {
            let (_scene, files) = with_history().await;
            put(&files, "old/before", 1).await;
            put(&files, "old/taken", 1).await;
            let moment = mark().await;
            for id in ["old/before", "old/f", "old/gone", "old/passing"] {
                put_twice(&files, id).await;
            }
            put(&files, "old/visitor", 1).await;
            files.delete("old/gone").await.unwrap();
            mark().await;
            if folder == "new" {
                rename(&files, "old", "new").await;
            }
            mark().await;
            put(&files, &format!("{folder}/f"), 3).await;
            for name in ["passing", "taken", "visitor"] {
                rename(&files, &format!("{folder}/{name}"), name).await;
            }
            let mut options = RestoreOptions::default();
            options.within = Some(moment.elapsed());
            options.overwrite = true;
            restore(&files, folder, &options).await;
            let expected =
                ["before", "f", "gone", "passing", "taken"].map(|name| format!("{folder}/{name}=1"));
            assert_eq!(
                content(&files, &format!("{folder}/"), None).await,
                expected.join(" ")
            );
        });
    }
}

#[test]
fn history_outlasts_a_short_retention_of_later_names() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        for (prefix, time) in [("none/", "0s"), ("short/", "5s")] {
            let policy = json!({"prefix": prefix, "keep_deleted": time});
            scene.post(&["policies"], policy).await;
        }
        put_twice(&files, "d/f").await;
        files.delete("d/f").await.unwrap();
        put(&files, "d/kept", 3).await;
        put_twice(&files, "f").await;
        let mut options = CopyOptions::default();
        options.recursive = true;
        options.allow_weaker_policy = true;
        for name in ["d", "f"] {
            for (source, target) in [("", "none/"), ("none/", "short/"), ("short/", "last/")] {
                mark().await;
                let source = format!("{source}{name}");
                let report = files
                    .rename(&source, &format!("{target}{name}"), &options)
                    .await
                    .unwrap();
                assert!(report.failures.is_empty(), "{report:?}");
            }
        }
        sleep(MINUTE).await;
        assert!(versions(&scene, "short/").await.is_empty());
        assert_eq!(versions(&scene, "last/f").await, [(1, "f".to_owned())]);
        assert_eq!(versions(&scene, "last/d/").await.len(), 2);
        purge(&scene, "last/").await;
        assert!(versions(&scene, "").await.is_empty());
    });
}

#[test]
fn restore_returns_the_previous_content_after_a_rename_and_back() {
    for (name, other) in [("d/f", "d/g"), ("d", "e")] {
        in_virtual_time(async {
            let (_scene, files) = with_history().await;
            put_twice(&files, "d/f").await;
            rename(&files, name, other).await;
            mark().await;
            rename(&files, other, name).await;
            restore(&files, "d/f", &RestoreOptions::default()).await;
            assert_eq!(content(&files, "", None).await, "d/f=1");
        });
    }
}
