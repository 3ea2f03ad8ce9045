//! Backups with the command line, in a directory and on a real S3 server.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{
    ClusterOptions, PostgresServer, ProcessOutput, S3Server, TestCluster, TestNode, run_to_end, until,
};

async fn register(node: &TestNode, id: &str) {
    let chunk = json!({"chunk_id": format!("{id}-0"), "hash": id, "size": 1_000, "index": 0});
    let file =
        json!({"file_id": id, "file_name": id, "file_size": 1_000, "file_hash": id, "chunks": [chunk]});
    let answer = node.rest().post("/api/v1/files/register", &file).await;
    assert!(answer.status < 300, "{answer:?}");
}

/// Creates a token, and returns its id.
async fn create_token(node: &TestNode, name: &str) -> String {
    let body = json!({"name": name, "role": "viewer"});
    let created = node.rest().post("/api/v1/tokens", &body).await;
    assert!(created.status < 300, "{created:?}");
    created.body["id"].as_str().unwrap().to_owned()
}

/// Runs `coordinator backup` with these arguments and environment variables.
async fn backup(arguments: &[&str], environment: &[(&str, &str)]) -> ProcessOutput {
    let arguments: Vec<&str> = ["backup"].iter().chain(arguments).copied().collect();
    run_to_end("coordinator", &arguments, environment).await
}

fn succeeded(output: &ProcessOutput) -> &str {
    assert_eq!(output.code, Some(0), "{output:?}");
    &output.stdout
}

pub(crate) async fn list(environment: &[(&str, &str)]) -> Vec<Value> {
    let listed = backup(&["list"], environment).await;
    serde_json::from_str(succeeded(&listed)).unwrap()
}

/// Returns the value of a line such as ` Files lost  1: new`.
fn field<'o>(output: &'o str, name: &str) -> &'o str {
    let line = output
        .lines()
        .find_map(|line| line.trim_start().strip_prefix(name));
    line.unwrap_or_else(|| panic!("no {name}: {output}")).trim()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test s3"]
async fn backup_on_s3_is_restored_after_a_dry_run() {
    let server = S3Server::start("backups").await;
    let environment = server.environment();
    let mut variables: Vec<(&str, &str)> = environment
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .collect();
    variables.push(("BACKUP_LOCATION", "s3://backups/production/ä~1"));
    let mut node = TestNode::start_with(&variables, &[]).await;
    node.register_nodes(3).await;
    for file in ["kept", "replaced", "deleted"] {
        register(&node, file).await;
    }
    let old_token = create_token(&node, "old").await;
    let endpoint = ("COORDINATOR_ENDPOINT", node.rest().base().to_owned());
    let created = backup(&["create"], &[(endpoint.0, &endpoint.1)]).await;
    let created: Value = serde_json::from_str(succeeded(&created)).unwrap();
    let path = created["path"].as_str().unwrap();
    assert!(
        path.starts_with("s3://backups/production/ä~1/coordinator-"),
        "{path}"
    );
    let before = node.rest().get("/api/v1/files?limit=100").await.body;

    register(&node, "new").await;
    let replaced = json!({"file_id": "replaced", "file_name": "replaced", "file_size": 0, "file_hash": "other", "chunks": []});
    let answer = node.rest().post("/api/v1/files/register", &replaced).await;
    assert!(answer.status < 300, "{answer:?}");
    let deleted = node.rest().send("DELETE", "/api/v1/files/deleted", None).await;
    assert_eq!(deleted.unwrap().status, 200);
    node.register_nodes(4).await;
    create_token(&node, "newer").await;
    let revoked = node
        .rest()
        .send("DELETE", &format!("/api/v1/tokens/{old_token}"), None)
        .await;
    assert_eq!(revoked.unwrap().status, 200);
    let newer = backup(&["create"], &[(endpoint.0, &endpoint.1)]).await;
    succeeded(&newer);

    let listed = list(&variables).await;
    assert_eq!(listed.len(), 2, "{listed:?}");
    let (newest, oldest) = (&listed[0], &listed[1]);
    assert_eq!(oldest["digest"], created["digest"]);
    assert_eq!((&oldest["files"], &newest["files"]), (&json!(3), &json!(3)));
    let name = oldest["name"].as_str().unwrap();

    let dry_run = backup(&["restore", name, "--dry-run", "--against", "latest"], &variables).await;
    let running = succeeded(&dry_run);
    assert_eq!(node.stop().await, Some(0));
    let data = node.data().display().to_string();
    variables.push(("DATA_PATH", &data));
    let dry_run = backup(&["restore", &format!("{name}.dump"), "--dry-run"], &variables).await;
    for output in [running, succeeded(&dry_run)] {
        assert_eq!(field(output, "Files lost"), "1: new");
        assert_eq!(field(output, "Files with previous content"), "1: replaced");
        assert_eq!(field(output, "Deleted files that return"), "1");
        assert!(output.contains("may have deleted the chunks"), "{output}");
        assert_eq!(field(output, "Storage nodes that must register again"), "1: n4");
        assert_eq!(field(output, "Tokens that become invalid"), "1: newer");
        assert_eq!(field(output, "Revoked tokens that become valid"), "0");
        assert!(
            field(output, "Revocations that stay").ends_with("1: token old"),
            "{output}"
        );
    }
    let refused = backup(&["restore", name], &variables).await;
    assert_eq!(refused.code, Some(2), "existing data is kept: {refused:?}");

    let empty = TempDir::new().unwrap();
    let data = empty.path().display().to_string();
    variables.pop();
    variables.push(("DATA_PATH", &data));
    let restored = backup(&["restore", name], &variables).await;
    succeeded(&restored);
    let restored = TestNode::start_at(empty.path()).await;
    assert_eq!(restored.rest().get("/api/v1/files?limit=100").await.body, before);
    let log = node.log().join("\n");
    assert!(!log.contains(S3Server::secret()), "{log}");

    // Programs before 0.10 escaped the name of the folder.
    variables.truncate(environment.len());
    let [escaped, configured] = ["s3://backups/%C3%B6", "s3://backups/ö"]
        .map(|location| [&variables[..], &[("BACKUP_LOCATION", location)]].concat());
    let older = TestNode::start_with(&escaped, &[]).await;
    succeeded(&backup(&["create"], &[("COORDINATOR_ENDPOINT", older.rest().base())]).await);
    assert_eq!(list(&configured).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_names_the_newer_backups_that_it_skips() {
    let location = TempDir::new().unwrap();
    let variables = [("BACKUP_LOCATION", location.path().to_str().unwrap())];
    let node = TestNode::start_with(&variables, &[]).await;
    for _ in 0..2 {
        let created = node
            .rest()
            .post("/api/v1/admin/database/backup", &json!({}))
            .await;
        assert_eq!(created.status, 200, "{created:?}");
    }
    let listed = list(&variables).await;
    let [newer, older] = [0, 1].map(|position| listed[position]["name"].as_str().unwrap());
    std::fs::write(location.path().join(format!("{newer}.json")), "{").unwrap();
    let arguments = ["restore", "latest", "--dry-run", "--against", older];
    let output = backup(&arguments, &variables).await;
    assert!(
        succeeded(&output).contains(&format!("Restoring {older}")),
        "{output:?}"
    );
    assert!(
        output
            .stderr
            .contains(&format!("skipping the newer backup {newer}")),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_location_is_explained() {
    let bucket = ("BACKUP_LOCATION", "s3://backups");
    let no_credentials = backup(&["list"], &[bucket]).await;
    assert_eq!(no_credentials.code, Some(1), "{no_credentials:?}");
    assert!(
        no_credentials.stderr.contains("set AWS_ACCESS_KEY_ID"),
        "{no_credentials:?}"
    );
    let other_cloud = backup(&["list"], &[("BACKUP_LOCATION", "gs://backups")]).await;
    assert_eq!(other_cloud.code, Some(1), "{other_cloud:?}");
    assert!(
        other_cloud.stderr.contains("s3://bucket/folder"),
        "{other_cloud:?}"
    );
    // Another user than that of the server could create a directory that the server cannot use.
    let directory = TempDir::new().unwrap();
    let missing = directory.path().join("missing");
    let nothing = backup(&["list"], &[("BACKUP_LOCATION", &missing.display().to_string())]).await;
    assert_eq!(nothing.code, Some(1), "{nothing:?}");
    assert!(nothing.stderr.contains("check backup.location"), "{nothing:?}");
    assert!(!missing.exists());
    let node = TestNode::start_with(&[("BACKUP_LOCATION", "/dev/null")], &[]).await;
    let endpoint = node.rest().base().to_owned();
    let failed = backup(
        &["create", "--timeout", "2s"],
        &[("COORDINATOR_ENDPOINT", &endpoint)],
    )
    .await;
    assert_eq!(failed.code, Some(4), "{failed:?}");
    assert!(failed.stderr.contains("/dev/null"), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_s3_variable_is_named_at_start() {
    let data = TempDir::new().unwrap();
    for (name, value) in [
        ("AWS_ACCESS_KEY_ID", "hidden\n"),
        ("AWS_ACCESS_KEY_ID", "\u{feff}hidden"),
        ("AWS_SECRET_ACCESS_KEY", "hidden "),
        ("AWS_SESSION_TOKEN", "hid\r\nden"),
        ("AWS_REGION", "us east"),
        ("AWS_ENDPOINT_URL", "127.0.0.1:1"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("AWS_ENDPOINT_URL", "\"http://127.0.0.1:1\""),
        ("AWS_UNSIGNED_PAYLOAD", "perhaps"),
    ] {
        let environment = [
            ("DATA_PATH", data.path().to_str().unwrap()),
            ("BACKUP_LOCATION", "s3://backups"),
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
            ("AWS_ACCESS_KEY_ID", "hidden"),
            ("AWS_SECRET_ACCESS_KEY", "hidden"),
            (name, value),
        ];
        for command in [&["serve"][..], &["backup", "list"]] {
            let refused = run_to_end("coordinator", command, &environment).await;
            assert_eq!(refused.code, Some(1), "{refused:?}");
            assert!(
                refused.stderr.contains(name) && !refused.stderr.contains("hidden"),
                "{refused:?}"
            );
        }
    }
}

/// A key that arrives at run time cannot be checked at start. The S3 library panics on this one.
#[tokio::test(flavor = "multi_thread")]
async fn panic_in_a_backup_does_not_stop_the_replica() {
    let key = json!({"AccessKeyId": "key\n", "SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"});
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(axum::Json(key))).into_future());
    let token = tempfile::NamedTempFile::new().unwrap();
    let environment = [
        ("BACKUP_LOCATION", "s3://backups"),
        ("BACKUP_INTERVAL", "1s"),
        ("AWS_ENDPOINT_URL", &url),
        ("AWS_METADATA_ENDPOINT", &url),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url),
        (
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            token.path().to_str().unwrap(),
        ),
    ];
    let mut node = TestNode::start_with(&environment, &[]).await;
    until("several backups have panicked", async || {
        (node
            .log()
            .iter()
            .filter(|line| line.contains("panicked: "))
            .count()
            > 2)
        .then_some(())
    })
    .await;
    let failed = node
        .rest()
        .post("/api/v1/admin/database/backup", &json!({}))
        .await;
    assert!(failed.status >= 500, "{failed:?}");
    node.register_nodes(1).await;
    assert_eq!(node.stop().await, Some(0));
}

/// Names of the backups in a directory.
async fn names(directory: &Path) -> Vec<String> {
    let location = directory.display().to_string();
    let listed = list(&[("BACKUP_LOCATION", &location)]).await;
    let name = |backup: &Value| backup["name"].as_str().unwrap().to_owned();
    listed.iter().map(name).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn next_leader_continues_scheduled_backups() {
    let shared = TempDir::new().unwrap();
    let options = ClusterOptions::new(3)
        .set("backup.location", &shared.path().display().to_string())
        .set("backup.interval", "500ms")
        .set("backup.keep", "2");
    let mut cluster = TestCluster::start(options).await;
    let leader = cluster.until_leader().await;
    let rest = cluster.replica(&leader).rest();
    let written = rest.post("/api/v1/admin/database/backup", &json!({})).await;
    let by_hand = written.body["path"].as_str().unwrap().to_owned();
    until("old scheduled backups are deleted", async || {
        let first = names(shared.path()).await;
        let later = names(shared.path()).await;
        (first.len() == 3 && first != later).then_some(())
    })
    .await;
    cluster.replica_mut(&leader).kill().await;
    let before = names(shared.path()).await;
    // The leader may have died between a dump and its description. The schedule keeps a dump of unknown origin.
    let interrupted = before
        .first()
        .filter(|name| !shared.path().join(format!("{name}.json")).exists());
    until("the next leader writes backups", async || {
        let mut now = names(shared.path()).await;
        now.retain(|name| Some(name) != interrupted);
        (now.len() == 3 && now[0] > before[0]).then_some(())
    })
    .await;
    assert!(Path::new(&by_hand).exists(), "the schedule deleted {by_hand}");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_that_moved_with_the_data_directory_are_restored_as_the_manual_says() {
    let root = TempDir::new().unwrap();
    let (data, old) = (root.path().join("data"), root.path().join("data.old"));
    std::fs::create_dir(&data).unwrap();
    let mut node = TestNode::start_at(&data).await;
    node.register_nodes(3).await;
    register(&node, "kept").await;
    succeeded(&backup(&["create"], &[("COORDINATOR_ENDPOINT", node.rest().base())]).await);
    assert_eq!(node.stop().await, Some(0));
    std::fs::rename(&data, &old).unwrap();
    let data_path = ("DATA_PATH", data.to_str().unwrap());
    let failed = backup(&["restore", "latest"], &[data_path]).await;
    assert!(failed.stderr.contains("set BACKUP_LOCATION"), "{failed:?}");
    let moved = old.join("backups");
    succeeded(
        &backup(
            &["restore", "latest"],
            &[data_path, ("BACKUP_LOCATION", moved.to_str().unwrap())],
        )
        .await,
    );
    let restored = TestNode::start_at(&data).await;
    assert_eq!(restored.rest().get("/api/v1/files/kept").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn backups_begin_with_the_first_file_by_default() {
    // An empty variable counts as unset.
    let node = TestNode::start_with(&[("BACKUP_INTERVAL", "")], &[]).await;
    let metrics = async || {
        let url = format!("{}/metrics", node.health().base());
        let response = node.health().http().get(url).send().await.unwrap();
        response.text().await.unwrap()
    };
    node.register_nodes(3).await;
    assert!(!metrics().await.contains("coordinator_backup_interval_seconds"));
    register(&node, "first").await;
    until("there is a backup", async || node.events("Backup written").pop()).await;
    let listed = list(&[("DATA_PATH", node.data().to_str().unwrap())]).await;
    assert_eq!(
        (&listed[0]["is_scheduled"], &listed[0]["files"]),
        (&json!(true), &json!(1))
    );
    assert!(
        metrics()
            .await
            .contains("coordinator_backup_interval_seconds 21600")
    );
}

async fn token_names(node: &TestNode) -> Vec<String> {
    let listed = node.rest().get("/api/v1/tokens").await.body;
    let tokens = listed["items"].as_array().unwrap().iter();
    tokens
        .map(|token| token["name"].as_str().unwrap().to_owned())
        .collect()
}

/// Adds a user with a quota and a device, and returns the id of the first sign-in.
async fn add_user(node: &TestNode, name: &str) -> String {
    let user = json!({"name": name, "quota": 1_000});
    let added = node.rest().post("/api/v1/users", &user).await;
    assert_eq!(added.status, 201, "{added:?}");
    let path = format!("/api/v1/users/{name}/credentials");
    let device = json!({"name": "laptop", "kind": "device"});
    assert_eq!(node.rest().post(&path, &device).await.status, 201);
    added.body["credential"]["id"].as_str().unwrap().to_owned()
}

/// Writes a backup with a file, two tokens and two users. Then revokes a token and a sign-in, and removes a user.
/// Returns a moment before the backup, and one after it.
async fn back_up_and_revoke(node: &TestNode) -> [String; 2] {
    // The present is always known, so only the past shows it.
    until("the history has begun", async || {
        let listed = node.rest().get("/api/v1/folder?at=1s").await;
        (listed.status == 200).then_some(())
    })
    .await;
    let moment = async || {
        let listed = node.rest().get("/api/v1/folder?at=0s").await;
        listed.body["at"].as_str().unwrap().to_owned()
    };
    node.register_nodes(3).await;
    register(node, "kept").await;
    create_token(node, "valid").await;
    let leaked = create_token(node, "leaked").await;
    let sign_in = add_user(node, "anna").await;
    add_user(node, "ben").await;
    let before = moment().await;
    succeeded(&backup(&["create"], &[("COORDINATOR_ENDPOINT", node.rest().base())]).await);
    for path in [
        format!("/api/v1/tokens/{leaked}"),
        format!("/api/v1/tokens/{sign_in}"),
        "/api/v1/users/ben?files=keep".to_owned(),
    ] {
        assert_eq!(node.rest().send("DELETE", &path, None).await.unwrap().status, 200);
    }
    [before, moment().await]
}

async fn assert_history_and_revocation_are_kept(node: &TestNode, [before, after]: &[String; 2]) {
    assert_eq!(token_names(node).await, ["valid"]);
    let users = node.rest().get("/api/v1/users").await.body;
    let [anna] = users["items"].as_array().unwrap().as_slice() else {
        panic!("{users}")
    };
    assert_eq!((&anna["name"], &anna["quota"]), (&json!("anna"), &json!(1_000)));
    assert_eq!(anna["credentials"].as_array().unwrap().len(), 1, "{anna}");
    assert_eq!(anna["credentials"][0]["name"], "laptop");
    let listed = until("the history is known", async || {
        let listed = node.rest().get(&format!("/api/v1/folder?at={before}")).await;
        (listed.status == 200).then_some(listed.body)
    })
    .await;
    assert_eq!(listed["items"].as_array().unwrap().len(), 1, "{listed}");
    let lost = node.rest().get(&format!("/api/v1/folder?at={after}")).await;
    assert_eq!(lost.status, 410, "{lost:?}");
    assert!(lost.body.to_string().contains("were lost"), "{lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_keeps_the_history_and_the_revocations_of_the_replaced_data() {
    let root = TempDir::new().unwrap();
    let [data, location] = ["data", "backups"].map(|name| root.path().join(name));
    let variables = [
        ("DATA_PATH", data.to_str().unwrap()),
        ("BACKUP_LOCATION", location.to_str().unwrap()),
    ];
    let mut node = TestNode::start_with(&variables, &[]).await;
    let moments = back_up_and_revoke(&node).await;
    assert_eq!(node.stop().await, Some(0));

    std::fs::rename(&data, root.path().join("data.old")).unwrap();
    let restored = backup(&["restore", "latest"], &variables).await;
    assert!(succeeded(&restored).contains("token leaked"), "{restored:?}");
    let mut node = TestNode::start_with(&variables, &[]).await;
    assert_history_and_revocation_are_kept(&node, &moments).await;
    assert_eq!(node.stop().await, Some(0));

    std::fs::remove_dir_all(&data).unwrap();
    succeeded(&backup(&["restore", "latest", "--undo-revocations"], &variables).await);
    let node = TestNode::start_with(&variables, &[]).await;
    assert_eq!(token_names(&node).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn restore_keeps_the_history_and_the_revocations_of_the_replaced_database() {
    let server = PostgresServer::start(&[]);
    let [old, new] = ["old", "new"].map(|name| server.url(name));
    let location = TempDir::new().unwrap();
    let place = ("BACKUP_LOCATION", location.path().to_str().unwrap());
    let mut node = TestNode::start_with(&[place, ("DATABASE_URL", &old)], &[]).await;
    let moments = back_up_and_revoke(&node).await;
    assert_eq!(node.stop().await, Some(0));

    let variables = [place, ("DATABASE_URL", new.as_str())];
    succeeded(&backup(&["restore", "latest"], &variables).await);
    let node = TestNode::start_with(&variables, &[]).await;
    assert_history_and_revocation_are_kept(&node, &moments).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tilde_in_an_option_or_a_variable_is_the_home_directory() {
    let home = TempDir::new().unwrap();
    let place = ("HOME", home.path().to_str().unwrap());
    succeeded(&run_to_end("coordinator", &["key", "create", "~/new.key"], &[place]).await);
    assert!(home.path().join("new.key").exists());
    for (program, variable) in [("store", "STORE_DATA"), ("gateway", "COORDINATOR_CA_FILE")] {
        let refused = run_to_end(program, &[], &[(variable, "~/path"), ("HOME", "")]).await;
        assert!(refused.stderr.contains("HOME does not name one"), "{refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_a_cluster_leaves_the_backups_of_the_original_alone() {
    let [location, original, copy] = [(); 3].map(|()| TempDir::new().unwrap());
    let place = ("BACKUP_LOCATION", location.path().to_str().unwrap());
    let start = async |data: &TempDir, interval| {
        let data = ("DATA_PATH", data.path().to_str().unwrap());
        TestNode::start_with(
            &[place, data, ("BACKUP_INTERVAL", interval), ("BACKUP_KEEP", "1")],
            &[],
        )
        .await
    };
    let mut node = start(&original, "1h").await;
    let kept = until("there is a backup", async || {
        list(&[place])
            .await
            .into_iter()
            .find(|backup| backup["is_verified"] == true)
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
    let copied = std::process::Command::new("cp")
        .arg("-R")
        .args([&original.path().join("."), copy.path()])
        .status();
    assert!(copied.unwrap().success());

    // Older programs name no origin.
    let file = |name: &str, extension| location.path().join(format!("{name}.{extension}"));
    let name = kept["name"].as_str().unwrap();
    let older = std::fs::read_to_string(file(name, "json"))
        .unwrap()
        .replace("origins", "ignored");
    std::fs::write(file("older", "json"), older).unwrap();
    std::fs::copy(file(name, "dump"), file("older", "dump")).unwrap();

    let mut node = start(&copy, "200ms").await;
    until("the copy deletes its own backups", async || {
        node.log()
            .iter()
            .any(|line| line.contains("Old backup deleted"))
            .then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
    assert_eq!(list(&[place]).await.last(), Some(&kept));
    assert!(file("older", "dump").exists());
    let refused = backup(
        &["restore", "latest", "--dry-run", "--against", "latest"],
        &[place],
    )
    .await;
    assert!(
        refused.stderr.contains("from a copy of the cluster"),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn every_replica_shows_failing_backups_until_they_work_again() {
    let root = TempDir::new().unwrap();
    let location = root.path().join("backups");
    std::fs::write(&location, "not a directory").unwrap();
    let options = ClusterOptions::new(3)
        .set("backup.location", location.to_str().unwrap())
        .set("backup.interval", "1s");
    let cluster = TestCluster::start(options).await;
    for is_failing in [true, false] {
        for replica in cluster.replicas() {
            until("the status is current", async || {
                let status = run_to_end(
                    "coordinator",
                    &["status", "--endpoint", replica.rest().base()],
                    &[],
                )
                .await;
                (status.stdout.contains("problems")
                    && status.stdout.contains("backups_failing") == is_failing)
                    .then_some(())
            })
            .await;
        }
        if is_failing {
            std::fs::remove_file(&location).unwrap();
        }
    }
    cluster.end_expecting_error("ackup").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_private_unless_their_group_may_read_them() {
    for (is_readable, folder, file) in [("false", 0, 0), ("true", 0o50, 0o40)] {
        let node = TestNode::start_with(&[("BACKUP_GROUP_READABLE", is_readable)], &[]).await;
        let written = node
            .rest()
            .post("/api/v1/admin/database/backup", &json!({}))
            .await;
        let dump = Path::new(written.body["path"].as_str().unwrap());
        let access = [dump.parent().unwrap(), dump].map(|path| path.metadata().unwrap().mode() & 0o77);
        assert_eq!(access, [folder, file]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn new_container_on_the_same_volume_owns_the_backups() {
    let data = TempDir::new().unwrap();
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("end_to_end/with-host-name");
    let coordinator = zephyrfs_tests::binary("coordinator");
    let place = ("DATA_PATH", data.path().to_str().unwrap());
    let mut earlier = Vec::new();
    for (host, interval) in [("first", "1h"), ("second", "2s")] {
        let environment = [
            place,
            ("PROGRAM", coordinator.to_str().unwrap()),
            ("HOST", host),
            ("BACKUP_INTERVAL", interval),
            ("BACKUP_KEEP", "1"),
        ];
        let mut node = TestNode::start_program(&program, &environment).await;
        until("the directory exists", async || {
            data.path().join("backups").exists().then_some(())
        })
        .await;
        earlier = until("only a new backup is left", async || {
            Some(list(&[place]).await)
                .filter(|now| now.len() == 1 && now[0]["is_verified"] == true && *now != earlier)
        })
        .await;
        assert_eq!(node.stop().await, Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_with_incomplete_files_names_the_backup_to_restore() {
    let mut node = TestNode::start().await;
    node.register_nodes(1).await;
    succeeded(&backup(&["create"], &[("COORDINATOR_ENDPOINT", node.rest().base())]).await);
    assert_eq!(node.stop().await, Some(0));
    std::fs::remove_dir_all(node.data().join("coordinator.journal")).unwrap();
    let environment = [
        ("DATA_PATH", node.data().to_str().unwrap()),
        ("GRPC_PORT", "0"),
        ("HTTP_PORT", "0"),
        ("METRICS_PORT", "0"),
    ];
    let refused = run_to_end("coordinator", &[], &environment).await;
    let command = format!(
        "coordinator backup restore {}",
        names(&node.data().join("backups")).await[0]
    );
    assert!(
        refused.code != Some(0) && refused.stderr.contains(&command),
        "{refused:?}"
    );
}
