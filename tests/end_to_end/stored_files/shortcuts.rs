//! Small files, whose requests to the coordinator are combined and share a connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use zephyrfs_tests::{ProcessOutput, run_to_end};

use super::StorageNetwork;

#[derive(Clone, Copy)]
enum Fault {
    /// The first commit that follows another request on its connection arrives, but its response does not.
    LostCommit,
    /// The coordinator does not know the combined routes.
    UnknownRoutes,
}

/// Stands between a client and the coordinator.
struct FaultyLink {
    endpoint: String,
    faults: Arc<AtomicUsize>,
    _tasks: JoinSet<()>,
}

impl FaultyLink {
    async fn start(network: &StorageNetwork, fault: Fault) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let target = network.rest().base().replace("http://", "");
        let faults = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&faults);
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(&target).await.unwrap();
                connections.spawn(carry(client, server, fault, Arc::clone(&counted)));
            }
        });
        Self {
            endpoint,
            faults,
            _tasks: tasks,
        }
    }

    async fn run(&self, network: &StorageNetwork, arguments: &[&str]) -> ProcessOutput {
        let environment = [
            ("COORDINATOR_ENDPOINT", self.endpoint.as_str()),
            ("HOME", network.settings.path().to_str().unwrap()),
        ];
        run_to_end("coordinator", arguments, &environment).await
    }

    async fn put(&self, network: &StorageNetwork, to: &str) -> ProcessOutput {
        let path = network.path("note").display().to_string();
        self.run(network, &["file", "put", &path, "--to", to]).await
    }
}

async fn carry(mut client: TcpStream, mut server: TcpStream, fault: Fault, faults: Arc<AtomicUsize>) {
    let (mut request, mut response) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    let (mut is_reused, mut is_doomed) = (false, false);
    loop {
        tokio::select! {
            read = client.read(&mut request) => {
                let Ok(length @ 1..) = read else { return };
                let mut text = String::from_utf8_lossy(&request[..length]).into_owned();
                match fault {
                    Fault::LostCommit if is_reused && text.starts_with("POST /api/v1/uploads/commit") => {
                        is_doomed = faults.fetch_add(1, Ordering::Relaxed) == 0;
                    }
                    Fault::UnknownRoutes if text.contains("/checked HTTP") || text.contains("/access HTTP") => {
                        text = text.replacen(" HTTP", "-unknown HTTP", 1);
                        faults.fetch_add(1, Ordering::Relaxed);
                    }
                    Fault::LostCommit | Fault::UnknownRoutes => {}
                }
                server.write_all(text.as_bytes()).await.unwrap();
            }
            read = server.read(&mut response) => {
                let Ok(length @ 1..) = read else { return };
                if is_doomed || client.write_all(&response[..length]).await.is_err() {
                    return;
                }
                is_reused = true;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_takes_effect_once_if_its_reused_connection_dies() {
    let network = StorageNetwork::start(2).await;
    let link = FaultyLink::start(&network, Fault::LostCommit).await;
    // On a busy machine, the connection may be too old for the commit.
    for number in 0..10 {
        let id = format!("note-{number}");
        let content = network.create("note", 1_000);
        let stored = link.put(&network, &id).await;
        assert_eq!(stored.code, Some(0), "{stored:?}");
        // A second effect would find the file unchanged.
        let report: Value = serde_json::from_str(&stored.stdout).unwrap();
        assert_eq!(
            json!([report["new"], report["unchanged"]]),
            json!([1, 0]),
            "{report}"
        );
        assert_eq!(network.get(&id).await, content);
        if link.faults.load(Ordering::Relaxed) > 0 {
            break;
        }
    }
    assert_eq!(link.faults.load(Ordering::Relaxed), 1);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_without_the_combined_routes_is_refused_as_too_old() {
    let network = StorageNetwork::start(2).await;
    let link = FaultyLink::start(&network, Fault::UnknownRoutes).await;
    network.create("note", 1_000);
    let copy = network.path("copy").display().to_string();
    let stored = link.put(&network, "a/b").await;
    let read = link.run(&network, &["file", "get", "a/b", "--to", &copy]).await;
    for output in [stored, read] {
        assert_eq!(output.code, Some(2), "{output:?}");
        assert_eq!(
            output.stderr.matches("the coordinator is too old").count(),
            1,
            "{output:?}"
        );
    }
    assert_eq!(link.faults.load(Ordering::Relaxed), 2);
    assert_eq!(network.rest().get("/api/v1/files").await.body["items"], json!([]));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_begins_only_if_its_checks_pass() {
    let network = StorageNetwork::start(2).await;
    let rest = network.rest();
    for (id, hash) in [("plain/a", "abc"), ("secret/a", "enc1-a1-abc")] {
        let file = json!({"file_id": id, "file_name": "a", "file_size": 0, "file_hash": hash, "chunks": []});
        assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
    }
    let begin = async |id: &str, checks: &Value| {
        let upload = json!({"file_id": id, "file_name": "a", "file_size": 0, "file_hash": "h"});
        let request = json!({"upload": upload, "checks": checks});
        rest.post("/api/v1/uploads/checked", &request).await
    };
    let deep = "d/".repeat(40) + "a";
    for (id, check, value, passes) in [
        ("plain", "has_free_name", json!(true), false),
        ("plain/a/b/c", "has_free_name", json!(true), false),
        (&deep, "has_free_name", json!(true), false),
        ("plain/a", "has_free_name", json!(true), true),
        ("plai/ab", "has_free_name", json!(true), true),
        ("plain/a", "is_new", json!(true), false),
        ("plain/b", "is_new", json!(true), true),
        ("secret/a", "spares_encrypted", json!(true), false),
        ("plain/a", "spares_encrypted", json!(true), true),
        ("x/a", "used_prefix", json!("x/"), false),
        ("x/a", "used_prefix", json!("plain/"), true),
        ("secret/new/a", "known_keys", json!(["a2"]), false),
        ("secret/new/a", "known_keys", json!(["a2", "a1"]), true),
        ("plain/b", "known_keys", json!([]), true),
    ] {
        let answer = begin(id, &json!({check: value})).await.body;
        let expected = if passes { Value::Null } else { json!(check) };
        assert_eq!(answer["failed_check"], expected, "{id}: {answer}");
        let begun = rest.get("/api/v1/uploads").await.body["items"].take();
        assert_eq!(
            begun.as_array().unwrap().len(),
            usize::from(passes),
            "{id} {check}"
        );
        if passes {
            let upload = json!({"file_id": id, "upload_id": answer["begun"]["results"][0]["upload_id"]});
            assert_eq!(rest.post("/api/v1/uploads/abort", &upload).await.status, 200);
        }
    }
    // A check of a later release must not pass unseen.
    assert_eq!(begin("a", &json!({"is_wise": true})).await.status, 400);
    network.end().await;
}
