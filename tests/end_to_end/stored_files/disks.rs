//! Disks that fill up, fail or are replaced.

use std::fs;
use std::process::Command;

use zephyrfs_tests::{SmallDisk, TestStore, until, until_ok};

use super::{LONG_DELAYS, StorageNetwork, chunk_ids, flip_bit};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn damaged_copy_is_never_returned_and_is_replaced() {
    let network = StorageNetwork::start(3).await;
    let content = network.create("f", 1 << 20);
    network.put("f", &[]).await;
    let chunk = chunk_ids(&content, 4 << 20).remove(0);
    for store in &network.stores[..2] {
        flip_bit(&store.chunks()[&chunk]);
    }
    for _ in 0..5 {
        assert_eq!(network.get("f").await, content);
    }
    let http = network.http();
    until_ok("all copies are correct", async || {
        for store in &network.stores {
            // Reading a damaged copy shows the node that it is damaged.
            let read = http
                .get(format!("{}/chunks/{chunk}", store.address()))
                .send()
                .await;
            let found = read.map_err(|error| error.to_string())?.bytes().await;
            if found.map_err(|error| error.to_string())? != content {
                return Err(format!("{} has no correct copy", store.address()));
            }
        }
        Ok(())
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn one_damaged_chunk_reveals_the_others_on_its_disk() {
    let network = StorageNetwork::start(3).await;
    let content = network.create("f", 24 << 16);
    let options = ["--chunk-size", "64KiB", "--durability", "3"];
    network.put("f", &options).await;
    let store = &network.stores[0];
    let chunks = store.chunks();
    assert_eq!(chunks.len(), 24);
    chunks.values().for_each(|path| flip_bit(path));
    let first = format!("{}/chunks/{}", store.address(), chunk_ids(&content, 1 << 16)[0]);
    assert_eq!(network.http().post(first).send().await.unwrap().status(), 404);
    until("all copies are replaced", async || {
        let is_good = |(id, path)| fs::read(path).is_ok_and(|found| blake3::hash(&found).to_string() == id);
        chunks.clone().into_iter().all(is_good).then_some(())
    })
    .await;
    until_ok("the node counts again", async || {
        let others = [1, 2].map(|at| network.stores[at].id());
        let checked = network.run(&["node", "ok-to-stop", others[0], others[1]]).await;
        (checked.code == Some(0)).then_some(()).ok_or(checked.stdout)
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn much_damage_in_one_place_reveals_damage_far_from_it() {
    let network = StorageNetwork::start(1).await;
    network.create("f", 900 << 12);
    network
        .put("f", &["--chunk-size", "4KiB", "--durability", "1"])
        .await;
    let store = &network.stores[0];
    let chunks: Vec<_> = store.chunks().into_iter().collect();
    assert_eq!(chunks.len(), 900);
    let (near, far) = (&chunks[..40], [&chunks[320].1, &chunks[610].1]);
    near.iter()
        .map(|(_, path)| path)
        .chain(far)
        .for_each(|path| flip_bit(path));
    let http = network.http();
    let reads = near
        .iter()
        .map(|(id, _)| http.post(format!("{}/chunks/{id}", store.address())).send());
    for read in futures::future::join_all(reads).await {
        assert_eq!(read.unwrap().status(), 404);
    }
    until("the distant chunks are moved away", async || {
        far.iter().all(|path| !path.exists()).then_some(())
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_damage_is_found_by_reading_all_chunks() {
    let mut network = StorageNetwork::start(2).await;
    network
        .stores
        .push(TestStore::start(&network.urls(), &["--scrub", "1s"]).await);
    let content = network.create("f", 100_000);
    network.put("f", &["--durability", "3"]).await;
    let chunk = chunk_ids(&content, 4 << 20).remove(0);
    let path = network.stores[2].chunks().remove(&chunk).unwrap();
    flip_bit(&path);
    until_ok("the copy is replaced", async || match fs::read(&path) {
        Ok(found) if found == content => Ok(()),
        Ok(_) => Err("it is damaged".to_owned()),
        Err(error) => Err(error.to_string()),
    })
    .await;
    assert!(network.stores[2].disk(0).join("damaged").join(&chunk).exists());
    network.end().await;
}

async fn until_listed(store: &TestStore) {
    until("the process has sent an inventory", async || {
        store
            .log()
            .into_iter()
            .find(|line| line.contains("Inventory sent"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn lost_disks_still_stop_repair_after_their_nodes_restart() {
    let settings = [
        &LONG_DELAYS[..],
        &[
            "--set=coordinator.brake_ratio=0.3",
            "--set=coordinator.node_inactive_after=5m",
        ],
    ]
    .concat();
    let mut network = StorageNetwork::start_with(3, &settings).await;
    network.create("f", 20 << 10);
    network
        .put("f", &["--chunk-size", "1KiB", "--durability", "3"])
        .await;
    // The second restart continues the first loss, and the third is a new one.
    for is_released in [false, true, true] {
        for store in &mut network.stores[..2] {
            store.kill().await;
            store
                .chunks()
                .values()
                .for_each(|path| fs::remove_file(path).unwrap());
            store.start_again().await;
            until_listed(store).await;
        }
        network.until_problem("disk_lost", 2).await;
        network.until_problem("repair_stopped", 2).await;
        if is_released {
            assert_eq!(network.run(&["repair", "release"]).await.code, Some(0));
            network.until_whole("f", |_| true).await;
            network.until_problem("disk_lost", 0).await;
        }
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn disk_that_disappears_is_no_progress_of_a_drain() {
    let network = StorageNetwork::start(3).await;
    network.create("f", 20 << 10);
    network
        .put("f", &["--chunk-size", "1KiB", "--durability", "3"])
        .await;
    let (id, disk) = (network.stores[0].id(), network.stores[0].disk(0));
    assert_eq!(network.run(&["node", "drain", id]).await.code, Some(0));
    fs::rename(&disk, disk.with_extension("away")).unwrap();
    let drain = until("the drain waits for the disk", async || {
        let drain = network
            .rest()
            .get(&format!("/api/v1/nodes/{id}/drain"))
            .await
            .body;
        drain["obstacle"]
            .as_str()?
            .contains("missing or read-only")
            .then_some(drain)
    })
    .await;
    assert!(
        drain["copies_left"] == 20 && drain["progress_percent"] == 0.0,
        "{drain}"
    );
    for action in ["cancel-drain", "drain"] {
        assert_eq!(network.run(&["node", action, id]).await.code, Some(0));
    }
    let drain = network
        .rest()
        .get(&format!("/api/v1/nodes/{id}/drain?chunks=1"))
        .await
        .body;
    assert!(
        drain["copies_at_start"] == 20 && drain["chunks"][0].is_object(),
        "{drain}"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn chunks_of_a_replaced_disk_are_copied_again() {
    let mut network = StorageNetwork::start(2).await;
    network
        .stores
        .push(TestStore::start_with_disks(&network.urls(), 2, &[]).await);
    let content = network.create("f", 20 << 20);
    network
        .put("f", &["--chunk-size", "1MiB", "--durability", "3"])
        .await;
    let store = &mut network.stores[2];
    let id = store.id().to_owned();
    assert_eq!(store.stop().await, Some(0));
    fs::remove_dir_all(store.disk(0)).unwrap();
    assert!(store.chunks().len() < 20, "some chunks are lost");
    store.start_again().await;
    assert_eq!(store.id(), id, "the other disk identifies the node");
    network.until_whole("f", |_| true).await;

    // The next disk disappears while the node is running.
    let disk = network.stores[2].disk(1);
    let away = disk.with_extension("away");
    fs::rename(&disk, &away).unwrap();
    until_ok("all chunks are on the other disk", async || {
        let left = network.stores[2].chunks().len();
        if left == 20 {
            Ok(())
        } else {
            Err(format!("it has {left} chunks"))
        }
    })
    .await;
    assert!(
        !disk.join("chunks").exists(),
        "nothing is written where the disk was"
    );
    fs::rename(&away, &disk).unwrap();
    assert_eq!(network.get("f").await, content);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn full_disk_sends_chunks_elsewhere() {
    let mut network = StorageNetwork::start(3).await;
    let directory = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(directory.path(), 8);
    let data = disk.path().display().to_string();
    network
        .stores
        .push(TestStore::start_with_disks(&network.urls(), 0, &["--data", &data]).await);
    for number in 0..6 {
        let name = format!("f{number}");
        let content = network.create(&name, 4 << 20);
        network
            .put(&name, &["--chunk-size", "1MiB", "--durability", "3"])
            .await;
        assert_eq!(network.get(&name).await, content);
    }
    let used = Command::new("du").arg("-sm").arg(disk.path()).output().unwrap();
    assert!(used.stdout[0] <= b'8', "{used:?}");
    // The full node is healthy, and refuses more with a reason.
    let http = network.http();
    let address = network.stores[3].address();
    let content = super::random(8 << 20);
    let url = format!("{address}/chunks/{}", blake3::hash(&content));
    let refused = http.put(url).body(content).send().await.unwrap();
    assert_eq!(refused.status(), 507, "{:?}", refused.text().await);
    let health = http.get(format!("{address}/health")).send().await.unwrap();
    assert_eq!(health.status(), 200);
    network.end().await;
}

/// Waits until the coordinator shows a capacity in this range for a node, in MiB.
async fn until_capacity(network: &StorageNetwork, store: usize, mebibytes: std::ops::RangeInclusive<u64>) {
    let path = format!("/api/v1/nodes/{}", network.stores[store].id());
    until_ok("the capacity is registered", async || {
        let node = network.rest().get(&path).await.body;
        let capacity = node["storage_capacity"].as_u64().unwrap();
        mebibytes
            .contains(&(capacity >> 20))
            .then_some(())
            .ok_or(node.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn max_size_is_the_capacity_also_after_a_restart() {
    let mut network = StorageNetwork::start(0).await;
    network
        .stores
        .push(TestStore::start(&network.urls(), &["--max-size", "4MiB"]).await);
    network.create("f", 2 << 20);
    network.put("f", &["--durability", "1"]).await;
    network.stores[0].kill().await;
    network.stores[0].start_again().await;
    until_capacity(&network, 0, 4..=4).await;
    let content = super::random((2 << 20) + 1);
    let url = format!(
        "{}/chunks/{}",
        network.stores[0].address(),
        blake3::hash(&content)
    );
    assert_eq!(
        network
            .http()
            .put(url)
            .body(content)
            .send()
            .await
            .unwrap()
            .status(),
        507
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn node_waits_for_its_mount_and_registers_each_new_capacity() {
    let mut network = StorageNetwork::start(0).await;
    let point = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(point.path(), 8);
    let data = point.path().join("data").display().to_string();
    network
        .stores
        .push(TestStore::start_with_disks(&network.urls(), 0, &["--data", &data]).await);
    disk.resize(16);
    until_capacity(&network, 0, 15..=16).await;
    let store = &mut network.stores[0];
    store.kill().await;
    drop(disk);
    store.launch();
    until("the node misses its disk", async || {
        store
            .log()
            .into_iter()
            .find(|line| line.contains("is missing; mount it"))
    })
    .await;
    assert_eq!(point.path().read_dir().unwrap().count(), 0);
    let _replacement = SmallDisk::mount(point.path(), 32);
    store.ready().await;
    until_capacity(&network, 0, 30..=32).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn any_read_of_a_missing_or_truncated_chunk_has_it_replaced() {
    let network = StorageNetwork::start(3).await;
    for (method, range, length) in [
        ("GET", "", None),
        ("HEAD", "", None),
        ("GET", "", Some(0)),
        ("GET", "bytes=500-", Some(10)),
        ("GET", "bytes=0-1", Some(10)),
    ] {
        let content = network.create("f", 1_000);
        network.put("f", &["--durability", "3"]).await;
        let (store, id) = (&network.stores[0], blake3::hash(&content).to_string());
        let path = &store.chunks()[&id];
        match length {
            Some(length) => fs::write(path, &content[..length]).unwrap(),
            None => fs::remove_file(path).unwrap(),
        }
        let read = network.http().request(
            method.parse().unwrap(),
            format!("{}/chunks/{id}", store.address()),
        );
        assert!(
            !read
                .header("range", range)
                .send()
                .await
                .unwrap()
                .status()
                .is_success()
        );
        until("the copy is replaced", async || {
            fs::read(path).ok().filter(|found| *found == content)
        })
        .await;
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scrub_continues_at_its_position_after_a_restart() {
    let mut network = StorageNetwork::start(1).await;
    let id = blake3::hash(&network.create("f", 1_000)).to_string();
    network.put("f", &["--durability", "1"]).await;
    let store = &mut network.stores[0];
    store.kill().await;
    flip_bit(&store.chunks()[&id]);
    // From any other position, it would take up to two weeks.
    let position = store.disk(0).join("scrub");
    fs::write(&position, &id[..4]).unwrap();
    store.start_again().await;
    until("the next position is saved", async || {
        fs::read_to_string(&position)
            .ok()
            .filter(|saved| saved[..4] != id[..4])
    })
    .await;
    assert!(store.disk(0).join("damaged").join(&id).exists());
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn search_for_damage_continues_after_a_restart() {
    let mut network = StorageNetwork::start(1).await;
    network.create("f", 8 << 12);
    network
        .put("f", &["--chunk-size", "4KiB", "--durability", "1"])
        .await;
    let store = &mut network.stores[0];
    store.kill().await;
    store.chunks().values().for_each(|path| flip_bit(path));
    let saved = store.disk(0).join("scrub");
    fs::write(&saved, format!("0000\n{:016x}\n", 2)).unwrap();
    store.start_again().await;
    until("all chunks were read, and the search has ended", async || {
        let has_ended = fs::read_to_string(&saved)
            .unwrap()
            .ends_with(&format!("{:016x}\n", 0));
        (has_ended && store.chunks().is_empty()).then_some(())
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn truncated_and_deleted_chunks_are_replaced_without_a_read() {
    let mut network = StorageNetwork::start(3).await;
    let content = network.create("f", 1_000);
    network.put("f", &["--durability", "3"]).await;
    let store = &mut network.stores[0];
    let path = store.chunks().pop_first().unwrap().1;
    let is_replaced = async || fs::read(&path).ok().filter(|found| *found == content);
    store.kill().await;
    fs::write(&path, &content[..10]).unwrap();
    store.start_again().await;
    until("the copy is replaced after the restart", &is_replaced).await;
    fs::rename(store.disk(0).join("chunks"), store.disk(0).join("trash")).unwrap();
    until("the deleted copy is replaced", &is_replaced).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inventory_is_repeated_until_nothing_is_missing() {
    let mut network = StorageNetwork::start(1).await;
    network.create("f", 1_000);
    network.put("f", &["--durability", "1"]).await;
    let store = &mut network.stores[0];
    store.kill().await;
    fs::remove_dir_all(store.disk(0).join("chunks")).unwrap();
    store.start_again().await;
    until("an inventory misses nothing", async || {
        store
            .log()
            .into_iter()
            .find(|line| line.contains(r#""missing":0"#))
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_read_names_the_damage() {
    // A background check can find the damage first. The node then sets the copy aside, and no longer knows it.
    until_ok("a read finds the damage", async || {
        let network = StorageNetwork::start(1).await;
        let chunk = chunk_ids(&network.create("f", 100), 4 << 20).remove(0);
        network.put("f", &["--durability", "1"]).await;
        flip_bit(&network.stores[0].chunks()[&chunk]);
        let copy = network.path("copy");
        let read = network
            .run(&["file", "get", "f", "--to", copy.to_str().unwrap()])
            .await;
        assert!(read.code != Some(0) && !copy.exists(), "{read:?}");
        read.stderr.find("the content is damaged").ok_or(read.stderr)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn node_with_few_descriptors_takes_all_uploads() {
    let mut network = StorageNetwork::start(1).await;
    network.stores[0].limit_descriptors(70).await;
    fs::create_dir(network.path("many")).unwrap();
    for size in 100..250 {
        network.create(&format!("many/{size}"), size);
    }
    network.put("many", &["--durability", "1"]).await;
    assert_eq!(network.stores[0].chunks().len(), 150);
    let log = network.stores[0].log().join("\n");
    assert!(!log.contains("Too many open files"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "manual: needs root, loop devices and e2fsprogs"]
async fn downloaded_folder_survives_a_power_cut() {
    let network = StorageNetwork::start(2).await;
    let shell = |script: &str| {
        let status = Command::new("sh")
            .args(["-ec", script])
            .current_dir(network.path(""))
            .status();
        assert!(status.unwrap().success(), "{script}");
    };
    shell("mkdir -p many/below disk");
    for size in 100..400 {
        network.create(&format!("many/below/{size}"), size);
    }
    network.put("many", &[]).await;
    shell("truncate -s 64M image; mkfs.ext4 -q image; mount -o loop,commit=600 image disk");
    let copy = network.path("disk/copy");
    let read = network
        .run(&["file", "get", "many", "--to", copy.to_str().unwrap()])
        .await;
    // The image has only what has reached the device.
    shell(
        "cp image cut; umount disk; mount -o loop cut disk; trap 'umount disk' EXIT; diff -r many disk/copy",
    );
    assert_eq!(read.code, Some(0), "{read:?}");
}
