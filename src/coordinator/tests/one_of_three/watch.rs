//! Watches that end: discarded events, slow watchers, deadlines, and shutdown.

use std::time::Duration;

use futures::StreamExt as _;
use reqwest::Method;
use serde_json::{Value, json};
use tonic::Code;
use zephyrfs_coordinator::service::{
    ChunkDescription, CutOff, FileRegistration, RequestContext, ServiceError, Watch, WatchQuery,
};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_proto::coordinator as wire;

use crate::replica::Replica;

/// Maximum wait for an expected event.
const TIMEOUT: Duration = Duration::from_secs(60);

fn after(index: u64) -> WatchQuery {
    WatchQuery {
        after: Some(index),
        ..WatchQuery::default()
    }
}

/// Reads a watch to its end. Returns the number of items, the last resume position, and the final error.
async fn read_to_end(watch: &mut Watch) -> (usize, u64, ServiceError) {
    let mut count = 0;
    let mut resume_after = 0;
    loop {
        match watch.next().await.expect("a watch must end with an error") {
            Ok(item) => {
                count += 1;
                resume_after = item.resume_after.get();
            }
            Err(error) => return (count, resume_after, error),
        }
    }
}

#[tokio::test]
async fn watch_of_discarded_events_returns_oldest_index() {
    let replica = Replica::start().await;
    replica.engine.configure(|script| script.discarded_through = 40);
    let request = wire::WatchRequest {
        after: Some(39),
        ..wire::WatchRequest::default()
    };
    let refused = replica.grpc().watch(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
    assert_eq!(refused.metadata().get("oldest-index").unwrap(), "40");
    assert!(refused.message().contains("after index 39 are gone"), "{refused}");

    let response = replica.get("/watch?after=39").await;
    assert_eq!(
        (response.status, &response.body["error"]),
        (410, &json!("too old"))
    );
    assert!(response.details().contains("at least 40"), "{response:?}");
    assert!(response.leader.is_some());
}

#[tokio::test]
async fn browser_is_told_to_read_the_state_again_instead_of_an_error() {
    let replica = Replica::start().await;
    replica.fill().await;
    replica.engine.configure(|script| script.discarded_through = 2);
    let resume = || {
        replica
            .rest(Method::GET, "/watch")
            .header("Last-Event-ID", "1")
            .send()
    };
    let mut response = resume().await.unwrap();
    assert_eq!(response.status(), 200);
    let first = response.chunk().await.unwrap().unwrap();
    let first = std::str::from_utf8(&first).unwrap();
    assert!(
        first.contains("event: reset\n") && first.contains("\"too old\""),
        "{first}"
    );
    assert!(
        first.contains("id: "),
        "the next request resumes from here: {first}"
    );
    // A process that stops sends its watchers away.
    replica.service.end_watches();
    let response = resume().await.unwrap();
    assert_eq!(response.status(), 200);
    let all = tokio::time::timeout(TIMEOUT, response.text())
        .await
        .unwrap()
        .unwrap();
    assert!(
        all.contains("event: reset\n") && all.contains("retry: 3000"),
        "{all}"
    );
    assert!(!all.contains("id: "), "the position stays: {all}");
    assert_eq!(replica.get("/watch?after=1").await.status, 503);
}

#[tokio::test]
async fn watch_that_falls_behind_ends_with_oldest_index() {
    let replica = Replica::start().await;
    replica.fill().await;
    let request = wire::WatchRequest {
        after: Some(0),
        ..wire::WatchRequest::default()
    };
    let mut stream = replica.grpc().watch(request).await.unwrap().into_inner();
    let mut sse = replica.rest(Method::GET, "/watch?after=0").send().await.unwrap();
    while stream.next().await.unwrap().unwrap().resume_after < 2 {}
    let mut text = String::new();
    while !text.contains("id: 2\n") {
        let part = sse.chunk().await.unwrap().expect("the stream must continue");
        text.push_str(std::str::from_utf8(&part).unwrap());
    }
    replica.engine.configure(|script| script.discarded_through = 9);
    let last = tokio::time::timeout(TIMEOUT, stream.next()).await.unwrap();
    let status = last.unwrap().unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{status}");
    assert_eq!(status.metadata().get("oldest-index").unwrap(), "9");
    assert!(stream.next().await.is_none());

    let rest = tokio::time::timeout(TIMEOUT, sse.text()).await.unwrap().unwrap();
    let last = rest.trim_end().rsplit("\n\n").next().unwrap();
    let data = last.strip_prefix("event: error\ndata: ").expect(last);
    let data: Value = serde_json::from_str(data).unwrap();
    assert_eq!(
        (&data["error"], &data["oldest_index"]),
        (&json!("too old"), &json!(9))
    );
    assert!(
        data["details"].as_str().unwrap().contains("after index 2"),
        "{data}"
    );
    let metrics = replica.metrics().await;
    for line in [
        "coordinator_watchers 0\n",
        // A node, a file and a chunk for each of the two watchers.
        "coordinator_watch_events_total 6\n",
        "coordinator_watchers_cut_off_total{reason=\"too_old\"} 2\n",
        "coordinator_watchers_cut_off_total{reason=\"stalled\"} 0\n",
    ] {
        assert!(metrics.contains(line), "{line}: {metrics}");
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_watcher_is_disconnected_with_a_bounded_buffer() {
    let replica = Replica::start().await;
    replica
        .engine
        .configure(|script| script.has_endless_events = true);
    let mut watch = replica.service.watch(after(0), None).await.unwrap();
    let watchers = replica.service.watchers();
    while watchers.cut_off(CutOff::Stalled) == 0 {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(
        watchers.count(),
        0,
        "the slot must be free although the watch still exists"
    );
    let (count, resume_after, error) = read_to_end(&mut watch).await;
    assert!(count <= 16, "{count} items were buffered");
    let ServiceError::WatchInterrupted {
        resume_after: position,
        ..
    } = error
    else {
        panic!("{error}");
    };
    assert_eq!(position, AppliedIndex::new(resume_after));
    assert!(watch.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn slow_watcher_is_disconnected_when_its_events_are_discarded() {
    let replica = Replica::start().await;
    let chunks = (0..100).map(|index| ChunkDescription {
        chunk_id: format!("c{index}"),
        hash: "hash".to_owned(),
        size: 1,
        index,
    });
    let file = FileRegistration {
        file_id: "f".to_owned(),
        file_name: "f.bin".to_owned(),
        file_size: 100,
        file_hash: "hash".to_owned(),
        chunks: chunks.collect(),
        owner_node_id: String::new(),
        replaces: None,
        required_capability: String::new(),
    };
    replica.fill().await;
    let registered = replica.service.register_file(file, RequestContext::default());
    registered.await.unwrap();
    let mut watch = replica.service.watch(after(2), None).await.unwrap();
    let mut count = 0;
    let error = loop {
        tokio::time::sleep(Duration::from_secs(20)).await;
        match watch.next().await.unwrap() {
            Ok(_) => count += 1,
            Err(error) => break error,
        }
        replica
            .engine
            .configure(|script| script.discarded_through = 1_000);
    };
    assert!(count < 25, "{count} of 101 changes");
    assert!(matches!(error, ServiceError::TooOld { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn watch_ends_when_replica_has_no_leader() {
    let replica = Replica::start().await;
    replica.fill().await;
    let mut watch = replica.service.watch(after(2), None).await.unwrap();
    watch.next().await.unwrap().unwrap();
    // A short election does not end the watch.
    replica.engine.configure(|script| script.leader = None);
    tokio::time::sleep(Duration::from_secs(3)).await;
    replica.engine.configure(|script| script.leader = Some("c"));
    tokio::time::sleep(Duration::from_secs(6)).await;
    replica.engine.configure(|script| {
        script.leader = None;
        script.not_ready = Some("this replica is no member of the cluster");
    });
    let end = tokio::time::timeout(Duration::from_secs(9), read_to_end(&mut watch));
    let (count, _, error) = end.await.expect("the watch must end");
    assert!(count <= 1, "received {count} progress items");
    assert_eq!(
        error.to_string(),
        "this replica may be stale: this replica is no member of the cluster; watch again after index 2"
    );
    assert_eq!(replica.service.watchers().cut_off(CutOff::Engine), 1);
}

#[tokio::test(start_paused = true)]
async fn idle_watcher_receives_progress() {
    let replica = Replica::start().await;
    replica.fill().await;
    let only_nodes = WatchQuery {
        kinds: vec!["node".to_owned()],
        ..after(2)
    };
    let mut watch = replica.service.watch(only_nodes, None).await.unwrap();
    let mut seen = Vec::new();
    for _ in 0..3 {
        let item = watch.next().await.unwrap().unwrap();
        assert_eq!(item.details, None);
        seen.push(item.resume_after.get());
    }
    assert_eq!(seen, [2, 2, 2]);
    // A rejected command: its index has no event.
    let mut grpc = replica.grpc();
    let file_id = "unknown".to_owned();
    grpc.delete_file(wire::DeleteFileRequest {
        file_id,
        expected_hash: None,
    })
    .await
    .unwrap();
    while watch.next().await.unwrap().unwrap().resume_after.get() < 3 {}
}

#[tokio::test]
async fn client_deadline_ends_its_watch() {
    let replica = Replica::start().await;
    let watch = |timeout: Option<Duration>| {
        let mut request = tonic::Request::new(wire::WatchRequest::default());
        if let Some(timeout) = timeout {
            request.set_timeout(timeout);
        }
        let mut grpc = replica.grpc();
        async move { grpc.watch(request).await.unwrap().into_inner() }
    };
    let mut short = watch(Some(Duration::from_millis(500))).await;
    let end = tokio::time::timeout(TIMEOUT, async {
        loop {
            if let Err(status) = short.next().await.expect("the watch must end with a status") {
                return status;
            }
        }
    });
    let end = end.await.unwrap();
    assert_eq!(end.code(), Code::DeadlineExceeded, "{end}");
    let short = replica
        .rest(Method::GET, "/watch")
        .header("Request-Timeout", "300ms")
        .send();
    let text = tokio::time::timeout(TIMEOUT, short.await.unwrap().text())
        .await
        .unwrap();
    assert!(
        text.unwrap()
            .contains("event: error\ndata: {\"error\":\"deadline exceeded\"")
    );
}

#[tokio::test(start_paused = true)]
async fn watch_without_deadline_outlasts_the_server_deadline() {
    let replica = Replica::start().await;
    let mut watch = replica.service.watch(after(0), None).await.unwrap();
    let started = tokio::time::Instant::now();
    while started.elapsed() < crate::replica::DEFAULT_DEADLINE * 5 {
        watch.next().await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn all_watches_end_when_the_process_stops() {
    let replica = Replica::start().await;
    replica.fill().await;
    let mut stream = replica
        .grpc()
        .watch(wire::WatchRequest::default())
        .await
        .unwrap()
        .into_inner();
    let begin = stream.next().await.unwrap().unwrap();
    assert_eq!(
        (begin.resume_after, begin.kind.as_str()),
        (2, ""),
        "the watch starts at the current index"
    );
    replica.service.end_watches();
    let end = tokio::time::timeout(TIMEOUT, stream.next()).await.unwrap();
    let end = end.unwrap().unwrap_err();
    assert_eq!(end.code(), Code::Unavailable, "{end}");
    assert!(end.message().ends_with("watch again after index 2"), "{end}");
    let response = replica.get("/watch").await;
    assert_eq!(response.status, 503, "{response:?}");
    let refused = replica.grpc().watch(wire::WatchRequest::default()).await;
    assert_eq!(refused.unwrap_err().code(), Code::Unavailable);
}
