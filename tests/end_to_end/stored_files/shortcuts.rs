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
                        is_doomed = faults.swap(1, Ordering::Relaxed) == 0;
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
async fn checks_are_refused_unless_rules_take_their_place() {
    let network = StorageNetwork::start(2).await;
    let rest = network.rest();
    let upload = json!({"file_id": "a", "file_name": "a", "file_size": 0, "file_hash": "h"});
    let checks = json!({"has_free_name": true, "is_new": true, "spares_encrypted": true, "used_prefix": "a/", "known_keys": ["a1"]});
    let mut request = json!({"upload": upload, "checks": checks});
    let refused = rest.post("/api/v1/uploads/checked", &request).await;
    assert_eq!(refused.status, 400, "{refused:?}");
    assert!(refused.body.to_string().contains("send rules"), "{refused:?}");
    assert_eq!(rest.get("/api/v1/uploads").await.body["items"], json!([]));

    // Release 0.20 sends both, and omits the rules of its commit unless the limits permit them.
    request["rules"] = json!({});
    let answer = rest.post("/api/v1/uploads/checked", &request).await.body;
    assert!(answer["begun"]["results"][0]["upload_id"].is_string(), "{answer}");
    assert_eq!(answer["limits"]["checks_commits"], true);
    network.end().await;
}
