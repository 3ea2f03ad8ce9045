//! Replicas whose connections take long to open, as with TLS between distant sites.

use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use zephyrfs_tests::{ClusterOptions, TestCluster};

/// Longer than a vote may take with the default timeouts.
const HANDSHAKE: Duration = Duration::from_millis(200);

/// Returns an address that forwards connections to `target` after a delay.
async fn delay_connections(target: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let ((mut client, _), target) = (listener.accept().await.unwrap(), target.clone());
            tokio::spawn(async move {
                tokio::time::sleep(HANDSHAKE).await;
                let mut server = TcpStream::connect(target).await?;
                client.set_nodelay(true)?;
                server.set_nodelay(true)?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn leader_is_replaced_if_connecting_takes_longer_than_a_vote() {
    let mut cluster = TestCluster::prepare(ClusterOptions::new(3)).await;
    let (names, mut addresses) = (cluster.names(), Vec::new());
    for name in &names {
        addresses.push(delay_connections(cluster.peer_address(name)).await);
    }
    let peers = format!("cluster.peers={}", addresses.join(","));
    for (name, address) in names.iter().zip(addresses) {
        let replica = cluster.replica_mut(name);
        replica.set_program(None, &[&peers, &format!("cluster.advertise={address}")]);
        replica.start();
    }
    cluster.until_healthy().await;
    let leader = cluster.until_leader().await;

    cluster.replica_mut(&leader).kill().await;

    assert_ne!(cluster.until_leader_among(&cluster.others(&leader)).await, leader);
    cluster.end().await;
}
