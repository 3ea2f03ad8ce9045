//! Disks as real directories.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;
use zephyrfs_proto::capability::DiskFault;

use super::{check, content, id_of, scan, store};
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::{DiskError, FileSystem, Finding, LocalFileSystem, Mounts};
use crate::disks::Disks;

fn open(paths: &[PathBuf], id: Option<&str>) -> Result<Arc<Disks>, DiskError> {
    let files: Arc<dyn FileSystem> = Arc::new(LocalFileSystem::default());
    let disks = Disks::open(
        &files,
        paths,
        id,
        None,
        super::TIMEOUT,
        zephyrfs_runtime::Random::default(),
    )?;
    disks.recall(&Mounts::default())?;
    Ok(disks)
}

fn file_of(root: &TempDir, id: ChunkId) -> PathBuf {
    root.path().join(format!("chunks/{:02x}/{id}", id.prefix()))
}

#[test]
fn chunks_survive_a_restart_and_are_counted() {
    let roots = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let paths = [roots[0].path().to_owned(), roots[1].path().to_owned()];
    let disks = open(&paths, None).unwrap();
    let node_id = disks.node_id().unwrap().to_owned();
    assert_eq!(disks.usage(), None, "unknown before the first scan");
    scan(&disks);
    let large = vec![7; 3 << 20];
    let ids = [store(&disks, b""), store(&disks, b"hello"), store(&disks, &large)];
    store(&disks, b"hello");
    let before = disks.usage().unwrap();
    let in_use = open(&paths, None).unwrap_err();
    assert!(matches!(in_use, DiskError::InUse { .. }), "{in_use}");
    drop(disks);

    fs::write(roots[0].path().join("incoming/left"), "x").unwrap();
    let disks = open(&paths, None).unwrap();
    assert_eq!(disks.node_id().unwrap(), node_id);
    assert_eq!(scan(&disks) as u64, disks.usage().unwrap().chunks);
    assert_eq!((before.chunks, before.used), (3, large.len() as u64 + 5));
    assert_eq!(content(&disks, ids[0]).unwrap(), b"");
    assert_eq!(content(&disks, ids[2]).unwrap(), large);
    assert!(disks.delete(ids[1]).unwrap() && !disks.delete(ids[1]).unwrap());
    assert_eq!(content(&disks, ids[1]), None);
    assert_eq!(fs::read_dir(roots[0].path().join("incoming")).unwrap().count(), 0);
}

/// Never change this test: disks of released programs look like this.
#[test]
fn disk_of_format_1_opens() {
    let root = TempDir::new().unwrap();
    let hash = "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f";
    fs::create_dir_all(root.path().join("chunks/ea")).unwrap();
    fs::write(root.path().join("chunks/ea").join(hash), "hello").unwrap();
    let identity = r#"{"format": 1, "node_id": "n", "disk_id": "d", "cluster_id": "c"}"#;
    fs::write(root.path().join("store.json"), identity).unwrap();
    let paths = [root.path().to_owned()];
    let disks = open(&paths, None).unwrap();
    let (node_id, cluster_id) = (disks.node_id().unwrap(), disks.cluster_id().unwrap());
    assert_eq!((node_id, &*cluster_id, scan(&disks)), ("n", "c", 1));
    assert_eq!(content(&disks, hash.parse().unwrap()).unwrap(), b"hello");
    drop(disks);
    fs::write(root.path().join("store.json"), identity.replace('1', "2")).unwrap();
    let newer = open(&paths, None).unwrap_err();
    assert!(newer.to_string().contains("start a newer one"), "{newer}");
}

/// Never change this test either. The checksum was computed from the manual, without this project's code.
#[test]
fn disk_of_format_16_opens() {
    let root = TempDir::new().unwrap();
    let name = "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f.2-0";
    let checksum =
        blake3::Hash::from_hex("18cc6ed03b08ba56c9375becaa954c73a7152688f82400e566b0dabb7317f713").unwrap();
    let file = [&b"hello"[..], &[0; 59], &5_u64.to_le_bytes(), checksum.as_bytes()].concat();
    fs::create_dir_all(root.path().join("chunks/ea")).unwrap();
    fs::write(root.path().join("chunks/ea").join(name), file).unwrap();
    let identity = r#"{"format": 16, "node_id": "n", "disk_id": "d", "cluster_id": "c"}"#;
    fs::write(root.path().join("store.json"), identity).unwrap();
    let disks = open(&[root.path().to_owned()], None).unwrap();
    assert_eq!(scan(&disks), 1);
    let findings = disks.verify(name.parse::<CopyName>().unwrap()).unwrap();
    assert_eq!(findings, [Finding::Good { size: 5 }]);
}

#[test]
fn damaged_or_wrong_content_is_never_returned_completely() {
    let root = TempDir::new().unwrap();
    let disks = open(&[root.path().to_owned()], Some("n")).unwrap();
    let mut wrong = disks.begin(id_of(b"hello"), None).unwrap();
    wrong.write(b"other").unwrap();
    let refused = wrong.finish(id_of(b"hello")).unwrap_err();
    assert!(matches!(refused, DiskError::WrongContent { .. }));

    let large = vec![7; 1 << 20];
    let id = store(&disks, &large);
    let mut flipped = large.clone();
    flipped[1000] ^= 1;
    for damaged in [&flipped[..], &large[1..], b""] {
        fs::write(file_of(&root, id), damaged).unwrap();
        let mut reader = disks.read(id).unwrap().unwrap();
        let (mut received, mut part) = (0, zephyrfs_runtime::direct::Block::new(crate::disk::PART));
        let error = loop {
            match reader.read(&mut part) {
                Ok(()) => received += part.len(),
                Err(error) => break error,
            }
        };
        assert_eq!(error.kind(), std::io::ErrorKind::InvalidData);
        assert!(received < damaged.len().max(1));
    }
    assert_eq!(disks.verify(id).unwrap(), [Finding::Damaged]);
    assert_eq!(content(&disks, id), None);
}

#[test]
fn lost_disk_is_noticed_and_used_again_when_it_returns() {
    let roots = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let paths = [roots[0].path().to_owned(), roots[1].path().to_owned()];
    let disks = open(&paths, None).unwrap();
    assert!(disks.take_news());
    let (here, away) = (paths[0].join("store.json"), paths[0].join("away"));
    fs::rename(&here, &away).unwrap();
    assert_eq!(check(&disks), [false, true]);
    assert!(disks.take_news() && !disks.take_news());
    scan(&disks);
    for number in 0..20 {
        let id = store(&disks, format!("{number}").as_bytes());
        assert!(file_of(&roots[1], id).exists(), "written to the other disk");
    }
    fs::rename(&away, &here).unwrap();
    assert_eq!(check(&disks), [true, true]);
    assert!(disks.take_news());
    drop(disks);

    let other = open(&paths, Some("other")).unwrap_err();
    assert!(matches!(other, DiskError::ForeignDisk { .. }), "{other}");
    fs::write(&here, "{").unwrap();
    assert_eq!(check(&open(&paths, None).unwrap()), [false, true]);
    let damaged = open(&paths[..1], None).unwrap_err();
    assert!(damaged.to_string().contains("store.json is damaged"), "{damaged}");
}

#[test]
fn deleted_directories_are_reported_and_restored() {
    let root = TempDir::new().unwrap();
    let disks = open(&[root.path().join("new/disk")], None).unwrap();
    store(&disks, b"hello");
    assert!(check(&disks)[0] && disks.take_news());
    for name in ["chunks", "incoming"] {
        fs::remove_dir_all(root.path().join("new/disk").join(name)).unwrap();
    }
    assert_eq!(
        (check(&disks)[0], scan(&disks), disks.take_news()),
        (true, 0, true)
    );
    store(&disks, b"hello");
}

#[test]
fn directory_in_place_of_a_chunk_is_moved_aside() {
    let root = TempDir::new().unwrap();
    let disks = open(&[root.path().to_owned()], None).unwrap();
    let id = store(&disks, b"hello");
    fs::remove_file(file_of(&root, id)).unwrap();
    fs::create_dir_all(file_of(&root, id).join("kept")).unwrap();
    store(&disks, b"hello");
    assert_eq!(content(&disks, id).unwrap(), b"hello");
    assert!(root.path().join(format!("damaged/{id}.directory/kept")).exists());
}

#[test]
fn foreign_and_misplaced_files_are_no_chunks() {
    let root = TempDir::new().unwrap();
    let disks = open(&[root.path().to_owned()], None).unwrap();
    let id = id_of(b"hello");
    fs::create_dir(file_of(&root, id)).unwrap();
    fs::write(root.path().join(format!("chunks/00/{id}")), "hello").unwrap();
    fs::write(root.path().join("chunks/00/.DS_Store"), "x").unwrap();
    assert_eq!((scan(&disks), content(&disks, id)), (0, None));
}

#[test]
fn second_copy_is_deleted_unless_the_first_is_a_link_to_it() {
    for is_link in [false, true] {
        let roots = [TempDir::new().unwrap(), TempDir::new().unwrap()];
        let disks = open(&roots.each_ref().map(|root| root.path().to_owned()), None).unwrap();
        let id = id_of(b"hello");
        let [first, second] = roots.each_ref().map(|root| file_of(root, id));
        fs::write(&second, "hello").unwrap();
        if is_link {
            std::os::unix::fs::symlink(&second, first).unwrap();
        } else {
            fs::write(first, "hello").unwrap();
        }
        disks.verify(id).unwrap();
        assert_eq!(second.exists(), is_link);
        assert_eq!(content(&disks, id).unwrap(), b"hello");
    }
}

#[test]
fn disk_is_unusable_while_a_directory_refuses_chunks() {
    let root = TempDir::new().unwrap();
    let disks = open(&[root.path().to_owned()], None).unwrap();
    let directory = root.path().join("chunks/ea");
    fs::remove_dir(&directory).unwrap();
    fs::write(&directory, "").unwrap();
    super::try_store(&disks, b"hello").unwrap_err();
    assert_eq!([check(&disks), check(&disks)], [[false]; 2]);
    fs::remove_file(&directory).unwrap();
    assert_eq!(check(&disks), [true]);
    store(&disks, b"hello");
}

#[test]
fn link_to_the_chunks_of_another_node_is_refused() {
    let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [one, other] = roots.each_ref().map(|root| [root.path().to_owned()]);
    for root in [&one, &other] {
        store(&open(root, None).unwrap(), b"hello");
    }
    fs::remove_dir_all(other[0].join("chunks")).unwrap();
    std::os::unix::fs::symlink(one[0].join("chunks"), other[0].join("chunks")).unwrap();
    let _running = open(&one, None).unwrap();
    let error = open(&other, None).unwrap_err();
    assert!(matches!(error, DiskError::InUse { .. }), "{error}");
}

#[test]
fn links_to_the_files_of_another_node_are_no_copies() {
    for is_directory in [false, true] {
        let roots = [(); 2].map(|()| TempDir::new().unwrap());
        let [owner, other] = roots
            .each_ref()
            .map(|root| open(&[root.path().to_owned()], None).unwrap());
        let id = store(&owner, b"hello");
        let [mut original, mut link] = roots.each_ref().map(|root| file_of(root, id));
        if is_directory {
            assert!(original.pop() && link.pop());
            fs::remove_dir(&link).unwrap();
        }
        std::os::unix::fs::symlink(&original, &link).unwrap();

        assert!(matches!(other.read(id), Err(DiskError::Link { .. })));
        assert_eq!(scan(&other), 0);
        assert_eq!(other.verify(id).unwrap(), [Finding::Absent]);
        assert_eq!(other.fault(), Some(DiskFault::Missing));
        assert_eq!(super::try_store(&other, b"hello").is_err(), is_directory);
        assert_eq!(other.delete(id).is_err(), is_directory);
        assert_eq!(content(&owner, id).unwrap(), b"hello");

        if is_directory {
            assert_eq!(check(&other), [false]);
            fs::remove_file(&link).unwrap();
            fs::create_dir(&link).unwrap();
        }
        fs::write(file_of(&roots[1], id), "hello").unwrap();
        assert_eq!(
            (check(&other), scan(&other), other.fault()),
            (vec![true], 1, None)
        );
    }
}

#[test]
fn concurrent_chunks_fill_the_maximum_size_exactly() {
    let root = TempDir::new().unwrap();
    let files: Arc<dyn FileSystem> = Arc::new(LocalFileSystem::default());
    let disks = Disks::open(
        &files,
        &[root.path().to_owned()],
        None,
        Some(1_600),
        super::TIMEOUT,
        zephyrfs_runtime::Random::default(),
    )
    .unwrap();
    disks.recall(&Mounts::default()).unwrap();
    check(&disks);
    std::thread::scope(|scope| {
        for byte in 0..16 {
            let disks = &disks;
            scope.spawn(move || {
                for _ in 0..20 {
                    assert!(disks.delete(store(disks, &[byte; 100])).unwrap());
                }
            });
        }
    });
    store(&disks, &[0; 1_600]);
    assert!(matches!(super::try_store(&disks, b"x"), Err(DiskError::Limit)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs statx")]
fn mount_point_is_treated_like_a_link() {
    let root = TempDir::new().unwrap();
    assert!(LocalFileSystem::default().is_link("/proc".as_ref()));
    assert!(!LocalFileSystem::default().is_link(root.path()));
}
