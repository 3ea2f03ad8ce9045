//! Slow links, slow clients and hung nodes.

mod writers;

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;
use zephyrfs_tests::{TestStore, binary, until, until_ok};

use super::{StorageNetwork, chunk_ids, random};

/// Passes on about 1 Mbit/s until either side closes.
async fn trickle(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let mut part = vec![0; 12_500];
    while let Ok(size @ 1..) = from.read(&mut part).await
        && to.write_all(&part[..size]).await.is_ok()
    {
        tokio::time::sleep(Duration::from_micros(size as u64 * 8)).await;
    }
}

impl StorageNetwork {
    /// Adds a node that clients can only reach through the returned listener.
    async fn add_store_behind_listener(&mut self) -> TcpListener {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        self.stores
            .push(TestStore::start(&self.urls(), &["--advertise", &address]).await);
        listener
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn chunk_may_take_longer_than_the_timeout_while_it_moves() {
    let mut network = StorageNetwork::start(0).await;
    let listener = network.add_store_behind_listener().await;
    let listening = network.stores[0].listening().await;
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (client, node) = (
                client.into_split(),
                TcpStream::connect(&listening).await.unwrap().into_split(),
            );
            tokio::spawn(trickle(client.0, node.1));
            tokio::spawn(trickle(node.0, client.1));
        }
    });
    let content = network.create("f", 800_000);
    network.put("f", &["--durability", "1", "--timeout", "3s"]).await;
    network.get_to("f", "copy", &["--timeout", "3s"], 0).await;
    assert!(network.read("copy") == content);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn hung_node_is_avoided_after_its_first_timeout() {
    let mut network = StorageNetwork::start_with(2, &["--set", "coordinator.replication_factor=2"]).await;
    let listener = network.add_store_behind_listener().await;
    let held = Arc::new(Mutex::new(Vec::new()));
    let connections = Arc::clone(&held);
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            connections.lock().push(connection);
        }
    });
    fs::create_dir(network.path("d")).unwrap();
    for number in 0..400 {
        network.create(&format!("d/{number}"), 100);
    }
    // The timeout also applies to the coordinator, which may be slow beside other tests.
    let put = Command::new(binary("coordinator"))
        .args([
            "file",
            "put",
            "--timeout",
            "20s",
            "--endpoint",
            network.rest().base(),
        ])
        .arg(network.path("d"))
        .env_clear()
        .env("HOME", network.settings.path())
        .kill_on_drop(true)
        .output();
    // After that wait, the usual minute for a command is too short on a busy machine.
    let put = timeout(Duration::from_secs(180), put).await.unwrap().unwrap();
    assert!(put.status.success(), "{put:?}");
    assert_eq!(serde_json::from_slice::<Value>(&put.stdout).unwrap()["new"], 400);
    // Other connections check the progress and the node, so their number depends on the time.
    let is_upload = |connection: &&TcpStream| {
        let mut method = [0; 4];
        connection.try_read(&mut method).is_ok() && matches!(&method, b"PUT " | b"POST")
    };
    let tried = held.lock().iter().filter(is_upload).count();
    // It was selected for two thirds of the files, and 64 are sent at a time.
    assert!((1..75).contains(&tried), "{tried} uploads");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_uploads_block_no_other_client() {
    let network = StorageNetwork::start(1).await;
    let (socket, mut slow) = (network.stores[0].listening().await, Vec::new());
    for _ in 0..40 {
        let id = chunk_ids(&random(8), 8).remove(0);
        let mut connection = TcpStream::connect(&socket).await.unwrap();
        let start = format!("PUT /chunks/{id} HTTP/1.1\r\nHost: node\r\nContent-Length: 4000000\r\n\r\nx");
        connection.write_all(start.as_bytes()).await.unwrap();
        until("the node receives the upload", async || {
            let head = network
                .http()
                .head(format!("http://{socket}/chunks/{id}"))
                .send()
                .await
                .unwrap();
            (head.headers()["received-bytes"] == "1").then_some(())
        })
        .await;
        slow.push(connection);
    }
    let content = network.create("f", 1 << 20);
    network.put("f", &["--durability", "1"]).await;
    assert!(network.get("f").await == content);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_count_although_their_clients_do_not_wait() {
    let network = StorageNetwork::start_with(1, &["--set", "coordinator.replication_factor=1"]).await;
    let (content, path) = (network.create("f", 16 << 10), network.path("f"));
    let add = ["file", "add", path.to_str().unwrap(), "--chunk-size", "1KiB"];
    let added = network.run(&add).await;
    assert_eq!(added.code, Some(0), "{added:?}");
    let socket = network.stores[0].listening().await;
    for chunk in content.chunks(1024) {
        let (id, mut connection) = (blake3::hash(chunk), TcpStream::connect(&socket).await.unwrap());
        let head = format!(
            "PUT /chunks/{id} HTTP/1.1\r\nHost: node\r\nExpect: 100-continue\r\nContent-Length: 1024\r\n\r\n"
        );
        connection.write_all(head.as_bytes()).await.unwrap();
        let mut answer = [0; 25];
        connection.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 100 Continue\r\n\r\n");
        connection.write_all(chunk).await.unwrap();
    }
    for id in chunk_ids(&content, 1024) {
        until_ok("the copy is confirmed", async || {
            let found = network
                .rest()
                .get(&format!("/api/v1/chunks/{id}/explain"))
                .await
                .body;
            (found["replicas"][0]["state"] == "stored")
                .then_some(())
                .ok_or(found.to_string())
        })
        .await;
    }
    assert_eq!(network.stores[0].chunks().len(), 16);
    network.end().await;
}
