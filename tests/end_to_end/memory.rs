//! A replica under the memory limit of our manifests, which the kernel enforces.

use std::fs;
use std::path::{Path, PathBuf};

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use zephyrfs_proto::coordinator::GetFileInfoRequest;
use zephyrfs_tests::{TestNode, until};

const LIMIT: u64 = 512 << 20;

/// A control group below that of the test.
struct ControlGroup {
    directory: PathBuf,
    limit_file: &'static str,
}

impl ControlGroup {
    fn with_limit(name: &str, bytes: u64) -> Self {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap();
        let own = groups.lines().find_map(|line| line.split_once(":memory:/"));
        // In cgroup v2, only the root can have both processes and limited children.
        let (parent, file) = own.map_or(("/sys/fs/cgroup".into(), "memory.max"), |(_, own)| {
            (
                Path::new("/sys/fs/cgroup/memory").join(own),
                "memory.limit_in_bytes",
            )
        });
        let group = Self {
            directory: parent.join(format!("zephyrfs-{name}-{}", std::process::id())),
            limit_file: file,
        };
        fs::create_dir(&group.directory).unwrap();
        group.set_limit(bytes);
        group
    }

    fn set_limit(&self, bytes: u64) {
        fs::write(self.directory.join(self.limit_file), bytes.to_string()).unwrap();
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        // After a failure, the replica may still be running.
        let removed = fs::remove_dir(&self.directory);
        assert!(removed.is_ok() || std::thread::panicking(), "{removed:?}");
    }
}

/// Starts a replica in a new control group with the limit.
async fn start_limited(name: &str, options: &[&str]) -> (ControlGroup, TestNode) {
    let group = ControlGroup::with_limit(name, LIMIT);
    // The nodes of these tests send no heartbeats, and a slow machine needs minutes.
    let patient = [
        "--set=limits.request_timeout=10m",
        "--set=coordinator.node_inactive_after=1d",
    ];
    let options = [&patient, options].concat();
    let node = TestNode::start_with(&[], &options).await;
    fs::write(
        group.directory.join("cgroup.procs"),
        node.pid().unwrap().to_string(),
    )
    .unwrap();
    (group, node)
}

fn file(id: &str, chunks: usize) -> Value {
    let chunks = (0..chunks).map(|index| {
        let hash = blake3::hash(format!("{id} {index}").as_bytes()).to_string();
        json!({"chunk_id": hash, "hash": hash, "size": 1, "index": index})
    });
    let chunks: Vec<_> = chunks.collect();
    json!({"file_id": id, "file_name": id, "file_size": chunks.len(), "file_hash": id, "chunks": chunks})
}

/// Sends the start of a request over a connection with a small buffer. The server may close it early.
async fn send(node: &TestNode, request: &[u8]) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let address = node.rest().base().trim_start_matches("http://").parse().unwrap();
    let mut stream = socket.connect(address).await.unwrap();
    let _may_be_refused = stream.write_all(request).await;
    stream
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn slow_readers_and_large_requests_stay_within_the_enforced_limit() {
    let (_group, mut node) = start_limited("readers", &["--set=coordinator.replication_factor=10"]).await;
    let rest = node.rest_with_timeout(std::time::Duration::from_secs(600));
    // Long ids make responses large with little work.
    for number in 0..10 {
        let storage = json!({"node_id": format!("{number:x>256}"), "addresses": [format!("n{number}:1")], "storage_capacity": 1 << 30});
        assert_eq!(rest.post("/api/v1/nodes/register", &storage).await.status, 200);
    }
    assert_eq!(
        rest.post("/api/v1/files/register", &file("image", 2_048))
            .await
            .status,
        201
    );

    // Without a budget, the responses alone would take 0.8 GiB, and the unfinished requests 0.6 GiB.
    let read = b"GET /api/v1/files/image HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let mut readers = join_all((0..150).map(|_| send(&node, read))).await;
    let head = "POST /api/v1/files/register HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 4000001\r\n\r\n";
    let unfinished = format!("{head}{}", " ".repeat(4_000_000));
    let writers = join_all((0..150).map(|_| send(&node, unfinished.as_bytes()))).await;
    let client = node.grpc().await;
    let calls = (0..20).map(async |_| {
        let request = GetFileInfoRequest {
            file_id: "image".to_owned(),
        };
        let response = client.clone().get_file_info(request).await;
        response.map(drop).map_err(|status| status.code())
    });
    for result in join_all(calls).await {
        assert!(
            matches!(result, Ok(()) | Err(tonic::Code::Unavailable)),
            "{result:?}"
        );
    }
    let mut refused = 0;
    for reader in &mut readers {
        let mut status = [0; 12];
        reader.read_exact(&mut status).await.unwrap();
        assert!(matches!(&status[9..], b"200" | b"503"), "{status:?}");
        refused += usize::from(status.ends_with(b"503"));
    }
    assert!(refused > 0);
    assert_eq!(
        rest.post("/api/v1/files/register", &file("small", 1))
            .await
            .status,
        201
    );

    drop((readers, writers));
    until("the large file can be read again", async || {
        (rest.get("/api/v1/files/image").await.status == 200).then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn many_requests_with_many_files_stay_within_the_enforced_limit() {
    let (_group, mut node) = start_limited("batches", &[]).await;
    let rest = node.rest_with_timeout(std::time::Duration::from_secs(600));
    // If all these files were processed at the same time, they would take 0.7 GiB.
    let requests = (0..300).map(|request| {
        let files: Vec<_> = (0..256)
            .map(|number| file(&format!("{request}-{number}"), 0))
            .collect();
        rest.http()
            .post(format!("{}/api/v1/files", rest.base()))
            .json(&json!({"files": files}))
    });
    // All bodies are encoded first. Connections that wait for that would meet the timeout for headers.
    let requests: Vec<_> = requests.collect();
    let answer = async |request: reqwest::RequestBuilder| {
        let response = request.send().await.unwrap();
        (response.status(), response.json::<Value>().await.unwrap())
    };
    for (status, body) in join_all(requests.into_iter().map(answer)).await {
        assert_eq!(status, 200, "{body}");
        let results = body["results"].as_array().unwrap();
        assert_eq!(results.len(), 256);
        assert_eq!(results.iter().find(|result| result["status"] != 201), None);
    }
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn many_explanations_of_a_large_file_stay_within_the_enforced_limit() {
    let (_group, mut node) = start_limited("searches", &[]).await;
    node.register_nodes(3).await;
    let rest = node.rest_with_timeout(std::time::Duration::from_secs(600));
    let registered = rest.post("/api/v1/files/register", &file("image", 10_000)).await;
    assert_eq!(registered.status, 201);
    // Each of them reads all chunks, which take 5 MiB.
    for response in join_all((0..150).map(|_| rest.get("/api/v1/why/file/image"))).await {
        assert_eq!(response.status, 200, "{response:?}");
    }
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn replica_at_its_limit_refuses_new_files_but_deletes_and_reads() {
    let (group, mut node) = start_limited("pressure", &[]).await;
    let rest = node.rest();
    let register = async |id: &str| rest.post("/api/v1/files/register", &file(id, 0)).await;
    assert_eq!(register("old").await.status, 201);

    // The group is not charged for what the replica had before it joined, so the kernel leaves it alone.
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    let used = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .unwrap();
    let used_kib: u64 = used.trim_end_matches("kB").trim().parse().unwrap();
    group.set_limit((used_kib << 10) / 10 * 9);
    let refused = until("new files are refused", async || {
        Some(register("new").await).filter(|response| response.status == 503)
    })
    .await;
    assert!(
        refused.body.to_string().contains("of its memory limit"),
        "{refused:?}"
    );
    assert_eq!(rest.get("/api/v1/files/old").await.status, 200);
    assert_eq!(
        rest.request("DELETE", "/api/v1/files/old", None).await.status,
        200
    );

    group.set_limit(LIMIT);
    until("new files are accepted again", async || {
        (register("later").await.status == 201).then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn server_uses_no_huge_pages() {
    let mut node = TestNode::start_with(&[], &[]).await;
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
    assert_eq!(node.stop().await, Some(0));
}
