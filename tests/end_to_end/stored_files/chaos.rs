//! Nodes, coordinators and clients are killed at random moments. Every file that was acknowledged must be readable
//! afterwards, with the same content.

use std::collections::BTreeMap;
use std::fs;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};
use zephyrfs_tests::{ClusterOptions, TestCluster, TestStore, binary, run_to_end};

use super::random;

/// Minimum duration of the faults.
const TIME: Duration = Duration::from_secs(15);

/// Number of clients that store files at the same time.
const CLIENTS: usize = 3;

#[derive(Default)]
struct Progress {
    /// Number of files with an acknowledged version.
    files: AtomicUsize,
    is_over: AtomicBool,
}

fn options() -> ClusterOptions {
    let settings = [
        ("coordinator.node_inactive_after", "3s"),
        ("coordinator.heartbeat_interval", "300ms"),
        ("coordinator.heartbeat_flush", "100ms"),
        ("coordinator.repair_delay", "0s"),
        ("coordinator.repair_delay_few", "0s"),
        ("coordinator.repair_delay_last", "0s"),
        ("coordinator.brake_ratio", "1"),
        ("coordinator.gc_grace", "1s"),
    ];
    let options = ClusterOptions::new(3);
    settings
        .into_iter()
        .fold(options, |options, (key, value)| options.set(key, value))
}

/// Stores files until the end, and kills some of the commands. Returns the hashes of the acknowledged versions. After a
/// command without an answer, a file may have either version.
async fn store_files(
    client: usize,
    endpoints: String,
    progress: Arc<Progress>,
) -> BTreeMap<String, Vec<blake3::Hash>> {
    let local = TempDir::new().unwrap();
    let path = local.path().join("file");
    let mut versions: BTreeMap<String, Vec<blake3::Hash>> = BTreeMap::new();
    while !progress.is_over.load(Ordering::Relaxed) {
        let id = format!("c{client}-{}", rand::random_range(0..8));
        let content = random(rand::random_range(0..600_000));
        fs::write(&path, &content).unwrap();
        let mut put = Command::new(binary("coordinator"));
        put.args(["file", "put", "--chunk-size", "100KiB", "--id", &id])
            .arg(&path);
        put.env("COORDINATOR_ENDPOINT", &endpoints)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut put = put.kill_on_drop(true).spawn().unwrap();
        let is_killed = rand::random_bool(0.2);
        let time_limit = if is_killed {
            Duration::from_millis(rand::random_range(1..300))
        } else {
            Duration::from_secs(90)
        };
        let hash = blake3::hash(&content);
        match timeout(time_limit, put.wait()).await {
            Ok(Ok(status)) if status.success() => {
                if versions.insert(id, vec![hash]).is_none() {
                    progress.files.fetch_add(1, Ordering::Relaxed);
                }
            }
            ended => {
                assert!(ended.is_ok() || is_killed, "a command hangs");
                put.kill().await.unwrap();
                if let Some(known) = versions.get_mut(&id) {
                    known.push(hash);
                }
            }
        }
    }
    versions
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn acknowledged_files_survive_random_failures() {
    let mut cluster = TestCluster::start(options()).await;
    let urls: Vec<String> = cluster
        .replicas()
        .iter()
        .map(|replica| replica.endpoints().grpc_url())
        .collect();
    let endpoints: Vec<String> = cluster
        .replicas()
        .iter()
        .map(|replica| replica.rest().base().to_owned())
        .collect();
    let endpoints = endpoints.join(",");
    let mut stores = Vec::new();
    for number in 0..6 {
        stores.push(TestStore::start(&urls, &["--zone", &format!("z{}", number % 3)]).await);
    }
    let (began, progress) = (Instant::now(), Arc::new(Progress::default()));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| tokio::spawn(store_files(client, endpoints.clone(), Arc::clone(&progress))))
        .collect();
    let mut kills = 0;
    while began.elapsed() < TIME || kills < 4 || progress.files.load(Ordering::Relaxed) < 5 {
        assert!(
            began.elapsed() < TIME * 8,
            "too little progress after {kills} kills"
        );
        sleep(Duration::from_millis(rand::rng().random_range(200..1_500))).await;
        if rand::random_bool(0.3) {
            let name = cluster.names().choose(&mut rand::rng()).unwrap().clone();
            cluster.replica_mut(&name).kill().await;
            sleep(Duration::from_millis(500)).await;
            cluster.replica_mut(&name).start();
        } else {
            let store = rand::random_range(0..stores.len());
            stores[store].kill().await;
            sleep(Duration::from_millis(rand::random_range(0..2_000))).await;
            stores[store].start_again().await;
        }
        kills += 1;
    }
    progress.is_over.store(true, Ordering::Relaxed);
    let mut acknowledged = BTreeMap::new();
    for client in clients {
        acknowledged.extend(client.await.unwrap());
    }
    println!(
        "{} files were stored while {kills} processes were killed",
        acknowledged.len()
    );
    cluster.until_healthy().await;

    // One node is lost for good.
    stores.pop().unwrap().kill().await;
    let local = TempDir::new().unwrap();
    let environment = [("COORDINATOR_ENDPOINT", &*endpoints)];
    for (id, versions) in &acknowledged {
        let path = local.path().join(id);
        let arguments = ["file", "get", id, "--to", &path.display().to_string()];
        let read = run_to_end("coordinator", &arguments, &environment).await;
        assert_eq!(read.code, Some(0), "{id}: {read:?}");
        let found = blake3::hash(&fs::read(&path).unwrap());
        assert!(versions.contains(&found), "{id} has other content");
    }
    cluster.end().await;
}
