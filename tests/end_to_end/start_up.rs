//! Startup failures: their messages and exit codes.

use std::path::Path;
use std::time::Duration;

use redb::ReadableDatabase as _;
use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{ProcessOutput, SmallDisk, TestNode, run_to_end, until};

const FREE_PORTS: [(&str, &str); 4] = [
    ("GRPC_PORT", "0"),
    ("HTTP_PORT", "0"),
    ("METRICS_PORT", "0"),
    ("LOG_FORMAT", "json"),
];

async fn start(data: &Path, more: &[(&str, &str)], arguments: &[&str]) -> ProcessOutput {
    let data = data.display().to_string();
    let mut environment = FREE_PORTS.to_vec();
    environment.push(("DATA_PATH", &data));
    environment.extend(more);
    run_to_end("coordinator", arguments, &environment).await
}

fn assert_fails(ended: &ProcessOutput, words: &[&str]) {
    assert!(ended.code.is_some_and(|code| code != 0), "{ended:?}");
    for word in words {
        assert!(
            ended.stderr.contains(word),
            "{word:?} is missing in:\n{}",
            ended.stderr
        );
    }
    assert!(!ended.stderr.contains("panicked"), "{}", ended.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_is_named() {
    let directory = TempDir::new().unwrap();
    let taken = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    for (variable, key) in [
        ("GRPC_PORT", "grpc.port"),
        ("HTTP_PORT", "http.port"),
        ("METRICS_PORT", "metrics_port"),
    ] {
        let ended = start(directory.path(), &[(variable, &port)], &[]).await;
        assert_fails(&ended, &[key, &port, "already in use", variable]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_data_is_refused_with_documented_message() {
    for file in ["coordinator.db", "coordinator.journal/0000000001.segment"] {
        let mut node = TestNode::start().await;
        node.register_nodes(20).await;
        let path = node.data().join(file);
        // The log moves to the journal soon after the start.
        while !path.exists() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(node.stop().await, Some(0));
        let mut bytes = std::fs::read(&path).unwrap();
        // Keep the header, which identifies the file type.
        bytes.iter_mut().skip(4_096).for_each(|byte| *byte ^= 0x5a);
        std::fs::write(&path, bytes).unwrap();
        let ended = start(node.data(), &[], &[]).await;
        assert!(ended.code.is_some_and(|code| code != 0), "{ended:?}");
        let last = ended.stderr.lines().last().unwrap_or_default();
        assert!(last.contains("\"level\":\"error\""), "{}", ended.stderr);
        assert!(last.contains("failed to open database: "), "{}", ended.stderr);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_another_process_uses_is_refused() {
    let mut node = TestNode::start().await;
    let ended = start(node.data(), &[], &[]).await;
    assert_fails(
        &ended,
        &["failed to open database", "is locked", "another coordinator"],
    );
    assert_eq!(
        node.stop().await,
        Some(0),
        "the second process disturbed the running one"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn data_directory_that_cannot_be_created_is_named() {
    let directory = TempDir::new().unwrap();
    let blocked = directory.path().join("file");
    std::fs::write(&blocked, "in the way").unwrap();
    let ended = start(&blocked.join("data"), &[], &[]).await;
    assert_fails(
        &ended,
        &[
            "failed to open database",
            "create the data directory",
            "file/data",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn database_of_another_program_is_refused_and_unchanged() {
    let data = TempDir::new().unwrap();
    let path = data.path().join("coordinator.db");
    let database = redb::Database::create(&path).unwrap();
    let table = redb::TableDefinition::<u64, u64>::new("theirs");
    let transaction = database.begin_write().unwrap();
    transaction.open_table(table).unwrap().insert(1, 2).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let ended = start(data.path(), &[], &[]).await;
    assert_fails(
        &ended,
        &[
            "failed to open database",
            "coordinator.db is not a coordinator database",
            "another program",
        ],
    );
    let database = redb::Database::open(&path).unwrap();
    let tables = database.begin_read().unwrap().list_tables().unwrap().count();
    assert_eq!(tables, 1, "the coordinator wrote to a foreign database");
}

#[tokio::test(flavor = "multi_thread")]
async fn configuration_error_names_key_and_suggestion() {
    let directory = TempDir::new().unwrap();
    let config = directory.path().join("broken.yaml");
    let path = config.display().to_string();
    for (content, words) in [
        ("grpc:\n  prot: 1\n", ["grpc.prot", "grpc.port"]),
        ("grpc: {port: x}\n", ["grpc.port", "x"]),
        (
            "database:\n  url: ${NO_SUCH_VARIABLE}\n",
            ["NO_SUCH_VARIABLE", "database.url"],
        ),
        ("grpc: [\n", ["broken.yaml", "line"]),
    ] {
        std::fs::write(&config, content).unwrap();
        for flag in ["-config", "--config"] {
            let ended = start(directory.path(), &[], &[flag, &path]).await;
            assert_fails(&ended, &words);
        }
    }
    let ended = start(directory.path(), &[], &["--config", "/no/such/file.yaml"]).await;
    assert_fails(&ended, &["/no/such/file.yaml"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn full_disk_refuses_new_files_until_there_is_space() {
    let directory = TempDir::new().unwrap();
    let small = SmallDisk::mount(directory.path(), 48);
    let mut node = TestNode::start_at(small.path()).await;
    node.register_nodes(3).await;
    // A quarter of such a small disk is reserved.
    small.fill(16);
    let rest = node.rest();
    let mut acknowledged = Vec::new();
    let register = async |id: &str| {
        let chunk =
            |index: u32| json!({"chunk_id": format!("{id}-{index}"), "hash": "h", "size": 1, "index": index});
        let chunks: Vec<Value> = (0..500).map(chunk).collect();
        let file =
            json!({"file_id": id, "file_name": "x", "file_size": 1, "file_hash": "h", "chunks": chunks});
        rest.post("/api/v1/files/register", &file).await
    };
    let refused = loop {
        let id = format!("f{}", acknowledged.len());
        let response = register(&id).await;
        if response.status != 201 {
            break response;
        }
        acknowledged.push(id);
        assert!(acknowledged.len() < 100_000, "the disk did not fill up");
    };
    assert_eq!(refused.status, 503, "{refused:?}");
    assert!(refused.body.to_string().contains("is nearly full"), "{refused:?}");
    assert!(acknowledged.len() > 10, "only {} writes fit", acknowledged.len());

    // Everything else continues.
    let deleted = acknowledged.pop().unwrap();
    let delete = rest
        .request("DELETE", &format!("/api/v1/files/{deleted}"), None)
        .await;
    assert_eq!(delete.status, 200, "{delete:?}");
    let beat = rest.post("/api/v1/nodes/n1/heartbeat", &json!({})).await;
    assert_eq!(beat.status, 200, "{beat:?}");
    until("the problem is reported", async || {
        // The state may have shrunk before the next check of the disk.
        register(&format!("{:x}", rand::random::<u64>())).await;
        node.log()
            .iter()
            .any(|line| line.contains("The disk is nearly full"))
            .then_some(())
    })
    .await;

    small.resize(400);
    until("files are accepted without a restart", async || {
        (register("more").await.status == 201).then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
    node.start_again().await;
    for id in &acknowledged {
        let response = node.rest().get(&format!("/api/v1/files/{id}")).await;
        assert_eq!(response.status, 200, "{id} was acknowledged and is lost");
    }
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn ready_replica_tells_systemd() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("notify");
    let socket = tokio::net::UnixDatagram::bind(&path).unwrap();
    let _node = TestNode::start_with(&[("NOTIFY_SOCKET", path.to_str().unwrap())], &[]).await;
    let mut message = [0; 100];
    let received = tokio::time::timeout(Duration::from_secs(10), socket.recv(&mut message)).await;
    let length = received.unwrap().unwrap();
    assert_eq!(message[..length].trim_ascii_end(), b"READY=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn ignored_database_url_gets_a_warning() {
    let url = [("DATABASE_URL", "postgres://user:secret@127.0.0.1:1/unused")];
    let node = TestNode::start_with(&url, &["--set=database.type=bbolt"]).await;
    let log = node.log().concat();
    assert!(
        log.contains("DATABASE_URL (database.url) is ignored") && !log.contains("secret"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_number_of_worker_threads_is_named() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().display().to_string();
    let local = "http://127.0.0.1:1";
    for value in ["0", "abc", "", "99999999"] {
        let environment = [("TOKIO_WORKER_THREADS", value)];
        let store = ["--data", &data, "--listen", "127.0.0.1:0", "--coordinator", local];
        for ended in [
            start(directory.path(), &environment, &[]).await,
            run_to_end(
                "coordinator",
                &["file", "get", "f", "--to", "-", "--endpoint", local],
                &environment,
            )
            .await,
            run_to_end("store", &store, &environment).await,
            run_to_end("fleet", &["run", "--endpoint", local], &environment).await,
        ] {
            assert_fails(&ended, &["TOKIO_WORKER_THREADS", "a number from 1"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_with_one_thread_ignore_the_number_of_worker_threads() {
    let coordinator = TestNode::start_with(&[], &[]).await;
    let rest = coordinator.rest();
    let environment = [
        ("TOKIO_WORKER_THREADS", ""),
        ("COORDINATOR_ENDPOINT", rest.base()),
    ];
    let ended = run_to_end("coordinator", &["status"], &environment).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
}
