//! Stories of the simulation on real processes: three replicas, `store` nodes, `file put` and `file get`.
//! Nodes and clients know only the address of a balancer.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a fault that cannot be injected fails the run"
)]

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::process::Command;
use zephyrfs_client::Client;
use zephyrfs_service::Settings;
use zephyrfs_testkit::story::{self, CHUNK, Dice, Files, Kind, NodeTruth, Plan, Report, SCRUB, Work, World};

use crate::binary::command;
use crate::cluster::ClusterBalancer;
use crate::store::chunks_in;
use crate::{ClusterOptions, Engine, PostgresServer, TestCluster, TestStore};

const BEAT: Duration = Duration::from_millis(400);
/// Faults that need no privileges. Only the simulation has the others.
const FAULTS: [Kind; 13] = [
    Kind::BitRot,
    Kind::VanishedChunks,
    Kind::EmptyChunks,
    Kind::UnmountedDisk,
    Kind::FailedDisk,
    Kind::ReplacedDisk,
    Kind::Crash,
    Kind::Restart,
    Kind::Pause,
    Kind::DeadNode,
    Kind::NewNode,
    Kind::LeaderChange,
    Kind::Downtime,
];

/// Draws a story from those of the kinds that real processes can have.
pub fn plan(seed: u64, kinds: &[Kind], events: usize) -> Plan {
    let kinds: Vec<_> = kinds
        .iter()
        .copied()
        .filter(|kind| kind.is_action() || FAULTS.contains(kind))
        .collect();
    Plan {
        is_foreign: false,
        has_default_delays: false,
        ..Plan::random(seed, &kinds, events)
    }
}

/// Plays a story.
///
/// # Panics
/// If the checker has a finding. The logs and the data of the replicas are kept then.
pub async fn play(plan: &Plan, engine: Engine) -> Report {
    let postgres = (engine == Engine::Postgres).then(|| PostgresServer::start(&[]));
    let cluster = TestCluster::prepare(
        ClusterOptions::new(3).with_database(postgres.as_ref().map(|server| server.url("nemesis"))),
    )
    .await;
    let balancer = cluster.start_balancer().await;
    let mut world = Processes {
        operator: Client::new(balancer.rest_url().parse().unwrap(), "nemesis"),
        balancer,
        cluster,
        policy: plan.policy(BEAT),
        zones: plan.zones,
        nodes: Vec::new(),
        destroyed: Vec::new(),
        is_down: false,
    };
    world.start_replicas().await;
    for _ in 0..plan.nodes {
        world.add_node().await;
    }
    let report = story::play(plan, &mut world).await;
    for node in 0..world.nodes.len() {
        world.kill(node).await;
    }
    assert!(
        report.finding.is_none(),
        "seed {}:\n{}",
        plan.seed,
        report.log.join("\n")
    );
    assert!(report.stored > 0, "no file was stored");
    world
        .cluster
        .end_allowing_errors(&["Repair stopped", "Nodes may have chunks"])
        .await;
    report
}

struct Processes {
    cluster: TestCluster,
    balancer: ClusterBalancer,
    operator: Client,
    policy: Settings,
    zones: usize,
    nodes: Vec<Node>,
    is_down: bool,
    destroyed: Vec<String>,
}

struct Node {
    store: TestStore,
    fault: Option<Kind>,
    starts: usize,
}

impl Node {
    /// Returns the place of the disk while it is unmounted.
    fn away(&self) -> PathBuf {
        self.store.disk(0).with_extension("away")
    }

    const fn is_lost(&self) -> bool {
        matches!(self.fault, Some(Kind::DeadNode | Kind::FailedDisk))
    }
}

/// Returns the files of chunks and shards on a disk.
fn files(disk: &Path) -> Files {
    // The node may delete a file after it was listed.
    let read = |(name, path)| Some((name, fs::read(path).ok()?.into()));
    chunks_in(disk).into_iter().filter_map(read).collect()
}

/// Returns the hashes of their chunks.
fn contents(disk: &Path) -> Vec<String> {
    files(disk)
        .iter()
        .map(|(name, content)| story::chunk_of(name, content))
        .collect()
}

impl Processes {
    async fn start_replicas(&mut self) {
        let policy = &self.policy;
        let times = [
            ("heartbeat_interval", policy.heartbeat_interval),
            ("heartbeat_flush", policy.heartbeat_flush),
            ("node_timeout", policy.node_timeout),
            ("node_inactive_after", policy.node_inactive_after),
            ("repair_delay", policy.repair_delay),
            ("repair_delay_few", policy.repair_delay_few),
            ("repair_delay_last", policy.repair_delay_last),
            ("gc_grace", policy.gc_grace),
            ("trim_after", policy.trim_after),
            ("quarantine", policy.quarantine),
            ("upload_timeout", policy.upload_timeout),
        ];
        let times = times.map(|(key, time)| format!("coordinator.{key}={}ms", time.as_millis()));
        let factor = format!("coordinator.replication_factor={}", policy.replication_factor);
        let coded = format!("limits.min_coded_chunk_size={CHUNK}");
        let settings: Vec<_> = times
            .iter()
            .chain([&factor, &coded])
            .map(String::as_str)
            .collect();
        for name in self.cluster.names() {
            let replica = self.cluster.replica_mut(&name);
            replica.set_program(None, &settings);
            replica.start();
        }
        self.cluster.until_leader().await;
        self.balancer.until_all_ready().await;
        self.is_down = false;
    }

    async fn kill_replicas(&mut self) {
        self.cluster.check_alive();
        for name in self.cluster.names() {
            self.cluster.replica_mut(&name).kill().await;
        }
        self.is_down = true;
    }

    async fn add_node(&mut self) {
        let urls = [self.balancer.grpc_url()];
        let number = self.nodes.len();
        let arguments = format!(
            "--id n{number} --host n{number} --zone z{} --max-size 1GB --scrub {}ms",
            number % self.zones,
            (BEAT * SCRUB).as_millis()
        );
        let store = TestStore::start(&urls, &arguments.split(' ').collect::<Vec<_>>()).await;
        self.nodes.push(Node {
            store,
            fault: None,
            starts: 0,
        });
    }

    async fn kill(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        node.store.kill().await;
        node.starts += 1;
        let log = node.store.log().join("\n");
        assert!(!log.contains("panicked"), "{log}");
        self.cluster
            .write_file(&format!("n{number}.{}.log", node.starts), &log);
    }

    fn put_command(&self, id: &str, durability: usize, path: &Path) -> Command {
        self.file_command(
            &[
                "put",
                "--id",
                id,
                "--chunk-size",
                &format!("{CHUNK}B"),
                "--durability",
                &durability.to_string(),
            ],
            path,
        )
    }

    fn file_command(&self, arguments: &[&str], path: &Path) -> Command {
        let mut file = command("coordinator");
        file.env("COORDINATOR_ENDPOINT", self.balancer.rest_url())
            .arg("file")
            .args(arguments)
            .arg(path);
        file
    }
}

async fn run(mut command: Command) -> Result<(), String> {
    let output = command.output().await.unwrap();
    output
        .status
        .success()
        .then_some(())
        .ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

impl World for Processes {
    fn policy(&self) -> &Settings {
        &self.policy
    }

    fn operator(&self) -> &Client {
        &self.operator
    }

    fn truth(&self) -> Vec<NodeTruth> {
        let look = |node: &Node| {
            let disks = [node.store.disk(0), node.away()];
            let truth = NodeTruth {
                id: node.store.id().to_owned(),
                is_serving: node.fault.is_none() && node.store.is_registered(),
                ..NodeTruth::default()
            };
            (
                truth,
                disks
                    .iter()
                    .filter(|_| !node.is_lost())
                    .flat_map(|disk| files(disk))
                    .collect(),
            )
        };
        story::decode_disks(self.nodes.iter().map(look).collect())
    }

    fn put(&self, id: String, content: Bytes, durability: usize) -> Work<()> {
        let local = TempDir::new().unwrap();
        let put = self.put_command(&id, durability, &local.path().join(&id));
        Box::pin(async move {
            fs::write(local.path().join(id), content).unwrap();
            run(put).await
        })
    }

    fn put_stream(&self, id: String, content: Bytes, durability: usize) -> Work<()> {
        let (mut put, input) = (
            self.put_command(&id, durability, Path::new("-")),
            tempfile::NamedTempFile::new().unwrap(),
        );
        fs::write(&input, content).unwrap();
        put.stdin(input.into_file());
        Box::pin(run(put))
    }

    fn get(&self, id: String) -> Work<Vec<u8>> {
        if self.is_down {
            return Box::pin(async {
                Err("not tried, because it would wait a minute for the replicas".to_owned())
            });
        }
        let local = TempDir::new().unwrap();
        let get = self.file_command(&["get", &id, "--to"], &local.path().join(&id));
        Box::pin(async move { run(get).await.map(|()| fs::read(local.path().join(id)).unwrap()) })
    }

    async fn set_factor(&mut self, factor: u32) {
        self.policy.replication_factor = factor;
        if !self.is_down {
            self.kill_replicas().await;
            self.start_replicas().await;
        }
    }

    async fn begin(&mut self, kind: Kind, number: usize, dice: &mut Dice) -> bool {
        let node = &self.nodes[number];
        let disk = node.store.disk(0);
        match kind {
            Kind::NewNode | Kind::LeaderChange if self.is_down => return false,
            Kind::NewNode => self.add_node().await,
            Kind::LeaderChange => {
                let leader = self.cluster.until_leader().await;
                self.cluster.replica_mut(&leader).kill().await;
                self.cluster.replica_mut(&leader).start();
            }
            Kind::Downtime => self.kill_replicas().await,
            Kind::DeadNode => {
                self.kill(number).await;
                self.destroyed = contents(&disk);
            }
            _ if node.is_lost() || !disk.exists() => return false,
            Kind::BitRot | Kind::VanishedChunks | Kind::EmptyChunks => {
                // Otherwise a write could bring back a file that the node has just deleted.
                if node.fault.is_none() {
                    node.store.freeze().await;
                }
                for (name, path) in &node.store.chunks() {
                    let content = fs::read(path).unwrap();
                    match story::damage(kind, content.clone(), dice) {
                        Some(same) if same == content => continue,
                        Some(other) => fs::write(path, other).unwrap(),
                        None => fs::remove_file(path).unwrap(),
                    }
                    self.destroyed.push(story::chunk_of(name, &content));
                }
                if node.fault.is_none() {
                    node.store.thaw().await;
                }
            }
            Kind::UnmountedDisk => fs::rename(disk, node.away()).unwrap(),
            Kind::FailedDisk => {
                fs::rename(disk, node.away()).unwrap();
                self.destroyed = contents(&node.away());
            }
            Kind::Crash => self.kill(number).await,
            Kind::Pause => node.store.freeze().await,
            Kind::Restart | Kind::ReplacedDisk => {
                self.kill(number).await;
                if kind == Kind::ReplacedDisk {
                    self.destroyed = contents(&disk);
                    fs::remove_dir_all(disk).unwrap();
                }
                self.nodes[number].store.launch();
                if !self.is_down {
                    self.nodes[number].store.ready().await;
                }
            }
            _ => panic!("real processes cannot have {kind:?}"),
        }
        if matches!(
            kind,
            Kind::UnmountedDisk | Kind::FailedDisk | Kind::Crash | Kind::Pause | Kind::DeadNode
        ) {
            self.nodes[number].fault = Some(kind);
        }
        true
    }

    fn take_destroyed(&mut self) -> Vec<String> {
        std::mem::take(&mut self.destroyed)
    }

    async fn end(&mut self, kind: Kind, number: usize) {
        if kind == Kind::Downtime {
            return self.start_replicas().await;
        }
        let node = &mut self.nodes[number];
        match node.fault.take_if(|fault| *fault == kind) {
            Some(Kind::UnmountedDisk) => fs::rename(node.away(), node.store.disk(0)).unwrap(),
            Some(Kind::Crash) => node.store.launch(),
            Some(Kind::Pause) => node.store.thaw().await,
            // The node was switched off in the meantime.
            _ => {}
        }
    }
}
