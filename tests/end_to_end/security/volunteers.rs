//! From nothing to a secure cluster with invited nodes, by the commands of the manual.

use std::fs;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use zephyrfs_client::{Access, Client, ClientFiles, Request, RetrySafety};
use zephyrfs_tests::{PostgresServer, ReservedPorts, TestNode, TestStore, run_to_end, until, until_ok};

use super::shell::{Shell, is_in};

const SECRET: &str = "only the owner may read this";

struct Cluster {
    replicas: Vec<TestNode>,
    shell: Shell,
    _ports: ReservedPorts,
}

impl Cluster {
    async fn start(replicas: u16, database: Option<&str>) -> Self {
        let ports = ReservedPorts::acquire();
        let [first] = ports.first();
        let hosts: Vec<_> = (0..replicas)
            .map(|number| format!("127.0.0.1:{}", first + 20 * number))
            .collect();
        let mut cluster = Self {
            replicas: Vec::new(),
            shell: Shell::new(),
            _ports: ports,
        };
        cluster
            .shell
            .ask(&format!(
                "coordinator cluster init {} {}",
                hosts.join(" "),
                database.map_or("", |_| "--postgres")
            ))
            .await;
        let environment = Vec::from_iter(database.map(|url| ("DATABASE_URL", url)));
        let settings = [
            "--set=tls.node_cert_validity=12s",
            "--set=coordinator.heartbeat_interval=500ms",
        ];
        let start = async |host: &String| {
            TestNode::start_in(
                &cluster.shell.path("cluster").join(host.replace(':', "-")),
                &environment,
                &settings,
            )
            .await
        };
        cluster.replicas = join_all(hosts.iter().map(start)).await;
        cluster
    }

    async fn assert_refused(&self, invitation: &str, id: &str, reason: &str) {
        let disk = self.shell.path(id).display().to_string();
        let ended = run_to_end(
            "store",
            &[
                "--join",
                invitation,
                "--id",
                id,
                "--data",
                &disk,
                "--listen=127.0.0.1:0",
            ],
            &[],
        )
        .await;
        assert!(
            ended.code == Some(1) && ended.stderr.contains(reason),
            "{ended:?}"
        );
    }

    async fn put(&self, durability: usize) {
        fs::write(self.shell.path("diary"), SECRET).unwrap();
        self.shell.ask("coordinator key create key").await;
        until_ok("the file is stored", async || {
            self.shell
                .run(&format!(
                    "coordinator file put diary --id diary --encryption-key key --durability {durability}"
                ))
                .await
        })
        .await;
    }

    async fn read(&self) -> Result<String, String> {
        self.shell
            .run("coordinator file get diary --to - --encryption-key key")
            .await
    }
}

async fn join(invitation: &str) -> TestStore {
    let store = TestStore::start(&[], &["--join", invitation]).await;
    until("the node is reachable", async || {
        (count(&store, "can reach this node") > 0).then_some(())
    })
    .await;
    store
}

fn count(store: &TestStore, text: &str) -> usize {
    store.log().iter().filter(|line| line.contains(text)).count()
}

fn token_of(store: &TestStore) -> String {
    let state: Value =
        serde_json::from_slice(&fs::read(store.disk(0).join("join/node.json")).unwrap()).unwrap();
    state["token"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn volunteers_keep_encrypted_files_through_renewals_and_a_leader_failure() {
    let mut cluster = Cluster::start(3, None).await;
    let invitation = cluster.shell.invite("--uses 3").await;
    let mut stores = vec![join(&invitation).await, join(&invitation).await];
    cluster.put(2).await;
    stores.push(join(&invitation).await);
    until("the last node has copied the chunk", async || {
        stores[2].chunks().pop_first()
    })
    .await;
    stores[2].kill().await;

    let status: Value = serde_json::from_str(&cluster.shell.ask("coordinator cluster status").await).unwrap();
    let leader = status["leader"].as_str().unwrap();
    cluster
        .replicas
        .iter_mut()
        .find(|replica| replica.data().ends_with(leader))
        .unwrap()
        .kill()
        .await;
    // A node renews three times in a lifetime.
    let before = count(&stores[0], "Renewed the certificate");
    for renewals in before..=before + 9 {
        until("the node renews", async || {
            (count(&stores[0], "Renewed the certificate") > renewals).then_some(())
        })
        .await;
        assert_eq!(cluster.read().await.unwrap(), SECRET);
    }

    // Its certificate has expired, its invitation is used up, and it gets another port.
    stores[2].start_again().await;
    for store in &mut stores[..2] {
        assert_eq!(store.stop().await, Some(0));
    }
    assert_eq!(
        until_ok("the returned node serves", async || cluster.read().await).await,
        SECRET
    );
    stores[2].kill().await;

    let key = cluster.shell.ask("cut -d _ -f 3 key").await;
    let logs = cluster
        .replicas
        .iter()
        .flat_map(TestNode::log)
        .chain(stores.iter().flat_map(TestStore::log))
        .collect::<String>();
    let data = cluster.replicas[0].data().join("data");
    assert!(is_in(&data, "diary").await);
    for secret in [
        SECRET,
        blake3::hash(SECRET.as_bytes()).to_hex().as_str(),
        &key,
        &invitation,
    ] {
        assert!(!logs.contains(secret));
        for folder in stores
            .iter()
            .map(|store| store.disk(0))
            .chain([cluster.shell.path("cluster")])
        {
            assert!(!is_in(&folder, secret).await);
        }
    }
    for secret in [
        token_of(&stores[0]),
        cluster.shell.ask("cat cluster/*/node-ca.key | sed -n 3p").await,
    ] {
        assert!(!logs.contains(&secret) && !is_in(&data, &secret).await);
    }
}

/// Tests the permissions that a node needs after a failed read. If an inventory reports the loss first, this tries again.
async fn lose_copy_until_a_read_reports_it(cluster: &Cluster, store: &TestStore, chunk: &str, copy: &Path) {
    let until_stored = async |expected: bool| {
        until_ok("the coordinator knows the state of the copy", async || {
            let text = cluster
                .shell
                .ask(&format!("coordinator chunk explain {chunk}"))
                .await;
            let is_stored = serde_json::from_str::<Value>(&text).unwrap()["replicas"][0]["state"] == "stored";
            (is_stored == expected).then_some(()).ok_or(text)
        })
        .await;
    };
    let aside = store.disk(0).join("aside");
    until("a failed read makes the node report the loss", async || {
        until_stored(true).await;
        fs::rename(copy, &aside).unwrap();
        cluster.read().await.unwrap_err();
        until_stored(false).await;
        fs::rename(&aside, copy).unwrap();
        (count(store, "A chunk is missing") > 0).then_some(())
    })
    .await;
}

/// Clients would send requests to whatever machine has that address in their own network.
async fn assert_plain_address_is_refused(cluster: &Cluster, id: &str, token: &str) {
    let endpoints = cluster
        .shell
        .ask("echo $COORDINATOR_ENDPOINT")
        .await
        .parse()
        .unwrap();
    let files = ClientFiles {
        ca: Some(cluster.shell.path("cluster/ca/ca.crt")),
        identity: None,
    };
    let client = Client::with_access(
        endpoints,
        "test",
        Access::new(&files, token.parse().ok()).unwrap(),
    );
    let node = json!({"node_id": id, "addresses": ["https://a.invalid", "b.invalid"], "storage_capacity": 1});
    let request = Request::post(["nodes", "register"], &node, RetrySafety::Idempotent).unwrap();
    let error = client.send(&request, Duration::from_secs(60)).await.unwrap_err();
    assert!(error.to_string().contains("must begin with https://"), "{error}");
}

async fn assert_node_controls_only_itself(cluster: &Cluster, id: &str, as_node: &str) {
    let shell = &cluster.shell;
    let why = shell.ask(&format!("coordinator why node {id}")).await;
    assert!(why.contains("it may sleep for 3days"), "{why}");
    shell
        .ask(&format!("{as_node} node maintenance {id} --for 1h"))
        .await;
    shell.ask(&format!("{as_node} node activate {id}")).await;
    shell.ask(&format!("coordinator node drain {id} --force")).await;
    shell.ask(&format!("{as_node} node drain-status {id}")).await;
    for command in [
        format!("activate {id}"),
        format!("cancel-drain {id}"),
        format!("drain-status {id} --chunks 1"),
        "drain-status other".to_owned(),
        "maintenance other --for 1h".to_owned(),
    ] {
        let error = shell.run(&format!("{as_node} node {command}")).await.unwrap_err();
        assert!(error.contains("forbidden"), "{command}: {error}");
    }
    shell.ask(&format!("coordinator node activate {id}")).await;
}

async fn join_revoke_and_join_again(database: Option<&str>) {
    let cluster = Cluster::start(1, database).await;
    let invitation = cluster.shell.invite("--zone attic --away-for 3d").await;
    let error = cluster
        .shell
        .run("coordinator node invite --away-for 8d")
        .await
        .unwrap_err();
    assert!(error.contains("coordinator.max_away"), "{error}");
    let mut store = join(&invitation).await;
    let (id, token) = (store.id().to_owned(), token_of(&store));
    cluster.put(1).await;
    assert!(
        cluster
            .shell
            .ask(&format!("coordinator node show {id}"))
            .await
            .contains("attic")
    );
    cluster.assert_refused(&invitation, "second", "used up").await;
    cluster
        .assert_refused(&cluster.shell.invite("").await, &id, "taken")
        .await;

    let as_node =
        format!("unset COORDINATOR_CERT_FILE COORDINATOR_KEY_FILE; COORDINATOR_TOKEN={token} coordinator");
    for command in [
        "file list",
        "file show diary",
        "file add diary",
        "file put diary --durability 1",
        "file delete diary",
        "node invite",
    ] {
        let error = cluster
            .shell
            .run(&format!("{as_node} {command}"))
            .await
            .unwrap_err();
        assert!(error.contains("forbidden"), "{command}: {error}");
    }
    assert_plain_address_is_refused(&cluster, &id, &token).await;
    assert_node_controls_only_itself(&cluster, &id, &as_node).await;
    let (chunk, copy) = store.chunks().pop_first().unwrap();
    for command in ["show", "explain"] {
        assert!(
            !cluster
                .shell
                .ask(&format!("{as_node} chunk {command} {chunk}"))
                .await
                .contains("diary")
        );
    }
    let own = store.disk(0).join("join/node").display().to_string();
    cluster
        .shell
        .run(&format!(
            "coordinator node list --cert-file {own}.crt --key-file {own}.key --timeout 2s"
        ))
        .await
        .unwrap_err();

    cluster
        .shell
        .ask(&format!(
            "coordinator token revoke {}",
            token.split('_').nth(1).unwrap()
        ))
        .await;
    until("the node cannot renew", async || {
        (count(&store, "access of this node was revoked") > 0).then_some(())
    })
    .await;
    store.kill().await;
    store.replace_argument(&invitation, &cluster.shell.invite(&format!("--node {id}")).await);
    store.start_again().await;
    assert_eq!(
        until_ok("the node serves again", async || cluster.read().await).await,
        SECRET
    );
    assert!(store.id() == id && token_of(&store) != token);
    assert!(
        cluster
            .shell
            .ask(&format!("coordinator node show {id}"))
            .await
            .contains("attic")
    );

    lose_copy_until_a_read_reports_it(&cluster, &store, &chunk, &copy).await;
    assert_eq!(store.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn joined_node_only_stores_chunks_and_can_be_revoked_and_invited_again() {
    join_revoke_and_join_again(None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn nodes_join_on_postgres() {
    let server = PostgresServer::start(&["fsync=off"]);
    join_revoke_and_join_again(Some(&server.url("zephyrfs"))).await;
}
