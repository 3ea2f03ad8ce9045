//! Moves, mirrors and new keys do not drop the protection of files silently.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::sync::Arc;

use serde_json::{Value, json};
use tokio::sync::Notify;
use zephyrfs_client::{Client, ClientFiles, Files, NodeClient, PutOptions, RotateOptions, read_key};
use zephyrfs_tests::{TestGateway, TestStore, binary, until_ok};

use super::{StorageNetwork, random};

impl StorageNetwork {
    /// Runs a command, and checks its exit code and parts of its messages.
    async fn assert_says(&self, command: &str, code: i32, parts: &[&str]) {
        let ended = self.try_command(command).await;
        assert_eq!(ended.code, Some(code), "{command}: {ended:?}");
        for part in parts {
            assert!(ended.stderr.contains(part), "{command}: no {part:?} in {ended:?}");
        }
    }

    async fn assert_silent(&self, command: &str) {
        let ended = self.try_command(command).await;
        assert!(
            ended.code == Some(0) && ended.stderr.is_empty(),
            "{command}: {ended:?}"
        );
    }

    /// Creates small local files with their folders.
    fn create_all(&self, names: &[&str]) {
        for name in names {
            fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
            self.create(name, 10);
        }
    }

    /// Returns the settings of a policy; null if there is none.
    async fn settings_of(&self, prefix: &str) -> Value {
        let policies = self.ask("policy list").await;
        let mut all = policies["items"].as_array().unwrap().iter();
        let Some(policy) = all.find(|policy| policy["prefix"] == prefix) else {
            return Value::Null;
        };
        let names = ["keep_deleted", "encryption", "copies", "quota", "expire_after"];
        json!(names.map(|name| &policy[name]))
    }

    /// Returns everything about a file that a new key must not change.
    async fn details_of(&self, id: &str) -> Value {
        let file = self.ask(&format!("file show {id}")).await;
        let names = ["file_name", "file_size", "attributes", "content_type", "metadata"];
        json!(names.map(|name| &file["file_info"][name]))
    }

    fn client_with_keys(&self, names: &[&str]) -> Files {
        let client = Client::new(self.rest().base().parse().unwrap(), "test");
        let nodes = NodeClient::new("test", &ClientFiles::default(), None).unwrap();
        let keys = names.iter().map(|name| read_key(&self.path(name)).unwrap());
        Files::new(Arc::new(client), nodes).with_encryption(keys.collect())
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn move_names_lost_policies_or_takes_them_along() {
    let network = StorageNetwork::start(2).await;
    network.create_key("key").await;
    network.create_all(&["d/a", "d/raw/b"]);
    for command in [
        "file put @d --to home/ --encryption-key @key",
        "file put @d/a --id home/d/plain --allow-unencrypted",
        "file put @d/a --id used/a",
        "policy set home/ --keep-deleted 365d",
        "policy set home/d/ --encryption required --quota 1MB",
        "policy set home/d/raw/ --copies 4 --expire-after 900d",
        "policy set scratch/ --expire-after 7d",
        "policy set other/ --keep-deleted 2d",
        "file put @d/a --id used/raw/a",
    ] {
        network.ask(command).await;
    }
    let losses = [
        "is 0s instead of 365d",
        "encryption is optional instead of required",
        "the expiry of files is 7d instead of never",
        "scratch/d/raw/ has another policy than home/d/raw/: the number of copies is 3 instead of 4",
        "--with-policies",
    ];
    network
        .assert_says("file move -r home/d scratch/", 2, &losses)
        .await;
    network
        .assert_says(
            "file move -r home/d scratch/ --dry-run --allow-weaker-policy",
            0,
            &losses,
        )
        .await;
    network
        .assert_says("file copy home/d/a copy", 0, &losses[..2])
        .await;
    network.assert_silent("file move home/d/a home/d/c").await;
    network.assert_silent("file copy used/a home/a").await;

    let command = "file move -r home/d scratch/ --with-policies";
    network
        .assert_says(command, 2, &["home/d/plain is not encrypted"])
        .await;
    network
        .ask("key rotate home/d --include-plain --encryption-key @key")
        .await;
    for (target, reason) in [
        ("other/", "already has a policy"),
        ("used/", "reduce the protection"),
        ("/", "cover all files"),
    ] {
        let refused = format!("file move -r home/d/ {target} --with-policies");
        network.assert_says(&refused, 2, &[reason]).await;
    }
    network
        .assert_says(&format!("{command} --dry-run"), 0, &["would set"])
        .await;
    for untouched in ["", "used/", "scratch/d/"] {
        assert_eq!(network.settings_of(untouched).await, Value::Null);
    }

    // A file in the way interrupts the move.
    network
        .ask("file put @d/a --id scratch/d/c --allow-unencrypted")
        .await;
    network
        .assert_says(command, 2, &["set the policy of scratch/d/:", "exists"])
        .await;
    network.ask("file delete scratch/d/c").await;
    network.assert_says(command, 0, &["govern its history"]).await;
    let settings = network.settings_of("scratch/d/").await;
    assert_eq!(settings[0], network.settings_of("home/").await[0]);
    assert_eq!(
        (&settings[1], &settings[3]),
        (&json!("required"), &json!(1_000_000))
    );
    assert_eq!(
        network.settings_of("scratch/d/raw/").await,
        network.settings_of("home/d/raw/").await
    );
    let entries = network.rest().get("/api/v1/folder?prefix=scratch/d/c").await.body;
    let expiry = entries["items"][0]["expires_at"].as_i64().unwrap();
    assert!(expiry > 4_000_000_000, "{entries}");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn content_of_a_folder_moves_to_the_top() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["top/a", "top/sub/b"]);
    network.ask("file put @top").await;
    network
        .assert_says("file move -r top /", 1, &["write top/"])
        .await;
    assert_eq!(network.ask("file move -r top/ / --dry-run").await["new"], 2);
    assert_eq!(network.ids().await, ["top/a", "top/sub/b"]);
    assert_eq!(network.ask("file move -r top/ /").await["new"], 2);
    assert_eq!(network.ids().await, ["a", "sub/b"]);
    network
        .assert_says("file move -r top/ /", 3, &["there is no file or folder"])
        .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn mirror_without_its_key_keeps_the_encrypted_files() {
    let network = StorageNetwork::start(2).await;
    network.create_key("key").await;
    network.create_key("other").await;
    network.create_all(&["d/monday", "sub/f"]);
    network
        .assert_silent("file put @d --delete --encryption-key @key")
        .await;
    for paths in ["@d --delete", "@sub/f --to d/", "- --id d/piped"] {
        let command = format!("file put {paths} --encryption-key @other");
        network
            .assert_says(&command, 2, &["d/monday was stored with the key"])
            .await;
    }
    let with_other_key = "file put @d --delete --dry-run --encryption-key @other";
    network
        .assert_says(
            &format!("{with_other_key} --allow-other-key"),
            0,
            &["d/monday was stored with the key"],
        )
        .await;
    network
        .assert_silent(&format!("{with_other_key} --encryption-key @key"))
        .await;

    fs::rename(network.path("d/monday"), network.path("d/tuesday")).unwrap();
    for command in ["file put @d --delete", "file put @d --delete --dry-run"] {
        network
            .assert_says(command, 2, &["d/monday", "--allow-unencrypted"])
            .await;
    }
    for paths in ["@d", "@d/tuesday --to d/", "@d/tuesday --id d/x", "@sub --to d/"] {
        let command = format!("file put {paths} --dry-run");
        network
            .assert_says(
                &command,
                2,
                &["not encrypted with a key of your own, unlike d/monday"],
            )
            .await;
        network
            .assert_silent(&format!("{command} --allow-unencrypted"))
            .await;
    }
    assert_eq!(network.ids().await, ["d/monday"]);
    network
        .ask("file put @d --delete --max-delete 1 --allow-unencrypted")
        .await;
    assert_eq!(network.ids().await, ["d/tuesday"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn mirror_keeps_a_file_and_a_folder_of_one_name_and_does_the_rest() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["d/file", "d/folder/old", "d/old"]);
    network.ask("file put @d").await;
    network.ask("file put @d/old --id d/file/below").await;
    // Like S3, a registration accepts any name.
    for id in ["d", "d/folder"] {
        let file = serde_json::json!({"file_id": id, "file_name": id, "file_size": 0, "file_hash": "h", "chunks": []});
        assert_eq!(
            network.rest().post("/api/v1/files/register", &file).await.status,
            201
        );
    }
    for folder in ["d", "d/folder"] {
        fs::rename(network.path(folder).join("old"), network.path(folder).join("new")).unwrap();
    }
    let advice = [
        "d is stored as both",
        "d/file is stored as both",
        "d/folder is stored as both",
        "file move",
    ];
    network.assert_says("file put @d", 2, &advice).await;
    assert_eq!(network.ids().await.len(), 8);
    network.assert_says("file put @d --delete", 2, &advice).await;
    assert_eq!(
        network.ids().await,
        ["d", "d/file", "d/file/below", "d/folder", "d/folder/new", "d/new"]
    );

    for command in ["file move d e", "file delete -r d/file/", "file delete d/folder"] {
        network.ask(command).await;
    }
    assert_eq!(network.ask("file put @d --delete").await["unchanged"], 3);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_of_a_download_keeps_the_file_that_a_folder_has_displaced() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["d/name", "inner"]);
    network.ask("file put @d").await;
    network.ask("file put @inner --id d/name/inner").await;
    for command in ["file get d --to @copy", "file put @copy --id d --delete"] {
        network.assert_says(command, 2, &["file move"]).await;
    }
    assert_eq!(network.ids().await, ["d/name", "d/name/inner"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn answers_about_one_name_do_not_mislead_about_others() {
    let network = StorageNetwork::start(2).await;
    network.create_key("old").await;
    network.create_all(&["text"]);
    network
        .ask("file put @text --id dumps/jan/a --encryption-key @old")
        .await;
    network
        .assert_says("file put @text --id dumps/feb/a", 2, &["unlike dumps/jan/a"])
        .await;
    network
        .ask("file put @text --id dumps/feb/a --allow-unencrypted")
        .await;
    let keys = network
        .try_command("key files dumps/feb --encryption-key @old -o table")
        .await;
    assert!(
        keys.stdout.contains("not in dumps/feb") && keys.stderr.contains("without a path"),
        "{keys:?}"
    );

    network.ask("policy set dumps/ --keep-deleted 1d").await;
    network
        .assert_says(
            "file move dumps/feb/a log* --with-policies",
            2,
            &["every id that begins"],
        )
        .await;
    assert_eq!(network.ids().await, ["dumps/feb/a", "dumps/jan/a"]);
    network.ask("file move dumps/feb/a log --with-policies").await;
    assert_eq!(
        network.settings_of("log/").await,
        network.settings_of("dumps/").await
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn rotation_gives_current_files_the_new_key_and_keeps_their_details() {
    let network = StorageNetwork::start(2).await;
    for key in ["old", "new", "lost"] {
        network.create_key(key).await;
    }
    network.create_all(&["d/small", "source"]);
    network.create("d/empty", 0);
    network.create("d/long", 20_000);
    symlink("small", network.path("d/link")).unwrap();
    fs::set_permissions(network.path("d/long"), fs::Permissions::from_mode(0o640)).unwrap();
    let put = "file put @d --chunk-size 1KiB --content-type text/plain --metadata a=b --encryption-key";
    for command in [
        &format!("{put} @old"),
        "file put @source --id d/named --encryption-key @old",
        "file put @source --id d/plain --allow-unencrypted",
        "file put @source --id d2/lost --encryption-key @lost",
        "file put @source --encryption-key @old",
        "policy set d/ --keep-deleted 1d --quota 1 --history-budget 1MB",
    ] {
        network.ask(command).await;
    }
    let ids = ["d/empty", "d/long", "d/named", "d/small"];
    let mut before = Vec::new();
    for id in ids {
        before.push(network.details_of(id).await);
    }

    let keys = "--encryption-key @new --encryption-key @old";
    for option in [" --dry-run", ""] {
        let rotated = network.ask(&format!("key rotate d {keys}{option}")).await;
        assert_eq!([&rotated["files"], &rotated["skipped"]], [4, 1], "{rotated}");
    }
    assert_eq!(network.ask(&format!("key rotate d {keys}")).await["unchanged"], 4);
    for (id, details) in ids.iter().zip(before) {
        assert_eq!(network.details_of(id).await, details, "{id}");
    }
    assert_eq!(network.ask(&format!("{put} @new")).await["unchanged"], 4);
    network
        .ask("file get d/long --to @copy --encryption-key @new")
        .await;
    assert!(network.read("copy") == network.read("d/long"));

    let usage = network.ask(&format!("key files d {keys}")).await;
    let old_key = read_key(&network.path("old")).unwrap();
    let mut summaries = usage["keys"].as_array().unwrap().iter();
    let old = summaries.find(|key| key["key_id"] == old_key.id()).unwrap();
    assert_eq!([&old["files"], &old["versions"]], [0, 4], "{usage}");
    let items = usage["items"].as_array().unwrap();
    assert_eq!(Vec::from_iter(items.iter().map(|item| &item["id"])), ids);
    let last_expiry = items
        .iter()
        .map(|item| item["expires_at"].as_i64().unwrap())
        .max();
    assert_eq!(old["last_version_expires_at"].as_i64(), last_expiry);

    let reasons = ["d2/lost", "must name the file whose key", "give the file a name"];
    network
        .assert_says(&format!("key rotate {keys}"), 2, &reasons)
        .await;
    network
        .assert_says("key rotate", 1, &["this cluster does not encrypt"])
        .await;
    network
        .assert_says("key files typo", 3, &["there are no files"])
        .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn rotation_keeps_a_concurrent_write_and_can_be_repeated() {
    let network = StorageNetwork::start(2).await;
    network.create_key("old").await;
    network.create_key("new").await;
    let writer = network.client_with_keys(&["old"]);
    let small_chunks = PutOptions {
        chunk_size: Some(1_024),
        ..PutOptions::default()
    };
    writer
        .put_bytes("f", random(20_000).into(), &small_chunks)
        .await
        .unwrap();

    let has_begun = Arc::new(Notify::new());
    let notifier = Arc::clone(&has_begun);
    let rotator = network
        .client_with_keys(&["new", "old"])
        .with_progress(move |done, _| {
            if done > 0 {
                notifier.notify_one();
            }
        });
    let options = RotateOptions::default();
    let mut rotation = Box::pin(rotator.rotate_key("f", &options));
    tokio::select! {
        biased;
        () = has_begun.notified() => {}
        report = &mut rotation => panic!("the rotation was not paused: {report:?}"),
    }
    writer
        .put_bytes("f", "newer".into(), &small_chunks)
        .await
        .unwrap();
    let report = rotation.await.unwrap();
    assert!(
        report.failures[0].1.to_string().contains("meanwhile"),
        "{report:?}"
    );

    assert!(
        rotator
            .rotate_key("f", &options)
            .await
            .unwrap()
            .failures
            .is_empty()
    );
    let reader = network.client_with_keys(&["new"]);
    assert_eq!(reader.get_bytes("f").await.unwrap(), b"newer");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_keeps_the_etag_that_a_gateway_has_stored() {
    let network = StorageNetwork::start(2).await;
    network.create_key("old").await;
    network.create_key("new").await;
    let start_gateway = async |key: &str| {
        let option = format!("--encryption-key={}", network.path(key).display());
        TestGateway::start(&binary("gateway"), network.rest().base(), &[&option]).await
    };
    let mut gateway = start_gateway("old").await;
    let url = format!("{}/files/d/f", gateway.http());
    let stored = network.http().put(&url).body("content").send().await.unwrap();
    assert!(stored.status().is_success(), "{stored:?}");
    let before = network.http().get(&url).send().await.unwrap().headers()["etag"].clone();
    gateway.stop().await;

    network
        .ask("key rotate --encryption-key @new --encryption-key @old")
        .await;
    let mut gateway = start_gateway("new").await;
    let url = format!("{}/files/d/f", gateway.http());
    let after = network.http().get(&url).send().await.unwrap();
    assert_eq!(after.headers()["etag"], before);
    assert_eq!(after.text().await.unwrap(), "content");
    gateway.stop().await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_refuses_a_move_into_a_public_folder_unless_it_is_allowed() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["diary"]);
    network.ask("file put @diary --id diary").await;
    network.ask("policy set site --public on").await;
    network
        .assert_says("file move diary site/", 2, &["public access is on"])
        .await;

    let mut request =
        json!({"file_id": "site/diary", "sources": [{"file_id": "diary"}], "remove_sources": true});
    let refused = network.rest().post("/api/v1/compositions", &request).await;
    assert_eq!(refused.status, 409, "{}", refused.body);
    assert_eq!(network.ids().await, ["diary"]);
    request["allow_weaker_policy"] = json!(true);
    network.rest().post("/api/v1/compositions", &request).await;
    assert_eq!(network.ids().await, ["site/diary"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn copy_that_would_be_public_is_refused_unless_it_is_allowed() {
    let network = StorageNetwork::start(2).await;
    network.create_key("key").await;
    network.create_all(&["diary"]);
    network.ask("file put @diary --id diary").await;
    network
        .ask("file put @diary --id secret --encryption-key @key")
        .await;
    network.ask("policy set site --public on").await;
    for command in ["file copy diary site/ --dry-run", "file copy diary site/"] {
        network.assert_says(command, 2, &["would be public"]).await;
    }
    assert_eq!(network.ids().await, ["diary", "secret"]);
    network.ask("file copy diary site/ --allow-weaker-policy").await;
    // Neither of these shows anything new to strangers.
    network.ask("file copy site/diary site/again").await;
    network.ask("file copy secret site/").await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_version_does_not_become_public_by_a_move() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["diary"]);
    network.ask("file put @diary --id diary").await;
    network.ask("policy set / --keep-deleted 1h").await;
    network.ask("file delete diary").await;
    network.ask("policy set site --public on").await;
    let version = network.ask("file list diary --deleted").await["items"][0]["version"].take();

    let source = json!({"file_id": "diary", "version": version});
    let mut request = json!({"file_id": "site/diary", "sources": [source], "remove_sources": true});
    let refused = network.rest().post("/api/v1/compositions", &request).await;
    assert_eq!(refused.status, 409, "{}", refused.body);
    assert!(network.ids().await.is_empty());
    request["allow_weaker_policy"] = json!(true);
    network.rest().post("/api/v1/compositions", &request).await;
    assert_eq!(network.ids().await, ["site/diary"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn gateway_without_a_key_adds_no_plain_file_to_an_encrypted_folder() {
    let network = StorageNetwork::start(2).await;
    network.create_key("key").await;
    network.create_all(&["plain"]);
    fs::create_dir(network.path("vault")).unwrap();
    for number in 0..300 {
        network.create(&format!("vault/{number}"), 10);
    }
    network.ask("file put @plain --id mixed/z").await;
    network
        .ask("file put @vault --to mixed/ --encryption-key @key")
        .await;
    let mut gateway = TestGateway::start(&binary("gateway"), network.rest().base(), &[]).await;
    let status_of = async |id: &str, size: usize| {
        let request = network.http().put(format!("{}/files/{id}", gateway.http()));
        request.body(random(size)).send().await.unwrap().status()
    };

    for (id, size) in [("mixed/vault/small", 10), ("mixed/vault/new/large", 5 << 20)] {
        assert_eq!(status_of(id, size).await, 400, "{id}");
    }
    for id in ["mixed/beside", "mixed/new/a", "top"] {
        assert!(status_of(id, 10).await.is_success(), "{id}");
    }
    network.ask("policy set mixed/vault/ --encryption optional").await;
    assert!(status_of("mixed/vault/small", 10).await.is_success());
    gateway.stop().await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn unattended_mirror_deletes_no_emptied_subfolder_and_no_majority_unconfirmed() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["d/disk/a", "d/disk/deep/b", "d/old", "d/x", "d/y"]);
    network.ask("file put @d --delete").await;
    fs::remove_dir_all(network.path("d/disk")).unwrap();
    fs::create_dir(network.path("d/disk")).unwrap();
    fs::rename(network.path("d/old"), network.path("d/new")).unwrap();
    let advice = ["d/disk/ is empty", "--max-delete 3"];
    network
        .assert_says("file put @d --delete --max-delete 2", 2, &advice)
        .await;
    network
        .assert_says("file put @d --delete", 2, &["--max-delete 2"])
        .await;
    assert_eq!(
        network.ids().await,
        ["d/disk/a", "d/disk/deep/b", "d/new", "d/x", "d/y"]
    );
    network.ask("file put @d --delete --max-delete 2").await;
    assert_eq!(network.ids().await, ["d/new", "d/x", "d/y"]);

    for name in ["d/x", "d/y"] {
        fs::remove_file(network.path(name)).unwrap();
    }
    network
        .assert_says("file put @d --delete", 2, &["not confirmed", "--max-delete 2"])
        .await;
    assert_eq!(network.ids().await.len(), 3);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn mirror_empties_a_subfolder_only_if_all_its_files_have_moved() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["d/disk/a", "d/disk/b", "d/inbox/c"]);
    for name in ["d/disk/a", "d/disk/b", "d/inbox/c"] {
        fs::write(network.path(name), name).unwrap();
    }
    network.ask("file put @d").await;
    fs::rename(network.path("d/inbox/c"), network.path("d/c")).unwrap();
    network.ask("file put @d --delete").await;

    fs::rename(network.path("d/disk/a"), network.path("d/a")).unwrap();
    fs::remove_file(network.path("d/disk/b")).unwrap();
    network
        .assert_says("file put @d --delete", 2, &["d/disk/ is empty"])
        .await;
    assert_eq!(network.ids().await, ["d/a", "d/c", "d/disk/a", "d/disk/b"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn encrypted_subfolder_concerns_only_the_plain_files_that_enter_it() {
    let network = StorageNetwork::start(2).await;
    network.create_key("key").await;
    network.create_all(&["h/old", "secret"]);
    network.ask("file put @h").await;
    network
        .ask("file put @secret --id h/sub/passwords --encryption-key @key")
        .await;
    network.create_all(&["h/new"]);
    assert_eq!(network.ask("file put @h").await["new"], 1);

    let notice = ["unlike h/sub/passwords"];
    network.create_all(&["h/sub/plain"]);
    network.assert_says("file put @h", 2, &notice).await;
    for command in ["file copy h/new h/sub/ --dry-run", "file move h/new h/sub/"] {
        network.assert_says(command, 0, &notice).await;
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_id_means_its_only_look_alike() {
    let network = StorageNetwork::start(2).await;
    network.ask("file put --id u\u{308}.sql --run -- echo rows").await;
    network
        .assert_says("file put --id \u{fc}.sql --run -- true", 2, &["--allow-empty"])
        .await;
    network.ask("file put --id \u{fc}.sql --run -- echo more").await;
    assert_eq!(network.ids().await, ["u\u{308}.sql"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn name_that_only_begins_stored_ids_is_no_prefix() {
    let network = StorageNetwork::start(2).await;
    network.ask("file put --id logs-1/a --run -- echo rows").await;
    for command in [
        "policy set logs- --public off",
        "token create ci --role client --prefix logs-",
    ] {
        network.assert_says(command, 2, &["logs-/", "logs-*"]).await;
    }
    for prefix in ["logs-1", "logs-1/a", "logs-/", "logs*", "other"] {
        network.ask(&format!("policy set {prefix} --copies 2")).await;
    }
    network.ask("file move -r logs-1 log --with-policies").await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn empty_input_replaces_no_content_unless_it_is_allowed() {
    let network = StorageNetwork::start(2).await;
    network.ask("file put --id dump --run -- true").await;
    network.ask("file put --id dump --run -- echo rows").await;
    network
        .assert_says("file put --id dump --run -- true", 2, &["--allow-empty"])
        .await;
    assert_eq!(network.get("dump").await, b"rows\n");
    assert_eq!(
        network
            .ask("file put --id dump --allow-empty --run -- true")
            .await["replaced"],
        1
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn upload_goes_on_with_too_few_nodes_but_not_with_full_ones() {
    let mut network = StorageNetwork::start(2).await;
    network.create("first", 5_000);
    network.create("second", 5_000);
    let stored = network.ask("file put @first --id first").await;
    assert_eq!([&stored["copies"], &stored["wanted_copies"]], [2, 3]);
    let shown = network.try_command("file put @first --id again -o table").await;
    assert!(shown.stdout.contains("only 2 of 3 copies"), "{shown:?}");

    let small = TestStore::start(&network.urls(), &["--max-size", "1KiB"]).await;
    network.stores.push(small);
    until_ok("the full node stops uploads", async || {
        network.create("probe", 5_000);
        let ended = network.try_command("file put @probe --id probe").await;
        let is_refused = ended.code == Some(2) && ended.stderr.contains("room for only 2");
        is_refused.then_some(()).ok_or(format!("{ended:?}"))
    })
    .await;
    let registration = json!({"file_id": "old", "file_name": "old", "file_size": 5_000, "file_hash": "h",
        "chunks": [{"chunk_id": "c", "hash": "h", "size": 5_000, "index": 0}]});
    assert_eq!(
        network
            .rest()
            .post("/api/v1/files/register", &registration)
            .await
            .status,
        201
    );
    network.ask("policy set second --copies 2").await;
    assert_eq!(network.ask("file put @second --id second").await["copies"], 2);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn stray_file_does_not_hide_an_unmounted_subfolder_from_a_mirror() {
    let network = StorageNetwork::start(2).await;
    for number in 0..20 {
        network.create_all(&[&format!("d/usb/{number}")]);
    }
    network.create_all(&["d/other"]);
    network.ask("file put @d").await;
    fs::remove_dir_all(network.path("d/usb")).unwrap();
    network.create_all(&["d/usb/import.log"]);
    for name in ["d/other", "d/usb/import.log"] {
        fs::write(network.path(name), "another content").unwrap();
    }
    // The first run stores the stray.
    for _ in 0..2 {
        network
            .assert_says("file put @d --delete", 2, &["d/usb/ is empty"])
            .await;
        assert_eq!(network.ids().await.len(), 22);
    }
    let notice = [
        "d/usb/ is empty",
        "confirms the deletion of its stored files (20)",
    ];
    network
        .assert_says("file put @d --delete --max-delete 20", 0, &notice)
        .await;
    assert_eq!(network.ids().await, ["d/other", "d/usb/import.log"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn renamed_private_subfolder_is_published_only_if_that_is_allowed() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["site/logo", "site/drafts/logo", "site/drafts/plan"]);
    fs::write(network.path("site/drafts/plan"), "secret").unwrap();
    fs::copy(network.path("site/logo"), network.path("site/drafts/logo")).unwrap();
    network.ask("policy set site/ --public on").await;
    network.ask("policy set site/drafts/ --public off").await;
    network.ask("file put @site").await;
    fs::rename(network.path("site/drafts"), network.path("site/new")).unwrap();
    let mirror = "file put @site --delete --max-delete 2";
    network
        .assert_says(mirror, 2, &["private file site/drafts/plan"])
        .await;
    let expected = [
        "site/drafts/logo",
        "site/drafts/plan",
        "site/logo",
        "site/new/logo",
    ];
    assert_eq!(network.ids().await, expected);
    network.ask(&format!("{mirror} --allow-weaker-policy")).await;
    assert_eq!(
        network.ids().await,
        ["site/logo", "site/new/logo", "site/new/plan"]
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_that_hides_files_ends_only_after_a_confirmation() {
    let network = StorageNetwork::start(2).await;
    network.create_all(&["site/index", "site/hr/pay"]);
    network.ask("file put @site").await;
    network.ask("policy set site/hr/ --public off").await;
    network.ask("policy set site/ --public on").await;
    for change in ["policy remove site/hr/", "policy set site/hr/ --public default"] {
        network
            .assert_says(change, 2, &["makes 1 private file public", "--yes"])
            .await;
    }
    network.ask("policy remove site/hr/ --yes").await;
    network.ask("policy remove site/").await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_without_a_prefix_says_that_it_opens_all_files() {
    let network = StorageNetwork::start(2).await;
    network
        .assert_says("token create ben --role client -o table", 0, &["opens all files"])
        .await;
    network
        .assert_silent("token create eva --role client -o json")
        .await;
    network.end().await;
}
