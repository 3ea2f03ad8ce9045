//! Watches across a clean shutdown and a restart.

use std::time::Duration;

use futures::StreamExt as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tests::{TestNode, until};

/// Maximum time to wait for an event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

fn after(index: u64) -> wire::WatchRequest {
    wire::WatchRequest {
        after: Some(index),
        ..wire::WatchRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_ends_at_shutdown_and_resumes_after_restart() {
    let mut node = TestNode::start().await;
    node.register_nodes(3).await;
    let mut stream = node.grpc().await.watch(after(0)).await.unwrap().into_inner();
    let mut sse = node
        .rest()
        .http()
        .get(format!("{}/api/v1/watch?after=0", node.rest().base()))
        .send()
        .await
        .unwrap();
    let mut last = 0;
    let mut nodes = Vec::new();
    while nodes.len() < 3 {
        let event = tokio::time::timeout(EVENT_TIMEOUT, stream.next()).await.unwrap();
        let event = event.unwrap().unwrap();
        last = event.resume_after;
        nodes.extend((event.kind == "node").then_some(event.node_id));
    }
    assert_eq!(nodes, ["n1", "n2", "n3"]);
    // Longer than the threshold of the warning about slow responses.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(node.stop().await, Some(0));
    // A busy machine can make the registrations slow.
    let mut slow = node.events("Slow API response");
    slow.retain(|event| !event.to_string().contains("/nodes/register"));
    assert_eq!(slow, Vec::<serde_json::Value>::new());
    for problem in [
        "Some gRPC connections did not close in time; closing them",
        "Requests did not finish in time; closing their connections",
        "A server did not stop in time; aborting its requests",
    ] {
        assert_eq!(node.events(problem), Vec::<serde_json::Value>::new());
    }
    let end = loop {
        if let Err(status) = stream.next().await.unwrap() {
            break status;
        }
    };
    assert_eq!(end.code(), tonic::Code::Unavailable, "{end}");
    let mut text = String::new();
    while let Some(part) = sse.chunk().await.unwrap() {
        text.push_str(std::str::from_utf8(&part).unwrap());
    }
    assert!(
        text.contains("event: error\ndata: {\"error\":\"watch interrupted\""),
        "{text}"
    );

    node.start_again().await;
    // The state loaded at startup may include changes that the watcher has not seen. Their events are gone, so the
    // watch is refused and the error names the oldest index.
    let mut client = node.grpc().await;
    let mut stream = until("the watch resumes", async || {
        match client.watch(after(last)).await {
            Ok(stream) => Some(stream.into_inner()),
            Err(status) => {
                assert_eq!(status.code(), tonic::Code::OutOfRange, "{status}");
                let oldest = status.metadata().get("oldest-index").unwrap();
                last = oldest.to_str().unwrap().parse().unwrap();
                None
            }
        }
    })
    .await;
    node.register_nodes(4).await;
    loop {
        let event = tokio::time::timeout(EVENT_TIMEOUT, stream.next()).await.unwrap();
        let event = event.unwrap().unwrap();
        if event.kind == "node" {
            assert_eq!(
                (event.node_id.as_str(), event.change.as_str()),
                ("n4", "registered")
            );
            break;
        }
    }
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn old_changes_are_found_behind_many_large_ones() {
    const FILES: usize = 20;
    const CHUNKS: usize = 1_000;
    let mut node = TestNode::start().await;
    node.register_nodes(3).await;
    let mut client = node.grpc().await;
    for file in 0..FILES {
        let chunks = (0..CHUNKS).map(|index| wire::ChunkMetadata {
            chunk_id: format!("{file:0>32}{index:0>32}"),
            hash: "hash".to_owned(),
            size: 1,
            index: index.try_into().unwrap(),
        });
        let request = wire::RegisterFileRequest {
            file_id: format!("f{file}"),
            file_name: "name".to_owned(),
            file_size: CHUNKS.try_into().unwrap(),
            file_hash: "hash".to_owned(),
            chunks: chunks.collect(),
            ..wire::RegisterFileRequest::default()
        };
        assert!(client.register_file(request).await.unwrap().into_inner().success);
    }
    let why = node.rest().get("/api/v1/why/node/n1").await.body;
    assert_eq!(why["events"][0]["node_id"], "n1", "{why}");

    let mut stream = client.watch(after(0)).await.unwrap().into_inner();
    let mut files = Vec::new();
    while files.len() < FILES {
        let event = tokio::time::timeout(EVENT_TIMEOUT, stream.next()).await.unwrap();
        let event = event.unwrap().unwrap();
        files.extend((event.kind == "file").then_some(event.file_id));
    }
    assert!(files.into_iter().eq((0..FILES).map(|file| format!("f{file}"))));
    drop((stream, client));
    assert_eq!(node.stop().await, Some(0));
}
