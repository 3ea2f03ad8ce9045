//! Names that look equal, but differ in the Unicode form of their accents.

use serde_json::json;
use zephyrfs_client::{LocalFiles, StoreOptions};
use zephyrfs_testkit::simulation::in_virtual_time;

use crate::files::put;
use crate::renames::with_history;

const TYPED: &str = "d/Vertr\u{e4}ge/";
const FROM_MAC: &str = "d/Vertra\u{308}ge/";

#[test]
fn typed_name_finds_its_only_look_alike() {
    in_virtual_time(async {
        let (_scene, files) = with_history().await;
        let [stored, typed] = [FROM_MAC, TYPED].map(|folder| format!("{folder}f\u{fc}r Ana"));
        put(&files, &stored, 1).await;
        assert_eq!(files.resolve(&typed).await.unwrap(), stored);
        let new = files.stored_spelling(&format!("{TYPED}new")).await.unwrap();
        assert_eq!(new, format!("{FROM_MAC}new"));

        files.delete(&stored).await.unwrap();
        assert_eq!(files.resolve(&typed).await.unwrap(), stored);
        for id in [&stored, &typed] {
            put(&files, id, 1).await;
            assert_eq!(files.resolve(id).await.unwrap(), *id);
        }
    });
}

#[test]
fn upload_of_a_second_look_alike_is_noticed() {
    in_virtual_time(async {
        let (_scene, files) = with_history().await;
        for (folder, notices) in [(FROM_MAC, 0), (FROM_MAC, 0), (TYPED, 1)] {
            let local = LocalFiles::from_reader(&b"x"[..], Some(&format!("{folder}rent"))).unwrap();
            let report = files.store(local, &StoreOptions::default()).await.unwrap();
            let found = report
                .notices
                .iter()
                .filter(|notice| notice.contains("looks like"));
            assert_eq!(found.count(), notices, "{report:?}");
        }
    });
}

#[test]
fn policy_counts_existing_files_of_either_form() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        put(&files, &format!("{FROM_MAC}before"), 1).await;
        scene
            .post(&["policies"], json!({"prefix": TYPED, "quota": 100}))
            .await;
        put(&files, &format!("{FROM_MAC}after"), 2).await;
        scene
            .post(&["policies"], json!({"prefix": FROM_MAC, "quota": 200}))
            .await;
        let policies = scene.get(&["policies"]).await;
        let [_, policy] = &policies["items"].as_array().unwrap()[..] else {
            panic!("{policies}");
        };
        let facts = json!([policy["prefix"], policy["quota"], policy["used_bytes"]]);
        assert_eq!(facts, json!([TYPED, 200, 3]));
    });
}
