//! File systems without the usual features, and those that show more space than they have.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use zephyrfs_tests::{SmallDisk, TestStore, until};

use super::StorageNetwork;

/// A mounted file system, and its loop device.
struct Mounted {
    point: String,
    device: Option<String>,
}

impl Mounted {
    /// Formats an image beside `point`, and mounts it there.
    fn image(point: &Path, mebibytes: u64, format: &str, mount: &str) -> Self {
        let image = point.with_extension("image");
        File::create(&image).unwrap().set_len(mebibytes << 20).unwrap();
        let device = run("losetup", &["--find", "--show", image.to_str().unwrap()]);
        let mounted = Self::at(point, Some(device.clone()));
        run(format, &[&device]);
        run(mount, &[&device, &mounted.point]);
        mounted
    }

    fn at(point: &Path, device: Option<String>) -> Self {
        fs::create_dir(point).unwrap();
        Self {
            point: point.display().to_string(),
            device,
        }
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // These fail only if the test has failed before.
        let _unmounted = Command::new("umount").args(["--lazy", &self.point]).status();
        if let Some(device) = &self.device {
            let _detached = Command::new("losetup").args(["--detach", device]).status();
        }
    }
}

fn run(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{program}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl StorageNetwork {
    /// Waits until the first node reports an amount of free space, in MiB, that satisfies a condition.
    async fn until_available(&self, is_expected: impl Fn(u64) -> bool) {
        let path = format!("/api/v1/nodes/{}", self.stores[0].id());
        until("the node reports the expected space", async || {
            let node = self.rest().get(&path).await.body;
            let available = node["stats"]["storage_available"].as_u64()?;
            is_expected(available >> 20).then_some(())
        })
        .await;
    }

    /// Writes local files, each with its name and a suffix as its content.
    fn write_named(&self, folder: &str, names: &[&str], suffix: &str) {
        for name in names {
            let path = self.path(folder).join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{name}{suffix}")).unwrap();
        }
    }

    fn assert_named(&self, folder: &str, names: &[&str], suffix: &str) {
        for name in names {
            let content = fs::read_to_string(self.path(folder).join(name)).unwrap();
            assert_eq!(content, format!("{name}{suffix}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_that_differ_only_in_case_are_all_written_where_that_is_possible() {
    let network = StorageNetwork::start(1).await;
    let names = ["README", "readme", "Docs/a", "docs/a", "docs/A"];
    for suffix in ["", " again"] {
        network.write_named("d", &names, suffix);
        network.put("d", &["--durability", "1"]).await;
        network.get_to("d", "copy", &["--overwrite"], 0).await;
        network.assert_named("copy", &names, suffix);
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn folder_is_written_to_exfat_and_each_entry_that_does_not_fit_is_named() {
    let network = StorageNetwork::start(1).await;
    let disk = Mounted::image(&network.path("usb"), 16, "mkfs.exfat", "mount.exfat-fuse");
    let names = ["README", "Docs/a", "other"];
    fs::create_dir(network.path("d")).unwrap();
    let large = network.create("d/large", 100_000);
    for suffix in ["", "", " changed"] {
        network.write_named("d", &names, suffix);
        network.put("d", &["--durability", "1"]).await;
        network.get_to("d", "usb/d", &[], 0).await;
        network.assert_named("usb/d", &names, suffix);
    }
    assert_eq!(network.read("usb/d/large"), large);
    fs::write(network.path("usb/d/other"), "mine").unwrap();
    network.get_to("d", "usb/d", &[], 1).await;
    assert_eq!(network.read("usb/d/other"), b"mine");
    network.get_to("d", "usb/d", &["--overwrite"], 0).await;
    network.assert_named("usb/d", &names, " changed");

    network.write_named("d", &["readme", "docs/a", "what?"], "");
    symlink("other", network.path("d/link")).unwrap();
    network.put("d", &["--durability", "1"]).await;
    for to in ["usb/d", "usb/new"] {
        for options in [&["--overwrite"][..], &[]] {
            let errors = network.get_to("d", to, options, 1).await.stderr;
            for expected in [
                "/readme: this file system does not tell",
                "/docs/a: this file system does not tell",
                "do not allow '?'",
                "cannot store a symbolic link",
            ] {
                assert!(errors.contains(expected), "{errors}");
            }
            network.assert_named(to, &names, " changed");
        }
    }
    drop(disk);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn subvolumes_of_one_btrfs_count_their_space_once() {
    let mut network = StorageNetwork::start(0).await;
    let pool = Mounted::image(&network.path("pool"), 300, "mkfs.btrfs", "mount");
    let mut arguments = Vec::new();
    for name in ["a", "b", "c"] {
        let subvolume = format!("{}/{name}", pool.point);
        run("btrfs", &["subvolume", "create", &subvolume]);
        arguments.push(format!("--data={subvolume}"));
    }
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    let store = TestStore::start_with_disks(&network.urls(), 0, &arguments).await;
    network.stores.push(store);
    network
        .until_available(|mebibytes| (100..300).contains(&mebibytes))
        .await;
    drop(pool);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn node_on_mergerfs_offers_space_only_while_it_can_write() {
    check_offer_on_mergerfs(2, "0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn node_on_mergerfs_offers_no_space_if_a_chunk_fits_but_no_further_file() {
    check_offer_on_mergerfs(8, "6M").await;
}

/// Stores a file of 3 MiB in a pool whose branch with the node's folder is too small at first.
async fn check_offer_on_mergerfs(branch_mebibytes: u32, min_free_space: &str) {
    let mut network = StorageNetwork::start(0).await;
    let branches = ["small", "large"].map(|name| network.path(name));
    for branch in &branches {
        fs::create_dir(branch).unwrap();
    }
    let small = SmallDisk::mount(&branches[0], branch_mebibytes);
    let large = SmallDisk::mount(&branches[1], 64);
    // The policy keeps a folder on the branch that has it.
    fs::create_dir(small.path().join("data")).unwrap();
    let pool = Mounted::at(&network.path("pool"), None);
    let both = format!("{}:{}", small.path().display(), large.path().display());
    let options = format!("minfreespace={min_free_space},category.create=epmfs");
    run("mergerfs", &["-o", &options, &both, &pool.point]);
    let data = format!("--data={}/data", pool.point);
    let store = TestStore::start_with_disks(&network.urls(), 0, &[&data, "--log-level=debug"]).await;
    network.stores.push(store);
    network.until_available(|mebibytes| mebibytes > 50).await;

    let content = network.create("f", 3 << 20);
    let path = network.path("f").display().to_string();
    let put = ["file", "put", &path, "--id", "f", "--durability", "1"];
    assert_eq!(network.run(&put).await.code, Some(2));
    network.until_available(|mebibytes| mebibytes == 0).await;
    let has_logged = |text: &str| network.stores[0].log().iter().any(|line| line.contains(text));
    until("the node has tested its disk", async || {
        assert!(!has_logged("accepts writes again"));
        has_logged("still refuses writes").then_some(())
    })
    .await;

    small.resize(16);
    until("the file is stored", async || {
        (network.run(&put).await.code == Some(0)).then_some(())
    })
    .await;
    network.until_available(|mebibytes| mebibytes > 50).await;
    assert_eq!(network.get("f").await, content);
    drop((pool, small, large));
    network.end().await;
}
