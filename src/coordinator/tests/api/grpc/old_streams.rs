//! Streams end some time after their connection should have been closed.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::pending;
use tonic::Code;
use zephyrfs_proto::coordinator as wire;

use crate::harness::clock::StoppedClock;
use crate::harness::{Replica, TIMEOUT};

#[tokio::test]
async fn streams_end_at_their_maximum_age_so_that_clients_spread() {
    let replica = Replica::scripted_with(|settings| {
        settings.grpc.max_connection_age = Duration::from_millis(200);
    })
    .await;
    let clock = StoppedClock::new();
    let mut client = replica.connect_again().await;
    let beats = client.heartbeat_stream(pending()).await.unwrap();
    let mut client = replica.connect_again().await;
    let events = client.watch(wire::WatchRequest::default()).await.unwrap();
    drop(clock);
    let ending = async {
        let beats = beats.into_inner().next().await.unwrap().unwrap_err();
        let mut events = events.into_inner();
        let watch = loop {
            // Events without a kind only say that nothing has changed.
            if let Err(status) = events.next().await.unwrap() {
                break status;
            }
        };
        [beats, watch]
    };
    for status in tokio::time::timeout(TIMEOUT, ending).await.unwrap() {
        assert_eq!(status.code(), Code::Unavailable);
        assert!(status.message().contains("maximum age"), "{status}");
    }
    replica.stop().await;
}
