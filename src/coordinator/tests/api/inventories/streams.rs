//! Inventories over gRPC.

use std::time::{Duration, Instant};

use prost::Message as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::advance;
use tokio_stream::iter;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::http;
use tonic::{Code, Request, Status};
use zephyrfs_coordinator::service::Repair;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_proto::coordinator as wire;

use crate::harness::clock::StoppedClock;
use crate::harness::requests::{file, registration};
use crate::harness::{Replica, TIMEOUT};

fn held(chunk_id: &str, hash: &str) -> wire::HeldChunk {
    wire::HeldChunk {
        chunk_id: chunk_id.to_owned(),
        hash: format!("hash of {hash}"),
        size: 1_000,
        is_new_shard: false,
        further_shards: Vec::new(),
        shard_bytes: None,
        shard: String::new(),
    }
}

async fn report(
    replica: &Replica,
    node_id: &str,
    pages: Vec<Vec<wire::HeldChunk>>,
) -> Result<wire::ReportInventoryResponse, Status> {
    let page = |chunks| wire::InventoryPage {
        node_id: node_id.to_owned(),
        chunks,
    };
    let pages: Vec<_> = pages.into_iter().map(page).collect();
    let response = replica.grpc().report_inventory(iter(pages)).await?;
    Ok(response.into_inner())
}

/// Starts a replica with file `f`, whose chunks `x`, `y` and `z` are stored on nodes `a` and `b`. Node `c` has no
/// chunks.
async fn start_with_file() -> Replica {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    replica.add_file(file("f", &["x", "y", "z"])).await;
    for chunk_id in ["x", "y", "z"] {
        replica.store(chunk_id, &["a", "b"]).await;
    }
    replica.grpc().register_node(registration("c")).await.unwrap();
    replica
}

async fn tasks(replica: &Replica) -> Vec<(String, String, String)> {
    let list = replica.grpc().list_tasks(wire::ListTasksRequest::default()).await;
    let items = list.unwrap().into_inner().items;
    items
        .into_iter()
        .map(|task| (task.node_id, task.r#type, task.chunk_id))
        .collect()
}

async fn locations(replica: &Replica, chunk_id: &str) -> Vec<String> {
    let request = wire::FindChunkLocationsRequest {
        chunk_id: chunk_id.to_owned(),
        preferred_count: 0,
    };
    let found = replica.grpc().find_chunk_locations(request).await.unwrap();
    found.into_inner().node_ids
}

#[tokio::test(flavor = "multi_thread")]
async fn inventory_reports_missing_found_and_unknown_chunks() {
    let replica = start_with_file().await;
    let [x, y, z] = [held("x", "x"), held("y", "y"), held("z", "z")];
    let all = report(&replica, "a", vec![vec![x.clone()], vec![y.clone(), z.clone()]])
        .await
        .unwrap();
    assert!(all.success);
    assert_eq!(
        (all.chunks, all.found, all.missing, all.quarantined),
        (3, 0, 0, 0)
    );

    // Long after the registration, so that a client upload is no longer expected.
    replica.advance_clock(Duration::from_secs(3_600));
    replica.register_nodes(&["a", "b", "c"]).await;
    let some = report(&replica, "a", vec![vec![x], vec![held("y", "rotten")]])
        .await
        .unwrap();
    assert_eq!(
        (some.chunks, some.found, some.missing, some.quarantined),
        (2, 0, 2, 0)
    );
    let fetch = |chunk: &str| ("a".to_owned(), "replicate".to_owned(), chunk.to_owned());
    assert!(
        tasks(&replica).await.is_empty(),
        "tasks are assigned by the next repair round"
    );
    replica
        .service
        .repair
        .repair(&mut Repair::default(), Duration::ZERO)
        .await
        .unwrap();
    let assigned = tasks(&replica).await;
    assert!(
        assigned.contains(&fetch("y")) && assigned.contains(&fetch("z")),
        "{assigned:?}"
    );
    assert_eq!(
        locations(&replica, "y").await[0],
        "b",
        "stored copies must be listed first"
    );

    let more = report(&replica, "c", vec![vec![z, held("unknown", "h")]])
        .await
        .unwrap();
    assert_eq!(
        (more.chunks, more.found, more.missing, more.quarantined),
        (2, 1, 0, 1)
    );
    assert_eq!(locations(&replica, "z").await[..2], ["b", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_disk_is_reported_as_one_empty_page() {
    let replica = start_with_file().await;
    let nothing = report(&replica, "b", vec![vec![]]).await.unwrap();
    assert_eq!((nothing.chunks, nothing.missing), (0, 3));
    for chunk in ["x", "y", "z"] {
        assert_eq!(
            locations(&replica, chunk).await,
            ["a", "b"],
            "the node must stay assigned"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn inventory_without_pages_or_of_unknown_node_is_rejected() {
    let replica = start_with_file().await;
    let none = report(&replica, "a", vec![]).await.unwrap_err();
    assert_eq!(none.code(), Code::InvalidArgument);
    let unregistered = report(&replica, "unknown", vec![vec![held("x", "x")]])
        .await
        .unwrap();
    assert!(!unregistered.success);
    assert_eq!(unregistered.message, "node unknown is not registered");
    let bad = report(&replica, "a", vec![vec![held("", "x")]])
        .await
        .unwrap_err();
    assert!(
        bad.message().starts_with("chunks[0].chunk_id"),
        "{}",
        bad.message()
    );
    assert!(
        tasks(&replica).await.is_empty(),
        "an incomplete inventory must not create tasks"
    );
}

/// Starts an inventory and sends one page. The inventory stays open until the sender is dropped.
async fn start_inventory(
    replica: &Replica,
    node_id: &str,
    timeout: Option<Duration>,
) -> (
    mpsc::Sender<wire::InventoryPage>,
    JoinHandle<Result<wire::ReportInventoryResponse, Status>>,
) {
    let (pages, to_send) = mpsc::channel(1);
    let mut request = Request::new(ReceiverStream::new(to_send));
    if let Some(timeout) = timeout {
        request.set_timeout(timeout);
    }
    let mut client = replica.grpc();
    let response = tokio::spawn(async move { Ok(client.report_inventory(request).await?.into_inner()) });
    let before = replica.engine.totals().index;
    let page = wire::InventoryPage {
        node_id: node_id.to_owned(),
        chunks: vec![held(&format!("unknown of {node_id} at {before}"), "h")],
    };
    pages.send(page).await.unwrap();
    wait_for_write(replica, before).await;
    (pages, response)
}

async fn wait_for_write(replica: &Replica, before: AppliedIndex) {
    let started = Instant::now();
    while replica.engine.totals().index == before {
        assert!(started.elapsed() < TIMEOUT, "the page must be recorded");
        // A sleep would not end while the clock is stopped.
        tokio::task::yield_now().await;
    }
}

async fn expect_error(response: JoinHandle<Result<wire::ReportInventoryResponse, Status>>) -> Status {
    let response = tokio::time::timeout(TIMEOUT, response).await;
    response.expect("the inventory must end").unwrap().unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn inventory_does_not_delay_shutdown() {
    let replica = Replica::start_with(|settings| settings.grpc.drain = TIMEOUT * 2).await;
    replica.grpc().register_node(registration("a")).await.unwrap();
    let (_pages, response) = start_inventory(&replica, "a", None).await;
    let stopping = tokio::spawn(replica.stop());
    let status = expect_error(response).await;
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(status.message().contains("is stopping"), "{status}");
    stopping.await.unwrap();
}

#[tokio::test]
async fn client_deadline_ends_inventory() {
    let replica = Replica::scripted().await;
    let _clock = StoppedClock::new();
    replica.grpc().register_node(registration("a")).await.unwrap();
    let (_pages, response) = start_inventory(&replica, "a", Some(Duration::from_secs(2))).await;
    advance(Duration::from_millis(1_940)).await;
    let status = expect_error(response).await;
    assert_eq!(status.code(), Code::DeadlineExceeded, "{status}");
    assert!(status.message().starts_with("the deadline passed"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_inventory_of_a_node_ends_the_older_one() {
    let replica = start_with_file().await;
    let (_pages, older) = start_inventory(&replica, "a", None).await;
    let (_others, _other) = start_inventory(&replica, "b", None).await;
    let newer = report(&replica, "a", vec![vec![], vec![held("x", "x")]])
        .await
        .unwrap();
    assert_eq!((newer.chunks, newer.missing), (1, 2));
    let status = expect_error(older).await;
    assert_eq!(status.code(), Code::Aborted, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn inventory_that_is_reset_marks_nothing_as_missing() {
    for reason in [h2::Reason::CANCEL, h2::Reason::NO_ERROR] {
        let replica = start_with_file().await;
        let socket = TcpStream::connect(replica.grpc_address()).await.unwrap();
        let (mut client, mut connection) = h2::client::handshake(socket).await.unwrap();
        let mut pings = connection.ping_pong().unwrap();
        tokio::spawn(connection);
        let service = wire::coordinator_service_server::SERVICE_NAME;
        let request = http::Request::post(format!(
            "http://{}/{service}/ReportInventory",
            replica.grpc_address()
        ))
        .header("content-type", "application/grpc");
        let (_response, mut stream) = client.send_request(request.body(()).unwrap(), false).unwrap();
        let page = wire::InventoryPage {
            node_id: "a".to_owned(),
            chunks: vec![held("unknown", "h")],
        };
        let length = u32::try_from(page.encoded_len()).unwrap().to_be_bytes();
        let frame = [&[0][..], &length, &page.encode_to_vec()].concat();
        let before = replica.engine.totals().index;
        stream.send_data(frame.into(), false).unwrap();
        wait_for_write(&replica, before).await;

        // A reset has no answer. Each inventory of another node lets the server finish what arrived before it.
        report(&replica, "c", vec![vec![held("first", "h")]])
            .await
            .unwrap();
        stream.send_reset(reason);
        pings.ping(h2::Ping::opaque()).await.unwrap();
        report(&replica, "c", vec![vec![held("second", "h")]])
            .await
            .unwrap();
        let complete = report(&replica, "a", vec![["x", "y", "z"].map(|id| held(id, id)).into()])
            .await
            .unwrap();
        assert_eq!((complete.chunks, complete.found), (3, 0), "{reason:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn announced_end_marker_must_be_the_last_page() {
    let replica = start_with_file().await;
    // Each letter is a chunk. Chunks are missing only once, so the last two results show that the failures marked none.
    for (marker, pages, missing) in [
        ("1", &[""][..], Err(Code::Aborted)),
        ("1", &["", "x"], Err(Code::Aborted)),
        ("1", &["", "", "x"], Err(Code::InvalidArgument)),
        ("0", &["x", ""], Err(Code::InvalidArgument)),
        ("yes", &["x"], Err(Code::InvalidArgument)),
        ("1", &["", "x", "y", ""], Ok(1)),
        ("1", &["", ""], Ok(2)),
    ] {
        let page = |ids: &&str| wire::InventoryPage {
            node_id: "a".to_owned(),
            chunks: ids.matches(char::is_alphabetic).map(|id| held(id, id)).collect(),
        };
        let mut request = Request::new(iter(pages.iter().map(page).collect::<Vec<_>>()));
        request
            .metadata_mut()
            .insert("end-marker", marker.parse().unwrap());
        let result = replica.grpc().report_inventory(request).await;
        let result = result.map(|response| response.into_inner().missing);
        assert_eq!(
            result.map_err(|status| status.code()),
            missing,
            "{marker}: {pages:?}"
        );
    }
}
