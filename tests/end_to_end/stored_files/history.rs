//! Moves, copies, streams, earlier moments and nightly mirrors on the command line.

use std::fs;

use serde_json::json;
use tokio::process::Command;
use zephyrfs_tests::{PostgresServer, binary, until};

use super::{StorageNetwork, flip_bit};

impl StorageNetwork {
    /// Stores a local file through the standard input, without a place for temporary files.
    pub(super) async fn stream(&self, name: &str, id: &str) {
        let mut put = Command::new(binary("coordinator"));
        put.args([
            "file",
            "put",
            "-",
            "--id",
            id,
            "--chunk-size=1KiB",
            "--content-type=text/plain",
            "--endpoint",
            self.rest().base(),
        ]);
        let ended = put
            .env("TMPDIR", self.path("missing"))
            .stdin(fs::File::open(self.path(name)).unwrap())
            .output()
            .await
            .unwrap();
        assert!(ended.status.success(), "{ended:?}");
    }
}

async fn move_and_go_back(arguments: &[&str]) {
    let network = StorageNetwork::start_with(2, arguments).await;
    network
        .ask("policy set /d/ --keep-deleted 1h --quota 20020")
        .await;
    fs::create_dir_all(network.path("d/old/empty")).unwrap();
    let [first, _, long] =
        [("d/a", 10), ("d/old/b", 10), ("long", 20_000)].map(|(name, size)| network.create(name, size));
    network.ask("file put @d").await;
    network.stream("long", "d/old/long").await;
    let moment = until("the history has the last file", async || {
        let page = network
            .rest()
            .get("/api/v1/folder?prefix=d/old/long&at=1s")
            .await
            .body;
        page["items"].get(0).and(page["at"].as_str().map(str::to_owned))
    })
    .await;

    // As an interrupted command leaves it.
    network.ask("file move /d/old/b d/new/").await;
    assert_eq!(network.ask("file move -r d/old d/new").await["new"], 1);
    for (command, code, reason) in [
        ("file move d/new d/x", 1, "add -r"),
        ("file move -r d/new d/new/x", 1, "inside"),
        ("file move d/a d/new/b", 2, "--overwrite"),
        ("file move d/a d/new", 2, "stored folder"),
        ("file copy d/a d/c", 2, "quota"),
        ("file restore d/old", 3, "no such"),
        ("file list d --at 1h", 2, "earliest"),
    ] {
        let ended = network.try_command(command).await;
        assert!(
            ended.code == Some(code) && ended.stderr.contains(reason),
            "{command}: {ended:?}"
        );
    }
    for outcome in ["new", "unchanged"] {
        assert_eq!(network.ask("file copy -r d/new e/").await[outcome], 2);
    }
    assert_eq!(
        network.ask("file show e/new/long").await["file_info"]["content_type"],
        "text/plain"
    );
    network.ask("file copy d/new/b d/a --overwrite").await;

    let version = network.ask("file list d/a --deleted").await["items"][0]["version"].take();
    network
        .ask(&format!(
            "file get d/a --version {} --to @one",
            version.as_str().unwrap()
        ))
        .await;
    network.ask(&format!("file get d --at {moment} --to @then")).await;
    assert!(
        network.read("one") == first
            && network.read("then/a") == first
            && network.read("then/old/long") == long
    );
    assert!(network.path("then/old/empty").is_dir() && !network.path("then/new").exists());
    network
        .ask(&format!("file restore d --at {moment} --delete --yes"))
        .await;
    assert_eq!(
        network.ids().await,
        ["d/a", "d/old/b", "d/old/long", "e/new/b", "e/new/long"]
    );

    // The folder gets a name as macOS writes it, and is then used as it is typed.
    network
        .ask("policy set B\u{fc}ro/ --keep-deleted 1h --quota 20020")
        .await;
    network.ask("file move -r d Bu\u{308}ro").await;
    network
        .ask(&format!("file get B\u{fc}ro --at {moment} --to @renamed"))
        .await;
    assert!(network.read("renamed/a") == first && network.read("renamed/old/long") == long);
    let ended = network.try_command("file copy B\u{fc}ro/a B\u{fc}ro/c").await;
    assert!(ended.stderr.contains("quota"), "{ended:?}");
    network.ask("file delete B\u{fc}ro/a").await;
    assert_eq!(network.ask("file delete -r B\u{fc}ro").await["deleted"], 2);
    assert_eq!(network.ask("file restore B\u{fc}ro").await["new"], 2);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn folder_at_its_quota_is_moved_and_returns_to_an_earlier_moment() {
    move_and_go_back(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn folder_returns_to_an_earlier_moment_on_postgres() {
    let server = PostgresServer::start(&["fsync=off"]);
    move_and_go_back(&[
        &format!("--set=database.url={}", server.url("zephyrfs")),
        "--set=database.type=postgres",
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn unchanged_mirror_leaves_the_nodes_alone_unless_it_verifies() {
    let network = StorageNetwork::start(3).await;
    fs::create_dir(network.path("d")).unwrap();
    for name in ["d/a", "d/b"] {
        network.create(name, 3_000);
    }
    let mirror = "file put @d --delete --chunk-size=1KiB --durability=3";
    network.ask(mirror).await;
    until("the files are healthy", async || {
        let page = network
            .rest()
            .get("/api/v1/folder?start_after=d/&with_copies=true")
            .await
            .body;
        page["items"]
            .as_array()?
            .iter()
            .all(|entry| entry["safe_copies"] == 3)
            .then_some(())
    })
    .await;
    let writes = async || {
        let metrics = network
            .http()
            .get(format!("{}/metrics", network.coordinator.health().base()))
            .send()
            .await
            .unwrap()
            .text()
            .await
            .unwrap();
        Vec::from_iter(
            metrics
                .lines()
                .filter(|line| line.contains("requests_total{") && line.contains("/api/v1/uploads\""))
                .map(str::to_owned),
        )
    };
    let before = writes().await;
    let report = network.ask(mirror).await;
    assert_eq!(json!([report["unchanged"], report["sent"]]), json!([2, 0]));
    assert!(!before.is_empty() && writes().await == before);
    network.ask(&format!("{mirror} --verify")).await;
    assert_ne!(writes().await, before);

    // Neither its size nor its time reveals this change.
    let time = network.path("d/a").metadata().unwrap().modified().unwrap();
    flip_bit(&network.path("d/a"));
    fs::File::open(network.path("d/a"))
        .unwrap()
        .set_modified(time)
        .unwrap();
    fs::remove_file(network.path("d/b")).unwrap();
    assert_eq!(
        network
            .try_command(&format!("{mirror} --max-delete=0"))
            .await
            .code,
        Some(2)
    );
    let report = network.ask(&format!("{mirror} --max-delete=1")).await;
    assert_eq!(json!([report["replaced"], report["deleted"]]), json!([1, 1]));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn json_names_every_failure() {
    let network = StorageNetwork::start(2).await;
    network.ask("policy set d/ --quota 1").await;
    fs::create_dir(network.path("d")).unwrap();
    for number in 0..25 {
        network.create(&format!("d/{number}"), 2);
    }
    let report: serde_json::Value =
        serde_json::from_str(&network.try_command("file put @d").await.stdout).unwrap();
    assert_eq!(report["failures"].as_array().unwrap().len(), 25);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn leading_slash_means_one_folder_or_causes_a_warning() {
    let network = StorageNetwork::start(2).await;
    network.create("dump", 10);
    network.ask("file put @dump --id /db/dump").await;
    let new = network.create("dump", 11);
    network.ask("file put @dump --to /db/").await;
    assert!(network.get("/db/dump").await == new);
    network.ask("file put @dump --to db/").await;
    for command in [
        "file get /db --to @out",
        "file put @dump --to /db/",
        "file put @dump --id /db/dump",
    ] {
        let ended = network.try_command(command).await;
        assert!(
            ended.code == Some(0) && ended.stderr.contains("both are in use"),
            "{ended:?}"
        );
    }
    network.end().await;
}
