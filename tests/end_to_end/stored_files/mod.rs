//! Real files on real storage nodes, while things go wrong.

mod budgets;
mod busy_nodes;
mod changed_files;
mod chaos;
mod daily_use;
mod disks;
mod downloads;
mod encryption;
mod file_systems;
mod full_coordinator;
mod history;
mod mirror_costs;
mod nodes;
mod owners;
mod partial_history;
mod partial_reads;
mod protection;
mod released_client;
mod released_servers;
mod shards;
mod shortcuts;
mod slow_networks;
mod stories;
mod streams;
mod summary;
mod transfers;
mod trees;
mod write_rules;
mod wrong_facts;
mod wrong_ports;

use std::fs;
use std::path::{Path, PathBuf};

use rand::RngExt as _;
use serde_json::Value;
use tempfile::TempDir;
use zephyrfs_tests::{ProcessOutput, Rest, TestNode, TestStore, run_to_end, until_ok};

/// Nothing waits for grace periods.
const SETTINGS: &str = "coordinator:
  {heartbeat_interval: 300ms, heartbeat_flush: 100ms, repair_delay: 0s, repair_delay_few: 0s,
   repair_delay_last: 0s, gc_grace: 0s, quarantine: 1s, brake_ratio: 1}
";

/// For tests that wait until a stopped node is inactive. On a busy machine, a running node may become inactive too.
const SOON_INACTIVE: &str = "--set=coordinator.node_inactive_after=2s";

/// No repair delay ends during a test.
const LONG_DELAYS: [&str; 3] = [
    "--set=coordinator.repair_delay=1h",
    "--set=coordinator.repair_delay_few=1h",
    "--set=coordinator.repair_delay_last=1h",
];

/// A coordinator with storage nodes in three zones, and a directory for local files.
struct StorageNetwork {
    coordinator: TestNode,
    stores: Vec<TestStore>,
    local: TempDir,
    settings: TempDir,
}

impl StorageNetwork {
    async fn start(stores: usize) -> Self {
        Self::start_with(stores, &[]).await
    }

    async fn start_with(stores: usize, arguments: &[&str]) -> Self {
        let settings = TempDir::new().unwrap();
        let config = settings.path().join("config.yaml");
        fs::write(&config, SETTINGS).unwrap();
        let coordinator = TestNode::start_with(
            &[],
            &[&["--config", &config.display().to_string()], arguments].concat(),
        )
        .await;
        let mut network = Self {
            coordinator,
            stores: Vec::new(),
            local: TempDir::new().unwrap(),
            settings,
        };
        for number in 0..stores {
            let store = TestStore::start(&network.urls(), &["--zone", &format!("z{}", number % 3)]).await;
            network.stores.push(store);
        }
        network
    }

    fn urls(&self) -> Vec<String> {
        vec![self.coordinator.grpc_url()]
    }

    fn rest(&self) -> Rest {
        self.coordinator.rest()
    }

    /// Returns a client for storage nodes.
    fn http(&self) -> reqwest::Client {
        self.rest().http().clone()
    }

    /// Returns a local path.
    fn path(&self, name: &str) -> PathBuf {
        self.local.path().join(name)
    }

    /// Writes a local file with random content.
    fn create(&self, name: &str, size: usize) -> Vec<u8> {
        let content = random(size);
        fs::write(self.path(name), &content).unwrap();
        content
    }

    async fn run(&self, arguments: &[&str]) -> ProcessOutput {
        let rest = self.rest();
        let environment = [
            ("COORDINATOR_ENDPOINT", rest.base()),
            ("HOME", self.settings.path().to_str().unwrap()),
        ];
        run_to_end("coordinator", arguments, &environment).await
    }

    async fn put(&self, name: &str, options: &[&str]) -> Value {
        let path = self.path(name).display().to_string();
        let arguments = [&["file", "put", &path, "--id", name], options].concat();
        let stored = self.run(&arguments).await;
        assert_eq!(stored.code, Some(0), "{stored:?}");
        serde_json::from_str(&stored.stdout).unwrap()
    }

    /// Reads a file back and returns its content.
    async fn get(&self, id: &str) -> Vec<u8> {
        let path = self.path(&format!("{}.copy", id.trim_start_matches('/')));
        let read = self
            .run(&["file", "get", id, "--to", &path.display().to_string()])
            .await;
        assert_eq!(read.code, Some(0), "{read:?}");
        fs::read(path).unwrap()
    }

    /// Returns the positions of the nodes that have a chunk on their disks.
    fn holders(&self, chunk: &str) -> Vec<usize> {
        let holds = |store: &TestStore| store.chunks().contains_key(chunk);
        let holders = self.stores.iter().enumerate().filter(|(_, store)| holds(store));
        holders.map(|(position, _)| position).collect()
    }

    /// Waits until each chunk of a file is on three nodes that are running.
    async fn until_whole(&self, id: &str, is_running: impl Fn(usize) -> bool) {
        let file = self.rest().get(&format!("/api/v1/files/{id}")).await.body;
        for chunk in file["file_info"]["chunks"].as_array().unwrap() {
            let chunk = chunk["chunk_id"].as_str().unwrap();
            until_ok(&format!("chunk {chunk} is on three nodes"), async || {
                let holders: Vec<usize> = self
                    .holders(chunk)
                    .into_iter()
                    .filter(|at| is_running(*at))
                    .collect();
                if holders.len() >= 3 {
                    Ok(())
                } else {
                    Err(format!("it is on {holders:?}"))
                }
            })
            .await;
        }
    }

    /// Waits until a problem is reported with this count; 0 means that it is not reported.
    async fn until_problem(&self, kind: &str, count: u64) {
        until_ok(&format!("{kind} counts {count}"), async || {
            let problems = self.rest().get("/api/v1/repair").await.body["problems"].take();
            let found = problems
                .as_array()
                .unwrap()
                .iter()
                .find(|problem| problem["kind"] == kind);
            let is_reached = found.map_or(count == 0, |problem| problem["count"] == count);
            is_reached.then_some(()).ok_or(problems.to_string())
        })
        .await;
    }

    async fn end(mut self) {
        for store in &mut self.stores {
            let log = store.log().join("\n");
            assert!(!log.contains("panicked"), "{log}");
        }
        assert_eq!(self.coordinator.stop().await, Some(0));
    }
}

async fn run_client(rest: &Rest, arguments: &[&str]) -> ProcessOutput {
    let endpoint = [("COORDINATOR_ENDPOINT", rest.base())];
    run_to_end("coordinator", arguments, &endpoint).await
}

fn random(size: usize) -> Vec<u8> {
    let mut content = vec![0; size];
    rand::rng().fill(&mut content[..]);
    content
}

/// Returns the ids of the chunks of `content`, for files with chunks of this size.
fn chunk_ids(content: &[u8], size: usize) -> Vec<String> {
    content
        .chunks(size)
        .map(|chunk| blake3::hash(chunk).to_string())
        .collect()
}

fn flip_bit(path: &Path) {
    let mut content = fs::read(path).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    fs::write(path, content).unwrap();
}
