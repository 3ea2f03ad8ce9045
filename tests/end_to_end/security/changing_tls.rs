//! A running cluster changes from plain connections to TLS, and gets new certificates.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinHandle;
use zephyrfs_tests::{ClusterOptions, Rest, TestAuthority, TestCluster, TestIdentity, until};

/// Time for failover of a request while a replica restarts.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Clients that write until they are stopped. Every write must succeed.
struct Writers {
    stopping: Arc<AtomicBool>,
    written: Arc<AtomicU32>,
    tasks: Vec<JoinHandle<()>>,
}

impl Writers {
    fn start(cluster: &TestCluster, scheme: &str, identity: &TestIdentity) -> Self {
        let clients = cluster.replicas().iter().map(|replica| match scheme {
            "https" => identity.rest(replica.endpoints().rest),
            _ => replica.rest().clone(),
        });
        let clients: Vec<Rest> = clients.collect();
        let (stopping, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU32::new(0)));
        let write = |number: usize| {
            let clients = clients.clone();
            let (stopping, written) = (Arc::clone(&stopping), Arc::clone(&written));
            tokio::spawn(async move {
                while !stopping.load(Ordering::Relaxed) {
                    let node = json!({"node_id": format!("n{number}"), "addresses": ["10.0.0.1:1"], "storage_capacity": 1_u64 << 40});
                    let first = number + written.load(Ordering::Relaxed) as usize;
                    write_anywhere(&clients, first, &node).await;
                    written.fetch_add(1, Ordering::Relaxed);
                }
            })
        };
        Self {
            tasks: (0..4).map(write).collect(),
            stopping,
            written,
        }
    }

    /// Waits until each client has written something after now.
    async fn until_progress(&self) {
        let before = self.written.load(Ordering::Relaxed);
        until("further writes", async || {
            (self.written.load(Ordering::Relaxed) > before + 20).then_some(())
        })
        .await;
    }

    async fn stop(self) {
        self.stopping.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
    }
}

/// Registers a node at the first replica that accepts it, like a client with several endpoints.
async fn write_anywhere(clients: &[Rest], first: usize, node: &Value) {
    let written = async {
        for client in clients.iter().cycle().skip(first % clients.len()) {
            match client.send("POST", "/api/v1/nodes/register", Some(node)).await {
                Ok(response) if response.status == 200 => return,
                Ok(response) => assert_eq!(response.status, 503, "{response:?}"),
                Err(error) => assert!(!error.is_timeout(), "{error:?}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, written).await.unwrap();
}

/// Restarts one replica after the other with these settings.
async fn restart_all(cluster: &mut TestCluster, settings: &[String]) {
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    for name in cluster.names() {
        let replica = cluster.replica_mut(&name);
        replica.set_program(None, &settings);
        assert_eq!(replica.stop().await, Some(0));
        replica.start();
        let replica = cluster.replica(&name);
        until("the replica is ready again", async || {
            (replica.probe("/ready").await == Some(200)).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn cluster_changes_to_tls_and_to_another_authority_without_a_failed_request() {
    let authority = TestAuthority::new();
    authority.issue("server", "replica");
    authority.issue("client", "client");
    let identity = authority.identity(Some("client"));
    let mut cluster = TestCluster::start(ClusterOptions::new(3).set("health.shutdown_delay", "0s")).await;
    let with_mode = |mode: &str| {
        let mut settings = authority.settings("server");
        settings.extend([format!("tls.mode={mode}"), "health.shutdown_delay=0s".to_owned()]);
        settings
    };

    let writers = Writers::start(&cluster, "http", &identity);
    restart_all(&mut cluster, &with_mode("optional")).await;
    writers.until_progress().await;
    writers.stop().await;
    let writers = Writers::start(&cluster, "https", &identity);
    restart_all(&mut cluster, &with_mode("required")).await;
    writers.until_progress().await;

    // Another authority: everybody trusts both, then all certificates are replaced.
    let other = TestAuthority::new();
    let both = format!("{}{}", authority.certificate(), other.certificate());
    fs::write(authority.path("ca.crt"), both).unwrap();
    wait_for_new_files(&cluster, 1).await;
    writers.stop().await;
    let identity = authority
        .identity(Some("client"))
        .trusting(&authority.path("ca.crt"));
    let writers = Writers::start(&cluster, "https", &identity);
    other.issue("server", "replica");
    for kind in ["key", "crt"] {
        let name = format!("server.{kind}");
        fs::copy(other.path(&name), authority.path(&name)).unwrap();
    }
    wait_for_new_files(&cluster, 2).await;
    writers.until_progress().await;
    writers.stop().await;

    // The new certificate is in use: a client that trusts only the new authority can connect.
    other.issue("client", "client");
    for replica in cluster.replicas() {
        let rest = other.identity(Some("client")).rest(replica.endpoints().rest);
        let status = rest.get("/api/v1/cluster").await;
        let members = status.body["members"].as_array().unwrap();
        assert!(
            members.len() == 3 && members.iter().all(|member| member["healthy"] == true),
            "{status:?}"
        );
        let plain = replica.rest().get("/api/v1/cluster").await;
        assert_eq!(plain.status, 400, "plain connections are refused");
    }
    cluster.end().await;
}

/// Waits until every replica has used new files this often since its last start.
async fn wait_for_new_files(cluster: &TestCluster, times: usize) {
    for replica in cluster.replicas() {
        until("the new certificates are in use", async || {
            (replica
                .events("New certificates are in use for new connections")
                .len()
                >= times)
                .then_some(())
        })
        .await;
    }
}
