//! The bytes that nodes send to prove what they have, and nodes that cheat on those proofs.

use rand::RngExt as _;
use serde_json::json;
use tokio::time::sleep;
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{Kind, LARGE_CHUNK, World as _};

use crate::scene::{MINUTE, Scene};

#[test]
fn inventory_lists_only_the_parts_that_differ() {
    in_virtual_time(async {
        let mut scene = Scene::of(3, 3, false).await;
        scene.put("file", 200).await;
        sleep(MINUTE).await;
        let disk = scene.world.disks(0).remove(0);
        let (lost, _) = disk.chunks().pop_first().unwrap();
        disk.set_chunk(&lost, None);
        scene.post(&["repair", "pause"], json!({})).await;

        let before = scene.world.sent_bytes()[0];
        scene.suffer(Kind::Restart, 0, 0).await;
        sleep(MINUTE / 12).await;
        let sent = scene.world.sent_bytes()[0] - before;

        // The whole list has 27,000 bytes.
        assert!(sent < 6_000, "{sent}");
        let explained = scene.get(&["chunks", &lost, "explain"]).await;
        let copies = explained["replicas"].as_array().unwrap().iter();
        let holders: Vec<_> = copies.filter(|copy| copy["state"] == "stored").collect();
        assert_eq!(holders.len(), 2, "{explained}");
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn node_that_passes_challenges_on_cannot_displace_the_good_copy() {
    let mut forwarded = 0;
    // Trimming would keep the copy of one of the two.
    for cheater in 0..2 {
        forwarded += in_virtual_time(async {
            let mut scene = Scene::of(2, 2, false).await;
            let content: Vec<u8> = (0..LARGE_CHUNK).map(|_| scene.dice.random()).collect();
            let put = scene.world.put("file".to_owned(), content.clone().into(), 2);
            put.await.unwrap();
            sleep(MINUTE * 2).await;

            scene.suffer(Kind::Cheater, cheater, 0).await;
            scene.world.set_factor(1).await;
            sleep(MINUTE * 10).await;

            assert_eq!(scene.world.get("file".to_owned()).await.unwrap(), content);
            assert_eq!(scene.copies(), 1);
            scene.world.forwarded_challenges()
        });
    }
    assert!(forwarded > 0);
}
