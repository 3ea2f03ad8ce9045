//! Uploads that nodes forward, and uploads beside a slow node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::trickle;
use crate::stored_files::{LONG_DELAYS, StorageNetwork, chunk_ids, random};

const MIB: usize = 1 << 20;

/// A text, and its replacement.
type Edit = (&'static str, &'static str);

/// Passes on all bytes, with an edit of each HTTP head.
async fn rewrite(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, (old, new): Edit) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(size @ 1..) = from.read(&mut buffer).await {
        let mut part = buffer[..size].to_vec();
        let mut head = part[..size.min(1_000)].windows(old.len());
        if let Some(at) = head.position(|text| text == old.as_bytes()) {
            part.splice(at..at + old.len(), new.bytes());
        }
        if to.write_all(&part).await.is_err() {
            break;
        }
    }
}

impl StorageNetwork {
    /// Adds a node whose requests and responses are edited.
    async fn add_edited_store(&mut self, in_requests: Edit, in_responses: Edit) {
        let listener = self.add_store_behind_listener().await;
        let listening = self.stores.last().unwrap().listening().await;
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let client = client.into_split();
                let node = TcpStream::connect(&listening).await.unwrap().into_split();
                tokio::spawn(rewrite(client.0, node.1, in_requests));
                tokio::spawn(rewrite(node.0, client.1, in_responses));
            }
        });
    }

    /// Adds a node that receives 1 Mbit/s on each connection. Returns the number of its connections.
    async fn add_slow_store(&mut self) -> Arc<AtomicUsize> {
        let listener = self.add_store_behind_listener().await;
        let listening = self.stores.last().unwrap().listening().await;
        let connections = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&connections);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                counter.fetch_add(1, Ordering::Relaxed);
                let client = client.into_split();
                let node = TcpStream::connect(&listening).await.unwrap().into_split();
                tokio::spawn(trickle(client.0, node.1));
                tokio::spawn(trickle(node.0, client.1));
            }
        });
        connections
    }

    /// Stores new content with three copies of each chunk, and returns how many times the client has sent it.
    async fn times_sent(&self, name: &str, options: &[&str]) -> u64 {
        let content = self.create(name, MIB);
        let options = [&["--durability=3", "--chunk-size=512KiB"], options].concat();
        let sent = self.put(name, &options).await["sent"].as_u64().unwrap();
        for chunk in chunk_ids(&content, MIB / 2) {
            assert!(self.holders(&chunk).len() >= 3, "{name}");
        }
        assert!(self.get(name).await == content);
        sent.div_ceil(MIB as u64)
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn nodes_on_loopback_forward_only_on_request() {
    let network = StorageNetwork::start(4).await;
    assert!(network.times_sent("auto", &[]).await >= 3);
    assert_eq!(network.times_sent("always", &["--forwarding=always"]).await, 1);
    let refused = network.run(&["file", "put", "f", "--forwarding=yes"]).await;
    assert!(refused.stderr.contains("auto, always or never"), "{refused:?}");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn client_sends_the_copies_that_old_or_lying_nodes_do_not_forward() {
    let lie = ("201 Created\r\n", "201 Created\r\nforward-to: all\r\n");
    let no_offer = ("forward-rate:", "unknown-name:");
    for in_responses in [lie, no_offer] {
        let mut network = StorageNetwork::start(0).await;
        for _ in 0..3 {
            let deaf = ("forward-to:", "unknown-to:");
            network.add_edited_store(deaf, in_responses).await;
        }
        assert!(network.times_sent("f", &["--forwarding=always"]).await >= 3);
        network.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn node_forwards_only_complete_uploads_and_only_to_assigned_nodes() {
    let network = StorageNetwork::start_with(4, &LONG_DELAYS).await;
    let content = network.create("f", 1_000);
    let path = network.path("f");
    let added = network.run(&["file", "add", path.to_str().unwrap()]).await;
    assert_eq!(added.code, Some(0), "{added:?}");
    let chunk = blake3::hash(&content).to_string();
    let known = network
        .rest()
        .get(&format!("/api/v1/chunks/{chunk}/explain"))
        .await;
    let copies = known.body["replicas"].as_array().unwrap();
    let is_assigned = |at: &usize| {
        copies
            .iter()
            .any(|copy| copy["node_id"] == network.stores[*at].id())
    };
    let assigned: Vec<usize> = (0..4).filter(is_assigned).collect();
    assert_eq!(assigned.len(), 3);

    let stranger = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut targets = vec![format!("http://{}", stranger.local_addr().unwrap())];
    targets.extend(network.stores.iter().map(|store| store.id().to_owned()));
    let first = network.stores[assigned[0]].address();
    let send = async |method: &str, chunk: &str, body: &[u8]| {
        let request = network
            .http()
            .request(method.parse().unwrap(), format!("{first}/chunks/{chunk}"))
            .header("forward-to", targets.join(","))
            .body(body.to_vec());
        let response = request.send().await.unwrap();
        let status = response.status().as_u16();
        // The body ends with the forwarding.
        response.bytes().await.unwrap();
        status
    };

    assert_eq!(send("PUT", &chunk, &content[..999]).await, 400);
    let unknown = random(1_000);
    let unknown_chunk = blake3::hash(&unknown).to_string();
    send("PUT", &unknown_chunk, &unknown).await;
    assert!(
        network
            .holders(&unknown_chunk)
            .iter()
            .all(|at| *at == assigned[0])
    );
    assert_eq!(send("OPTIONS", &chunk, &[0; (64 << 10) + 1]).await, 400);
    assert!(network.holders(&chunk).is_empty());

    assert_eq!(send("PUT", &chunk, &content).await, 201);
    assert_eq!(network.holders(&chunk), assigned);
    // A node that has confirmed its copy gets none, however often a client asks.
    let ticket = json!({"operation": "forward", "chunks": [{"chunk_id": chunk, "node_id": network.stores[assigned[1]].id()}]});
    assert_eq!(network.rest().post("/api/v1/tickets", &ticket).await.status, 403);
    assert!(stranger.into_std().unwrap().accept().is_err());
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn slow_node_delays_only_a_file_that_cannot_do_without_it() {
    let mut network = StorageNetwork::start_with(2, &LONG_DELAYS).await;
    let connections = network.add_slow_store().await;

    // A chunk would take that node half a minute. Only the chunks that begin before it is known to be slow try it.
    network.create("two", 32 * MIB);
    network.put("two", &[]).await;
    let tried = connections.load(Ordering::Relaxed);
    assert!(tried < 6, "{tried} connections");

    let needed = network.create("three", 600_000);
    network.put("three", &["--durability=3"]).await;
    assert_eq!(network.holders(&blake3::hash(&needed).to_string()), [0, 1, 2]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn needed_copy_moves_from_a_slow_node_to_a_spare_one() {
    let mut network = StorageNetwork::start_with(3, &LONG_DELAYS).await;
    network.add_slow_store().await;
    let content = network.create("f", 16 * MIB);
    network.put("f", &["--durability=3"]).await;
    for chunk in chunk_ids(&content, 4 * MIB) {
        assert_eq!(network.holders(&chunk), [0, 1, 2]);
    }
    network.end().await;
}
