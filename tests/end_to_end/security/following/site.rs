//! A secure cluster whose replicas come and go. Host N has the address 127.0.0.N.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use serde_json::Value;
use zephyrfs_tests::{ReservedPorts, Rest, TestNode, TestStore, until, until_ok};
use zephyrfs_tls::ClientFiles;

use crate::security::shell::Shell;

pub(super) struct Site {
    pub(super) replicas: BTreeMap<u8, TestNode>,
    pub(super) shell: Shell,
    pub(super) database: Option<String>,
    /// Further settings of the replicas.
    pub(super) settings: Vec<&'static str>,
    /// The coordinator of a release, for the replicas that start next.
    pub(super) program: Option<PathBuf>,
    pub(super) port: u16,
    _ports: ReservedPorts,
}

impl Site {
    pub(super) fn new() -> Self {
        let ports = ReservedPorts::acquire();
        let [port] = ports.first();
        Self {
            replicas: BTreeMap::new(),
            shell: Shell::new(),
            database: None,
            settings: vec!["coordinator.heartbeat_interval=500ms", "backup.node_interval=2s"],
            program: None,
            port,
            _ports: ports,
        }
    }

    /// Creates a cluster, and starts its only replica on host 1.
    pub(super) async fn init(&mut self) {
        self.init_folder().await;
        self.start(&[1]).await;
    }

    pub(super) async fn init_folder(&self) {
        let engine = if self.database.is_some() { "--postgres" } else { "" };
        let program = self
            .program
            .as_deref()
            .unwrap_or(Path::new("coordinator"))
            .display();
        self.shell
            .ask(&format!(
                "'{program}' cluster init {} {engine}",
                self.addresses(&[1])
            ))
            .await;
    }

    pub(super) fn addresses(&self, hosts: &[u8]) -> String {
        let addresses: Vec<_> = hosts
            .iter()
            .map(|host| format!("127.0.0.{host}:{}", self.port))
            .collect();
        addresses.join(" ")
    }

    pub(super) fn name(&self, host: u8) -> String {
        self.addresses(&[host]).replace(':', "-")
    }

    /// Copies the folders to their machines, and starts the replicas there.
    pub(super) async fn start(&mut self, hosts: &[u8]) {
        let environment = Vec::from_iter(self.database.as_deref().map(|url| ("DATABASE_URL", url)));
        let start = async |&host: &u8| {
            let name = self.name(host);
            self.shell
                .ask(&format!("mkdir -p machines; cp -r cluster/{name} machines"))
                .await;
            let listening = ["grpc", "http", "health", "cluster"]
                .map(|part| format!("--set={part}.listen_address=127.0.0.{host}"));
            let settings: Vec<_> = self
                .settings
                .iter()
                .map(|setting| format!("--set={setting}"))
                .collect();
            let arguments: Vec<_> = listening.iter().chain(&settings).map(String::as_str).collect();
            (
                host,
                TestNode::start_program_in(
                    self.program.as_deref(),
                    &self.shell.path("machines").join(name),
                    &environment,
                    &arguments,
                )
                .await,
            )
        };
        let started = join_all(hosts.iter().map(start)).await;
        self.replicas.extend(started);
    }

    pub(super) async fn add(&mut self, hosts: &[u8]) {
        self.shell
            .ask(&format!("coordinator cluster add {}", self.addresses(hosts)))
            .await;
        self.start(hosts).await;
        self.until_status("the new replicas vote and are listed", |status| {
            let has = |list: &str, host: &u8| {
                let mut all = status["cluster"][list].as_array().unwrap().iter();
                all.any(|one| {
                    one["name"] == self.name(*host) && one["role"] != "learner" && one["healthy"] != false
                })
            };
            hosts
                .iter()
                .all(|host| has("members", host) && has("listed_replicas", host))
        })
        .await;
    }

    pub(super) async fn copy_certificates(&self, hosts: &[u8]) {
        for name in hosts.iter().map(|host| self.name(*host)) {
            self.shell
                .ask(&format!(
                    "cp cluster/{name}/*.crt cluster/{name}/*.key machines/{name}"
                ))
                .await;
        }
    }

    pub(super) async fn kill(&mut self, host: u8) {
        self.replicas.remove(&host).unwrap().kill().await;
    }

    /// Leaves only `cluster/ca`.
    pub(super) async fn lose_everything(&mut self) {
        for mut replica in std::mem::take(&mut self.replicas).into_values() {
            replica.kill().await;
        }
        self.shell
            .ask("rm -r machines cluster/operator cluster/127.*")
            .await;
    }

    pub(super) async fn recover(&self, hosts: &[u8], options: &str) -> Result<String, String> {
        let database = self
            .database
            .as_ref()
            .map(|url| format!("DATABASE_URL='{url}'"))
            .unwrap_or_default();
        let addresses = self.addresses(hosts);
        let listening = format!("--set grpc.listen_address=127.0.0.{}", hosts[0]);
        self.shell
            .run(&format!(
                "{database} coordinator backup recover {addresses} {listening} --timeout 1m {options}"
            ))
            .await
    }

    pub(super) async fn join(&self, id: &str) -> TestStore {
        let invitation = self.shell.invite(&format!("--node {id} --zone {id}")).await;
        TestStore::start(&[], &["--join", &invitation]).await
    }

    /// Returns a client of a replica's REST API, with the operator's certificate or with none.
    pub(super) fn rest(&self, host: u8, is_operator: bool) -> Rest {
        let file = |name: &str| self.shell.path(&format!("cluster/operator/{name}"));
        let files = ClientFiles {
            ca: Some(file("ca.crt")),
            identity: is_operator.then(|| (file("operator.crt"), file("operator.key"))),
        };
        let base = format!("https://127.0.0.{host}:{}", self.port + 10);
        Rest::encrypted(base, files.config("http/1.1").unwrap())
    }

    pub(super) async fn until_succeeds(&self, script: &str) -> String {
        until_ok(script, async || self.shell.run(script).await).await
    }

    pub(super) async fn until_status(&self, reason: &str, condition: impl Fn(&Value) -> bool) -> Value {
        until_ok(reason, async || {
            let text = self.shell.run("coordinator status").await?;
            let status: Value = serde_json::from_str(&text).unwrap();
            if status["problems"].is_array() && condition(&status) {
                Ok(status)
            } else {
                Err(text)
            }
        })
        .await
    }

    pub(super) async fn until_nodes_have_learned(&self) {
        self.until_status("all nodes have learned the cluster", |status| {
            problem(status, "nodes_behind").is_none()
        })
        .await;
    }

    /// Waits until these nodes have backups with everything that was written so far.
    pub(super) async fn until_backed_up(&self, stores: &[TestStore]) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        for store in stores {
            until_ok("the node has a current backup", async || {
                let (_, current_at) = self.kept_backup(store).await?;
                if u128::from(current_at) > now {
                    Ok(())
                } else {
                    Err(format!("{current_at} is too old"))
                }
            })
            .await;
        }
    }

    /// Returns the time of a node's backup, and the last time at which it was found complete.
    pub(super) async fn kept_backup(&self, store: &TestStore) -> Result<(u64, u64), String> {
        let text = self
            .shell
            .run(&format!("coordinator node show {}", store.id()))
            .await?;
        let node: Value = serde_json::from_str(&text).unwrap();
        let kept = node["capabilities"]["kept-backup"].as_str().ok_or(text)?;
        let mut times = kept.split(' ').map(|number| number.parse().unwrap());
        Ok((times.next().unwrap(), times.next().unwrap()))
    }
}

/// Returns the summary of a problem.
pub(super) fn problem<'s>(status: &'s Value, kind: &str) -> Option<&'s str> {
    let found = status["problems"]
        .as_array()?
        .iter()
        .find(|problem| problem["kind"] == kind)?;
    found["summary"].as_str()
}

/// Returns the backups on a node, the newest one last.
pub(super) fn backups_on(store: &TestStore) -> Vec<PathBuf> {
    let entries = store.disk(0).join("backups").read_dir().into_iter().flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension() == Some("backup".as_ref()));
    files.sort();
    files
}

pub(super) fn trusted_by(store: &TestStore) -> Vec<Vec<u8>> {
    zephyrfs_tls::read_certificates(&store.disk(0).join("join/ca.crt")).unwrap()
}

pub(super) async fn until_logged(store: &TestStore, text: &str) {
    until(text, async || {
        store.log().iter().any(|line| line.contains(text)).then_some(())
    })
    .await;
}
