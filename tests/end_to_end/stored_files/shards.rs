//! Files whose chunks are kept as shards.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;
use zephyrfs_tests::{TestGateway, TestStore, binary, until_ok};

use super::{LONG_DELAYS, SOON_INACTIVE, StorageNetwork, flip_bit};

const MIB: usize = 1 << 20;

/// An upload replaces a node that stalls, which may leave a surplus copy. A conversion waits until that is deleted.
const TRIM_AT_ONCE: &str = "--set=coordinator.trim_after=0s";

fn is_shard(name: &str) -> bool {
    name.contains('.')
}

fn format_of(store: &TestStore) -> Value {
    let identity = fs::read(store.disk(0).join("store.json")).unwrap();
    serde_json::from_slice::<Value>(&identity).unwrap()["format"].take()
}

impl StorageNetwork {
    /// Starts a network that deletes surplus copies at once.
    async fn start_trimming(stores: usize, arguments: &[&str]) -> Self {
        Self::start_with(stores, &[arguments, &[TRIM_AT_ONCE]].concat()).await
    }

    /// Waits until the running nodes have this many whole copies and shards, and the coordinator has no more work.
    async fn until_layout(&self, expected: (usize, usize)) {
        until_ok("the chunks have their layout", async || {
            let names: Vec<_> = self
                .stores
                .iter()
                .flat_map(|store| store.chunks().into_keys())
                .collect();
            let shards = names.iter().filter(|name| is_shard(name)).count();
            let found = (names.len() - shards, shards);
            let tasks = self.rest().get("/api/v1/tasks").await.body["items"].take();
            let is_idle = tasks
                .as_array()
                .unwrap()
                .iter()
                .all(|task| task["type"] == "verify");
            (found == expected && is_idle)
                .then_some(())
                .ok_or(format!("{found:?} {tasks}"))
        })
        .await;
    }

    /// Copies the files of one node to another one, which restarts.
    async fn rescue_shards(&mut self, from: usize, to: usize) {
        self.stores[to].stop().await;
        for path in self.stores[from].chunks().values() {
            let relative = path.strip_prefix(self.stores[from].disk(0)).unwrap();
            let target = self.stores[to].disk(0).join(relative);
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(path, target).unwrap();
        }
        self.stores[to].start_again().await;
    }

    async fn until_shards_are_listed(&self, file: &str, expected: usize) {
        until_ok("the coordinator lists the shards", async || {
            let shown = self.run(&["file", "show", file, "-o", "table"]).await.stdout;
            let lists = shown
                .split("(shard ")
                .skip(1)
                .filter_map(|rest| rest.split(')').next());
            let listed: usize = lists.map(|list| list.split(',').count()).sum();
            (listed == expected).then_some(()).ok_or(shown)
        })
        .await;
    }

    fn bytes_on_disks(&self) -> u64 {
        let files = self.stores.iter().flat_map(|store| store.chunks().into_values());
        files.map(|path| path.metadata().unwrap().len()).sum()
    }

    /// Returns the nodes that have a data shard, the first one first, with its file.
    fn data_shards(&self) -> Vec<(usize, PathBuf)> {
        let find = |index| {
            let mut stores = self.stores.iter().enumerate();
            stores.find_map(|(at, store)| {
                let mut files = store.chunks().into_iter();
                Some((
                    at,
                    files.find(|(name, _)| name.ends_with(&format!(".4-{index}")))?.1,
                ))
            })
        };
        (0..4).map(|index| find(index).unwrap()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn file_takes_half_the_space_heals_and_returns_to_copies() {
    // A node that stalls on a busy machine is replaced at once, and returns with surplus copies.
    let mut network = StorageNetwork::start_trimming(7, &[SOON_INACTIVE]).await;
    let content = network.create("large", 3 * MIB + 300_001);
    network.create("small", 1_000);
    network.put("large", &["--chunk-size", "1MiB"]).await;
    network.put("small", &[]).await;
    network.until_layout((15, 0)).await;
    assert!(network.stores.iter().all(|store| format_of(store) == 1));

    network.ask("policy set / --copies 3 --data-shards 4").await;
    network.until_layout((3, 24)).await;
    assert!(network.bytes_on_disks() < content.len() as u64 * 151 / 100);
    for store in &network.stores {
        let has_shards = store.chunks().keys().any(|name| is_shard(name));
        assert!(!has_shards || format_of(store) == 16);
    }
    let why = network.ask("why file large").await["summary"].to_string();
    assert!(why.contains("4 of its 4 chunks are coded as 4+2"), "{why}");
    let why = network.ask("why file small").await["summary"].to_string();
    assert!(why.contains("stays whole: only chunks of"), "{why}");

    // Only the first zone has a spare node. A loss in another one would bring whole copies back.
    // Losing data shards makes the read decode.
    let count_data_shards = |at: &usize| {
        let is_data = |name: &String| (0..4).any(|index| name.ends_with(&format!(".4-{index}")));
        network.stores[*at].chunks().into_keys().filter(is_data).count()
    };
    let holder = [0, 3, 6].into_iter().max_by_key(count_data_shards).unwrap();
    network.stores.remove(holder).kill().await;
    assert!(network.get("large").await == content);
    network.until_layout((3, 24)).await;

    network.ask("policy remove /").await;
    network.until_layout((15, 0)).await;
    assert!(network.get("large").await == content);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn encrypted_files_ranges_and_earlier_versions_are_read_with_two_nodes_off() {
    let mut network = StorageNetwork::start_trimming(6, &LONG_DELAYS).await;
    network
        .ask("policy set / --data-shards 4 --keep-deleted 1h")
        .await;
    network.until_history_of("f").await;
    network.create_key("key").await;
    network.create_key("gateway-key").await;
    let earlier = network.create("f", MIB);
    network.ask("file put @f --id f").await;
    let moment = network.present_moment().await;
    let current = network.create("f", MIB + 7);
    network.ask("file put @f --id f --chunk-size 2MiB").await;
    let secret = network.create("secret", MIB / 2);
    network
        .ask("file put @secret --id secret --encryption-key @key")
        .await;
    network.until_layout((0, 18)).await;
    let shown = network.run(&["file", "show", "f", "-o", "table"]).await.stdout;
    assert!(
        shown.contains("6 shards") && shown.contains("(shard 4-5)"),
        "{shown}"
    );
    for (holder, _) in &network.data_shards()[..2] {
        network.stores[*holder].kill().await;
    }

    network
        .ask(&format!("file get f --at {moment} --to @earlier"))
        .await;
    network
        .ask("file get secret --to @plain --encryption-key @key")
        .await;
    assert!(network.read("earlier") == earlier && network.read("plain") == secret);

    let keys = [("gateway-key", "gateway-key"), ("encryption-key", "key")]
        .map(|(flag, name)| format!("--{flag}={}", network.path(name).display()));
    let gateway = TestGateway::start(
        &binary("gateway"),
        network.rest().base(),
        &[&keys[0], &keys[1], "--allow-unencrypted"],
    )
    .await;
    for (id, content) in [("f", &current), ("secret", &secret)] {
        let request = network.http().get(format!("{}/files/{id}", gateway.http()));
        let response = request
            .header("range", "bytes=262100-262199")
            .send()
            .await
            .unwrap();
        assert_eq!(response.status(), 206);
        assert_eq!(response.bytes().await.unwrap(), content[262_100..262_200]);
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_folder_takes_its_shards_along_and_crowded_ones_are_reported() {
    let mut network = StorageNetwork::start_trimming(3, &LONG_DELAYS).await;
    network.ask("policy set a/ --copies 2 --data-shards 2").await;
    network.create("f", MIB);
    network.ask("file put @f --id a/f").await;
    network.until_layout((0, 3)).await;
    let moved = network.try_command("file move -r a/ b/ --dry-run").await;
    assert!(
        moved
            .stderr
            .contains("data shards is 1 (whole copies) instead of 2"),
        "{moved:?}"
    );
    network.ask("file move -r a/ b/ --with-policies").await;
    assert_eq!(network.ask("policy list").await["items"][1]["data_shards"], 2);

    let store = &mut network.stores[1];
    store.stop().await;
    store.replace_argument("z1", "z0");
    store.start_again().await;
    network.until_problem("poorly_spread", 1).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn damaged_shards_are_made_again_and_too_few_yield_no_bytes() {
    let network = StorageNetwork::start_trimming(6, &[]).await;
    network.ask("policy set / --data-shards 4").await;
    let content = network.create("f", MIB);
    network.put("f", &[]).await;
    network.until_layout((0, 6)).await;
    let shards = network.data_shards();
    let good = fs::read(&shards[0].1).unwrap();
    flip_bit(&shards[0].1);
    assert!(network.get("f").await == content);
    until_ok("the shard is good again", async || {
        fs::read(&shards[0].1)
            .ok()
            .filter(|file| *file == good)
            .ok_or("it is not")
    })
    .await;
    network.until_layout((0, 6)).await;

    network.ask("repair pause").await;
    shards[..3].iter().for_each(|(_, path)| flip_bit(path));
    let read = network.try_command("file get f --to -").await;
    assert!(read.code != Some(0) && read.stdout.is_empty(), "{read:?}");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn holder_of_a_shard_serves_the_whole_chunk() {
    let mut network = StorageNetwork::start_trimming(6, &LONG_DELAYS).await;
    let content = network.create("f", 2 * MIB);
    network.put("f", &["--chunk-size", "1MiB"]).await;
    network.until_layout((6, 0)).await;
    network.ask("policy set / --data-shards 4").await;
    network.until_layout((0, 12)).await;

    let off: Vec<_> = network
        .data_shards()
        .iter()
        .map(|(holder, _)| *holder)
        .take(2)
        .collect();
    for holder in &off {
        network.stores[*holder].kill().await;
    }
    let holder = (0..6).find(|store| !off.contains(store)).unwrap();
    for chunk in content.chunks(MIB) {
        let url = format!(
            "{}/chunks/{}",
            network.stores[holder].address(),
            blake3::hash(chunk)
        );
        let read = network.http().get(url).send().await.unwrap();
        assert_eq!(read.status(), 200, "{read:?}");
        assert!(read.bytes().await.unwrap() == chunk);
    }
    for holder in off {
        network.stores[holder].start_again().await;
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn inventory_reveals_shards_of_the_wrong_size() {
    let mut network = StorageNetwork::start_trimming(6, &LONG_DELAYS).await;
    network.ask("policy set / --data-shards 4").await;
    network.create("f", MIB);
    network.put("f", &[]).await;
    network.until_layout((0, 6)).await;
    // The node of an audit would read the shard too.
    network.ask("repair pause").await;
    let shards = network.data_shards();
    for ((holder, path), length) in shards.iter().zip([0, MIB as u64]) {
        network.stores[*holder].stop().await;
        let file = fs::File::options().write(true).open(path).unwrap();
        file.set_len(length).unwrap();
        network.stores[*holder].start_again().await;
        until_ok("the shard is set aside", async || {
            (!path.exists()).then_some(()).ok_or("it is in place")
        })
        .await;
    }
    network.ask("repair resume").await;
    network.until_layout((0, 6)).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn rescued_shards_are_read_and_repaired_from() {
    let settings = [&LONG_DELAYS[..], &[SOON_INACTIVE]].concat();
    let mut network = StorageNetwork::start_trimming(6, &settings).await;
    network.ask("policy set / --data-shards 4").await;
    let content = network.create("f", MIB);
    network.put("f", &[]).await;
    network.until_layout((0, 6)).await;
    network.ask("repair pause").await;
    for store in &mut network.stores[..3] {
        store.stop().await;
    }
    network.rescue_shards(0, 3).await;
    network.until_shards_are_listed("f", 7).await;
    assert!(network.get("f").await == content);
    // A client that knows no shards asks any holder.
    let url = format!(
        "{}/chunks/{}",
        network.stores[4].address(),
        blake3::hash(&content)
    );
    let read = network.http().get(url).send().await.unwrap();
    assert!(read.bytes().await.unwrap() == content);

    // Two nodes return with empty folders, so their shards can only be made with the rescued one.
    for store in &mut network.stores[1..3] {
        store
            .chunks()
            .values()
            .for_each(|path| fs::remove_file(path).unwrap());
        store.start_again().await;
    }
    network.ask("repair resume").await;
    until_ok("both nodes have a file again", async || {
        let are_repaired = network.stores[1..3]
            .iter()
            .all(|store| !store.chunks().is_empty());
        are_repaired.then_some(()).ok_or("not yet")
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn further_shards_of_a_healthy_chunk_are_collected() {
    let mut network = StorageNetwork::start_trimming(6, &LONG_DELAYS).await;
    network.ask("policy set / --data-shards 4").await;
    let content = network.create("f", MIB);
    network.put("f", &[]).await;
    network.until_layout((0, 6)).await;
    let before: Vec<_> = network.stores.iter().map(TestStore::chunks).collect();
    network.ask("repair pause").await;
    for to in 1..6 {
        network.rescue_shards(0, to).await;
    }
    network.until_shards_are_listed("f", 11).await;

    network.ask("repair resume").await;
    network.until_layout((0, 6)).await;
    network.until_shards_are_listed("f", 6).await;
    assert!(network.stores.iter().map(TestStore::chunks).eq(before));
    assert!(network.get("f").await == content);
    network.end().await;
}
