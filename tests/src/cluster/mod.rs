//! A cluster of coordinators as real processes, with the operations that tests need.
//!
//! A test process runs two clusters at a time, since three coordinators and their clients keep a core busy. A test
//! ends its cluster with [`TestCluster::end`], which stops every replica cleanly and checks all logs. After a failed
//! test the logs and data are kept, and their path is printed.

mod balancer;
mod options;
mod replica;
mod rows;
mod status;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use balancer::ClusterBalancer;
pub use options::ClusterOptions;
pub use replica::TestReplica;
pub use rows::RowDigest;
pub use status::{ClusterStatus, MemberStatus};

use crate::network::{FaultyLinks, Network};
use crate::process::LaunchOptions;
use crate::rest::Rest;
use crate::small_disk::SmallDisk;
use crate::wait::until_ok;

static RUNNING_CLUSTERS: Semaphore = Semaphore::const_new(2);

/// A cluster of replicas named `a`, `b`, `c` and so on.
pub struct TestCluster {
    replicas: Vec<TestReplica>,
    /// It is unmounted before another cluster gets the directory.
    small_disk: Option<SmallDisk>,
    network: Network,
    options: ClusterOptions,
    has_ended: bool,
    /// The last field, since fields drop in order: the next cluster starts after the cleanup of this one.
    _permit: SemaphorePermit<'static>,
}

impl TestCluster {
    /// Starts a cluster and waits until all replicas are ready and agree on the leader.
    pub async fn start(options: ClusterOptions) -> Self {
        let mut cluster = Self::prepare(options).await;
        for replica in &mut cluster.replicas {
            replica.start();
        }
        cluster.until_healthy().await;
        cluster
    }

    /// Prepares a cluster without starting its replicas.
    ///
    /// # Panics
    /// If the machine lacks a requirement. The message says what to install.
    #[allow(clippy::panic, reason = "a test without its cluster fails")]
    pub async fn prepare(options: ClusterOptions) -> Self {
        let permit = RUNNING_CLUSTERS.acquire().await;
        let permit = permit.unwrap_or_else(|closed| panic!("{closed}"));
        let names = options.names();
        let network = if options.has_links {
            Network::with_links(&names)
        } else {
            Network::on_loopback(&names)
        };
        let mut cluster = Self {
            replicas: Vec::new(),
            small_disk: None,
            network,
            options,
            has_ended: false,
            _permit: permit,
        };
        for name in names {
            let data = cluster.network.make_directory(&name);
            let data =
                data.unwrap_or_else(|error| panic!("cannot create the data directory of {name}: {error}"));
            let (endpoints, launch) = (cluster.network.endpoints(&name), cluster.launch(&name));
            cluster
                .replicas
                .push(TestReplica::new(name, data, endpoints, launch));
        }
        cluster
    }

    /// Returns the command line and environment of a replica. The command line is the same for all replicas.
    fn launch(&self, name: &str) -> LaunchOptions {
        let endpoints = self.network.endpoints(name);
        let peer = self.network.peer_address(name);
        let peers: Vec<_> = self.network.first_peer_addresses();
        let peers: Vec<_> = peers.into_iter().map(|address| address.to_string()).collect();
        let engine = match &self.options.database {
            Some(url) => vec![("DATABASE_URL", url.clone())],
            None => vec![
                ("CLUSTER_REPLICAS", self.options.replicas.to_string()),
                ("CLUSTER_PEERS", peers.join(",")),
                ("PEER_PORT", peer.port().to_string()),
                ("PEER_ADVERTISE", peer.to_string()),
            ],
        };
        let environment = [
            ("REPLICA_NAME", name.to_owned()),
            ("GRPC_PORT", endpoints.grpc.to_string()),
            ("HTTP_PORT", endpoints.rest.to_string()),
            ("METRICS_PORT", endpoints.health.to_string()),
        ];
        let environment = environment
            .into_iter()
            .chain(engine)
            .map(|(name, value)| (name.to_owned(), value));
        let set = |setting: &String| ["--set".to_owned(), setting.clone()];
        LaunchOptions {
            wrapper: self.network.command_prefix(name),
            program: None,
            environment: environment.chain([self.network.environment_marker()]).collect(),
            arguments: self.options.settings.iter().flat_map(set).collect(),
        }
    }

    /// Returns a disk of 64 MiB with the data of the last replica. The first call mounts it, and must precede the start.
    pub fn small_disk(&mut self) -> &SmallDisk {
        let data = self.replicas[self.replicas.len() - 1].data();
        self.small_disk.get_or_insert_with(|| SmallDisk::mount(data, 64))
    }

    /// Returns all replicas.
    pub fn replicas(&self) -> &[TestReplica] {
        &self.replicas
    }

    /// Returns the names of all replicas with clients of their REST APIs that have this request timeout.
    pub fn apis(&self, timeout: Duration) -> Vec<(String, Rest)> {
        let api = |replica: &TestReplica| {
            (
                replica.name().to_owned(),
                replica.endpoints().rest_with_timeout(timeout),
            )
        };
        self.replicas.iter().map(api).collect()
    }

    /// Starts a balancer in front of the current addresses of all replicas.
    pub(crate) async fn start_balancer(&self) -> ClusterBalancer {
        ClusterBalancer::start(&self.replicas).await
    }

    /// Returns the names of all replicas except one.
    pub fn others(&self, name: &str) -> Vec<String> {
        let mut names = self.names();
        names.retain(|other| other != name);
        names
    }

    /// Returns the address that a replica's peers use.
    pub fn peer_address(&self, name: &str) -> String {
        self.network.peer_address(name).to_string()
    }

    /// Returns the names of all replicas.
    pub fn names(&self) -> Vec<String> {
        self.options.names()
    }

    /// Returns a replica by name.
    ///
    /// # Panics
    /// If there is no replica with this name.
    #[allow(clippy::panic, reason = "an unknown name is a bug in the test")]
    pub fn replica(&self, name: &str) -> &TestReplica {
        let found = self.replicas.iter().find(|replica| replica.name() == name);
        found.unwrap_or_else(|| panic!("no replica is named {name}"))
    }

    /// Returns a replica by name, to start, stop or damage it.
    ///
    /// # Panics
    /// If there is no replica with this name.
    #[allow(clippy::panic, reason = "an unknown name is a bug in the test")]
    pub fn replica_mut(&mut self, name: &str) -> &mut TestReplica {
        let found = self.replicas.iter_mut().find(|replica| replica.name() == name);
        found.unwrap_or_else(|| panic!("no replica is named {name}"))
    }

    /// Returns the links between the replicas.
    ///
    /// # Panics
    /// If the cluster was started without links.
    pub fn links(&mut self) -> &mut FaultyLinks {
        self.network.links()
    }

    /// Changes the address of a stopped replica. The replica announces it to its peers when it starts.
    pub fn change_address(&mut self, name: &str) {
        self.network.change_address(name);
        let (endpoints, launch) = (self.network.endpoints(name), self.launch(name));
        self.replica_mut(name).set_endpoints(endpoints, launch);
    }

    /// Waits until these replicas all report the same leader, which is one of them, and returns its name.
    pub async fn until_leader_among(&mut self, names: &[String]) -> String {
        until_ok(&format!("{names:?} agree on a leader among them"), async || {
            self.check_alive();
            let mut leaders = Vec::new();
            for name in names {
                let status = self.replica(name).status().await?;
                leaders.push((status.term, status.leader));
            }
            match leaders.first() {
                Some((_, Some(leader)))
                    if names.contains(leader) && leaders.iter().all(|one| *one == leaders[0]) =>
                {
                    Ok(leader.clone())
                }
                _ => Err(format!("they report {leaders:?}")),
            }
        })
        .await
    }

    /// Waits until all running replicas report the same leader, and returns its name.
    pub async fn until_leader(&mut self) -> String {
        let running = self.replicas.iter().filter(|replica| replica.is_running());
        let names: Vec<_> = running.map(|replica| replica.name().to_owned()).collect();
        self.until_leader_among(&names).await
    }

    /// Waits until all replicas are ready, vote, reach each other and agree on the leader. Returns the leader's status.
    pub async fn until_healthy(&mut self) -> ClusterStatus {
        let replicas = self.options.replicas;
        until_ok("all replicas agree, vote and are ready", async || {
            self.check_alive();
            let mut agreed: Option<ClusterStatus> = None;
            for replica in &self.replicas {
                let status = replica.status().await?;
                let voters = status
                    .members
                    .iter()
                    .filter(|member| member.role == "voter")
                    .count();
                if status.members.len() != replicas || voters != replicas || status.leader.is_none() {
                    return Err(format!("{} reports {status:?}", replica.name()));
                }
                let is_leader = status.leader.as_deref() == Some(replica.name());
                // Only the leader knows which members are healthy.
                if is_leader && !status.members.iter().all(|member| member.healthy) {
                    return Err(format!("{} reports {status:?}", replica.name()));
                }
                let ready = replica.probe("/ready").await;
                if ready != Some(200) {
                    return Err(format!("{} is not ready: {ready:?}", replica.name()));
                }
                let same =
                    |other: &ClusterStatus| (&other.leader, other.term) == (&status.leader, status.term);
                if !agreed.as_ref().is_none_or(same) {
                    return Err(format!(
                        "{} reports {status:?}, another replica {agreed:?}",
                        replica.name()
                    ));
                }
                if is_leader || agreed.is_none() {
                    agreed = Some(status);
                }
            }
            agreed.ok_or_else(|| "there are no replicas".to_owned())
        })
        .await
    }

    /// Waits until all running replicas have applied the same index, checks that their rows are equal, and returns the
    /// digest.
    pub async fn until_same_rows(&self) -> RowDigest {
        rows::until_same(&self.replicas).await
    }

    /// Registers storage nodes `n1`, `n2` and so on.
    ///
    /// # Panics
    /// If a registration fails.
    pub async fn register_nodes(&self, count: usize) {
        let running: Vec<_> = self
            .replicas
            .iter()
            .filter(|replica| replica.is_running())
            .collect();
        for number in 1..=count {
            let body = json!({
                "node_id": format!("n{number}"),
                "addresses": [format!("10.0.0.{number}:7000")],
                "storage_capacity": 1_u64 << 50,
                "capabilities": {"zone": format!("z{}", number % 3)},
            });
            let replica = running[number % running.len()];
            let response = replica.rest().post("/api/v1/nodes/register", &body).await;
            assert_eq!(response.status, 200, "{response:?}");
        }
    }

    /// Stops all running replicas cleanly and checks the logs of all replicas.
    ///
    /// # Panics
    /// If a replica does not exit with 0, panicked, or logged an error.
    pub async fn end(self) {
        self.end_after(&[], false).await;
    }

    /// Like [`Self::end`], for tests that cause an error. At least one replica must have logged `expected`, and no
    /// replica any other error.
    ///
    /// # Panics
    /// Like [`Self::end`], and if no replica logged the expected error.
    pub async fn end_expecting_error(self, expected: &str) {
        self.end_after(&[expected], true).await;
    }

    /// Like [`Self::end`], for runs that may cause these errors.
    ///
    /// # Panics
    /// Like [`Self::end`].
    pub async fn end_allowing_errors(self, allowed: &[&str]) {
        self.end_after(allowed, false).await;
    }

    async fn end_after(mut self, expected: &[&str], is_required: bool) {
        let mut running: Vec<_> = self
            .replicas
            .iter_mut()
            .filter(|replica| replica.is_running())
            .collect();
        for replica in &mut running {
            replica.ask_to_stop().await;
        }
        let codes = join_all(running.into_iter().map(TestReplica::wait_for_exit)).await;
        assert!(
            codes.iter().all(|code| *code == Some(0)),
            "replicas exited with {codes:?}"
        );
        let is_expected = |line: &String| expected.iter().any(|expected| line.contains(expected));
        let mut was_logged = false;
        for replica in &self.replicas {
            let (found, others): (Vec<_>, Vec<_>) = replica.errors().into_iter().partition(is_expected);
            was_logged |= !found.is_empty();
            assert!(
                others.is_empty(),
                "{} logged:\n{}",
                replica.name(),
                others.join("\n")
            );
        }
        assert!(
            was_logged || !is_required,
            "no replica logged the expected error: {expected:?}"
        );
        self.has_ended = true;
    }

    /// Fails immediately if a replica exited without being stopped by the test.
    #[allow(clippy::panic, reason = "a process that exits by itself fails the test")]
    pub(crate) fn check_alive(&mut self) {
        for replica in &mut self.replicas {
            if let Err(ended) = replica.check_alive() {
                panic!("{ended}:\n{}", replica.log().join("\n"));
            }
        }
    }

    /// Writes a file next to the logs, to help diagnose a failure.
    ///
    /// # Panics
    /// If the file cannot be written.
    #[allow(
        clippy::panic,
        reason = "a failure without its diagnostic files is hard to explain"
    )]
    pub(crate) fn write_file(&self, name: &str, text: &str) {
        let written = fs::write(self.network.directory().join(name), text);
        written.unwrap_or_else(|error| panic!("cannot write {name}: {error}"));
    }

    fn keep_files(&self) -> std::io::Result<PathBuf> {
        for replica in &self.replicas {
            let path = self.network.directory().join(format!("{}.log", replica.name()));
            fs::write(path, replica.log().join("\n"))?;
        }
        self.network.keep_files()
    }
}

impl Drop for TestCluster {
    #[allow(
        clippy::print_stderr,
        reason = "the path of the logs helps to diagnose a failed test"
    )]
    fn drop(&mut self) {
        self.small_disk = None;
        if !self.has_ended {
            match self.keep_files() {
                Ok(path) => eprintln!("logs and data of all replicas: {}", path.display()),
                Err(error) => eprintln!("cannot keep the logs of the replicas: {error}"),
            }
        }
        assert!(
            self.has_ended || std::thread::panicking(),
            "a test must call `end` on its cluster, which checks the logs"
        );
    }
}
