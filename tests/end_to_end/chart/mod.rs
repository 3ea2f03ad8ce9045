//! The commands of the Helm chart, whose nodes and gateways know only the address of the coordinators' Service.

mod transfers;

use std::time::{Duration, Instant, SystemTime};

use serde_json::Value;
use zephyrfs_tests::{Engine, Rest, TestRelease, run_to_end, until, until_ok};

use transfers::Transfers;
use zephyrfs_runtime::UtcTime;

const COORDINATOR: &str = "coordinator";
const REST_PORT: u16 = 8090;
const FILES_PORT: u16 = 8070;
const NODES: usize = 3;

/// The longest acceptable request to the gateway. A failover takes a few seconds; the rest is for a loaded machine.
const MAX_WAIT: Duration = Duration::from_secs(15);

const VALUES: [&str; 6] = [
    "replicas=3",
    "storageNodes.enabled=true",
    "gateway.enabled=true",
    // Shorter than the defaults, to save time.
    "config.coordinator.heartbeat_interval=2s",
    "config.coordinator.node_inactive_after=30s",
    // Nothing caches names here.
    "storageNodes.env[0].name=STORE_DNS_TTL,storageNodes.env[0].value=1s",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test chart"]
async fn transfers_outlast_faults_and_a_rollout_on_raft() {
    run(Engine::Raft).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test chart"]
async fn transfers_outlast_faults_and_a_rollout_on_postgres() {
    run(Engine::Postgres).await;
}

async fn run(engine: Engine) {
    let release = TestRelease::install(engine, &VALUES).await;
    until_heartbeats(&release, &release.pods(COORDINATOR)[0]).await;
    let scenario = Scenario {
        transfers: Transfers::start(&release.service_url("gateway", FILES_PORT)),
        release,
        began: Instant::now(),
    };
    scenario.cut_off(&scenario.follower().await).await;
    scenario.check("a cut-off follower").await;
    scenario.cut_off(&scenario.leader().await).await;
    scenario.check("a cut-off leader").await;
    scenario.remove(&scenario.follower().await, engine).await;
    scenario.check("a removed replica").await;
    scenario.release.roll().await;
    until_heartbeats(&scenario.release, &scenario.leader().await).await;
    scenario.check("a rollout").await;
    scenario.transfers.stop_and_read_all().await;
    assert_eq!(scenario.release.errors(), Vec::<String>::new());
}

struct Scenario {
    transfers: Transfers,
    release: TestRelease,
    began: Instant,
}

impl Scenario {
    async fn cut_off(&self, replica: &str) {
        self.gather_callers(replica).await;
        self.release.cut_off(replica);
        self.until_callers_have_left(replica).await;
        self.release.heal();
        self.release.until_ready(replica).await;
    }

    async fn remove(&self, replica: &str, engine: Engine) {
        self.gather_callers(replica).await;
        match engine {
            Engine::Raft => {
                self.operate(&["cluster", "remove", replica]).await;
                self.until_callers_have_left(replica).await;
                self.release.replace_with_empty_pod(replica).await;
                self.until_three_voters().await;
            }
            // An instance is removed by stopping it.
            Engine::Postgres => {
                self.release.delete_pod(replica).await;
                self.until_callers_have_left(replica).await;
            }
        }
    }

    /// Connects all nodes and gateways to one replica, so that its fault affects them all.
    async fn gather_callers(&self, replica: &str) {
        let reconnection = async {
            until_heartbeats(&self.release, replica).await;
            self.transfers.until_more().await;
        };
        self.release
            .gather_callers(COORDINATOR, replica, reconnection)
            .await;
    }

    async fn until_callers_have_left(&self, replica: &str) {
        until(&format!("{replica} leaves the Service"), async || {
            (!self.release.is_in_service(replica)).then_some(())
        })
        .await;
        until_heartbeats(&self.release, &self.other_than(replica)).await;
        self.transfers.until_more().await;
    }

    async fn check(&self, fault: &str) {
        self.transfers.until_more().await;
        self.release.check_alive();
        let seen = self.transfers.take_summary();
        println!("{fault}, until {:.0?}: {seen:?}", self.began.elapsed());
        assert!(seen.failures.is_empty(), "{fault}: {seen:#?}");
        assert!(seen.slowest < MAX_WAIT, "{fault}: {seen:#?}");
        assert_eq!(
            self.release.events("Node inactive"),
            Vec::<Value>::new(),
            "{fault}"
        );
    }

    async fn operate(&self, arguments: &[&str]) {
        let endpoint = self.release.service_url(COORDINATOR, REST_PORT);
        let ended = run_to_end("coordinator", arguments, &[("COORDINATOR_ENDPOINT", &endpoint)]).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    async fn leader(&self) -> String {
        let replicas = self.release.pods(COORDINATOR);
        until_ok("the replicas agree on a leader", async || {
            let mut leaders = Vec::new();
            for replica in &replicas {
                leaders.push(get(&self.release, replica, "cluster").await?["leader"].clone());
            }
            let agreed = replicas
                .iter()
                .find(|name| leaders.iter().all(|leader| leader == *name));
            agreed.cloned().ok_or_else(|| format!("they report {leaders:?}"))
        })
        .await
    }

    async fn follower(&self) -> String {
        self.other_than(&self.leader().await)
    }

    fn other_than(&self, replica: &str) -> String {
        let mut replicas = self.release.pods(COORDINATOR).into_iter();
        replicas.find(|name| name != replica).unwrap()
    }

    async fn until_three_voters(&self) {
        until_ok("the cluster has three voters", async || {
            let status = get(&self.release, &self.leader().await, "cluster").await?;
            let members = status["members"].as_array().unwrap();
            let voters = members.iter().filter(|member| member["role"] == "voter").count();
            (voters == 3).then_some(()).ok_or_else(|| status.to_string())
        })
        .await;
    }
}

/// Waits until a replica shows a new heartbeat of every node.
async fn until_heartbeats(release: &TestRelease, replica: &str) {
    let since = SystemTime::now();
    let is_alive = |node: &&Value| {
        let heartbeat = node["last_heartbeat"].as_str();
        let is_new = heartbeat.is_some_and(|time| UtcTime::parse_rfc3339(time).unwrap() > since.into());
        is_new && node["status"] == "active"
    };
    until_ok("all nodes are active and send heartbeats", async || {
        let nodes = get(release, replica, "nodes").await?;
        let alive = nodes["items"].as_array().unwrap().iter().filter(is_alive).count();
        (alive == NODES).then_some(()).ok_or_else(|| nodes.to_string())
    })
    .await;
}

/// Asks a replica directly, without the Service.
async fn get(release: &TestRelease, replica: &str, route: &str) -> Result<Value, String> {
    let rest = Rest::new(release.pod_url(replica, REST_PORT), MAX_WAIT);
    match rest.send("GET", &format!("/api/v1/{route}"), None).await {
        Ok(response) if response.status == 200 => Ok(response.body),
        failure => Err(format!("{replica}: {failure:?}")),
    }
}
