//! Nodes that fail, move or leave.

use std::fs;

use axum::Router;
use axum::http::StatusCode;
use tokio::net::TcpListener;
use zephyrfs_tests::{TestStore, until, until_ok};

use super::{SOON_INACTIVE, StorageNetwork, chunk_ids};

#[tokio::test(flavor = "multi_thread")]
async fn lost_node_is_replaced_while_its_files_stay_readable() {
    let mut network = StorageNetwork::start_with(6, &[SOON_INACTIVE]).await;
    let content = network.create("f", 5 << 20);
    network.put("f", &["--chunk-size", "1MiB"]).await;
    let chunk = &chunk_ids(&content, 1 << 20)[0];
    let lost = network.holders(chunk)[0];
    network.stores[lost].kill().await;
    assert_eq!(network.get("f").await, content, "while the node is missing");
    // The client knows the dead node for a while, and chooses others.
    let more = network.create("more", 5 << 20);
    network.put("more", &["--chunk-size", "1MiB"]).await;
    assert_eq!(network.get("more").await, more);
    for file in ["f", "more"] {
        network.until_whole(file, |at| at != lost).await;
    }
    // It returns at another port.
    network.stores[lost].start_again().await;
    assert_eq!(network.get("f").await, content);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn drained_node_gives_up_all_chunks_and_deleted_files_disappear() {
    let network = StorageNetwork::start(4).await;
    let content = network.create("f", 3 << 20);
    network.put("f", &["--chunk-size", "1MiB"]).await;
    let drained = network.holders(&chunk_ids(&content, 1 << 20)[0])[0];
    let id = network.stores[drained].id().to_owned();
    let ended = network.run(&["node", "drain", &id, "--wait"]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    network.until_whole("f", |at| at != drained).await;
    until_ok("the drained node has no chunks", async || {
        let left = network.stores[drained].chunks().len();
        if left == 0 {
            Ok(())
        } else {
            Err(format!("it has {left}"))
        }
    })
    .await;
    assert_eq!(network.get("f").await, content);

    let deleted = network.run(&["file", "delete", "f"]).await;
    assert_eq!(deleted.code, Some(0), "{deleted:?}");
    until_ok("no node has chunks", async || {
        let left: Vec<usize> = network.stores.iter().map(|store| store.chunks().len()).collect();
        if left.iter().all(|left| *left == 0) {
            Ok(())
        } else {
            Err(format!("they have {left:?}"))
        }
    })
    .await;
    // The same content can be stored again.
    network.put("f", &["--chunk-size", "1MiB"]).await;
    assert_eq!(network.get("f").await, content);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn content_is_stored_again_while_its_chunks_are_being_deleted() {
    let network = StorageNetwork::start(3).await;
    let content = network.create("f", 1 << 20);
    let options = ["--chunk-size", "16KiB", "--durability", "3"];
    let chunk = format!("/api/v1/chunks/{}/explain", chunk_ids(&content, 16 << 10)[0]);
    network.put("f", &options).await;
    for _ in 0..3 {
        assert_eq!(network.run(&["file", "delete", "f"]).await.code, Some(0));
        until("the deletion has begun", async || {
            let explained = network.rest().get(&chunk).await;
            (explained.status == 404 || explained.body.to_string().contains("\"deleting\"")).then_some(())
        })
        .await;
        network.put("f", &options).await;
        assert_eq!(network.get("f").await, content);
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn chunk_is_put_back_if_the_other_nodes_only_serve_its_file() {
    let mut network = StorageNetwork::start(1).await;
    let content = network.create("f", 100_000);
    network.put("f", &["--durability", "1"]).await;
    let path = network.stores[0].chunks().into_values().next().unwrap();
    // Three addresses lead to that one file, as links or a network file system would.
    for _ in 0..3 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let path = path.clone();
        let read = async move || fs::read(&path).map_err(|_| StatusCode::NOT_FOUND);
        tokio::spawn(axum::serve(listener, Router::new().fallback(read)).into_future());
        let store = TestStore::start(&network.urls(), &["--advertise", &address]).await;
        network.stores.push(store);
    }
    let drained = network.run(&["node", "drain", network.stores[0].id()]).await;
    assert_eq!(drained.code, Some(0), "{drained:?}");
    until("the chunk is put back", async || {
        let log = network.stores[0].log();
        let is_back = log.iter().any(|line| line.contains("so it was put back"));
        (is_back && fs::read(&path).is_ok_and(|found| found == content)).then_some(())
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_follows_the_heartbeat_interval_of_the_coordinator() {
    let network = StorageNetwork::start(0).await;
    let store = zephyrfs_tests::TestStore::start(&network.urls(), &["--heartbeat", "1h"]).await;
    zephyrfs_tests::until("several heartbeats are accepted", async || {
        let metrics = network
            .http()
            .get(format!("{}/metrics", store.address()))
            .send()
            .await
            .ok()?
            .text()
            .await
            .ok()?;
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("store_heartbeats_total "))?;
        count.parse::<u32>().ok().filter(|count| *count > 3)
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn reports_and_inventories_fit_a_low_message_limit() {
    let mut network = StorageNetwork::start_with(1, &["--set", "grpc.max_message_size=2048"]).await;
    fs::create_dir(network.path("many")).unwrap();
    for size in 100..200 {
        network.create(&format!("many/{size}"), size);
    }
    network.put("many", &["--durability", "1"]).await;
    network.stores[0].kill().await;
    let (_, lost) = network.stores[0].chunks().pop_first().unwrap();
    fs::remove_file(lost).unwrap();
    network.stores[0].start_again().await;
    until_ok("fsck reports the loss", async || {
        let checked = network.run(&["fsck", "-o", "table"]).await;
        checked
            .stdout
            .contains(" 1 lost")
            .then_some(())
            .ok_or(checked.stdout)
    })
    .await;
}
