//! Listing, mirroring, undelete and policies on the command line.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{ProcessOutput, binary, until, until_ok};

use super::{StorageNetwork, chunk_ids};

impl StorageNetwork {
    /// Runs a command. Arguments that start with `@` are local paths.
    pub(super) async fn try_command(&self, command: &str) -> ProcessOutput {
        let local = |word: &str| {
            word.strip_prefix('@')
                .map_or_else(|| word.to_owned(), |name| self.path(name).display().to_string())
        };
        let words: Vec<_> = command.split(' ').map(local).collect();
        self.run(&words.iter().map(String::as_str).collect::<Vec<_>>())
            .await
    }

    /// Runs a command that must succeed.
    pub(super) async fn ask(&self, command: &str) -> Value {
        let ended = self.try_command(command).await;
        assert_eq!(ended.code, Some(0), "{command}: {ended:?}");
        serde_json::from_str(&ended.stdout).unwrap()
    }

    pub(super) async fn ids(&self) -> Vec<String> {
        let files = self.rest().get("/api/v1/files").await.body;
        files["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|file| file["file_id"].as_str().unwrap().to_owned())
            .collect()
    }

    pub(super) async fn until_copies(&self, content: &[u8], wanted: usize) {
        let chunk = &chunk_ids(content, 1 << 20)[0];
        until_ok(&format!("the chunk has {wanted} copies"), async || {
            match self.holders(chunk) {
                holders if holders.len() == wanted => Ok(()),
                holders => Err(format!("it is on {holders:?}")),
            }
        })
        .await;
    }
}

fn counts(report: &Value) -> Value {
    json!(["new", "replaced", "unchanged", "deleted"].map(|outcome| &report[outcome]))
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_spares_excluded_files_and_can_be_undone() {
    let network = StorageNetwork::start(3).await;
    network.ask("policy set d/ --keep-deleted 1h").await;
    fs::create_dir_all(network.path("d/sub")).unwrap();
    let [edited, gone, ..] =
        ["edited", "sub/gone", "same", "x.tmp"].map(|name| network.create(&format!("d/{name}"), 100));
    assert_eq!(counts(&network.ask("file put @d").await), json!([4, 0, 0, 0]));
    let listing = network.ask("file list d").await;
    assert_eq!(
        (&listing["folders"][0]["prefix"], &listing["folders"][0]["size"]),
        (&json!("d/sub/"), &json!(100))
    );

    fs::remove_dir_all(network.path("d/sub")).unwrap();
    fs::remove_file(network.path("d/x.tmp")).unwrap();
    network.create("d/edited", 101);
    network.create("d/added", 1);
    let before = network.ids().await;
    let mirror = "file put @d --delete --exclude *.tmp";
    assert_eq!(
        counts(&network.ask(&format!("{mirror} --dry-run")).await),
        json!([1, 1, 1, 1])
    );
    assert_eq!(network.ids().await, before);
    assert_eq!(counts(&network.ask(mirror).await), json!([1, 1, 1, 1]));
    assert_eq!(network.ids().await, ["d/added", "d/edited", "d/same", "d/x.tmp"]);

    network.until_copies(&gone, 3).await;
    network.ask("file restore d").await;
    network.ask("file restore d/edited").await;
    network.get_to("d", "copy", &[], 0).await;
    assert!(network.read("copy/edited") == edited && network.read("copy/sub/gone") == gone);

    let before = network.ids().await;
    assert_eq!(network.ask("file delete -r d").await["deleted"], 5);
    assert!(network.ids().await.is_empty());
    network.ask("file restore d/").await;
    assert_eq!(network.ids().await, before);
    network.ask("file delete -r d").await;
    let removed = network.ask("policy remove d/ --yes").await;
    assert!(removed["success"] == true && network.ask("file list --deleted").await["items"] != json!([]));
    network.ask("policy set d/ --keep-deleted 0s --yes").await;
    network.until_copies(&gone, 0).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_path_stops_the_deletions_of_a_mirror_but_no_other_file() {
    let network = StorageNetwork::start(2).await;
    fs::create_dir(network.path("d")).unwrap();
    network.create("d/old", 1);
    network.ask("file put @d --to all/").await;
    fs::rename(network.path("d/old"), network.path("d/new")).unwrap();
    let [folder, missing] = ["d", "missing"].map(|name| network.path(name).display().to_string());
    let ended = network
        .run(&[
            "file",
            "put",
            &missing,
            &folder,
            "--to",
            "all/",
            "--delete",
            "--max-delete=1",
        ])
        .await;
    assert!(
        ended.code == Some(1) && ended.stderr.contains("nothing was deleted"),
        "{ended:?}"
    );
    assert_eq!(network.ids().await, ["all/d/new", "all/d/old"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_keep_their_names_in_a_folder_and_pass_through_pipes() {
    let network = StorageNetwork::start(2).await;
    network.create("report.pdf", 10);
    let hashed = network
        .run(&["file", "put", &network.path("report.pdf").display().to_string()])
        .await;
    let hash = network.ids().await.remove(0);
    assert!(
        hashed
            .stderr
            .contains(&format!("coordinator file get {hash} --to report.pdf")),
        "{hashed:?}"
    );
    network.ask("file put @report.pdf --to docs/").await;
    let mut command = Command::new(binary("coordinator"));
    command
        .args(["file", "put", "-", "--id", "piped"])
        .env("COORDINATOR_ENDPOINT", network.rest().base());
    let mut put = command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    put.stdin.take().unwrap().write_all(b"through a pipe").unwrap();
    assert!(put.wait().unwrap().success());
    assert_eq!(
        network.run(&["file", "get", "piped", "--to", "-"]).await.stdout,
        "through a pipe"
    );
    assert!(network.ids().await.contains(&"docs/report.pdf".to_owned()));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn policies_change_the_copies_of_existing_files_and_a_shared_chunk_gets_the_most() {
    let network = StorageNetwork::start_with(4, &["--set", "coordinator.trim_after=1s"]).await;
    let [own, shared] = ["own", "shared"].map(|name| network.create(name, 1_000));
    network.ask("file put @own @shared --to a/").await;
    network.ask("file put @shared --to a/deep/").await;
    network.until_whole("a%2Fown", |_| true).await;
    network.until_whole("a%2Fshared", |_| true).await;
    let effect = async |change: &str| {
        let effect = network.ask(&format!("policy set {change} --dry-run")).await["effect"].clone();
        json!([effect["bytes_to_copy"], effect["bytes_to_delete"]])
    };
    until("all copies are confirmed", async || {
        (effect("a/ --copies 1").await == json!([0, 4_000])).then_some(())
    })
    .await;
    assert_eq!(effect("a/deep/ --copies 4").await, json!([1_000, 0]));
    assert_eq!(effect("a/deep/ --copies 1").await, json!([0, 0]));
    assert_eq!(network.ask("policy list").await["items"], json!([]));

    network.ask("policy set a/deep/ --copies 4").await;
    network.ask("policy set a/ --copies 2").await;
    network.until_copies(&own, 2).await;
    network.until_copies(&shared, 4).await;
    assert_eq!(network.ask("policy list").await["items"][0]["used_bytes"], 3_000);
    network.ask("file delete a/deep/shared").await;
    network.until_copies(&shared, 2).await;
    network.ask("policy remove a/").await;
    network.until_copies(&own, 3).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_is_too_large_is_refused_before_it_is_read() {
    let network = StorageNetwork::start(2).await;
    network.ask("policy set small/ --quota 1GiB").await;
    // Reading it would take longer than the command may run.
    fs::File::create(network.path("huge"))
        .unwrap()
        .set_len(1 << 40)
        .unwrap();
    let ended = network
        .run(&[
            "file",
            "put",
            &network.path("huge").display().to_string(),
            "--to",
            "small/",
        ])
        .await;
    assert!(
        ended.code != Some(0) && ended.stderr.contains("quota"),
        "{ended:?}"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn repeating_the_restore_of_a_folder_does_not_undo_it() {
    let network = StorageNetwork::start(2).await;
    network.ask("policy set / --keep-deleted 1h").await;
    fs::create_dir(network.path("d")).unwrap();
    let good = network.create("d/a", 10);
    network.ask("file put @d").await;
    // The second accident replaces the restored file.
    for size in [11, 12] {
        network.create("d/a", size);
        network.ask("file put @d").await;
        for (options, replaced) in [
            ("d --within 1h", 1),
            ("d --within 1h", 0),
            ("d", 0),
            ("d/a --within 1h", 0),
        ] {
            let report = network.ask(&format!("file restore {options} --overwrite")).await;
            assert_eq!(report["replaced"], replaced, "{options}");
            network.get_to("d/a", "copy", &[], 0).await;
            assert!(network.read("copy") == good, "{options}");
        }
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn repeated_restore_stays_at_its_result_among_several_versions() {
    let network = StorageNetwork::start(2).await;
    network.ask("policy set / --keep-deleted 1h").await;
    fs::create_dir(network.path("d")).unwrap();
    let mut versions = Vec::new();
    for size in [10, 11, 12] {
        versions.push(network.create("d/a", size));
        network.ask("file put @d").await;
    }
    network.ask("file delete -r d").await;
    for (options, expected) in [
        ("", 2),
        ("", 2),
        ("--within 1h ", 0),
        ("--within 1h ", 0),
        ("", 0),
    ] {
        network.ask(&format!("file restore d {options}--overwrite")).await;
        network.get_to("d/a", "copy", &[], 0).await;
        assert!(network.read("copy") == versions[expected], "{options}");
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn no_name_becomes_a_file_and_a_folder() {
    let network = StorageNetwork::start(2).await;
    network.ask("policy set / --keep-deleted 1h").await;
    fs::create_dir(network.path("d")).unwrap();
    network.create("d/a", 10);
    network.ask("file put @d").await;
    let [file, folder] = ["d/a", "d"].map(|name| network.path(name).display().to_string());
    for (path, to) in [
        (&file, "d"),
        (&file, "d/a/"),
        (&file, "d/a/b/c"),
        (&folder, "d/a/b/"),
    ] {
        let ended = network.run(&["file", "put", path, "--to", to]).await;
        assert!(
            ended.code == Some(2) && ended.stderr.contains("cannot have its name"),
            "{to}: {ended:?}"
        );
    }
    fs::remove_file(network.path("d/a")).unwrap();
    fs::create_dir(network.path("d/a")).unwrap();
    network.create("d/a/z", 10);
    network.ask("file put @d --delete --max-delete 1").await;
    assert_eq!(network.ask("file restore d").await["skipped"], 1);
    assert_eq!(network.run(&["file", "restore", "d/a"]).await.code, Some(2));
    network.ask("file delete -r d").await;
    network.ask("file restore d").await;
    assert_eq!(network.ids().await, ["d/a/z"]);
    network.ask("file put @d/a/z --id d/a/z/explicit").await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn dry_run_of_a_backup_counts_current_files_and_names_changed_policies() {
    let location = TempDir::new().unwrap();
    let setting = format!("--set=backup.location={}", location.path().display());
    let network = StorageNetwork::start_with(2, &[&setting]).await;
    network.create("a", 10);
    for command in [
        "policy set / --keep-deleted 1h",
        "file put @a --to d/",
        "file delete d/a",
        "backup create",
    ] {
        network.ask(command).await;
    }
    let name = network.ask(&format!("backup list {setting}")).await[0]["name"].clone();
    for command in ["file restore d/a", "policy set d/ --copies 1", "backup create"] {
        network.ask(command).await;
    }
    let ended = network
        .run(&[
            "backup",
            "restore",
            name.as_str().unwrap(),
            "--dry-run",
            "--against",
            "latest",
            &setting,
        ])
        .await;
    let shown = ended
        .stdout
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace(':', "");
    for line in [
        "Files lost 1 d/a",
        "Deleted files that return 0",
        "Policies that change 1 d/",
    ] {
        assert!(shown.contains(line), "{ended:?}");
    }
    assert!(!shown.contains("unreadable"), "{ended:?}");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn files_that_a_quota_refuses_give_back_their_space() {
    let network = StorageNetwork::start(3).await;
    network.ask("policy set d/ --quota 250").await;
    zephyrfs_tests::until("the policy is applied", async || {
        (network.rest().get("/api/v1/policies").await.body["items"][0]["is_pending"] == false).then_some(())
    })
    .await;
    fs::create_dir(network.path("d")).unwrap();
    for number in 0..10 {
        network.create(&format!("d/{number}"), 100);
    }
    let refused = network
        .run(&["file", "put", network.path("d").to_str().unwrap()])
        .await;
    assert_eq!(refused.code, Some(2), "{refused:?}");
    assert_eq!(
        network.rest().get("/api/v1/uploads").await.body["items"],
        json!([])
    );
    zephyrfs_tests::until("only the stored files have chunks", async || {
        network
            .stores
            .iter()
            .all(|store| store.chunks().len() == 2)
            .then_some(())
    })
    .await;
    network.end().await;
}
