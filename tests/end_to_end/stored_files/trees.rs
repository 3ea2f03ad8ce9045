//! Folders come back as they were.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use zephyrfs_testkit::story::Dice;

use super::StorageNetwork;

/// Parts of names, including those that ids must escape.
const SYLLABLES: [&[u8]; 14] = [
    b"a",
    b"b",
    b" ",
    b".",
    b"-",
    b"%2F",
    b"\\",
    b"\n",
    b"\x01",
    b"\xff",
    b"?#",
    "é".as_bytes(),
    "e\u{301}".as_bytes(),
    "‛0A".as_bytes(),
];

/// Type and mode, time of modification, and the hash of the content or of the target.
type Entry = (u32, (i64, i64), blake3::Hash);

/// Returns all entries by their relative paths.
fn describe(root: &Path) -> BTreeMap<PathBuf, Entry> {
    let (mut entries, mut left) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(path) = left.pop() {
        let found = path.symlink_metadata().unwrap();
        let content = if found.is_dir() {
            left.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            Vec::new()
        } else if found.is_symlink() {
            path.read_link().unwrap().as_os_str().as_bytes().to_vec()
        } else {
            fs::read(&path).unwrap()
        };
        let entry = (
            found.mode(),
            (found.mtime(), found.mtime_nsec()),
            blake3::hash(&content),
        );
        entries.insert(path.strip_prefix(root).unwrap().to_owned(), entry);
    }
    entries
}

fn remove(path: &Path) {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path).unwrap(),
        Ok(_) => fs::remove_file(path).unwrap(),
        Err(_) => {}
    }
}

/// Creates, replaces, renames or changes an entry.
fn change(root: &Path, dice: &mut Dice) {
    let paths: Vec<_> = describe(root).into_keys().map(|path| root.join(path)).collect();
    let folder = paths
        .iter()
        .filter(|path| path.symlink_metadata().unwrap().is_dir())
        .choose(dice)
        .unwrap();
    let mut name: Vec<u8> = (0..dice.random_range(1..4))
        .flat_map(|_| SYLLABLES.choose(dice).unwrap().to_vec())
        .collect();
    if name.iter().all(|byte| *byte == b'.') || dice.random_ratio(1, 40) {
        name.resize(255, b'x');
    }
    let existing = paths[1..].choose(dice);
    let path = existing
        .filter(|_| dice.random_ratio(1, 4))
        .cloned()
        .unwrap_or_else(|| folder.join(OsStr::from_bytes(&name)));
    match (dice.random_range(0..10), existing) {
        (0, Some(old)) if !path.starts_with(old) && !old.starts_with(&path) => {
            remove(&path);
            fs::rename(old, &path).unwrap();
        }
        (1, Some(old)) if !old.is_symlink() => {
            let file = File::open(old).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_nanos(dice.random_range(0..1 << 61)))
                .unwrap();
            file.set_permissions(Permissions::from_mode(
                dice.random_range(0..0o100) | if old.is_dir() { 0o700 } else { 0o400 },
            ))
            .unwrap();
        }
        (kind, _) => {
            remove(&path);
            let mut content = vec![0; *[0, 1, 5_000, 40_000].choose(dice).unwrap()];
            dice.fill(&mut content[..]);
            match kind {
                2..5 => fs::create_dir(&path).unwrap(),
                5 => symlink(
                    OsStr::from_bytes([&name[..], b"..", b"/etc/passwd"].choose(dice).unwrap()),
                    &path,
                )
                .unwrap(),
                6 => File::create(&path)
                    .unwrap()
                    .write_all_at(&content, 100_000)
                    .unwrap(),
                _ => fs::write(&path, content).unwrap(),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn random_trees_come_back_identical_after_each_mirroring_put() {
    let network = StorageNetwork::start(2).await;
    for seed in 0..4 {
        let (name, dice) = (&format!("tree{seed}"), &mut Dice::seed_from_u64(seed));
        let root = &network.path(name);
        fs::create_dir(root).unwrap();
        fs::write(root.join("constant"), name).unwrap();
        for round in 0..3 {
            (0..30).for_each(|_| change(root, dice));
            let options = ["--delete", "--max-delete=10000", "--chunk-size", "16KiB"];
            network.put(name, &options).await;
            let again = network.put(name, &options).await;
            assert_eq!(
                (&again["sent"], &again["unchanged"]),
                (&0.into(), &again["files"]),
                "seed {seed}: {again}"
            );
            let copy = &format!("{name}.{round}");
            for _ in 0..2 {
                network.get_to(name, copy, &[], 0).await;
                assert_eq!(
                    describe(&network.path(copy)),
                    describe(root),
                    "seed {seed}, round {round}"
                );
            }
        }
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn holes_stay_holes_and_no_file_becomes_setuid() {
    let network = StorageNetwork::start(2).await;
    fs::create_dir(network.path("d")).unwrap();
    let file = File::create(network.path("d/disk")).unwrap();
    file.write_all_at(b"x", 9 << 20).unwrap();
    file.set_len(20 << 20).unwrap();
    file.set_permissions(Permissions::from_mode(0o6755)).unwrap();
    network.put("d", &[]).await;
    network.get_to("d", "copy", &[], 0).await;
    let found = network.path("copy/disk").metadata().unwrap();
    assert_eq!((found.mode() & 0o7777, found.len()), (0o755, 20 << 20));
    assert!(found.blocks() * 512 < 1 << 20, "{} blocks", found.blocks());
    assert!(network.read("copy/disk") == network.read("d/disk"));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_link_leads_no_file_out_of_the_target() {
    let network = StorageNetwork::start(2).await;
    for folder in ["d", "outside"] {
        fs::create_dir(network.path(folder)).unwrap();
    }
    symlink(network.path("outside"), network.path("d/way")).unwrap();
    network.put("d", &[]).await;
    let file = serde_json::json!({"file_id": "d/way/planted", "file_name": "planted", "file_size": 0, "file_hash": "", "chunks": []});
    assert_eq!(
        network.rest().post("/api/v1/files/register", &file).await.status,
        201
    );
    let to = network.path("copy").display().to_string();
    for _ in 0..2 {
        let read = network
            .run(&["file", "get", "d", "--to", &to, "--overwrite"])
            .await;
        assert_ne!(read.code, Some(0), "{read:?}");
        assert_eq!(network.path("outside").read_dir().unwrap().count(), 0);
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn small_files_share_their_lookups() {
    let network = StorageNetwork::start_with(2, &["--log-level=debug"]).await;
    std::fs::create_dir(network.path("many")).unwrap();
    let contents: Vec<_> = (0..20)
        .map(|size| network.create(&format!("many/{size}"), size))
        .collect();
    // The first file has no chunk, and the last three have two.
    network.put("many", &["--chunk-size", "16"]).await;
    let copy = network.path("copy");
    let read = network
        .run(&["file", "get", "many", "--to", copy.to_str().unwrap()])
        .await;
    assert_eq!(read.code, Some(0), "{read:?}");
    for (size, content) in contents.iter().enumerate() {
        assert_eq!(&std::fs::read(copy.join(size.to_string())).unwrap(), content);
    }
    let mut coordinator = network.coordinator;
    assert_eq!(coordinator.stop().await, Some(0));
    let requests = coordinator.events("Request answered");
    let count = |start| {
        requests
            .iter()
            .filter(|request| request["path"].as_str().unwrap().starts_with(start))
            .count()
    };
    assert_eq!(
        ["/api/v1/chunk-locations", "/api/v1/files/many%2F"].map(count),
        [1, 4]
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn concurrent_commands_read_a_folder_into_the_same_place() {
    let network = StorageNetwork::start(2).await;
    for number in 0..100 {
        fs::create_dir_all(network.path(&format!("d/{}", number % 10))).unwrap();
        network.create(&format!("d/{}/{number}", number % 10), 100);
    }
    symlink("0/0", network.path("d/link")).unwrap();
    network.put("d", &[]).await;
    let get = || network.get_to("d", "copy", &[], 0);
    tokio::join!(get(), get(), get());
    assert_eq!(describe(&network.path("copy")), describe(&network.path("d")));
    network.end().await;
}
