//! Watches that end: discarded events, slow watchers, deadlines, and shutdown.

use std::time::Duration;

use reqwest::Method;
use serde_json::json;
use tonic::Code;
use zephyrfs_coordinator::service::{CutOff, ServiceError, Watch, WatchQuery};
use zephyrfs_core::units::AppliedIndex;

use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::clock::StoppedClock;
use crate::harness::events::Watcher;
use crate::harness::requests::{file, plain};
use crate::harness::rest::text;
use crate::harness::{DEFAULT_DEADLINE, Replica, TIMEOUT};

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
async fn browser_is_told_to_read_the_state_again_instead_of_an_error() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    replica.configure(|script| script.discarded_through = 2);
    let resume = || {
        replica
            .request(Method::GET, "/api/v1/watch")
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
    replica.service.watch.end_watches();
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
    assert_eq!(replica.get("/api/v1/watch?after=1").await.status, 503);
}

#[tokio::test(start_paused = true)]
async fn stalled_watcher_is_disconnected_with_a_bounded_buffer() {
    let replica = Replica::scripted().await;
    replica.configure(|script| script.has_endless_events = true);
    let mut watch = replica.service.watch.watch(after(0), None).await.unwrap();
    let watchers = replica.service.watch.watchers();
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
    let replica = Replica::scripted().await;
    let chunks: Vec<_> = (0..100).map(|number| format!("c{number}")).collect();
    let file = file("g", &chunks.iter().map(String::as_str).collect::<Vec<_>>());
    replica.fill().await;
    replica.add_file(file).await;
    let mut watch = replica.service.watch.watch(after(2), None).await.unwrap();
    let mut count = 0;
    let error = loop {
        tokio::time::sleep(Duration::from_secs(20)).await;
        match watch.next().await.unwrap() {
            Ok(_) => count += 1,
            Err(error) => break error,
        }
        replica.configure(|script| script.discarded_through = 1_000);
    };
    assert!(count < 25, "{count} of 101 changes");
    assert!(matches!(error, ServiceError::TooOld { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn watch_ends_when_replica_has_no_leader() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    let mut watch = replica.service.watch.watch(after(2), None).await.unwrap();
    watch.next().await.unwrap().unwrap();
    // A short election does not end the watch.
    replica.configure(|script| script.leader = None);
    tokio::time::sleep(Duration::from_secs(3)).await;
    replica.configure(|script| script.leader = Some("c"));
    tokio::time::sleep(Duration::from_secs(6)).await;
    replica.configure(|script| {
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
    assert_eq!(replica.service.watch.watchers().cut_off(CutOff::Engine), 1);
}

#[tokio::test(start_paused = true)]
async fn idle_watcher_receives_progress() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    let only_nodes = WatchQuery {
        kinds: vec!["node".to_owned()],
        ..after(2)
    };
    let mut watch = replica.service.watch.watch(only_nodes, None).await.unwrap();
    let mut seen = Vec::new();
    for _ in 0..3 {
        let item = watch.next().await.unwrap().unwrap();
        assert_eq!(item.details, None);
        seen.push(item.resume_after.get());
    }
    assert_eq!(seen, [2, 2, 2]);
    // A rejected command: its index has no event.
    let deleted = replica
        .service
        .catalogue
        .delete_file("unknown".to_owned(), plain());
    deleted.await.unwrap_err();
    while watch.next().await.unwrap().unwrap().resume_after.get() < 3 {}
}

#[tokio::test(start_paused = true)]
async fn watch_without_deadline_outlasts_the_server_deadline() {
    let replica = Replica::scripted().await;
    let mut watch = replica.service.watch.watch(after(0), None).await.unwrap();
    let started = tokio::time::Instant::now();
    while started.elapsed() < DEFAULT_DEADLINE * 2 {
        watch.next().await.unwrap().unwrap();
    }
}

over_both!(watch_of_discarded_events_returns_oldest_index);
async fn watch_of_discarded_events_returns_oldest_index(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.configure(|script| script.discarded_through = 40);
    let refused = client.call(Call::Watch(39)).await;
    refused.assert_status(410, Code::OutOfRange);
    let (field, value) = transport.pick(("error", json!("too old")), ("oldest_index", json!(40)));
    assert_eq!(refused.body[field], value);
    for part in ["after index 39 are gone", "at least 40"] {
        assert!(refused.message().contains(part), "{refused:?}");
    }
    assert!(refused.leader.is_some());
}

over_both!(watch_that_falls_behind_ends_with_oldest_index);
async fn watch_that_falls_behind_ends_with_oldest_index(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    let mut watchers = [client.watch(Some(0)).await, client.watch(Some(0)).await];
    for watcher in &mut watchers {
        watcher.read_through(2).await;
    }
    replica.configure(|script| script.discarded_through = 9);
    for watcher in watchers {
        let end = watcher.expect_end("too old", Code::OutOfRange).await;
        assert_eq!(end["oldest_index"], 9);
        assert!(text(&end["details"]).contains("after index 2"), "{end}");
    }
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

over_both!(client_deadline_ends_its_watch);
async fn client_deadline_ends_its_watch(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    let clock = StoppedClock::new();
    let watcher = client.with_timeout(Duration::from_millis(100)).watch(None).await;
    drop(clock);
    watcher
        .expect_end("deadline exceeded", Code::DeadlineExceeded)
        .await;
}

over_both!(all_watches_end_when_the_process_stops);
async fn all_watches_end_when_the_process_stops(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    let mut watcher = client.watch(None).await;
    if let Watcher::Grpc(stream) = &mut watcher {
        // The watch starts at the current index.
        let first = stream.message().await.unwrap().unwrap();
        assert_eq!((first.resume_after, first.kind.as_str()), (2, ""));
    }
    replica.service.watch.end_watches();
    let end = watcher.expect_end("watch interrupted", Code::Unavailable).await;
    let details = text(&end["details"]);
    assert!(details.ends_with("watch again after index 2"), "{end}");
    let refused = client.call(Call::Watch(2)).await;
    refused.assert_status(503, Code::Unavailable);
}
