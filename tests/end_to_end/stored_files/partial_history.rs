//! One name without a history, or with a clash, leaves the rest of its folder usable.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};
use zephyrfs_tests::{PostgresServer, ProcessOutput, until};

use super::StorageNetwork;

impl StorageNetwork {
    fn write_text(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// A new cluster begins its history with the leader's first round, up to a second after it is ready.
    pub(super) async fn until_history_of(&self, prefix: &str) {
        let past = format!("/api/v1/folder?prefix={prefix}&at=1ms");
        until("the history has begun", async || {
            (self.rest().get(&past).await.status == 200).then_some(())
        })
        .await;
    }

    /// Returns a moment after all earlier commands, and before all later ones.
    pub(super) async fn present_moment(&self) -> String {
        let now = async || {
            let page = self.rest().get("/api/v1/folder?at=0s&with_later=true").await.body;
            page["at"].as_str().unwrap().to_owned()
        };
        let moment = now().await;
        until("the moment has passed", async || {
            (now().await > moment).then_some(())
        })
        .await;
        moment
    }
}

/// Returns the names of the failures of a command that must have been rejected in part.
fn failed_names(ended: &ProcessOutput) -> Vec<String> {
    assert_eq!(ended.code, Some(2), "{ended:?}");
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    let failures = report["failures"].as_array().unwrap().iter();
    failures
        .map(|failure| failure["name"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn subfolder_without_versions_is_named_and_left_alone() {
    let network = StorageNetwork::start(2).await;
    network.ask("policy set home/ --keep-deleted 1h").await;
    network.until_history_of("home/").await;
    network.ask("policy set home/cache/ --keep-deleted 0s").await;
    network.write_text("home/thesis", "good");
    network.write_text("home/cache/old", "old");
    network.ask("file put @home").await;
    let moment = network.present_moment().await;
    for name in ["thesis", "junk", "cache/old", "cache/new"] {
        network.write_text(&format!("home/{name}"), "later");
    }
    network.ask("file put @home").await;

    let read = network
        .try_command(&format!("file get home --at {moment} --to @then"))
        .await;
    assert_eq!(failed_names(&read), ["home/cache/"]);
    assert_eq!(network.read("then/thesis"), b"good");
    assert_eq!(fs::read_dir(network.path("then")).unwrap().count(), 1);

    let listed = network
        .try_command(&format!("file list home --at {moment}"))
        .await;
    assert!(
        listed.code == Some(2)
            && listed.stdout.contains("home/thesis")
            && listed.stderr.contains("home/cache/"),
        "{listed:?}"
    );
    // A client that does not ask for the rest must not take it for the whole.
    let strict = network
        .rest()
        .get(&format!("/api/v1/folder?prefix=home/&at={moment}"))
        .await;
    assert_eq!(strict.status, 410);

    let restored = network
        .try_command(&format!("file restore home --at {moment} --delete"))
        .await;
    assert_eq!(failed_names(&restored), ["home/cache/"]);
    assert_eq!(
        network.ids().await,
        ["home/cache/new", "home/cache/old", "home/thesis"]
    );
    assert_eq!(network.get("home/thesis").await, b"good");
    assert_eq!(network.get("home/cache/old").await, b"later");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn growing_folder_keeps_its_past_after_its_earlier_times_have_expired() {
    let network = StorageNetwork::start_with(2, &["--set=coordinator.gc_grace=1s"]).await;
    network.until_history_of("photos/").await;
    network.write_text("photos/first", "first");
    network.ask("file put @photos").await;
    let moment = network.present_moment().await;
    network.write_text("photos/second", "second");
    network.ask("file put @photos").await;
    let folder = format!("/api/v1/folder?prefix=photos/&at={moment}");
    until("the folder's version has expired", async || {
        (network.rest().get(&folder).await.body["items"][0]["version"] == "").then_some(())
    })
    .await;
    let read = format!("file get photos --at {moment} --to @then");
    assert_eq!(network.ask(&read).await["files"], 1);

    // Unlike its time, a folder's mode is never replaced by a later one.
    fs::set_permissions(network.path("photos"), fs::Permissions::from_mode(0o777)).unwrap();
    network.ask("file put @photos").await;
    until("the mode is unknown", async || {
        (network.rest().get(&folder).await.status == 410).then_some(())
    })
    .await;
    assert_eq!(failed_names(&network.try_command(&read).await), ["photos/"]);
    network.end().await;
}

async fn purge_one_file(arguments: &[&str]) {
    let network = StorageNetwork::start_with(2, arguments).await;
    network.ask("policy set work/ --keep-deleted 1h").await;
    network.until_history_of("work/").await;
    network.write_text("work/report", "good");
    network.write_text("work/passwords2", "another file");
    network.ask("file put @work").await;
    let before = network.present_moment().await;
    network.write_text("work/passwords", "secret");
    // Each type makes a version with the same chunk.
    for kind in ["a/a", "b/b", "c/c"] {
        network
            .ask(&format!(
                "file put @work/passwords --to work/ --content-type {kind}"
            ))
            .await;
    }
    let during = network.present_moment().await;
    assert_eq!(
        network.ask("file purge work/passwords --dry-run").await["has_current"],
        true
    );
    for id in ["work/passwords", "work/passwords2"] {
        network.ask(&format!("file delete {id}")).await;
    }
    let version = network.ask("file list work --deleted").await["items"][0]["version"].take();

    for (option, purged) in [(" --dry-run", 3), ("", 3), ("", 0)] {
        assert_eq!(
            network.ask(&format!("file purge work/passwords{option}")).await["versions"],
            purged
        );
    }
    assert_eq!(network.try_command("file purge work/report").await.code, Some(3));
    let left = network.ask("file list work --deleted").await["items"].take();
    assert_eq!(left.as_array().unwrap().len(), 1, "{left}");
    let version = version.as_str().unwrap();
    for command in [
        format!("get work/passwords --to @x --version {version}"),
        "restore work/passwords".to_owned(),
    ] {
        assert_eq!(
            network.try_command(&format!("file {command}")).await.code,
            Some(3),
            "{command}"
        );
    }
    network.until_copies(b"secret", 0).await;

    network
        .ask(&format!("file get work --at {before} --to @before"))
        .await;
    let read = network
        .try_command(&format!("file get work --at {during} --to @during"))
        .await;
    assert_eq!(failed_names(&read), ["work/passwords"]);
    for folder in ["before", "during"] {
        assert_eq!(network.read(&format!("{folder}/passwords2")), b"another file");
        assert!(!network.path(folder).join("passwords").exists());
    }

    // The name is used again, and that file is deleted by mistake.
    network.ask("file put @work/report --id work/passwords").await;
    network.ask("file delete work/passwords").await;
    let narrowed = json!({"file_id": "work/passwords", "before": before});
    assert_eq!(
        network
            .rest()
            .post("/api/v1/deleted-files/purge", &narrowed)
            .await
            .status,
        400
    );
    network.ask("file restore work --within 1h").await;
    assert_eq!(network.get("work/passwords").await, b"good");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn purge_removes_one_file_from_the_nodes_and_keeps_the_history_of_the_others() {
    purge_one_file(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn purge_works_on_postgres() {
    let server = PostgresServer::start(&["fsync=off"]);
    let url = format!("--set=database.url={}", server.url("zephyrfs"));
    purge_one_file(&[&url, "--set=database.type=postgres"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn get_writes_everything_but_a_file_with_the_name_of_a_folder() {
    let network = StorageNetwork::start(2).await;
    network.write_text("text", "content");
    for id in ["d/a", "d/a/b", "d/a/c/e", "d/a.txt", "d/z"] {
        network.ask(&format!("file put @text --id {id}")).await;
    }
    // The second command meets the files of the first.
    for _ in 0..2 {
        let read = network.try_command("file get d --to @out").await;
        assert_eq!(failed_names(&read), ["d/a"]);
        assert!(read.stdout.contains("coordinator file move"), "{read:?}");
        for name in ["a/b", "a/c/e", "a.txt", "z"] {
            assert_eq!(network.read(&format!("out/{name}")), b"content");
        }
    }
    network.ask("file move d/a d/a.old").await;
    network.ask("file get d --to @out").await;
    assert_eq!(network.read("out/a.old"), b"content");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_with_a_clash_is_renamed_as_a_whole() {
    let network = StorageNetwork::start(2).await;
    network.write_text("file", "content");
    for id in ["old/a", "old/a/b", "old/c"] {
        network.ask(&format!("file put @file --id {id}")).await;
    }
    network.ask("file move -r old new").await;
    let listed = network.rest().get("/api/v1/files").await.body;
    let ids = listed["items"].as_array().unwrap().iter();
    let ids: Vec<_> = ids.map(|file| file["file_id"].as_str().unwrap()).collect();
    assert_eq!(ids, ["new/a", "new/a/b", "new/c"]);
    network.end().await;
}
