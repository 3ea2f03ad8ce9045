//! Each list of files has the same items with any size of its pages.

use serde_json::Value;
use zephyrfs_client::{Request, RestoreOptions};
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::World as _;

use crate::files::{mark, put};
use crate::renames::{rename, with_history};
use crate::scene::{MINUTE, Scene};

type Query<'q> = [(&'static str, &'q str)];

/// Returns the items and the subfolders of all pages, and the number of empty pages before the last one.
async fn read_all(scene: &Scene, route: &str, query: &Query<'_>, limit: usize) -> ([Vec<Value>; 2], usize) {
    let mut all = [Vec::new(), Vec::new()];
    let mut empty_pages = 0;
    let mut token = String::new();
    for _ in 0..200 {
        let mut request = Request::get([route])
            .query("limit", limit.to_string())
            .query("page_token", &token);
        for (name, value) in query {
            request = request.query(name, *value);
        }
        let page = scene.world.operator().send(&request, MINUTE).await.unwrap().body;
        let mut count = 0;
        for (list, field) in all.iter_mut().zip(["items", "folders"]) {
            let items = page[field].as_array().cloned().unwrap_or_default();
            count += items.len();
            list.extend(items);
        }
        assert!(count <= limit, "{route} {query:?}: {page}");
        page["next_page_token"]
            .as_str()
            .unwrap_or_default()
            .clone_into(&mut token);
        if token.is_empty() {
            return (all, empty_pages);
        }
        empty_pages += usize::from(count == 0);
    }
    panic!("{route} {query:?} does not end with pages of {limit}");
}

#[test]
fn lists_are_equal_across_all_boundaries_and_empty_pages() {
    in_virtual_time(async {
        let (scene, files) = with_history().await;
        let names = ["a", "a.b", "s-", "s/a", "s/b", "t/a", "z"];
        for name in names {
            put(&files, &format!("old/{name}"), 1).await;
        }
        mark().await;
        let at = Request::get(["folder"]).query("at", "500ms");
        let at = scene.world.operator().send(&at, MINUTE).await.unwrap().body["at"].take();
        let at = at.as_str().unwrap();
        for length in 2..=4 {
            for name in names {
                put(&files, &format!("old/{name}"), length).await;
            }
        }
        // Restored versions are not listed, so they leave pages empty.
        for _ in 0..3 {
            files
                .restore("old/a.b", &RestoreOptions::default())
                .await
                .unwrap();
        }
        files.delete("old/s/a").await.unwrap();
        mark().await;
        rename(&files, "old", "new").await;
        for length in 5..=7 {
            put(&files, "new/s-", length).await;
        }

        let lists: [(&str, &Query<'_>, usize); 10] = [
            ("files", &[("prefix", "new/")], 6),
            ("fsck", &[("prefix", "new/")], 6),
            ("deleted-files", &[("prefix", "old/")], 28),
            ("deleted-files", &[("prefix", "new/")], 25),
            ("deleted-files", &[("prefix", "new/s")], 10),
            ("deleted-files", &[("prefix", "new/s-")], 6),
            ("folder", &[("prefix", "new/"), ("delimiter", "/")], 4),
            ("folder", &[("prefix", "old/"), ("at", at)], 7),
            ("folder", &[("prefix", "new/"), ("at", at)], 7),
            ("folder", &[("prefix", "new/"), ("at", at), ("delimiter", "/")], 4),
        ];
        // The health of the files must not change between two lists.
        tokio::time::sleep(MINUTE).await;
        let mut empty_pages = 0;
        for (route, query, count) in lists {
            let (expected, _) = read_all(&scene, route, query, 1_000).await;
            assert_eq!(expected[0].len(), count, "{route} {query:?}");
            for limit in [1, 2, 3, 5] {
                let (found, empty) = read_all(&scene, route, query, limit).await;
                assert_eq!(found, expected, "{route} {query:?} in pages of {limit}");
                empty_pages += empty;
            }
        }
        assert!(empty_pages > 0);
    });
}
