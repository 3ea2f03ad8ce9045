//! Every alert fires on a real Prometheus server when its fault happens.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{
    ClusterOptions, ReservedPorts, Rest, SmallDisk, TestAuthority, TestCluster, TestNode, TestStore, until_ok,
};

const RULES: &str = "../k8s/overlays/monitoring/prometheusrule.yaml";

/// Settings with which nodes are silent soon.
const IMPATIENT: [&str; 6] = [
    "coordinator.heartbeat_interval=200ms",
    "coordinator.heartbeat_flush=100ms",
    "coordinator.node_inactive_after=2s",
    "coordinator.repair_delay=1s",
    "coordinator.repair_delay_few=1s",
    "coordinator.repair_delay_last=1s",
];

/// A Prometheus server with the rules of the Kubernetes manifests, except that they do not wait.
struct Prometheus {
    directory: TempDir,
    process: Child,
    api: Rest,
    targets: Vec<Value>,
    _reserved: ReservedPorts,
}

impl Prometheus {
    fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::write(path("rules.yaml"), rules()).unwrap();
        fs::write(path("targets.json"), "[]").unwrap();
        let config = "global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [rules.yaml]\n\
            scrape_configs: [{job_name: any, file_sd_configs: [{files: [targets.json], refresh_interval: 1s}]}]\n";
        fs::write(path("prometheus.yaml"), config).unwrap();
        let reserved = ReservedPorts::acquire();
        let [port] = reserved.first();
        let process = Command::new("prometheus")
            .arg(format!("--config.file={}", path("prometheus.yaml").display()))
            .arg(format!("--storage.tsdb.path={}", path("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .stderr(Stdio::null())
            .spawn();
        Self {
            process: process.unwrap(),
            api: Rest::new(format!("http://127.0.0.1:{port}"), Duration::from_secs(5)),
            targets: Vec::new(),
            _reserved: reserved,
            directory,
        }
    }

    /// Reads the metrics at these addresses from now on. Returns after the first time, so that counters can rise.
    async fn watch(&mut self, job: &str, addresses: &[String]) {
        self.targets
            .push(json!({"targets": addresses, "labels": {"job": job}}));
        let path = self.directory.path().join("targets.json");
        fs::write(path, json!(self.targets).to_string()).unwrap();
        until_ok(&format!("Prometheus has read {addresses:?}"), async || {
            let read = self.query(&format!("up%7Bjob=%22{job}%22%7D==1")).await?;
            if read.len() == addresses.len() {
                Ok(())
            } else {
                Err(format!("{read:?}"))
            }
        })
        .await;
    }

    async fn query(&self, query: &str) -> Result<Vec<Value>, String> {
        let path = format!("/api/v1/query?query={query}");
        let answer = self.api.send("GET", &path, None).await;
        let answer = answer.map_err(|error| error.to_string())?;
        let result = answer.body["data"]["result"].as_array();
        Ok(result.ok_or("no result")?.clone())
    }

    /// Returns the alerts that have fired.
    async fn fired(&self) -> Result<BTreeSet<String>, String> {
        let alerts = self
            .query("max_over_time(ALERTS%7Balertstate=%22firing%22%7D%5B1h%5D)")
            .await?;
        let name = |alert: &Value| {
            alert["metric"]["alertname"]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };
        Ok(alerts.iter().map(name).collect())
    }

    async fn until_fired(&self, alerts: &[&str]) {
        until_ok(&format!("{alerts:?} have fired"), async || {
            let fired = self.fired().await?;
            if alerts.iter().all(|alert| fired.contains(*alert)) {
                Ok(())
            } else {
                Err(format!("{fired:?}"))
            }
        })
        .await;
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // It may have ended already.
        let _killed = self.process.kill();
        let _ended = self.process.wait();
    }
}

fn manifest() -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(RULES)).unwrap()
}

/// Returns the rules without the delays before they fire.
fn rules() -> String {
    let manifest = manifest();
    let (_, spec) = manifest.split_once("\nspec:\n").unwrap();
    let lines = spec
        .lines()
        .filter(|line| !line.trim_start().starts_with("for: "));
    lines
        .flat_map(|line| [line.strip_prefix("  ").unwrap_or(line), "\n"])
        .collect()
}

fn names() -> BTreeSet<String> {
    let manifest = manifest();
    let names = manifest
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("- alert: "));
    names.map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test alerts"]
async fn every_alert_fires_when_its_fault_happens() {
    let mut prometheus = Prometheus::start();
    prometheus.until_fired(&["CoordinatorMissing"]).await;
    let single = silent_nodes_and_a_bad_certificate(&mut prometheus).await;
    let store = store_with_broken_disk(&mut prometheus).await;
    let thin = too_few_nodes_and_paused_repair(&mut prometheus).await;
    lose_replicas(&mut prometheus).await;
    replicas_with_different_rows(&mut prometheus).await;
    let all = names();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    prometheus.until_fired(&all).await;
    drop((single, store, thin));
}

/// Starts a coordinator with settings, and reads its metrics.
async fn start(prometheus: &mut Prometheus, job: &str, settings: &[&str]) -> TestNode {
    let settings = IMPATIENT.iter().chain(settings);
    let arguments: Vec<&str> = settings.flat_map(|setting| ["--set", setting]).collect();
    let node = TestNode::start_with(&[], &arguments).await;
    let address = address(node.endpoints().host, node.endpoints().health);
    prometheus.watch(job, &[address]).await;
    node
}

/// Ten nodes fall silent together. The certificate expires tomorrow, and its successor is damaged. Backups fail.
async fn silent_nodes_and_a_bad_certificate(prometheus: &mut Prometheus) -> (TestNode, TestAuthority) {
    let authority = TestAuthority::new();
    authority.issue("server", "replica");
    let mut settings = authority.settings("server");
    settings.push("tls.mode=optional".to_owned());
    // Backups fail, because this is no directory.
    settings.extend(["backup.location=/dev/null", "backup.interval=1s"].map(str::to_owned));
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let node = start(prometheus, "silent", &settings).await;
    node.register_nodes(10).await;
    fs::write(authority.path("server.crt"), "damaged").unwrap();
    (node, authority)
}

async fn too_few_nodes_and_paused_repair(prometheus: &mut Prometheus) -> TestNode {
    let coordinator = start(prometheus, "thin", &["coordinator.node_inactive_after=10m"]).await;
    store_one_copy(&coordinator).await;
    prometheus.until_fired(&["CoordinatorUnderReplicated"]).await;
    coordinator.pause_repair().await;
    coordinator
}

/// Registers a node and a file, whose only chunk the node confirms.
async fn store_one_copy(coordinator: &TestNode) {
    coordinator.register_nodes(1).await;
    let rest = coordinator.rest();
    let file = json!({"file_id": "f", "file_name": "f", "file_size": 1, "file_hash": "h",
        "chunks": [{"chunk_id": "c", "hash": "h", "size": 1, "index": 0}]});
    assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
    let stored = json!({"node_ids": ["n1"], "operation": "add"});
    let confirmed = rest
        .request("PUT", "/api/v1/chunks/c/locations", Some(&stored))
        .await;
    assert_eq!(confirmed.status, 200, "{confirmed:?}");
}

fn address(host: impl std::fmt::Display, port: u16) -> String {
    format!("{host}:{port}")
}

/// The only node with a chunk is silent. The small disk of another one fills up, has a damaged chunk, and disappears.
async fn store_with_broken_disk(prometheus: &mut Prometheus) -> (TestNode, TestStore, SmallDisk, TempDir) {
    let settings = ["coordinator.brake_ratio=1", "coordinator.replication_factor=1"];
    let coordinator = start(prometheus, "network", &settings).await;
    let directory = TempDir::new().unwrap();
    let disk = SmallDisk::mount(directory.path(), 32);
    store_one_copy(&coordinator).await;
    let data = directory.path().display().to_string();
    let store = TestStore::start_with_disks(&[coordinator.grpc_url()], 0, &["--data", &data]).await;
    let address = store.address().trim_start_matches("http://").to_owned();
    prometheus.watch("store", &[address]).await;
    let http = coordinator.rest().http().clone();
    let content = "content";
    let id = blake3::hash(content.as_bytes()).to_string();
    let url = format!("{}/chunks/{id}", store.address());
    assert_eq!(http.put(&url).body(content).send().await.unwrap().status(), 201);
    let path: PathBuf = directory.path().join("chunks").join(&id[..2]).join(&id);
    fs::write(&path, "damaged").unwrap();
    let read = async { http.get(&url).send().await?.error_for_status()?.bytes().await }.await;
    assert!(read.is_err(), "{read:?}");
    prometheus.until_fired(&["StoreChunksDamaged"]).await;
    assert_eq!(http.put(&url).body(content).send().await.unwrap().status(), 201);

    disk.fill(0);
    prometheus.until_fired(&["StoreFillsUp"]).await;
    fs::remove_file(directory.path().join("store.json")).unwrap();
    (coordinator, store, disk, directory)
}

/// The leader changes several times, stalls, and then loses one follower after the other.
async fn lose_replicas(prometheus: &mut Prometheus) {
    let mut cluster = TestCluster::prepare(ClusterOptions::new(3)).await;
    cluster.small_disk();
    for name in cluster.names() {
        cluster.replica_mut(&name).start();
    }
    cluster.until_healthy().await;
    let endpoints = cluster.replicas().iter().map(|replica| *replica.endpoints());
    let addresses: Vec<String> = endpoints
        .map(|endpoints| address(endpoints.host, endpoints.health))
        .collect();
    prometheus.watch("cluster", &addresses).await;
    until_ok("the leader has changed often", async || {
        let next = if cluster.until_leader().await == "a" {
            "b"
        } else {
            "a"
        };
        let path = "/api/v1/cluster/transfer-leader";
        let moved = cluster.replica("a").rest().post(path, &json!({"to": next})).await;
        let fired = prometheus.fired().await?;
        if fired.contains("CoordinatorLeaderChanges") {
            Ok(())
        } else {
            Err(format!("{moved:?}, {fired:?}"))
        }
    })
    .await;
    cluster.until_healthy().await;
    let leader = cluster.until_leader().await;
    let followers = cluster.others(&leader);
    for name in &followers {
        cluster.replica_mut(name).freeze().await;
    }
    prometheus.until_fired(&["CoordinatorLeaderStalls"]).await;
    for name in &followers {
        cluster.replica_mut(name).thaw().await;
    }
    cluster.until_healthy().await;
    cluster.replica_mut("b").kill().await;
    prometheus
        .until_fired(&["CoordinatorReplicaDown", "CoordinatorNoFailureTolerance"])
        .await;
    cluster.replica_mut("c").kill().await;
    prometheus.until_fired(&["CoordinatorWithoutLeader"]).await;
    cluster.replica_mut("b").start();
    cluster.replica_mut("c").start();
    cluster.until_healthy().await;
    cluster.end().await;
}

/// One replica lacks rows, and the one that could decide is down.
async fn replicas_with_different_rows(prometheus: &mut Prometheus) {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.register_nodes(1).await;
    let rest = cluster.replica("a").rest().clone();
    let verify = async |status: u16| {
        until_ok("the replicas are compared", async || {
            let answer = rest.send("POST", "/api/v1/cluster/verify", None).await;
            let is_done = answer.as_ref().is_ok_and(|answer| answer.status == status);
            is_done.then_some(()).ok_or_else(|| format!("{answer:?}"))
        })
        .await;
    };
    verify(200).await;
    for name in ["c", "b"] {
        assert_eq!(cluster.replica_mut(name).stop().await, Some(0));
    }
    let state = redb::Database::open(cluster.replica("b").data().join("coordinator.db")).unwrap();
    let transaction = state.begin_write().unwrap();
    let beats = redb::TableDefinition::<&[u8], &[u8]>::new("beats");
    transaction
        .open_table(beats)
        .unwrap()
        .retain(|_, _| false)
        .unwrap();
    transaction.commit().unwrap();
    drop(state);
    cluster.replica_mut("b").start();
    verify(409).await;
    let endpoints = ["a", "b"].map(|name| *cluster.replica(name).endpoints());
    prometheus
        .watch(
            "different",
            &endpoints.map(|endpoints| address(endpoints.host, endpoints.health)),
        )
        .await;
    prometheus.until_fired(&["CoordinatorReplicasDiffer"]).await;
    cluster
        .end_expecting_error("The replicas have different data")
        .await;
}
