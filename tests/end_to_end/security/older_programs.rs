//! Programs of the previous release in a secure cluster, and nodes that are too old for tickets.

use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};
use zephyrfs_tests::until;

use super::network::{Network, file, hash};
use crate::released::current_release;

/// Registers the node `old`, at a port where nothing answers.
async fn register(network: &Network, port: &TcpListener, capabilities: &Value) {
    let address = format!("https://{}", port.local_addr().unwrap());
    let node = json!({"node_id": "old", "addresses": [address], "storage_capacity": 1 << 30, "capabilities": capabilities});
    let (status, answer) = network.send("operator", "POST", "/nodes/register", &node).await;
    assert_eq!(status, 200, "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn file_on_a_node_without_tickets_is_not_healthy() {
    let network = Network::start(0, &["coordinator.replication_factor=1"]).await;
    let port = TcpListener::bind("127.0.0.1:0").unwrap();
    register(&network, &port, &json!({"chunks-http": "1"})).await;
    let chunk = hash("one");
    let registered = network
        .send("operator", "POST", "/files/register", &file("f", &chunk, 3))
        .await;
    assert_eq!(registered.0, 201, "{registered:?}");
    let copy = json!({"node_ids": ["old"], "operation": "add"});
    let reported = network
        .send("operator", "PUT", &format!("/chunks/{chunk}/locations"), &copy)
        .await;
    assert_eq!(reported.0, 200, "{reported:?}");

    until(
        "the status names the node, and does not call the file readable",
        async || {
            let status = network.run("operator", &["status"]).await.stdout;
            (status.contains("cannot be read: old") && status.contains("the copies on old are in doubt"))
                .then_some(())
        },
    )
    .await;
    let checked = network.run("operator", &["fsck", "--unhealthy"]).await;
    assert!(
        checked.code != Some(0) && checked.stdout.contains("\"unavailable\""),
        "{checked:?}"
    );

    register(&network, &port, &json!({"chunks-http": "1", "tickets": "1"})).await;
    until("the problem has ended", async || {
        let status = network.run("operator", &["status"]).await.stdout;
        (!status.contains("nodes_without_tickets")).then_some(())
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn released_clients_and_nodes_need_only_tickets() {
    let release = current_release();
    let mut network = Network::start(1, &["coordinator.heartbeat_interval=300ms"]).await;
    network.add_store_of(&release.binary("store")).await;
    let token = network.token("user", "client", &[]).await;
    let source = network.local("old");
    for (id, user) in [("by-certificate", "client"), ("by-token", &token)] {
        let run = async |arguments: &[&str]| {
            let mut command = tokio::process::Command::new(release.binary("coordinator"));
            let ended = command
                .args(arguments)
                .envs(network.environment(user))
                .output()
                .await
                .unwrap();
            assert!(ended.status.success(), "{ended:?}");
            ended.stdout
        };
        fs::write(&source, id).unwrap();
        run(&["file", "put", &source, "--id", id]).await;
        assert_eq!(run(&["file", "get", id, "--to", "-"]).await, id.as_bytes());
        assert_eq!(network.read(user, id).await.unwrap(), id);
    }
    assert_eq!(network.at_node("viewer", "GET", 1, &hash("by-token")).await, 403);

    // Only today's node can be the source.
    network.stores[1].stop().await;
    network.add_store_of(&release.binary("store")).await;
    until("the released node has fetched both chunks", async || {
        (network.stores[2].chunks().len() == 2).then_some(())
    })
    .await;
    network.stores[1].start_again().await;
    network.end().await;
}
