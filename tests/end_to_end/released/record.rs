//! Creates the fixtures of a new release with the program that is built.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::NamedTempFile;
use zephyrfs_proto::coordinator::{HeldChunk, ReportChunksRequest};
use zephyrfs_tests::{PostgresServer, Rest, TestNode, until};

use super::release::{KEYED_PATH, Release, Rows, answers, run_command, send_keyed, settings_file, start};

/// Sets the clock of a program 75 years ahead, so that nothing that it stores expires. Requires the package `faketime`.
const CLOCK: [(&str, &str); 3] = [
    ("LD_PRELOAD", "/usr/$LIB/faketime/libfaketime.so.1"),
    ("FAKETIME", "+75y"),
    ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
];

/// Nodes become inactive soon, and repair starts immediately.
pub(super) const IMPATIENT: &str = "
coordinator:
  {heartbeat_interval: 100ms, heartbeat_flush: 100ms, node_inactive_after: 2s, node_timeout: 24h, repair_delay: 0s,
   repair_delay_few: 0s, repair_delay_last: 0s, gc_grace: 0s, brake_ratio: 1}
limits: {idempotency_ttl: 720h}
";

/// Numbers of rows of every kind and state. None may be zero.
const KINDS: &str = "SELECT \
    (SELECT count(*) FROM nodes WHERE wanted = 'in_service' AND silent_since IS NULL), \
    (SELECT count(*) FROM nodes WHERE wanted = 'in_service' AND silent_since IS NOT NULL), \
    (SELECT count(*) FROM nodes WHERE wanted = 'maintenance'), \
    (SELECT count(*) FROM nodes WHERE wanted = 'draining'), \
    (SELECT count(*) FROM nodes WHERE wanted = 'removed'), \
    (SELECT count(*) FROM heartbeats), \
    (SELECT count(*) FROM files), \
    (SELECT count(*) FROM chunks WHERE unreferenced_since IS NOT NULL), \
    (SELECT count(*) FROM chunk_replicas WHERE state = 'assigned'), \
    (SELECT count(*) FROM chunk_replicas WHERE state = 'stored'), \
    (SELECT count(*) FROM chunk_replicas WHERE state = 'deleting'), \
    (SELECT count(*) FROM chunk_sharers), \
    (SELECT count(*) FROM releases), \
    (SELECT count(*) FROM requests), \
    (SELECT count(*) FROM tasks WHERE kind = 'replicate'), \
    (SELECT count(*) FROM tasks WHERE kind = 'delete'), \
    (SELECT count(*) FROM policies), \
    (SELECT count(*) FROM tokens)";

/// Sends a request that must succeed, and returns the answer.
pub(super) async fn send(rest: &Rest, method: &str, path: &str, body: Value) -> Value {
    let path = format!("/api/v1{path}");
    let response = rest.request(method, &path, Some(&body)).await;
    assert!(response.status < 300, "{method} {path}: {response:?}");
    response.body
}

/// Registers a file whose chunks have the given ids.
pub(super) async fn register(rest: &Rest, id: &str, chunks: &[String]) -> Value {
    let chunks: Vec<Value> = (0..)
        .zip(chunks)
        .map(|(index, chunk): (u32, _)| {
            let hash = if chunk == "shared" { "same" } else { id };
            json!({"chunk_id": chunk, "hash": hash, "size": 1_000, "index": index})
        })
        .collect();
    let file = json!({"file_id": id, "file_name": format!("{id} ☃"), "file_size": 1_000, "file_hash": id,
        "chunks": chunks, "owner_node_id": "n1"});
    send(rest, "POST", "/files/register", file).await
}

/// Registers a file, and confirms all copies of its chunks.
pub(super) async fn upload(rest: &Rest, id: &str, chunks: &[String]) {
    let registered = register(rest, id, chunks).await;
    for placement in registered["chunk_placements"].as_array().unwrap() {
        let path = format!("/chunks/{}/locations", placement["chunk_id"].as_str().unwrap());
        let stored = json!({"node_ids": placement["target_nodes"], "operation": "add"});
        send(rest, "PUT", &path, stored).await;
    }
}

pub(super) async fn send_heartbeats(rest: &Rest, nodes: &[&str]) {
    for (number, node) in (1..).zip(nodes) {
        let stats = json!({"storage_used": number * 1_000, "storage_available": 1_u64 << 39, "chunks_stored": number,
            "bandwidth_up": 5, "bandwidth_down": 6, "cpu_usage": 12.5, "memory_usage": 50, "uptime_seconds": 3_600});
        send(
            rest,
            "POST",
            &format!("/nodes/{node}/heartbeat"),
            json!({"stats": stats}),
        )
        .await;
    }
}

/// Creates rows of every kind except releases.
async fn fill(rest: &Rest) {
    let names = |prefix: &str, count: u32| -> Vec<String> {
        (0..count).map(|number| format!("{prefix}-{number}")).collect()
    };
    upload(rest, "report", &names("report", 12)).await;
    let mut active = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"].as_slice();
    until("n8 and n9 are inactive", async || {
        send_heartbeats(rest, active).await;
        let inactive = rest.get("/api/v1/nodes?status=inactive").await;
        (inactive.body["items"].as_array()?.len() == 2).then_some(())
    })
    .await;
    send(rest, "POST", "/nodes/n5/maintenance", json!({"for": "90d"})).await;
    send(rest, "POST", "/nodes/n6/drain", json!({"force": true})).await;
    send(rest, "POST", "/nodes/n7/unregister", json!({"reason": "sold"})).await;
    active = &active[..6];
    send_keyed(rest).await;
    for token in [
        json!({"name": "dashboard", "role": "viewer", "valid_for": "90d"}),
        json!({"name": "node", "role": "node", "node_id": "n1"}),
    ] {
        send(rest, "POST", "/tokens", token).await;
    }

    for file in ["first", "second", "third"] {
        upload(rest, file, &["shared".to_owned(), format!("{file}-1")]).await;
    }
    fill_below_policy(rest).await;
    fill_for_permissions(rest).await;
    upload(rest, "deleted", &names("deleted", 3)).await;
    send(rest, "DELETE", "/files/deleted", json!({})).await;
    until("nodes have tasks of both kinds", async || {
        send_heartbeats(rest, active).await;
        let tasks = rest.get("/api/v1/tasks?limit=1000").await;
        let has = |kind: &str| {
            tasks.body["items"]
                .as_array()
                .is_some_and(|tasks| tasks.iter().any(|task| task["type"] == kind))
        };
        (has("replicate") && has("delete")).then_some(())
    })
    .await;
}

/// Creates a policy with a file, versions of each kind, a link and an upload.
async fn fill_below_policy(rest: &Rest) {
    let policy = json!({"prefix": "kept-*", "copies": 2, "keep_deleted": "30d", "expire_after": "36500d", "quota": 1_000_000});
    send(rest, "POST", "/policies", policy).await;
    until("the policy is applied", async || {
        (rest.get("/api/v1/policies").await.body["items"][0]["is_pending"] == false).then_some(())
    })
    .await;
    for file in ["kept-file", "kept-deleted"] {
        upload(rest, file, &["shared".to_owned(), format!("{file}-1")]).await;
    }
    send(rest, "DELETE", "/files/kept-deleted", json!({})).await;
    upload(rest, "kept-source", &["shared".to_owned()]).await;
    let renaming = json!({"file_id": "kept-moved", "sources": [{"file_id": "kept-source"}], "remove_sources": true, "metadata": {"a": "b"}});
    send(rest, "POST", "/compositions", renaming).await;
    let update = json!({"file_id": "kept-moved", "sources": [{"file_id": "kept-moved"}], "content_type": "a/b", "merge_metadata": true});
    send(rest, "POST", "/compositions", update).await;
    upload(rest, "kept-purged", &["shared".to_owned()]).await;
    send(rest, "DELETE", "/files/kept-purged", json!({})).await;
    send(
        rest,
        "POST",
        "/deleted-files/purge",
        json!({"file_id": "kept-purged"}),
    )
    .await;
    let attributes = json!({"kind": "link", "mode": 0o777, "modified_at": 5, "modified_nanos": 6, "link_target": "kept-file"});
    let uploads = ["kept-link", "kept-upload"]
        .map(|id| json!({"file_id": id, "file_name": id, "attributes": attributes}));
    let begun = send(rest, "POST", "/uploads", json!({"uploads": uploads})).await;
    let commit =
        json!({"uploads": [{"file_id": "kept-link", "upload_id": begun["results"][0]["upload_id"]}]});
    assert_eq!(
        send(rest, "POST", "/uploads/commit", commit).await["results"][0]["outcome"],
        "new",
        "{begun}"
    );
}

/// Creates a policy with data shards, and a file whose chunk has them.
async fn fill_with_shards(node: &TestNode) {
    let rest = node.rest();
    let chunk = blake3::hash(b"coded").to_string();
    let size = 1 << 20;
    let policy = json!({"prefix": "shards-*", "copies": 2, "data_shards": 2});
    send(&rest, "POST", "/policies", policy).await;
    let chunks = json!([{"chunk_id": chunk, "hash": chunk, "size": size, "index": 0}]);
    let file = json!({"file_id": "shards-file", "file_name": "f", "file_size": size, "file_hash": chunk, "chunks": chunks});
    send(&rest, "POST", "/files/register", file).await;
    for index in 0..4 {
        let held = HeldChunk {
            chunk_id: chunk.clone(),
            size,
            shard: format!("2-{index}"),
            ..HeldChunk::default()
        };
        let report = ReportChunksRequest {
            node_id: format!("n{}", index + 1),
            chunks: vec![held],
            ..ReportChunksRequest::default()
        };
        node.grpc().await.report_chunks(report).await.unwrap();
    }
    let found = rest.get(&format!("/api/v1/chunks/{chunk}")).await.body;
    assert!(found.to_string().contains("2-3"), "{found}");
}

/// Creates a token with a prefix, a revoked certificate, a key for tickets and a restored file.
async fn fill_for_permissions(rest: &Rest) {
    send(
        rest,
        "POST",
        "/tokens",
        json!({"name": "limited", "role": "client", "prefixes": ["kept-*"]}),
    )
    .await;
    send(
        rest,
        "POST",
        "/certificates/revoke",
        json!({"serial": "0a", "name": "lost"}),
    )
    .await;
    send(rest, "POST", "/tickets", json!({"operation": "read"})).await;
    upload(rest, "kept-restored", &["shared".to_owned()]).await;
    send(rest, "DELETE", "/files/kept-restored", json!({})).await;
    let version = &rest.get("/api/v1/deleted-files?prefix=kept-restored").await.body["items"][0]["version"];
    send(
        rest,
        "POST",
        "/deleted-files/restore",
        json!({"file_id": "kept-restored", "version": version}),
    )
    .await;
}

fn signal(node: &TestNode, name: &str) {
    let pid = node.pid().unwrap().to_string();
    assert!(zephyrfs_tests::send_signal(name, pid));
}

pub(super) fn pack(data: &Path, archive: &Path) {
    let mut tar = Command::new("tar");
    tar.args([
        "-czf",
        &archive.display().to_string(),
        "--exclude=backups",
        "--transform=s,^[.],data,",
        "-C",
    ]);
    tar.arg(data).arg(".");
    assert!(tar.status().unwrap().success(), "{tar:?} failed");
}

pub(super) fn compress(file: &Path) {
    let status = Command::new("gzip").args(["-9n"]).arg(file).status();
    assert!(status.unwrap().success(), "cannot compress {}", file.display());
}

/// Returns the requests whose answers are recorded.
async fn paths(rest: &Rest) -> Vec<String> {
    let lists = ["/nodes?limit=1000", "/files?limit=1000", "/tasks?limit=1000"];
    let others = [
        KEYED_PATH,
        "/tokens",
        "/policies",
        "/uploads",
        "/deleted-files",
        "/files/kept-link",
        "/files/kept-moved",
        "/nodes/active",
        "/network/stats",
        "/network/status",
    ];
    let mut paths: Vec<String> = lists
        .iter()
        .chain(&others)
        .map(|path| (*path).to_owned())
        .collect();
    let [nodes, files, _] = lists.map(async |path| rest.get(&format!("/api/v1{path}")).await.body);
    for node in nodes.await["items"].as_array().unwrap() {
        let id = node["node_id"].as_str().unwrap();
        paths.extend([format!("/nodes/{id}"), format!("/nodes/{id}/drain")]);
    }
    for file in files.await["items"].as_array().unwrap() {
        let path = format!("/files/{}", file["file_id"].as_str().unwrap());
        let file = rest.get(&format!("/api/v1{path}")).await.body;
        for chunk in file["file_info"]["chunks"].as_array().unwrap() {
            let id = chunk["chunk_id"].as_str().unwrap();
            paths.extend([format!("/chunks/{id}"), format!("/chunks/{id}/locations")]);
        }
        paths.push(path);
    }
    paths
}

/// Imports the export into a PostgreSQL database, adds events without changing the rows, and dumps the database.
async fn record_database(export: &Path, target: &Path) {
    let server = PostgresServer::start(&["fsync=off"]);
    let url = server.url("zephyrfs");
    let rows = Rows::imported(export, ("DATABASE_URL", &url)).await;
    let kinds = server.sql("zephyrfs", KINDS).unwrap();
    assert!(
        !kinds.split('|').any(|count| count == "0"),
        "rows of a kind are missing: {kinds}"
    );

    // While another instance seems to be the leader, this one does not release chunks. Later ends are not believed.
    let lease = |until: &str| {
        server.sql(
            "zephyrfs",
            &format!("UPDATE coordinator SET leader_until = {until}"),
        )
    };
    lease("clock_timestamp() + interval '110 seconds'").unwrap();
    let mut instance = TestNode::start_with(&[("DATABASE_URL", &url)], &[]).await;
    send(
        &instance.rest(),
        "POST",
        "/nodes/n1/maintenance",
        json!({"for": "1h"}),
    )
    .await;
    send(&instance.rest(), "POST", "/nodes/n1/activate", json!({})).await;
    assert_eq!(instance.stop().await, Some(0));
    lease("clock_timestamp()").unwrap();
    assert_eq!(Rows::exported(("DATABASE_URL", &url)).await, rows);

    dump_database(&server, &url, target);
}

pub(super) fn dump_database(server: &PostgresServer, url: &str, target: &Path) {
    let mut dump = Command::new(server.programs().join("pg_dump"));
    dump.args(["--no-owner", "-d", url]).stdout(Stdio::piped());
    let dump = String::from_utf8(dump.output().unwrap().stdout).unwrap();
    // Older versions of psql do not know these commands.
    let lines = dump
        .lines()
        .filter(|line| !line.starts_with("\\restrict") && !line.starts_with("\\unrestrict"));
    std::fs::write(target, lines.flat_map(|line| [line, "\n"]).collect::<String>()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "manual: creates the fixtures of a new release in the directory RECORD_RELEASE"]
async fn record_release() {
    // A library that cannot be preloaded is ignored.
    let mut date = Command::new("date");
    let year = date.arg("+%Y").envs(CLOCK).output().unwrap().stdout;
    assert!(year.starts_with(b"21"), "install the package faketime");
    let target = PathBuf::from(std::env::var_os("RECORD_RELEASE").unwrap());
    std::fs::create_dir_all(&target).unwrap();
    let file = |name: &str| target.join(name);

    let settings = NamedTempFile::with_suffix(".yaml").unwrap();
    std::fs::write(settings.path(), IMPATIENT).unwrap();
    let arguments = ["--config", &settings.path().display().to_string()];
    let mut node = TestNode::start_with(&CLOCK, &arguments).await;
    node.register_nodes(9).await;
    fill(&node.rest()).await;
    fill_with_shards(&node).await;
    assert_eq!(node.stop().await, Some(0));

    // With these settings, nothing changes rows in the background.
    std::fs::copy(settings_file().path(), settings.path()).unwrap();
    node.start_again().await;
    // The release of the previous content waits for the new one, which is never stored.
    register(&node.rest(), "third", &["new".to_owned()]).await;
    signal(&node, "STOP");
    // The files are as after a kill.
    pack(node.data(), &file("killed.tar.gz"));
    signal(&node, "TERM");
    signal(&node, "CONT");
    assert_eq!(node.wait_for_exit().await, Some(0));
    pack(node.data(), &file("stopped.tar.gz"));
    let location = node.data().display().to_string();
    let rows = Rows::printed(&run_command("export", &file("export.dump"), ("DATA_PATH", &location)).await);
    record_database(&file("export.dump"), &file("postgres.sql")).await;

    let data = Release::lasting(target.clone()).unpack("killed.tar");
    let data = data.path().join("data");
    let location = data.display().to_string();
    assert_eq!(
        Rows::exported(("DATA_PATH", &location)).await,
        rows,
        "rows changed while the program stopped; record again"
    );
    let mut node = start(&data).await;
    let paths = paths(&node.rest()).await;
    let answers = answers(&node.rest(), paths.iter().map(String::as_str)).await;
    serde_json::to_writer_pretty(File::create(file("answers.json")).unwrap(), &answers).unwrap();
    assert_eq!(node.stop().await, Some(0));
    for name in ["export.dump", "postgres.sql", "answers.json"] {
        compress(&file(name));
    }
}
