//! Clients that stall in the middle of a stream must not block others.

use std::time::{Duration, Instant};

use axum::body::Bytes;
use futures::StreamExt as _;
use futures::stream::pending;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::advance;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::{Service as _, http};
use tonic::{Code, body};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;

use crate::harness::clock::StoppedClock;
use crate::harness::{Replica, TIMEOUT};

const HEARTBEAT_STREAM: &str = "/zephyrfs.coordinator.CoordinatorService/HeartbeatStream";

/// Returns a message of 90,000 bytes without its last 10,000.
fn most_of_a_message() -> Bytes {
    let mut bytes = vec![0];
    bytes.extend(90_000_u32.to_be_bytes());
    // A single long field.
    bytes.extend([0x12, 0x8c, 0xbf, 0x05]);
    bytes.resize(80_000, b'x');
    bytes.into()
}

/// Returns true if the memory budget has space for a message of 50,000 bytes.
async fn has_free_memory(replica: &Replica) -> bool {
    let file_id = "f".repeat(50_000);
    let request = wire::GetFileInfoRequest { file_id };
    let info = replica.grpc().get_file_info(request).await;
    match info.unwrap_err().code() {
        Code::InvalidArgument => true,
        Code::Unavailable => false,
        other => panic!("{other}"),
    }
}

async fn wait_for_free_memory(replica: &Replica) {
    let waiting = async {
        while !has_free_memory(replica).await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let waited = tokio::time::timeout(TIMEOUT, waiting).await;
    waited.expect("the memory must be released");
}

/// Starts a stream and stops in the middle of its first message. The task ends when the server closes the stream.
async fn send_most_of_a_message(replica: &Replica) -> JoinHandle<()> {
    let parts = futures::stream::iter([Ok::<_, tonic::Status>(most_of_a_message())]).chain(pending());
    let request = http::Request::post(format!("http://{}{HEARTBEAT_STREAM}", replica.grpc_address()))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(body::Body::new(axum::body::Body::from_stream(parts)))
        .unwrap();
    let mut channel = replica.channel();
    std::future::poll_fn(|context| channel.poll_ready(context))
        .await
        .unwrap();
    let response = channel.call(request);
    tokio::spawn(async move {
        if let Ok(response) = response.await {
            // The body ends when the server closes the stream.
            let _trailers = http_body_util::BodyExt::collect(response.into_body()).await;
        }
    })
}

#[tokio::test]
async fn incomplete_window_releases_its_memory_after_timeout() {
    let replica = Replica::scripted_with(|settings| {
        settings.grpc.body_memory = zephyrfs_api::BodyMemory::new(100_000);
        settings.grpc.message_timeout = Duration::from_secs(10);
    })
    .await;
    let clock = StoppedClock::new();
    // The server rejects the stream if another request uses the memory at that moment, so retry.
    let mut stream = send_most_of_a_message(&replica).await;
    let started = Instant::now();
    while has_free_memory(&replica).await {
        if stream.is_finished() {
            stream = send_most_of_a_message(&replica).await;
        }
        assert!(started.elapsed() < TIMEOUT, "the stream must use memory");
    }
    advance(Duration::from_secs(10)).await;
    drop(clock);
    wait_for_free_memory(&replica).await;
}

#[tokio::test]
async fn client_that_reads_no_acknowledgements_is_disconnected() {
    let replica = Replica::scripted_with(|settings| {
        settings.grpc.max_heartbeat_streams = 1;
        settings.grpc.message_timeout = Duration::from_millis(500);
    })
    .await;
    let _clock = StoppedClock::new();
    // One acknowledgement is larger than the client's receive window.
    let narrow = replica.endpoint().initial_stream_window_size(16_384);
    let mut client = CoordinatorServiceClient::new(narrow.connect().await.unwrap());
    let (windows, to_send) = mpsc::channel(1);
    let mut acks = client
        .heartbeat_stream(ReceiverStream::new(to_send))
        .await
        .unwrap()
        .into_inner();
    let sending = tokio::spawn(async move {
        let unregistered = (0..999).map(|number| wire::NodeHeartbeatRequest {
            node_id: format!("{number:0>200}"),
            stats: None,
            connectivity: None,
        });
        let beats: Vec<_> = unregistered.collect();
        for sequence in 0.. {
            let beats = beats.clone();
            if windows
                .send(wire::HeartbeatWindow { sequence, beats })
                .await
                .is_err()
            {
                return;
            }
        }
    });
    // Its slot becomes free although the client is still connected.
    let freed = async {
        let mut others = replica.grpc();
        while others.heartbeat_stream(tokio_stream::pending()).await.is_err() {
            // Time passes with each round trip, so a window cannot time out on a slow machine.
            advance(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, freed)
        .await
        .expect("the slot must become free");
    let status = loop {
        match acks.message().await {
            Ok(ack) => drop(ack.expect("the stream must end with a status")),
            Err(status) => break status,
        }
    };
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(
        status.message().starts_with("no acknowledgement was read"),
        "{status}"
    );
    tokio::time::timeout(TIMEOUT, sending).await.unwrap().unwrap();
}
