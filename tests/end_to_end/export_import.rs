//! Export and import: moving a service between the storage engines.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{PostgresServer, ProcessOutput, TestNode, run_to_end, run_with_closed_stdout, until};

const NAME: &str = "coordinator-0";

async fn register(node: &TestNode, id: &str, chunks: &[&str]) {
    let chunks: Vec<Value> = (0..)
        .zip(chunks)
        .map(|(index, chunk): (u32, _)| json!({"chunk_id": chunk, "hash": chunk, "size": 1_000, "index": index}))
        .collect();
    let body = json!({"file_id": id, "file_name": id, "file_size": 1_000, "file_hash": id, "chunks": chunks});
    let response = node.rest().post("/api/v1/files/register", &body).await;
    assert_eq!(response.status, 201, "{response:?}");
}

/// Returns responses that clients see, to compare them before and after a move.
async fn client_view(node: &TestNode) -> Vec<(&'static str, Value)> {
    let mut view = Vec::new();
    for path in [
        "/api/v1/files?limit=1000",
        "/api/v1/nodes",
        "/api/v1/chunks/shared/locations",
        "/api/v1/files/f7",
    ] {
        let response = node.rest().get(path).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        view.push((path, response.body));
    }
    view
}

fn assert_same(now: &[(&str, Value)], before: &[(&str, Value)], engine: &str) {
    for ((path, now), (_, before)) in now.iter().zip(before) {
        assert_eq!(now, before, "{path} {engine}");
    }
}

/// Runs `coordinator export` or `import`. The environment variable `storage` selects the data.
async fn run_command(command: &str, file: &Path, storage: (&str, &str)) -> ProcessOutput {
    let environment = [("REPLICA_NAME", NAME), storage];
    run_to_end(
        "coordinator",
        &[command, &file.display().to_string()],
        &environment,
    )
    .await
}

/// Returns the digest of all rows that the program printed.
fn digest(ended: &ProcessOutput) -> &str {
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let digest = ended
        .stdout
        .lines()
        .find_map(|line| line.trim().strip_prefix("digest  "));
    &digest.unwrap()[..64]
}

fn assert_refused(ended: &ProcessOutput, code: i32, reason: &str) {
    assert_eq!(ended.code, Some(code), "{ended:?}");
    assert!(ended.stderr.contains(reason), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn export_and_import_keep_all_rows_between_engines() {
    let scratch = TempDir::new().unwrap();
    let dump = |name: &str| scratch.path().join(name);
    let mut first = TestNode::start_with(&[("REPLICA_NAME", NAME)], &[]).await;
    first.register_nodes(5).await;
    for number in 0..30 {
        let own = format!("c{number}");
        register(&first, &format!("f{number}"), &[&own, "shared"]).await;
    }
    let deleted = first
        .rest()
        .send("DELETE", "/api/v1/files/f3", None)
        .await
        .unwrap();
    assert_eq!(deleted.status, 200, "{deleted:?}");
    let before = client_view(&first).await;
    let backup = first
        .rest()
        .post("/api/v1/admin/database/backup", &json!({}))
        .await;
    assert_eq!(backup.status, 200, "{backup:?}");
    let data = first.data().display().to_string();
    let at_first = ("DATA_PATH", data.as_str());
    let running = run_command("export", &dump("one"), at_first).await;
    assert_refused(&running, 2, "another coordinator is running on this data");
    assert!(
        running.stderr.contains("coordinator backup create"),
        "{running:?}"
    );
    // After the kill, the last changes are only in the log.
    first.kill().await;
    let exported = run_command("export", &dump("one"), at_first).await;
    let rows = digest(&exported).to_owned();
    assert!(exported.stdout.contains(&data), "{exported:?}");
    let again = run_command("export", &dump("one"), at_first).await;
    assert_refused(&again, 1, "already exists");
    // A pipe that closes early must fail the export, so that the partial output does not pass for a dump.
    let cut_off = run_with_closed_stdout("coordinator", &["export", "-"], &[at_first]).await;
    assert_refused(&cut_off, 1, "nothing was exported");

    let server = PostgresServer::start(&[]);
    let url = server.url("zephyrfs");
    let on_postgres = ("DATABASE_URL", url.as_str());
    let mut bytes = std::fs::read(dump("one")).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(dump("damaged"), &bytes).unwrap();
    let damaged = run_command("import", &dump("damaged"), on_postgres).await;
    assert_refused(&damaged, 1, "use another copy");
    let imported = run_command("import", &dump("one"), on_postgres).await;
    assert_eq!(digest(&imported), rows);
    let location = format!("PostgreSQL at {}", url.rsplit_once('@').unwrap().1);
    assert!(imported.stdout.contains(&location), "{imported:?}");
    let again = run_command("import", &dump("one"), on_postgres).await;
    assert_refused(&again, 2, &format!("{location}: the database already has nodes"));

    let mut instance = TestNode::start_with(&[on_postgres, ("REPLICA_NAME", NAME)], &[]).await;
    assert_same(&client_view(&instance).await, &before, "on PostgreSQL");
    register(&instance, "new", &["cn", "shared"]).await;
    let live = run_command("export", &dump("two"), on_postgres).await;
    let with_new = digest(&live).to_owned();
    assert_ne!(with_new, rows);
    let before = client_view(&instance).await;
    until("the instance is the leader", async || {
        let status = instance.rest().get("/api/v1/cluster").await.body;
        (status["leader"] == NAME).then_some(())
    })
    .await;
    let in_use = run_command("import", &dump("two"), on_postgres).await;
    assert_refused(&in_use, 2, "stop every instance");
    assert_eq!(instance.stop().await, Some(0));

    let back = TempDir::new().unwrap();
    let data = back.path().display().to_string();
    let at_last = ("DATA_PATH", data.as_str());
    let imported = run_command("import", &dump("two"), at_last).await;
    assert_eq!(digest(&imported), with_new);
    let exported = run_command("export", &dump("three"), at_last).await;
    assert_eq!(digest(&exported), with_new, "the second move changed rows");
    let mut last = TestNode::start_at(back.path()).await;
    assert_same(&client_view(&last).await, &before, "back on the embedded engine");
    register(&last, "newest", &["cx"]).await;
    assert_eq!(last.stop().await, Some(0));

    // A backup by a running replica is a dump like any other.
    assert_eq!(backup.body["digest"], rows.as_str());
    let backup = backup.body["path"].as_str().unwrap();
    let restored = TempDir::new().unwrap();
    let data = restored.path().display().to_string();
    let restored = run_command("import", Path::new(backup), ("DATA_PATH", &data)).await;
    assert!(restored.stderr.contains("are valid again"), "{restored:?}");
    assert_eq!(digest(&restored), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_id_in_a_dump_is_reported_as_damage_and_not_as_a_missing_row() {
    let scratch = TempDir::new().unwrap();
    let [file, target] = ["dump", "data"].map(|name| scratch.path().join(name));
    let mut node = TestNode::start_with(&[("REPLICA_NAME", NAME)], &[]).await;
    node.register_nodes(3).await;
    // The import checks files and chunks when it reads the row for the second use of a chunk, before the checksum.
    register(&node, "first", &["own-chunk", "shared"]).await;
    register(&node, "second", &["shared"]).await;
    assert_eq!(node.stop().await, Some(0));
    digest(&run_command("export", &file, ("DATA_PATH", node.data().to_str().unwrap())).await);
    let (dump, id) = (std::fs::read(&file).unwrap(), b"own-chunk");
    let places: Vec<usize> = (0..dump.len()).filter(|at| dump[*at..].starts_with(id)).collect();
    assert!(places.len() >= 2, "{places:?}");
    for place in places {
        let mut damaged = dump.clone();
        damaged[place] ^= 1;
        std::fs::write(&file, damaged).unwrap();
        let refused = run_command("import", &file, ("DATA_PATH", target.to_str().unwrap())).await;
        assert_refused(&refused, 1, "is corrupt (wrong checksum)");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_export_or_import_explains_the_reason() {
    let scratch = TempDir::new().unwrap();
    let file = scratch.path().join("dump");
    let nowhere = scratch.path().join("nothing").display().to_string();
    let nothing = run_command("export", &file, ("DATA_PATH", &nowhere)).await;
    assert_refused(&nothing, 2, "nothing to export");
    assert!(!file.exists());
    let missing = run_command("import", &file, ("DATA_PATH", &nowhere)).await;
    assert_refused(&missing, 1, "cannot read");
    std::fs::write(&file, "no dump at all").unwrap();
    let foreign = run_command("import", &file, ("DATA_PATH", &nowhere)).await;
    assert_refused(&foreign, 1, "is not a coordinator dump");
    let secret = "postgres://coordinator:swordfish@127.0.0.1:1/zephyrfs";
    for command in ["export", "import"] {
        let gone = run_command(command, &file, ("DATABASE_URL", secret)).await;
        assert_ne!(gone.code, Some(0), "{gone:?}");
        assert!(!format!("{gone:?}").contains("swordfish"), "{gone:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn data_of_the_previous_server_is_imported() {
    let database = PostgresServer::start(&["fsync=off"]);
    let url = database.url("old");
    let table = "CREATE TABLE coordinator_data (bucket varchar(255) NOT NULL, key varchar(255) NOT NULL, value bytea, \
        created_at timestamp DEFAULT now(), updated_at timestamp DEFAULT now(), PRIMARY KEY (bucket, key))";
    database.sql("old", table).unwrap();
    let chunk =
        r#"{"chunk_id":"c","hash":"h","size":5,"index":0,"stored_at_nodes":["n1"],"replication_count":1}"#;
    let file = format!(
        r#"{{"file_id":"f","file_name":"name","file_size":5,"file_hash":"h","chunks":[{chunk}],"owner_node_id":"n1","created_at":1700000000}}"#
    );
    let node = r#"{"node_id":"n1","addresses":["10.0.0.1:7000"],"storage_capacity":1000000,"capabilities":null,"status":"active"}"#;
    for (bucket, key, value) in [
        ("nodes", "n1", node),
        ("files", "f", &file),
        ("chunks", "c", chunk),
        ("files", "bad", "{"),
    ] {
        let insert = format!(
            "INSERT INTO coordinator_data (bucket, key, value) VALUES ('{bucket}', '{key}', convert_to('{value}', 'UTF8'))"
        );
        database.sql("old", &insert).unwrap();
    }
    let null = "INSERT INTO coordinator_data (bucket, key) VALUES ('files', 'null')";
    database.sql("old", null).unwrap();
    // The server warns if it starts without the import.
    let empty = TestNode::start_with(&[("DATABASE_URL", &url)], &[]).await;
    let warning = "The database has data of the previous server";
    assert!(
        empty.log().iter().any(|line| line.contains(warning)),
        "{:?}",
        empty.log()
    );
    drop(empty);
    let data = TempDir::new().unwrap();
    let path = data.path().display().to_string();
    let imported = run_to_end(
        "coordinator",
        &["import", "--previous-server", &url],
        &[("DATA_PATH", &path)],
    )
    .await;
    assert_eq!(imported.code, Some(0), "{imported:?}");
    for key in ["bad", "null"] {
        assert!(
            imported.stderr.contains(&format!("left out files/{key}")),
            "{imported:?}"
        );
    }
    let coordinator = TestNode::start_at(data.path()).await;
    let file = coordinator.rest().get("/api/v1/files/f").await.body;
    assert_eq!(
        file["file_info"]["chunks"][0]["stored_at_nodes"][0], "n1",
        "{file}"
    );
    assert_eq!(file["file_info"]["created_at"], 1_700_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn server_does_not_start_empty_beside_the_database_of_the_previous_one() {
    let data = TempDir::new().unwrap();
    let old = data.path().join("coordinator.db");
    let packed = concat!(env!("CARGO_MANIFEST_DIR"), "/end_to_end/bbolt/closed.db.gz");
    std::fs::write(
        &old,
        std::process::Command::new("gzip")
            .args(["-cd", packed])
            .output()
            .unwrap()
            .stdout,
    )
    .unwrap();
    let environment = [("DATA_PATH", data.path().to_str().unwrap())];
    let refused = run_to_end("coordinator", &["--set=database.path=new.db"], &environment).await;
    assert!(
        refused.code == Some(1)
            && refused
                .stderr
                .contains(&format!("import --previous-server {}", old.display())),
        "{refused:?}"
    );
    assert_eq!(data.path().read_dir().unwrap().count(), 1);
}
