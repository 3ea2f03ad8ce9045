//! `file get` returns the right bytes or fails, and harms no other local file.

use std::fs::{self, Permissions};
use std::io::Read as _;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _, symlink};
use std::process::{Command, Stdio};

use serde_json::json;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tests::{ProcessOutput, binary, until};

use super::{StorageNetwork, chunk_ids};

impl StorageNetwork {
    pub(super) async fn get_to(&self, id: &str, to: &str, options: &[&str], code: i32) -> ProcessOutput {
        let to = self.path(to).display().to_string();
        let read = self
            .run(&[&["file", "get", id, "--to", &to], options].concat())
            .await;
        assert_eq!(read.code, Some(code), "{read:?}");
        read
    }

    /// Reads the folder `d` into `copy`, after some words for the shell. Returns the error output.
    fn get_restricted(&self, restriction: &str, code: i32) -> String {
        let output = Command::new("sh")
            .args(["-c", &format!(r#"{restriction} "$0" file get d --to copy"#)])
            .arg(binary("coordinator"))
            .env("COORDINATOR_ENDPOINT", self.rest().base())
            .current_dir(self.path(""))
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    pub(super) fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn folder_replaces_local_files_only_on_request_and_follows_no_link() {
    let network = StorageNetwork::start(2).await;
    fs::create_dir_all(network.path("d/sub")).unwrap();
    let files = [("video", 9 << 20), ("video.part", 6), ("sub/x", 1)]
        .map(|(name, size)| (name, network.create(&format!("d/{name}"), size)));
    network.put("d", &[]).await;
    for _ in 0..2 {
        network.get_to("d", "copy", &[], 0).await;
        assert!(
            files
                .iter()
                .all(|(name, content)| network.read(&format!("copy/{name}")) == *content)
        );
        assert_eq!(network.path("copy").read_dir().unwrap().count(), 3);
    }
    let mine = network.create("copy/video.part", 6);
    assert!(
        network
            .get_to("d", "copy", &[], 1)
            .await
            .stderr
            .contains("--overwrite")
    );
    assert_eq!(network.read("copy/video.part"), mine);
    network.get_to("d", "copy", &["--overwrite"], 0).await;
    assert_eq!(network.read("copy/video.part"), files[1].1);

    fs::create_dir(network.path("links")).unwrap();
    let mine = network.create("x", 5);
    symlink("..", network.path("links/sub")).unwrap();
    symlink("../x", network.path("links/video.part")).unwrap();
    for (options, code) in [(&[][..], 1), (&["--overwrite"], 0)] {
        network.get_to("d", "links", options, code).await;
        assert_eq!(network.read("x"), mine);
    }
    assert_eq!(network.read("links/sub/x"), files[2].1);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_name_neither_replaces_a_file_nor_controls_the_terminal() {
    let network = StorageNetwork::start(1).await;
    let name = ".profile\x1b[31m";
    let mine = network.create(name, 4);
    let file = json!({"file_id": "report", "file_name": name, "file_size": 0, "file_hash": "", "chunks": []});
    assert_eq!(
        network.rest().post("/api/v1/files/register", &file).await.status,
        201
    );
    assert!(!network.get_to("report", "", &[], 1).await.stderr.contains('\x1b'));
    assert_eq!(network.read(name), mine);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_target_keeps_its_mode_and_type() {
    let network = StorageNetwork::start(2).await;
    let text: String = (0..500_000).map(|line| format!("{line}\n")).collect();
    fs::write(network.path("f"), &text).unwrap();
    network.put("f", &["--chunk-size", "1MiB"]).await;
    symlink("target", network.path("link")).unwrap();
    for (to, mode) in [("target", 0o600), ("link", 0o750), ("target", 0o400)] {
        network.create("target", 10);
        fs::set_permissions(network.path("target"), Permissions::from_mode(mode)).unwrap();
        network.get_to("f", to, &[], 0).await;
        assert_eq!(
            network.path("target").metadata().unwrap().permissions().mode() & 0o777,
            mode
        );
        assert!(network.read("target") == text.as_bytes());
    }
    assert!(network.get_to("f", "/dev/fd/1", &[], 0).await.stdout == text);
    let pipe = network.path("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let reader = std::thread::spawn(|| fs::read_to_string(pipe).unwrap());
    network.get_to("f", "pipe", &[], 0).await;
    assert!(network.path("pipe").metadata().unwrap().file_type().is_fifo());
    assert!(reader.join().unwrap() == text);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn other_content_under_a_hash_is_refused() {
    let sha256 = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
    for id in [&blake3::hash(b"hello").to_string(), sha256] {
        let network = StorageNetwork::start(2).await;
        for (content, code, printed) in [("hello", 0, "hello"), ("other", 2, ""), ("", 2, "")] {
            fs::write(network.path(id), content).unwrap();
            network.put(id, &[]).await;
            network.get_to(id, "copy", &[], code).await;
            assert_eq!(network.read("copy"), b"hello");
            assert_eq!(network.get_to(id, "/dev/fd/1", &[], code).await.stdout, printed);
        }
        network.get_to(id, "copy", &["--opaque-id"], 0).await;
        network.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_is_no_substitute_for_the_file_with_a_hash() {
    let network = StorageNetwork::start(2).await;
    let id = blake3::hash(b"hello").to_string();
    fs::create_dir(network.path(&id)).unwrap();
    fs::write(network.path(&id).join("report"), "other").unwrap();
    network.put(&id, &[]).await;
    network.get_to(&id, "copy", &[], 3).await;
    assert!(!network.path("copy").exists());
    network.get_to(&format!("{id}/"), "copy", &[], 0).await;
    assert_eq!(network.read("copy/report"), b"other");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_are_read_whatever_the_coordinator_says_about_their_node() {
    let network = StorageNetwork::start(1).await;
    let content = network.create("f", 100);
    network.put("f", &["--durability", "1"]).await;
    let node = network.stores[0].id();
    for command in [
        &["node", "maintenance", node, "--for", "1h"][..],
        &["node", "activate", node],
        &["node", "drain", node, "--force"],
    ] {
        let changed = network.run(command).await;
        assert_eq!(changed.code, Some(0), "{changed:?}");
        network.get_to("f", command[1], &[], 0).await;
        assert_eq!(network.read(command[1]), content);
    }
    let removal = wire::ReportChunksRequest {
        node_id: node.to_owned(),
        removed: vec![blake3::hash(&content).to_string()],
        ..wire::ReportChunksRequest::default()
    };
    let forgotten = network.coordinator.grpc().await.report_chunks(removal).await;
    assert!(forgotten.unwrap().into_inner().success);
    assert_eq!(network.get("f").await, content);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn failed_download_continues_with_the_missing_chunks() {
    let network = StorageNetwork::start(1).await;
    // The last chunk starts only after another one is complete.
    let content = network.create("f", 17 << 20);
    network
        .put("f", &["--durability", "1", "--chunk-size", "1MiB"])
        .await;
    let last = &network.stores[0].chunks()[&chunk_ids(&content, 1 << 20)[16]];
    fs::remove_file(last).unwrap();
    network.get_to("f", "to/f", &[], 2).await;
    assert!(!network.path("to/f").exists());
    let partial = fs::read(
        network
            .path("to")
            .read_dir()
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
            .path(),
    )
    .unwrap();
    let mut received = network.stores[0].chunks();
    let ids = chunk_ids(&partial, 1 << 20);
    received.retain(|id, _| ids.contains(id));
    assert!(!received.is_empty());
    received.values().for_each(|path| fs::remove_file(path).unwrap());
    fs::write(last, &content[16 << 20..]).unwrap();
    network.get_to("f", "to/f", &[], 0).await;
    assert!(network.read("to/f") == content);
    assert_eq!(network.path("to").read_dir().unwrap().count(), 1);
    network.end().await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn existing_target_keeps_its_owner_and_acl() {
    use std::os::unix::fs::{MetadataExt as _, chown};

    use rustix::fs::{XattrFlags, getxattr, setxattr};

    const NAME: &str = "system.posix_acl_access";
    let network = StorageNetwork::start(2).await;
    let content = network.create("f", 10);
    network.put("f", &[]).await;
    network.create("target", 10);
    let target = network.path("target");
    chown(&target, Some(7), Some(8)).unwrap();
    // The version, then tag, permissions and id of the owner, user 9, the group, the mask and others.
    let any = u32::MAX;
    let acl = [2, 0x6_0001, any, 0x6_0002, 9, 0x4, any, 0x6_0010, any, 0x20, any]
        .map(u32::to_le_bytes)
        .concat();
    setxattr(&target, NAME, &acl, XattrFlags::empty()).unwrap();
    network.get_to("f", "target", &[], 0).await;
    let (mut kept, found) = (vec![0; acl.len()], target.metadata().unwrap());
    getxattr(&target, NAME, &mut kept[..]).unwrap();
    assert_eq!(
        (network.read("target"), kept, found.uid(), found.gid()),
        (content, acl, 7, 8)
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn folder_is_read_with_few_descriptors() {
    let network = StorageNetwork::start(2).await;
    fs::create_dir(network.path("d")).unwrap();
    let files: Vec<_> = (20_000..20_200)
        .map(|size| network.create(&format!("d/{size}"), size))
        .collect();
    network.put("d", &[]).await;
    network.get_restricted("ulimit -n 64 &&", 0);
    for content in files {
        assert_eq!(network.read(&format!("copy/{}", content.len())), content);
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn unreadable_folder_is_filled_and_unreadable_file_is_reported() {
    const UNPRIVILEGED: &str = "setpriv --bounding-set=-all --inh-caps=-all";
    let network = StorageNetwork::start(2).await;
    for (folder, mode) in [("d", 0o700), ("copy", 0o333)] {
        fs::create_dir(network.path(folder)).unwrap();
        fs::set_permissions(network.path(folder), Permissions::from_mode(mode)).unwrap();
    }
    let content = network.create("d/f", 10);
    network.put("d", &[]).await;
    network.get_restricted(UNPRIVILEGED, 0);
    assert_eq!(network.read("copy/f"), content);
    fs::set_permissions(network.path("copy/f"), Permissions::from_mode(0o200)).unwrap();
    let errors = network.get_restricted(UNPRIVILEGED, 1);
    assert!(errors.contains("Permission denied"), "{errors}");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn file_that_is_deleted_during_a_slow_read_is_reported_as_deleted() {
    let network = StorageNetwork::start(3).await;
    // More chunks than the client reads ahead.
    network.create("f", 40 << 16);
    network.put("f", &["--chunk-size", "64KiB"]).await;
    let mut get = Command::new(binary("coordinator"))
        .args(["file", "get", "f", "--to", "-"])
        .env("COORDINATOR_ENDPOINT", network.rest().base())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    get.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    assert_eq!(network.run(&["file", "delete", "f"]).await.code, Some(0));
    until("no node has chunks", async || {
        let is_empty = network.stores.iter().all(|store| store.chunks().is_empty());
        is_empty.then_some(())
    })
    .await;
    let ended = get.wait_with_output().unwrap();
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(
        error.contains("f was replaced or deleted while it was read"),
        "{error}"
    );
    assert_eq!(ended.status.code(), Some(3));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn repeated_get_updates_only_what_it_wrote_and_nobody_changed() {
    let network = StorageNetwork::start(2).await;
    fs::create_dir(network.path("d")).unwrap();
    let store = async |target: &str| {
        for (name, size) in [("large", 200_000), ("small", 10), ("edited", 10)] {
            network.create(&format!("d/{name}"), size);
        }
        symlink(target, network.path("link")).unwrap();
        fs::rename(network.path("link"), network.path("d/link")).unwrap();
        network.put("d", &["--chunk-size", "64KiB"]).await;
    };
    store("large").await;
    network.get_to("d", "copy", &[], 0).await;
    let mine = network.create("copy/edited", 10);
    store("small").await;
    network.get_to("d", "copy", &[], 1).await;
    assert_eq!(network.read("copy/edited"), mine);
    for name in ["large", "small", "link"] {
        assert!(
            network.read(&format!("copy/{name}")) == network.read(&format!("d/{name}")),
            "{name}"
        );
    }

    // A file of another folder is no newer version.
    fs::create_dir(network.path("other")).unwrap();
    network.create("other/small", 10);
    network.put("other", &[]).await;
    network.get_to("other", "copy", &[], 1).await;
    assert_eq!(network.read("copy/small"), network.read("d/small"));
    network.end().await;
}
