//! Watches over REST, as server-sent events.

use reqwest::Method;
use serde_json::json;

use crate::harness::Replica;
use crate::harness::events::Events;
use crate::harness::rest::send;

#[tokio::test(flavor = "multi_thread")]
async fn events_arrive_live_and_resume_from_last_event_id() {
    let replica = Replica::start().await;
    let started = replica.register_node("n0").await.index.unwrap();
    let mut live = Events::of(&replica, "", None).await;
    assert_eq!(
        live.response.headers()["x-applied-index"],
        started.to_string().as_str()
    );
    replica.register_node("n1").await;
    replica.register_file("f", &["a", "b"]).await;
    let all = live.take(4).await;
    let names: Vec<&str> = all.iter().map(|event| event.name.as_str()).collect();
    assert_eq!(names, ["node", "file", "chunk", "chunk"]);
    let ids: Vec<_> = all.iter().map(|event| event.id.unwrap() - started).collect();
    assert_eq!(ids, [1, 1, 1, 2], "the id reaches an index with its last event");
    let mut node = all[0].data.clone();
    assert!(node["at"].take().as_str().unwrap().ends_with('Z'));
    let registered = json!({
        "index": started + 1, "at": null, "kind": "node", "change": "registered", "node_id": "n1", "status": "active",
    });
    assert_eq!(node, registered);
    assert_eq!(all[1].data["chunk_count"], 2);
    assert_eq!(all[2].data["replicas"].as_array().unwrap().len(), 2);
    assert_eq!(all[2].data["replicas"][0]["state"], "assigned");

    // A browser reconnects to the same address and sends the id of the last event in a header.
    let from_start = format!("?after={started}");
    for (last, from) in [(None, 0), (Some(started), 0), (Some(started + 1), 1)] {
        let mut again = Events::of(&replica, &from_start, last).await;
        assert_eq!(again.take(4 - from).await, all[from..], "{last:?}");
    }
    let mut chunks = Events::of(
        &replica,
        &format!("{from_start}&kinds=file,chunk&id=b&id=n1"),
        None,
    )
    .await;
    let only = chunks.take(1).await;
    assert_eq!(
        (&only[0].data["chunk_id"], only[0].id),
        (&json!("b"), Some(started + 2))
    );
    drop((live, chunks));
    replica.service.watch.end_watches();
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_watch_parameters_are_named() {
    let replica = Replica::start().await;
    for (query, details) in [
        ("?after=-1", "after: "),
        ("?after=x", "after: "),
        ("?after=1&after=2", "after: "),
        ("?kinds=node,disk", "kinds[1]: "),
        ("?id=", "id[0]: "),
    ] {
        let response = replica.get(&format!("/api/v1/watch{query}")).await;
        response.assert_error(400, details);
    }
    let request = replica
        .request(Method::GET, "/api/v1/watch")
        .header("Last-Event-ID", "x");
    send(request).await.assert_error(400, "Last-Event-ID: ");
}

#[tokio::test(flavor = "multi_thread")]
async fn watcher_limit_is_enforced_and_watchers_are_counted() {
    let replica = Replica::start_with(|settings| settings.limits.max_watchers = 1).await;
    let mut first = Events::of(&replica, "", None).await;
    replica.register_node("n1").await;
    first.take(1).await;
    let refused = replica.get("/api/v1/watch").await;
    refused.assert_error(503, "watcher limit (1) reached");
    let metrics = replica.metrics().await;
    for line in [
        "# TYPE coordinator_watchers gauge\n",
        "coordinator_watchers 1\n",
        "coordinator_watch_events_total 1\n",
        "coordinator_watchers_cut_off_total{reason=\"stopping\"} 0\n",
    ] {
        assert!(metrics.contains(line), "{line}: {metrics}");
    }
    // Shutdown ends the watch.
    replica.service.watch.end_watches();
    let last = first.next().await.unwrap();
    assert_eq!(
        (last.name.as_str(), &last.data["error"]),
        ("error", &json!("watch interrupted"))
    );
    assert!(first.next().await.is_none());
    let metrics = replica.metrics().await;
    assert!(metrics.contains("coordinator_watchers_cut_off_total{reason=\"stopping\"} 1\n"));
}
