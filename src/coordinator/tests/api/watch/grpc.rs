//! Watches over gRPC.

use std::time::Duration;

use futures::StreamExt as _;
use tokio::time::advance;
use tonic::{Code, Streaming};
use zephyrfs_proto::coordinator as wire;

use crate::harness::clock::StoppedClock;
use crate::harness::requests::{index_of, registration, watch_request};
use crate::harness::{Replica, TIMEOUT};

/// Reads the next `count` changes.
async fn take(stream: &mut Streaming<wire::WatchEvent>, count: usize) -> Vec<wire::WatchEvent> {
    let mut events = Vec::new();
    let reading = async {
        while events.len() < count {
            let event = stream.next().await.unwrap().unwrap();
            if !event.kind.is_empty() {
                events.push(event);
            }
        }
    };
    tokio::time::timeout(TIMEOUT, reading).await.unwrap();
    events
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_arrive_live_and_resume_after_an_index() {
    let replica = Replica::start().await;
    let mut client = replica.grpc();
    let response = client.watch(wire::WatchRequest::default()).await.unwrap();
    let now = index_of(&response);
    let mut stream = response.into_inner();
    let mut all = Vec::new();
    for id in ["n1", "n2", "n3"] {
        client.register_node(registration(id)).await.unwrap();
        all.extend(take(&mut stream, 1).await);
    }
    let first = wire::WatchEvent {
        resume_after: now + 1,
        index: now + 1,
        at: all[0].at,
        kind: "node".to_owned(),
        change: "registered".to_owned(),
        node_id: "n1".to_owned(),
        status: "active".to_owned(),
        ..wire::WatchEvent::default()
    };
    assert_eq!(all[0], first);
    assert!(all[0].at > 1_600_000_000);
    for (position, event) in all.iter().enumerate() {
        let mut again = client
            .watch(watch_request(Some(event.resume_after)))
            .await
            .unwrap()
            .into_inner();
        let rest = take(&mut again, all.len() - position - 1).await;
        assert_eq!(rest, all[position + 1..]);
    }
    let only_n3 = wire::WatchRequest {
        ids: vec!["n3".to_owned()],
        ..watch_request(Some(now))
    };
    let mut stream = client.watch(only_n3).await.unwrap().into_inner();
    assert_eq!(take(&mut stream, 1).await[0].node_id, "n3");
    let unknown = wire::WatchRequest {
        kinds: vec!["disk".to_owned()],
        ..watch_request(Some(now))
    };
    let refused = client.watch(unknown).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().starts_with("kinds[0]: "), "{refused}");
}

#[tokio::test]
async fn server_deadline_does_not_apply_to_watches() {
    let deadline = Duration::from_millis(200);
    let replica = Replica::scripted_with(|settings| settings.grpc.default_deadline = deadline).await;
    let clock = StoppedClock::new();
    let mut stream = replica
        .grpc()
        .watch(wire::WatchRequest::default())
        .await
        .unwrap()
        .into_inner();
    advance(deadline * 4).await;
    drop(clock);
    replica.register_nodes(&["n1"]).await;
    assert_eq!(take(&mut stream, 1).await[0].node_id, "n1");
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_do_not_delay_shutdown() {
    let replica = Replica::start_with(|settings| settings.grpc.drain = TIMEOUT * 2).await;
    let mut stream = replica
        .grpc()
        .watch(wire::WatchRequest::default())
        .await
        .unwrap()
        .into_inner();
    stream.next().await.unwrap().unwrap();
    replica.service.watch.end_watches();
    replica.stop().await;
    let end = stream.next().await.unwrap().unwrap_err();
    assert_eq!(end.code(), Code::Unavailable, "{end}");
}
