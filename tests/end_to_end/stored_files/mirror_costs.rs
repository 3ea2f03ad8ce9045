//! The local files that `file put` reads, the bytes that it sends, and the limits on its rate.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::mem::MaybeUninit;
use std::time::{Duration, Instant};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use serde_json::Value;
use zephyrfs_tests::{ProcessOutput, run_to_end};

use super::StorageNetwork;

const NONE: [&str; 0] = [];

/// Creates the folder `photos` with the files `a`, `b` and `c`.
async fn create_photos(network: &StorageNetwork) {
    fs::create_dir(network.path("photos")).unwrap();
    for name in ["a", "b", "c"] {
        network.create(&format!("photos/{name}"), 1_000);
    }
    let_times_age().await;
}

/// `put` does not trust the times of a file that has just changed.
async fn let_times_age() {
    tokio::time::sleep(Duration::from_millis(150)).await;
}

/// Mirrors `photos` of one network to another one, with the cache of the first. Returns the files that were read, and the output.
async fn mirror_to(
    local: &StorageNetwork,
    cluster: &StorageNetwork,
    options: &[&str],
) -> (Vec<String>, ProcessOutput) {
    let folder = local.path("photos");
    let watcher = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
    inotify::add_watch(&watcher, &folder, WatchFlags::OPEN).unwrap();
    let rest = cluster.rest();
    let cache = local.path("cache");
    let environment = [
        ("COORDINATOR_ENDPOINT", rest.base()),
        ("XDG_CACHE_HOME", cache.to_str().unwrap()),
    ];
    let command = ["file", "put", folder.to_str().unwrap()];
    let arguments = [&command[..], options].concat();
    let output = run_to_end("coordinator", &arguments, &environment).await;
    assert_eq!(output.code, Some(0), "{output:?}");

    let mut buffer = [MaybeUninit::uninit(); 1_024];
    let mut events = inotify::Reader::new(&watcher, &mut buffer);
    let mut opened = BTreeSet::new();
    loop {
        match events.next() {
            Ok(event) => opened.extend(event.file_name().map(|name| name.to_str().unwrap().to_owned())),
            Err(Errno::AGAIN) => return (opened.into_iter().collect(), output),
            Err(error) => panic!("{error}"),
        }
    }
}

async fn read_by_mirror(network: &StorageNetwork, options: &[&str]) -> Vec<String> {
    mirror_to(network, network, options).await.0
}

/// A file is healthy as soon as it is committed.
async fn start() -> StorageNetwork {
    StorageNetwork::start_with(2, &["--set=coordinator.replication_factor=2"]).await
}

async fn stored(network: &StorageNetwork, id: &str) -> Vec<u8> {
    let copy = network.settings.path().join("copy");
    let arguments = ["file", "get", id, "--to", copy.to_str().unwrap(), "--overwrite"];
    let output = network.run(&arguments).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    fs::read(copy).unwrap()
}

#[tokio::test]
#[ignore = "scripts/test slow"]
async fn mirror_reads_only_files_that_have_changed_on_either_side() {
    let network = start().await;
    create_photos(&network).await;
    assert_eq!(read_by_mirror(&network, &[]).await, ["a", "b", "c"]);
    assert_eq!(read_by_mirror(&network, &[]).await, NONE);
    assert_eq!(read_by_mirror(&network, &["--dry-run"]).await, NONE);
    assert_eq!(read_by_mirror(&network, &["--verify"]).await, ["a", "b", "c"]);

    // Only the ctime shows this change.
    let path = network.path("photos/a");
    let modified = fs::metadata(&path).unwrap().modified().unwrap();
    let edited = network.create("photos/a", 1_000);
    File::open(&path).unwrap().set_modified(modified).unwrap();
    let_times_age().await;
    assert_eq!(read_by_mirror(&network, &[]).await, ["a"]);
    assert_eq!(stored(&network, "photos/a").await, edited);

    // Only the content shows that another writer has replaced the stored file.
    let original = fs::read(network.path("photos/b")).unwrap();
    let modified = fs::metadata(network.path("photos/b"))
        .unwrap()
        .modified()
        .unwrap();
    let other = network.path("other");
    network.create("other", 1_000);
    File::open(&other).unwrap().set_modified(modified).unwrap();
    for command in [
        &["file", "put", other.to_str().unwrap(), "--id=photos/b"][..],
        &["file", "delete", "photos/c"],
    ] {
        let output = network.run(command).await;
        assert_eq!(output.code, Some(0), "{output:?}");
    }
    assert_eq!(read_by_mirror(&network, &[]).await, ["b", "c"]);
    assert_eq!(stored(&network, "photos/b").await, original);
    assert_eq!(read_by_mirror(&network, &[]).await, NONE);
    network.end().await;
}

#[tokio::test]
#[ignore = "scripts/test slow"]
async fn cache_hides_no_file_from_another_cluster_or_key_and_may_be_broken() {
    let network = start().await;
    create_photos(&network).await;
    read_by_mirror(&network, &[]).await;
    let other = start().await;
    assert_eq!(mirror_to(&network, &other, &[]).await.0, ["a", "b", "c"]);
    other.end().await;
    assert_eq!(read_by_mirror(&network, &[]).await, NONE);

    let cache = network.path("cache");
    for entry in fs::read_dir(cache.join("zephyrfs")).unwrap() {
        fs::write(entry.unwrap().path(), [7; 50]).unwrap();
    }
    assert_eq!(read_by_mirror(&network, &[]).await, ["a", "b", "c"]);

    for name in ["first.key", "second.key"] {
        let key = network.path(name);
        fs::write(&key, zephyrfs_client::EncryptionKey::generate().unwrap()).unwrap();
        let options = ["--encryption-key", key.to_str().unwrap(), "--allow-other-key"];
        assert_eq!(read_by_mirror(&network, &options).await, ["a", "b", "c"]);
        assert_eq!(read_by_mirror(&network, &options).await, NONE);
    }

    fs::remove_dir_all(&cache).unwrap();
    fs::write(&cache, "no folder").unwrap();
    let (read, output) = mirror_to(&network, &network, &["--allow-unencrypted"]).await;
    assert_eq!(read, ["a", "b", "c"]);
    assert!(output.stderr.contains("XDG_CACHE_HOME"), "{output:?}");
    network.end().await;
}

#[tokio::test]
async fn equal_chunks_of_one_put_are_sent_once() {
    let network = StorageNetwork::start(3).await;
    fs::create_dir(network.path("days")).unwrap();
    let mut content = network.create("days/0", 300_000);
    for day in 1..7 {
        content.push(day);
        fs::write(network.path(&format!("days/{day}")), &content).unwrap();
    }
    let result: Value = network
        .put("days", &["--chunk-size=100kB", "--durability=3"])
        .await;
    // Each of the later files has a last chunk of its own.
    assert_eq!(result["sent"], 3 * (300_000 + 21));
    assert_eq!(stored(&network, "days/6").await, content);
    network.end().await;
}

#[tokio::test]
#[ignore = "scripts/test slow"]
async fn put_and_get_keep_their_limit_with_large_and_small_files() {
    let network = start().await;
    fs::create_dir(network.path("mixed")).unwrap();
    let large = network.create("mixed/large", 1_000_000);
    for number in 0..20 {
        network.create(&format!("mixed/{number}"), 50_000);
    }
    let copy = network.path("copy");
    for command in [
        [
            "file",
            "put",
            network.path("mixed").to_str().unwrap(),
            "--id",
            "mixed",
        ],
        ["file", "get", "mixed", "--to", copy.to_str().unwrap()],
    ] {
        let began = Instant::now();
        let output = network
            .run(&[&command[..], &["--limit-rate=8Mbit/s"]].concat())
            .await;
        assert_eq!(output.code, Some(0), "{output:?}");
        assert!(began.elapsed() > Duration::from_millis(1_850), "{command:?}");
    }
    assert_eq!(fs::read(copy.join("large")).unwrap(), large);
    network.end().await;
}
